"""See `run`. The checks build on each other. curl and OpenSSL judge the certificates."""

import base64
import json
import re
import shlex
import signal
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from harness import wait_for
from machines import PATIENCE_S, POLL_S, machines

AVRO = "io.confluent.connect.avro.AvroConverter"
REJECTED = "is used, expired or unknown"


class Platform:
    def __init__(self, numbered, page):
        self.machines = numbered
        self.first, self.second, self.third, self.worker, self.server, self.spare = numbered.values()
        self.authority = self.first.dir / "highwater-data/tls/ca.pem"
        self.secrets = []
        self.expiring = None

        blocks = re.findall(r"```sh\n(.*?)```", page, re.DOTALL)
        self.blocks = [re.findall(r"(.*?) +# machine (\d)[^\n]*\n", block, re.DOTALL) for block in blocks]

    def run_block(self, block):
        output = ""
        for command, number in block:
            machine = self.machines[int(number)]
            if command.startswith("export "):
                name, value = command.removeprefix("export ").split("=")
                machine.environment[name] = value
            elif "TOKEN" in command:
                self.secrets.append(output)
                machine.start(command.replace("TOKEN", output))
            elif "serve" in command:
                machine.start(command)
            else:
                output = machine.output(command)

    def admin(self, words):
        return self.first.output(f"highwater {words}")

    def invite(self, flags):
        return self.admin(f"cluster invite {flags}")

    def urls(self):
        return [json.loads(line)["url"] for line in self.admin("cluster services --json").splitlines()]

    def login(self, file="highwater-data/admin.properties"):
        return ":".join(re.search(r'username="(.*)" password="(.*)"', (self.first.dir / file).read_text()).groups())

    def curl(self, url, body=None, login=None):
        """The status and the body of a request from the spare machine."""
        words = ["curl", "-s", "-m", "60", "-w", "%{http_code}", "--cacert", str(self.authority), url]
        if login:
            words += ["-u", login]
        if body is not None:
            words += ["-H", "Content-Type: application/json", "-d", json.dumps(body)]
        text = self.spare.run(shlex.join(words)).stdout
        return int(text[-3:]), text[:-3]

    def join(self, broker, invitation, password="secret", address=None):
        body = {"invitation": invitation, "password": password, "addresses": [address or self.spare.address]}
        return self.curl(f"https://{broker.address}:8081/platform/v1/join", body)

    def console(self, broker, route, body):
        return self.curl(f"https://{broker.address}:8081/console/api/{route}", body, self.login())[1]

    def await_ready(self, machine, port):
        url = f"https://{machine.address}:{port}"
        wait_for(f"{url} to be ready", lambda: self.curl(f"{url}/ready")[0] == 200 and url in self.urls(), PATIENCE_S,
                 POLL_S)

    def await_item(self, item):
        select = "highwater sql --config alice.properties -e 'SELECT * FROM large'"
        wait_for(f"{item} to pass the connector and the query", lambda: item in self.first.run(select).stdout,
                 PATIENCE_S, POLL_S)
        assert "tea" not in self.first.output(select)

    def create_sink(self, name, converter_keys):
        config = {"connector.class": "FileStreamSink", "topics": "large", "file": name, "value.converter": AVRO}
        config |= {f"value.converter.{key}": value for key, value in converter_keys.items()}
        (self.first.dir / "sink.json").write_text(json.dumps({"name": name, "config": config}))
        self.admin("connect create sink.json")


def invitation_of(token):
    return json.loads(base64.urlsafe_b64decode(token.split(".")[1] + "=="))[2]


def identity(machine, kind):
    stored = json.loads((machine.dir / f"{kind}-identity/member.json").read_text())
    return stored["member"]["user"], stored["password"]


