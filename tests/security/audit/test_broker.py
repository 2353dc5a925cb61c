"""The audit log of one broker."""

import json
import re
import struct
import subprocess
import unittest

from brokers import CALLER, PASSWORD, TOPIC, AuditedBroker, Connection, array, string
from harness import wait_for


def fields(records, *names):
    return [tuple(record[name] for name in names) for record in records]


class OneBroker(unittest.TestCase):
    maxDiff = None

    def setUp(self):
        self.broker = self.enterContext(AuditedBroker())
        self.broker.add_user("root")
        self.broker.add_user("eve")
        self.broker.ask("topic create orders --partitions 1", "admin")

    def restart(self, keys=()):
        self.assertEqual(self.broker.stop(), 0)
        self.broker.settings.update(keys)
        self.broker.start()

    def test_each_change_is_recorded_once(self):
        acl = "Allow User:bob from * to Read Topic (Prefixed)"
        cases = [
            ("topic create t -p 1 -c flush=sync", "CreateTopics", "t", "partitions=1, replicas=default, flush=sync"),
            ("topic alter t -c retention.ms=99999", "IncrementalAlterConfigs", "t", "set retention.ms=99999"),
            ("produce t",),
            ("consume t --group g --exit-at-end",),
            ("group reset-offsets g --topic t --to earliest", "OffsetCommit", "g", "t-0=0"),
            ("group delete g", "DeleteGroups", "g", ""),
            ("topic delete-records t --before 1", "DeleteRecords", "t", "partition 0 before 1"),
            ("topic alter t --partitions 2", "CreatePartitions", "t", "partitions=2"),
            ("topic delete t", "DeleteTopics", "t", ""),
            ("acl create --principal bob --operation Read --topic s. --prefix", "CreateAcls", "s.", acl),
            ("acl delete --topic s. --prefix", "DeleteAcls", "s.", acl),
            ("user delete eve", "AlterUserScramCredentials", "eve", "delete SCRAM-SHA-256, delete SCRAM-SHA-512"),
            ("quota set --user bob producer_byte_rate=9", "AlterClientQuotas", "user=bob", "set producer_byte_rate=9"),
            ("feature set transaction.version 1", "UpdateFeatures", "transaction.version", "level=1"),
            ("broker drain 1 --undo", "DrainBroker", "1", "drained=false"),
        ]
        for line, *_ in cases:
            self.broker.ask(line)

        records = self.broker.records("--principal root")
        self.assertEqual(fields(records, "operation", "resource", "detail"), [case[1:] for case in cases if case[1:]])
        self.assertEqual(set(fields(records, "outcome", "interface", "node")), {("succeeded", "kafka", 1)})
        self.assertEqual(len(re.findall("INFO change, .*User:root", self.broker.log())), len(records))

    def test_changes_that_look_like_ordinary_traffic(self):
        self.broker.ask("group reset-offsets other --topic orders --to earliest", "admin")
        with Connection(self.broker, "root") as client:
            client.describe("made", create=True)
            for offset in (5, 6, 6, 7, 2, 3):
                self.assertTrue(client.commit("g", "orders", offset))
            client.call(47, 0, string("g") + array([string("orders") + array([bytes(4)])]))
            wait_for("a transaction", lambda: client.begin_transaction("pay", "orders"))
        self.broker.ask("transaction abort pay")

        records = self.broker.records("--principal root --interface kafka")
        self.assertEqual(
            fields(records, "operation", "resource", "detail"),
            [
                ("Metadata", "made", "automatic creation"),
                ("OffsetCommit", "g", "orders-0=5"),
                ("OffsetCommit", "g", "orders-0=2"),
                ("OffsetDelete", "g", "orders-0"),
                ("InitProducerId", "pay", "abort the open transaction"),
            ],
        )

    def test_only_the_first_purge_of_a_repartition_topic_is_recorded(self):
        self.broker.ask("topic create app-repartition", "admin")
        with Connection(self.broker, "root") as client:
            for topic in ("app-repartition", "orders") * 2:
                client.call(21, 0, array([string(topic) + array([bytes(12)])]) + struct.pack(">i", 9000))

        resources = [record["resource"] for record in self.broker.records("--principal root")]
        self.assertEqual(resources, ["app-repartition", "orders", "orders"])

    def test_each_part_has_its_own_outcome_even_if_the_client_disconnects(self):
        self.broker.add_user("bob", "Delete --topic o --prefix")
        with Connection(self.broker, "bob") as client:
            client.send(20, 1, array([string("orders"), string("other"), string("pay")]) + struct.pack(">i", 9000))

        wait_for("the deletion", lambda: self.broker.records("--principal bob --resource orders"))
        outcomes = fields(self.broker.records("--principal bob"), "resource", "outcome")
        self.assertCountEqual(outcomes, [("orders", "succeeded"), ("other", "failed"), ("pay", "denied")])

    def test_http_requests_have_their_interface_and_their_callers_address(self):
        topics = "/v3/clusters/" + self.broker.request("GET", "/v3/clusters")[1]["data"][0]["cluster_id"] + "/topics"
        deletion = {"method": "DELETE", "target": topics + "/t"}
        schema = {"schema": '"int"'}
        cases = [
            ("root", "POST", topics, {"topic_name": "t", "validate_only": True}),
            ("root", "POST", topics, {"topic_name": "t"}, "rest", "t", "succeeded"),
            ("eve", "DELETE", topics + "/t", None, "rest", "t", "denied"),
            ("eve", "POST", "/console/api/rest", deletion, "console", "t", "denied"),
            ("root", "POST", "/console/api/rest", deletion, "console", "t", "succeeded"),
            ("root", "POST", "/subjects/s/versions", schema, "registry", "s", "succeeded"),
            ("root", "POST", "/subjects/s/versions", schema),
            ("root", "POST", "/subjects/s/versions", {"schema": '"string"'}, "registry", "s", "failed"),
            ("root", "GET", "/subjects/missing/versions", None),
            ("eve", "GET", "/subjects/s/versions", None, "registry", "s", "denied"),
            ("eve", "GET", "/schemas/ids/1", None, "registry", "1", "denied"),
            ("root", "PUT", "/config", {"compatibility": "NONE"}, "registry", "kafka-cluster", "succeeded"),
            ("nobody", "GET", "/subjects", None, "http", "", "unauthenticated"),
        ]
        for user, method, path, body, *_ in cases:
            self.broker.request(method, path, body, user)

        records = self.broker.records("--interface rest,console,registry,http")
        expected = [(f"User:{case[0]}", CALLER, *case[4:]) for case in cases if case[4:]]
        self.assertCountEqual(fields(records, "principal", "address", "interface", "resource", "outcome"), expected)

    def test_the_closed_connection_of_a_deleted_user_has_its_name(self):
        with Connection(self.broker, "eve") as eve:
            self.broker.ask("user delete eve")
            self.assertEqual(eve.reader.read(1), b"")

        records = self.broker.records("--outcome unauthenticated")
        self.assertEqual(fields(records, "principal", "detail"), [("User:eve", "User:eve was deleted")])

    def test_a_failed_reauthentication_has_the_name_of_the_session(self):
        with Connection(self.broker, "eve") as eve:
            eve.call(17, 1, string("SCRAM-SHA-256"))
        with Connection(self.broker, "eve") as eve:
            eve.call(17, 1, string("PLAIN"))
            eve.describe("orders")

        records = self.broker.records("--outcome unauthenticated")
        self.assertEqual({record["principal"] for record in records}, {"User:eve"})
        self.assertEqual(sum(record["count"] for record in records), 2)

    def test_a_read_only_console_and_a_quota(self):
        self.restart({"http.console.read.only": "true"})
        self.assertEqual(self.broker.request("DELETE", "/console/api/user?name=root", user="eve")[0], 403)
        self.broker.ask("quota set --user eve request_percentage=0.0001")
        wait_for("a 429", lambda: self.broker.request("GET", "/subjects", user="eve")[0] == 429)

        records = fields(self.broker.records("--principal eve"), "interface", "resource", "outcome")
        self.assertEqual(records, [("console", "/console/api/user", "denied"), ("registry", "/subjects", "throttled")])

    def test_no_secret_is_recorded_and_no_line_is_forged(self):
        token = json.loads(self.broker.ask("token create --json"))
        self.broker.ask(f"token expire {token['id']}")
        for setting in (f"ssl.key.password={PASSWORD}", f"retention.ms={PASSWORD}", f"{PASSWORD}=1"):
            self.broker.ask(f"topic alter orders -c {setting}", fails=True)
        self.broker.request("PUT", "/config", {"defaultMetadata": {"properties": {"key": PASSWORD}}})
        with Connection(self.broker, "root") as client:
            setting = string("ssl.key.password") + string(PASSWORD)
            client.call(33, 0, array([b"\4" + string("1") + array([setting])]) + b"\0")

        forgery = "x\nFORGED\u2028FORGED\x1b[2J"
        with Connection(self.broker, "eve") as client, Connection(self.broker, forgery):
            client.describe(forgery)

        records = self.broker.records()
        self.assertIn(("ExpireDelegationToken", token["id"]), fields(records, "operation", "resource"))
        self.assertIn((f"User:{forgery}", "unauthenticated"), fields(records, "principal", "outcome"))
        for text in (self.broker.log(), self.broker.ask("audit")):
            self.assertIn("ssl.key.password=[hidden]", text)
            for forbidden in (PASSWORD, token["password"], "\nFORGED", "\x1b"):
                self.assertNotIn(forbidden, text)

    def test_a_flood_is_summed_hides_nobody_and_is_flushed_at_a_stop(self):
        self.broker.add_user("bob")
        with Connection(self.broker, "eve") as eve, Connection(self.broker, "bob") as bob:
            for number in range(1000):
                eve.describe("orders", f"topic-{number}")
            eve.describe(*map(str, range(50)))
            bob.describe("orders")
        self.restart()

        flood = self.broker.records("--principal eve")
        self.assertEqual(sum(record["count"] for record in flood), 2050)
        self.assertLess(len(flood), 400)
        self.assertEqual(
            fields(self.broker.records("--principal bob"), "resource", "permission"), [("orders", "Describe")]
        )

    def test_not_even_a_super_user_can_tamper_with_the_topic(self):
        before = self.broker.records("--outcome succeeded")
        attempts = [
            "produce {}",
            "topic delete {}",
            "topic create {}",
            "topic delete-records {} -p 0 --before 1",
            "topic alter {} -p 3",
            "topic alter {} -c retention.ms=1",
            "topic alter {} -c cleanup.policy=compact",
            "topic alter {} --delete-config retention.bytes",
            "topic alter {} -c min.insync.replicas=3",
        ]
        for attempt in attempts:
            self.broker.ask(attempt.format(TOPIC), fails=True)
        self.restart({"audit.topic.retention.ms": 123456789})

        self.assertEqual(self.broker.records("--outcome succeeded"), before)
        self.assertEqual(len(self.broker.records(f"--outcome denied --resource {TOPIC}")), len(attempts))
        self.assertIn("123456789", self.broker.ask(f"topic describe {TOPIC}"))

    def test_only_an_acl_with_its_name_opens_the_topic(self):
        self.broker.add_user("bob", "All --topic *", "All --topic __ --prefix", "All --cluster")
        self.assertIn("by an ACL that names it", self.broker.ask("audit", "bob", fails=True))
        self.assertEqual(self.broker.request("POST", "/console/api/audit", {}, "bob")[0], 403)
        self.assertNotIn(TOPIC, self.broker.ask("topic list --internal", "bob") + self.broker.ask("topic list"))

        self.broker.add_user("auditor", f"Read --topic {TOPIC}")
        self.assertIn("CreateTopics", self.broker.ask("audit", "auditor"))
        self.assertEqual(self.broker.request("POST", "/console/api/audit", {}, "auditor")[0], 200)

    def test_an_operator_with_wildcards_finds_the_same_health_as_a_super_user(self):
        def problems(user):
            done = self.broker.run(*self.broker.words("cluster health --json", user), check=False)
            return len(json.loads(done.stdout)["problems"])

        self.broker.add_user("bob", "All --topic *", "All --cluster")
        self.broker.add_user("carol", "All --topic *", "All --cluster", f"Read --topic {TOPIC}")
        self.broker.records()
        self.assertEqual([problems("bob"), problems("carol")], [problems("root")] * 2)

    def test_a_service_needs_an_acl_and_cannot_pose_as_a_broker(self):
        self.broker.add_user("bob", "All --topic *")
        self.broker.add_user("worker", f"Write --topic {TOPIC}")
        record = {**self.broker.records()[0], "resource": "export", "node": 9, "reported_by": "somebody"}
        with Connection(self.broker, "bob") as bob, Connection(self.broker, "worker") as worker:
            self.assertEqual(bob.report({**record, "interface": "connect"}), 29)
            self.assertEqual(worker.report({**record, "interface": "connect"}), 0)
            worker.report({**record, "interface": "kafka"})
        self.broker.ask("audit", "worker", fails=True)

        reported = fields(self.broker.records("--resource export"), "interface", "node", "reported_by")
        self.assertEqual(reported, [("connect", 1, f"User:worker at {CALLER}")])

    def test_the_consoles_pages_add_up_to_the_log(self):
        for round_number in range(3):
            names = [f"t{round_number}-{number}" for number in range(250)]
            self.broker.ask("acl create --principal bob --operation Read --topic " + " --topic ".join(names))
            with Connection(self.broker, "eve") as eve:
                for name in names[:70]:
                    eve.describe(name)

        for prefix in ("*", "t0-*", "t1-7*"):
            expected = self.broker.records(f"--resource {prefix}")
            shown = []
            query = {"resource": prefix}
            while query.get("cursor", True):
                _, page = self.broker.request("POST", "/console/api/audit", query)
                shown += page["records"]
                query["cursor"] = page["cursor"]
            self.assertGreater(len(shown), 10)
            self.assertCountEqual(shown, expected)

    def test_times_select_records_and_follow_prints_new_ones(self):
        records = self.broker.records()
        boundary = self.broker.records("--resource orders")[0]["time"]
        self.assertEqual(
            self.broker.records(f"--until {boundary}") + self.broker.records(f"--since {boundary}"), records
        )
        self.assertEqual(self.broker.records("--since 1h"), records)
        self.assertEqual(self.broker.records("--until 1h") + self.broker.records("--since 2999-01-01T00:00:00Z"), [])

        command = ["timeout", "60", self.broker.binary, *self.broker.words("audit --follow --resource orders", "root")]
        with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as follower:
            self.assertIn("CreateTopics", follower.stdout.readline())
            self.broker.ask("topic delete orders", "eve", fails=True)
            self.assertIn("denied", follower.stdout.readline())
            follower.terminate()