def ten_commands_start_the_platform(platform):
    assert len(platform.blocks[0]) <= 10
    platform.run_block(platform.blocks[0])
    platform.await_ready(platform.worker, 8083)
    platform.await_ready(platform.server, 8088)
    assert len(json.loads(platform.admin("status --json"))["brokers"]) == 3

    platform.secrets += [identity(platform.worker, "connect")[1], identity(platform.server, "sql")[1]]
    platform.expiring = platform.invite("--sql --minutes 1")


def records_pass_an_avro_connector_and_a_query(platform):
    for block in platform.blocks[1:]:
        platform.run_block(block)
    platform.await_item("cocoa")

    subjects = platform.admin("schema list --config alice.properties")
    assert "large-value" in subjects and "orders-value" not in subjects, subjects

    platform.create_sink("copy", {"schema.registry.url": f"https://{platform.third.address}:8081/"})
    wait_for("the sink", lambda: "cocoa" in platform.worker.run("cat copy").stdout, PATIENCE_S, POLL_S)
    for words in ("stop copy", "offsets copy --reset", "delete copy"):
        wait_for(words, lambda words=words: platform.first.run(f"highwater connect {words}").returncode == 0,
                 PATIENCE_S, POLL_S)

    for broker in (platform.first, platform.second, platform.third):
        denials = re.findall(r".*denied.*User:(?:connect|sql)-.*|.*User:(?:connect|sql)-.*denied.*", broker.log())
        assert not denials, denials


def every_console_reaches_both_services_and_nothing_is_open(platform):
    for broker in (platform.first, platform.second, platform.third):
        assert "orders" in platform.console(broker, "connect", {"method": "GET", "target": "/connectors"}).lower()
        assert "CSAS_LARGE" in platform.console(broker, "sql", {"sql": "SHOW QUERIES;"})

    assert platform.curl(f"https://{platform.worker.address}:8083/connectors")[0] == 401
    assert platform.curl(f"https://{platform.server.address}:8088/info")[0] == 401
    for route in ("invite", "certify", "announce", "revoke", "describe"):
        assert platform.curl(f"https://{platform.first.address}:8081/platform/v1/{route}", {})[0] == 401


def a_client_file_holds_any_password_and_replaces_no_file(platform):
    (platform.first.dir / "password").write_text('a "b" \\ü;=#\n', encoding="utf-8")
    platform.admin("user create bob --password-file password --client-file bob.properties")
    platform.admin("topic list --config bob.properties")
    assert (platform.first.dir / "bob.properties").stat().st_mode & 0o077 == 0

    platform.first.fails("highwater user create carol --client-file bob.properties", "File exists")
    assert "carol" not in platform.admin("user list")


def the_shell_runs_nothing_unless_it_can_look_for_a_server(platform):
    unreachable = f"https://{platform.spare.address}:8081"
    shell = f"sql --set highwater.http.url={unreachable}"
    platform.first.fails(f"highwater {shell} -e 'TERMINATE ALL'", "--bootstrap")

    assert "CSAS_LARGE" in platform.admin(f"{shell},https://{platform.second.address}:8081 -e 'SHOW QUERIES'")
    assert "large" in platform.admin(f"{shell} --bootstrap {platform.first.address}:9092 -e 'SHOW TOPICS'")


def a_shell_that_loses_its_credentials_fails_with_the_reason(platform):
    platform.admin("user create dave --client-file dave.properties")
    platform.admin("acl create --principal dave --operation Read --topic large")
    shell = "highwater sql --config dave.properties -e"
    wait_for("the ACL", lambda: "Owner: User:admin" in platform.first.run(f"{shell} 'DESCRIBE large'").stdout,
             PATIENCE_S, POLL_S)

    def end_of_query(client_file, change):
        """What the shell says if `change` follows the first row of a push query."""
        query = "SET 'auto.offset.reset' = 'earliest'; SELECT item FROM large EMIT CHANGES"
        push = f'timeout 60 highwater sql --config {client_file} --output json -e "{query}"'
        return platform.first.run(f"{push} | (grep -m 1 ITEM; highwater {change}; cat)").stderr

    # A new password leaves the query's connections open, so the server notices it first.
    reason = end_of_query("dave.properties", "user create dave --replace --client-file new.properties")
    assert "no longer accepts the credentials" in reason, reason
    platform.first.fails(f"{shell} 'TERMINATE ALL'", "check the credentials")

    reason = end_of_query("new.properties", "user delete dave")
    assert "the credentials for SCRAM-SHA-512 are not valid" in reason, reason


def a_service_has_no_more_than_it_needs(platform):
    folder = platform.worker.dir / "connect-identity"
    assert sorted(path.name for path in folder.iterdir()) == ["ca.pem", "listener.pem", "member.json"]
    assert all(path.stat().st_mode & 0o077 == 0 for path in [folder, *folder.iterdir()])

    verify = f"openssl verify -CAfile {platform.authority} {{}} connect-identity/listener.pem"
    platform.worker.output(verify.format(f"-purpose sslserver -verify_ip {platform.worker.address}"))
    for misuse in (f"-verify_ip {platform.first.address}", "-verify_hostname localhost", "-purpose sslclient"):
        platform.worker.fails(verify.format(misuse), "verification failed")

    user, password = identity(platform.worker, "connect")
    text = (platform.first.dir / "alice.properties").read_text()
    text = re.sub(r'username=".*"', f'username="{user}" password="{password}"', text)
    (platform.first.dir / "worker.properties").write_text(text)
    topics = platform.admin("topic list --config worker.properties")
    assert "orders" in topics and "command_topic" not in topics, topics

    for words in ("cluster invite", "cluster invite --sql", f"cluster revoke {user}", "topic delete large"):
        for file in ("worker", "alice"):
            platform.first.fails(f"highwater {words} --config {file}.properties", "AUTHORIZATION_FAILED")

    certify = f"https://{platform.first.address}:8081/platform/v1/certify"
    assert platform.curl(certify, {"public_key": ""}, platform.login("alice.properties"))[0] == 403
    assert platform.curl(certify, {"public_key": "no key"}, f"{user}:{password}")[0] == 400


def no_connector_gets_the_workers_password(platform):
    config = {"connector.class": "FileStreamSource", "topic": "loot", "file": "connect-identity/member.json"}
    url = f"https://{platform.worker.address}:8083/connectors"
    assert platform.curl(url, {"name": "loot", "config": config}, platform.login())[0] == 400

    # This URL is not one of the worker's, but leads to a listener that would accept its password.
    own = f"https://{platform.first.address}:8081"
    trust = {"schema.registry.ssl.truststore.certificates": platform.authority.read_text()}
    platform.create_sink("other", {"schema.registry.url": f"{own}/contexts/.,{own}"} | trust)
    wait_for("a request without credentials",
             lambda: "401" in platform.first.run("highwater connect status other").stderr, PATIENCE_S, POLL_S)
    platform.admin("connect delete other")


def a_token_admits_one_service_as_invited(platform):
    spare = platform.spare
    spare.fails(platform.worker.server_command, REJECTED)
    platform.worker.fails(platform.worker.server_command, "another process uses it")
    platform.first.fails("highwater cluster invite --sql --host '*.example'", "--host must be")

    token = platform.invite("--connect --topics shop-")
    spare.fails(f"highwater sql serve --join {token}", "this token is for `highwater connect run")
    spare.fails(f"highwater connect run --join {token[:-9]}", "needs the complete token")

    invitation = invitation_of(token)
    role = invitation["role"]
    changes = [{"role": role | {"topics": []}}, {"role": role | {"hosts": [platform.first.address]}}]
    for change in [*changes, {"end_ms": 1 << 60}, {"user": "admin"}, {"secret": ""}]:
        assert platform.join(platform.first, invitation | change)[0] == 403, change
    assert "--host" in platform.join(platform.first, invitation, address=platform.first.address)[1]

    def claim(number):
        return platform.join(platform.machines[number % 3 + 1], invitation, f"password {number}")[0]

    with ThreadPoolExecutor(9) as pool:
        assert list(pool.map(claim, range(9))).count(200) == 1
    why = f"highwater acl why --principal {invitation['user']} --operation Read --topic"
    assert [platform.first.run(f"{why} {topic}").returncode for topic in ("shop-a", "orders")] == [0, 1]
    platform.admin(f"cluster revoke {invitation['user']}")

    cancelled = platform.invite("--connect")
    platform.admin(f"cluster revoke {invitation_of(cancelled)['user']}")
    spare.fails(f"highwater connect run --join {cancelled}", REJECTED)
    platform.first.fails("highwater cluster revoke alice", "no service has this user")


def a_second_server_survives_a_crash_while_joining_and_shares_the_work(platform):
    token = platform.invite("--sql")
    command = f"highwater sql serve --join {token}"
    obstacle = platform.spare.dir / "sql-identity/listener.pem"
    obstacle.mkdir(parents=True)
    platform.spare.fails(command, "cannot write")
    assert platform.join(platform.first, invitation_of(token))[0] == 403, "the token is used by now"
    obstacle.rmdir()
    platform.spare.start(command)
    platform.await_ready(platform.spare, 8088)

    table = "CREATE TABLE counts AS SELECT item, COUNT(*) AS n FROM large GROUP BY item"
    platform.admin(f"sql -e \"SET 'auto.offset.reset' = 'earliest'; {table}\"")
    for machine in (platform.server, platform.spare):
        select = "SELECT item FROM counts WHERE item = 'cocoa'"
        lookup = f'highwater sql --server https://{machine.address}:8088 -e "{select}"'
        wait_for("a lookup on each server", lambda lookup=lookup: "cocoa" in platform.first.run(lookup).stdout,
                 PATIENCE_S, POLL_S)

    for machine in (platform.server, platform.spare):
        machine.kill()
        assert "COUNTS" in platform.admin("sql -e 'SHOW TABLES'")
        assert "COUNTS" in platform.console(platform.second, "sql", {"sql": "SHOW TABLES;"})
        machine.start()
        platform.await_ready(machine, 8088)


def a_revoked_service_stays_out(platform):
    user, _ = identity(platform.spare, "sql")
    platform.admin(f"cluster revoke {user}")
    for listing in ("cluster services", "user list", "acl list"):
        assert user not in platform.admin(listing)

    platform.spare.kill()
    platform.spare.fails(platform.spare.server_command, f"has revoked {user}")


def a_second_worker_joins_and_may_change_its_port(platform):
    token = platform.invite(f"--connect --host {platform.spare.address},worker.test")
    platform.spare.start(f"env HIGHWATER_JOIN={token} highwater connect run")
    platform.await_ready(platform.spare, 8083)
    assert "DNS:worker.test" in platform.spare.output("openssl x509 -text -in connect-identity/listener.pem")

    platform.spare.start("highwater connect run --identity connect-identity --set listeners=https://:8084")
    platform.await_ready(platform.spare, 8084)
    wait_for("the old port to go", lambda: f"https://{platform.spare.address}:8083" not in platform.urls(), PATIENCE_S,
             POLL_S)
    assert "orders" in platform.admin(f"connect list --url https://{platform.spare.address}:8084").lower()
    platform.spare.kill()


def an_expired_token_is_rejected_and_removed(platform):
    invitation = invitation_of(platform.expiring)
    wait_for("the expiry", lambda: time.time() * 1000 > invitation["end_ms"], PATIENCE_S, POLL_S)
    platform.spare.fails(f"highwater sql serve --join {platform.expiring}", REJECTED)

    platform.invite("--sql")
    assert invitation["user"] not in platform.admin("user list")


def the_audit_log_has_the_joins_and_the_services_records(platform):
    records = [json.loads(line) for line in platform.admin("audit --json --outcome succeeded").splitlines()]
    for machine, kind in ((platform.worker, "connect"), (platform.server, "sql")):
        user, _ = identity(machine, kind)
        assert any(record["operation"] == "JoinService" and record["resource"] == user for record in records)
        assert any(user in (record["reported_by"] or "") for record in records), kind


def a_user_finds_the_services_while_a_broker_hangs(platform):
    platform.first.pause()
    assert platform.server.address in platform.admin("cluster services --config alice.properties")


def services_restart_before_the_brokers_and_without_the_first(platform):
    for machine in platform.machines.values():
        machine.kill()
    platform.worker.start()
    platform.server.start()

    def restart(broker):
        broker.start(f"{broker.server_command} --set ssl.certificate.lifetime.ms=30000")

    with ThreadPoolExecutor(2) as pool:
        list(pool.map(restart, (platform.second, platform.third)))
    platform.worker.output("echo saffron,9900 >> orders.csv")
    platform.await_item("saffron")


def a_running_service_renews_its_certificate(platform):
    show = (
        f"openssl s_client -connect {platform.worker.address}:8083 -CAfile {platform.authority} -verify_return_error"
        " | openssl x509 -noout -pubkey"
    )
    keys = set()

    def has_shown_three_keys():
        keys.add(platform.spare.output(show))
        return len(keys) == 3

    wait_for("two renewals", has_shown_three_keys, PATIENCE_S, POLL_S)


def a_service_follows_a_rotation_of_the_ca(platform):
    home = platform.spare.dir
    platform.spare.output(
        "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=brokers"
        " -addext keyUsage=keyCertSign -keyout ca.key -out ca.pem"
    )
    platform.worker.output(f"cat {home}/ca.pem >> connect-identity/ca.pem")
    platform.worker.start()

    for broker in (platform.second, platform.third):
        broker.output(f"cp {home}/ca.key {home}/ca.pem highwater-data/tls")
    platform.authority = home / "ca.pem"
    platform.worker.start()

    listing = {"method": "GET", "target": "/connectors"}
    wait_for("the console", lambda: "orders" in platform.console(platform.second, "connect", listing).lower(),
             PATIENCE_S, POLL_S)


def no_log_has_a_secret(platform):
    for machine in platform.machines.values():
        assert not any(secret in machine.log() for secret in platform.secrets)


CHECKS = [
    ten_commands_start_the_platform,
    records_pass_an_avro_connector_and_a_query,
    every_console_reaches_both_services_and_nothing_is_open,
    a_client_file_holds_any_password_and_replaces_no_file,
    the_shell_runs_nothing_unless_it_can_look_for_a_server,
    a_shell_that_loses_its_credentials_fails_with_the_reason,
    a_service_has_no_more_than_it_needs,
    no_connector_gets_the_workers_password,
    a_token_admits_one_service_as_invited,
    a_second_server_survives_a_crash_while_joining_and_shares_the_work,
    a_revoked_service_stays_out,
    a_second_worker_joins_and_may_change_its_port,
    an_expired_token_is_rejected_and_removed,
    the_audit_log_has_the_joins_and_the_services_records,
    a_user_finds_the_services_while_a_broker_hangs,
    services_restart_before_the_brokers_and_without_the_first,
    a_running_service_renews_its_certificate,
    a_service_follows_a_rotation_of_the_ca,
    no_log_has_a_secret,
]


def main(binary, page):
    signal.signal(signal.SIGTERM, lambda *_: sys.exit("stopped"))
    with machines(6, Path(binary).parent) as numbered:
        platform = Platform(numbered, Path(page).read_text())
        for check in CHECKS:
            check(platform)
            print("ok:", check.__name__.replace("_", " "))


if __name__ == "__main__":
    main(*sys.argv[1:])
