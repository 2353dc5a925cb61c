"""What the comparison with Kafka's tools does not show: links, waiting, signals, credentials, refusals and `cub`."""

import base64
import json
import os
import shlex
import signal
import socket
import subprocess
import threading
import time
import unittest
from contextlib import ExitStack
from http.server import BaseHTTPRequestHandler, HTTPServer

from harness import Broker, TlsBroker
from setting import HIGHWATER, SETTINGS, TIME_LIMIT, ToolsBroker, directory, lists_topics, spawn

PIPES = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "stderr": subprocess.PIPE, "text": True}


def base64url(data):
    return base64.urlsafe_b64encode(data).rstrip(b"=").decode()


def signed_token(folder):
    """A token for the user ann. Its key is in the folder's keys.json."""
    key = folder / "key.pem"
    subprocess.run(["openssl", "genrsa", "-out", key, "2048"], check=True, capture_output=True)
    modulus = subprocess.check_output(["openssl", "rsa", "-in", key, "-noout", "-modulus"], text=True).split("=")[1]
    public = {"kty": "RSA", "kid": "1", "e": "AQAB", "n": base64url(bytes.fromhex(modulus))}
    (folder / "keys.json").write_text(json.dumps({"keys": [public]}))

    claims = {"sub": "ann", "iss": "issuer", "aud": "brokers", "exp": int(time.time()) + 3600}
    text = ".".join(base64url(json.dumps(part).encode()) for part in ({"alg": "RS256", "kid": "1"}, claims))
    signature = subprocess.check_output(["openssl", "dgst", "-sha256", "-sign", key], input=text.encode())
    return f"{text}.{base64url(signature)}"


class JsonService(BaseHTTPRequestHandler):
    """Serves its server's documents to the user a with the password b."""

    def do_GET(self):
        self.send_response(200 if self.headers["Authorization"] == "Basic YTpi" else 401)
        self.end_headers()
        self.wfile.write(json.dumps(self.server.documents.get(self.path)).encode())

    def do_POST(self):
        self.rfile.read(int(self.headers["Content-Length"]))
        self.do_GET()

    def log_message(self, *_):
        pass


class Tools(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.broker = cls.enterClassContext(ToolsBroker())

    def setUp(self):
        self.stack = self.enterContext(ExitStack())
        self.dir = directory(self.stack)

    def stopped_broker(self):
        return self.stack.push(Broker(*SETTINGS))

    def start(self, line, **environment):
        """Starts a tool through a link. $B is the flag for the broker."""
        name, *words = shlex.split(line.replace("$B", f"--bootstrap-server {self.broker.bootstrap}"))
        link = self.dir / name
        if not link.exists():
            link.symlink_to(HIGHWATER)
        process = spawn(self.stack, [link, *words], env=os.environ | environment, cwd=self.dir, **PIPES)

        watchdog = threading.Timer(TIME_LIMIT, process.kill)
        watchdog.start()
        self.stack.callback(watchdog.cancel)
        return process

    def finish(self, process, text=None, code=0):
        printed, errors = process.communicate(text)
        self.assertEqual(process.returncode, code, f"{process.args}: {printed}{errors}")
        return printed, errors

    def output(self, line, text=None, **environment):
        return self.finish(self.start(line, **environment), text)[0]

    def failure(self, line, text=None):
        return self.finish(self.start(line), text, code=1)[1]

    def serve_json(self, documents):
        server = self.stack.enter_context(HTTPServer(("127.0.0.1", 0), JsonService))
        server.documents = documents
        threading.Thread(target=server.serve_forever).start()
        self.stack.callback(server.shutdown)
        return server.server_port

    def committed(self, group):
        return int(self.output(f"kafka-consumer-groups $B --describe --group {group}").splitlines()[2].split()[3])

    def test_old_and_short_spellings_work_and_the_environment_is_not_read(self):
        variables = {"KAFKA_SECURITY_PROTOCOL": "SSL", "HIGHWATER_KAFKA_ENV": "x", "HIGHWATER_CLIENT_CONFIG": "none"}
        self.assertEqual(self.output("kafka-topics.sh $B -cre --topic=old", **variables), "Created topic old.\n")
        self.output(f"kafka-console-producer --broker-list {self.broker.bootstrap} --topic old", "tea\n", **variables)
        line = "kafka-console-consumer.sh $B --whitelist ol. --from-beg --max-m 1 --property print.key=true"
        self.assertEqual(self.output(line, **variables), "null\ttea\n")

        described = self.output("highwater kafka-topics $B --describe --topic old")
        self.assertEqual(self.output(f"kafka-topics $B --describe --topic-id {described.split()[3]}"), described)

    def test_every_tool_waits_for_a_late_broker(self):
        self.broker = self.stopped_broker()
        expected = {
            "kafka-topics $B --create --topic late": "Created topic late.",
            "kafka-console-producer $B --topic lines": "",
            "kafka-console-consumer $B --topic lines --from-beginning --max-messages 1": "tea",
            "kafka-consumer-groups $B --list --state": "STATE",
            "kafka-configs $B --describe --broker 1": "Dynamic configs for broker 1 are:",
            "kafka-broker-api-versions $B": "Produce(0): ",
            "kafka-cluster cluster-id $B": "Cluster ID: ",
            "kafka-metadata-quorum $B describe --status": "LeaderId:               1",
            f"cub kafka-ready -b {self.broker.bootstrap} 1 60": "",
        }
        processes = {self.start(line): text for line, text in expected.items()}
        for process in processes:
            print("tea", file=process.stdin, flush=True)
            self.assertIn("waiting for the cluster", process.stderr.readline())
        for check in ("sr-ready", "kr-ready"):
            processes[self.start(f"cub {check} {self.broker.http.replace(':', ' ')} 60")] = ""

        self.broker.launch()
        for process, text in processes.items():
            self.assertIn(text, self.finish(process)[0])

    def test_a_host_name_may_appear_later(self):
        hosts = self.dir / "hosts"
        hosts.write_text("127.0.0.1 localhost\n")
        subprocess.run(["mount", "--bind", hosts, "/etc/hosts"], check=True)
        self.stack.callback(subprocess.run, ["umount", "/etc/hosts"], check=True)

        process = self.start(f"kafka-cluster cluster-id -b {self.broker.bootstrap.replace('127.0.0.1', 'late.test')}")
        self.assertIn("waiting for the cluster", process.stderr.readline())
        hosts.write_text("127.0.0.1 localhost late.test\n")
        self.assertIn("Cluster ID", self.finish(process)[0])

    def test_a_proxy_that_closes_the_tls_handshake_does_not_end_the_wait(self):
        proxy = self.stack.enter_context(socket.create_server(("127.0.0.1", 0)))
        proxy.settimeout(TIME_LIMIT)
        process = self.start(f"cub kafka-ready -b 127.0.0.1:{proxy.getsockname()[1]} -s SSL 1 60")
        with proxy.accept()[0] as connection:
            connection.recv(65536)
        self.assertIn("waiting for the cluster", process.stderr.readline())

    def test_waiting_ends(self):
        self.assertIn("Timed out", self.failure(f"cub kafka-ready -b {self.broker.bootstrap} 2 1"))

        self.broker = self.stopped_broker()
        (self.dir / "client").write_text("\ufeffdefault.api.timeout.ms=300\r\n")
        for line in (
            "kafka-topics $B --list --command-config client",
            "kafka-consumer-groups $B --list --timeout 300",
            "kafka-console-producer $B --topic t --max-block-ms 300",
        ):
            self.assertIn("Timed out after 300 ms", self.failure(line, "tea\n"))
        self.assertEqual(self.output("kafka-console-consumer $B --topic t --group g --timeout-ms 300"), "")

    def test_cub_recognizes_each_service(self):
        port = self.serve_json({"/": {"version": 1}, "/info": {"KsqlServerInfo": {}}})
        place = f"127.0.0.1 {port}"
        self.output(f"cub connect-ready {place} 60 --username a --password b")
        self.output(f"cub ksql-server-ready {place} 60 --username a --password b")
        self.assertIn("not ready", self.failure(f"cub sr-ready {place} 1 --username a --password b"))
        self.assertIn("not ready", self.failure(f"cub connect-ready {place} 1"))

    def test_a_signal_commits_what_was_printed(self):
        producer = self.start("kafka-console-producer $B --topic signals")
        print("tea\nmilk", file=producer.stdin, flush=True)
        consumer = self.start("kafka-console-consumer $B --topic signals --from-beginning --group signals")
        self.assertEqual([consumer.stdout.readline() for _ in range(2)], ["tea\n", "milk\n"])

        producer.send_signal(signal.SIGINT)
        self.assertEqual(producer.wait(), 130)
        consumer.terminate()
        self.assertIn("Processed a total of 2 messages", self.finish(consumer, code=143)[1])
        self.assertEqual(self.committed("signals"), 2)

    def test_a_closed_pipe_commits_no_unprinted_record(self):
        self.output("kafka-console-producer $B --topic pipe", "tea\n")
        consumer = self.start("kafka-console-consumer $B --topic pipe --from-beginning --group pipe")
        self.assertEqual(consumer.stdout.readline(), "tea\n")
        consumer.stdout.close()

        self.output("kafka-console-producer $B --topic pipe", "milk\n")
        self.assertEqual(consumer.wait(), 0)
        self.assertEqual(self.committed("pipe"), 1)

    def test_more_lines_than_the_buffers_hold_arrive_in_order(self):
        lines = "".join(f"{number}\n" for number in range(70_000))
        self.output("kafka-console-producer $B --topic many --max-memory-bytes 1000000", lines)
        printed = self.output("kafka-console-consumer $B --topic many --from-beginning --max-messages 70000")
        self.assertTrue(printed == lines)

    def test_the_last_record_is_written_without_acks_too(self):
        self.output("kafka-console-producer $B --topic unacked --request-required-acks 0", "tea\n")
        line = "kafka-console-consumer $B --topic unacked --from-beginning --max-messages 1 --timeout-ms 30000"
        self.assertEqual(self.output(line), "tea\n")

    def test_a_rejected_record_fails_the_producer_but_not_its_neighbours(self):
        errors = self.failure("kafka-console-producer $B --topic large", f"tea\n{'x' * 2_000_000}\nmilk\n")
        self.assertIn("line 2", errors)
        printed = self.output("kafka-console-consumer $B --topic large --from-beginning --max-messages 2")
        self.assertEqual(printed, "tea\nmilk\n")

    def test_a_client_file_enables_tls_and_sasl(self):
        self.broker = TlsBroker(*SETTINGS, "controller.listener.names=CONTROLLER", "http.listeners=")
        self.broker.configure(f"listeners=SASL_SSL://{self.broker.bootstrap},CONTROLLER://{self.broker.internal}")
        self.broker.start_seconds = TIME_LIMIT
        file = self.stack.enter_context(self.broker).admin_file

        self.output(f"cub kafka-ready 1 60 -c {file}")
        self.output(f"kafka-console-producer $B --topic t --producer.config {file}", "tea\n")
        line = f"kafka-console-consumer $B --topic t --from-beginning --max-messages 1 --consumer.config {file}"
        self.assertEqual(self.output(line), "tea\n")
        errors = self.failure(f"{line} --consumer-property sasl.password=hunter2")
        self.assertIn("SASL", errors)
        self.assertNotIn("hunter2", errors)

    def test_credentials_may_be_in_the_jaas_file_of_kafka_opts(self):
        self.output("kafka-configs $B --alter --user ann --add-config SCRAM-SHA-256=[password=tea]")
        (self.dir / "client").write_text("security.protocol=SASL_PLAINTEXT\nsasl.mechanism=SCRAM-SHA-256\n")
        (self.dir / "jaas").write_text('KafkaClient { Module required username="ann" password="tea"; };')

        line = f"kafka-cluster cluster-id -b {self.broker.sasl_address} -c client"
        self.assertIn("no credentials", self.failure(line))
        self.assertIn("Cluster ID", self.output(line, KAFKA_OPTS="-Djava.security.auth.login.config=jaas"))

    def test_the_console_tools_fetch_a_token_from_its_issuer(self):
        port = self.serve_json({"/token": {"access_token": signed_token(self.dir)}})
        (self.dir / "client").write_text(
            "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=OAUTHBEARER\n"
            f"sasl.oauthbearer.token.endpoint.url=http://127.0.0.1:{port}/token\n"
            "sasl.oauthbearer.client.id=a\nsasl.oauthbearer.client.secret=b\n"
        )
        self.broker = self.stopped_broker()
        self.broker.configure(
            f"listeners=SASL_PLAINTEXT://{self.broker.bootstrap}",
            "sasl.enabled.mechanisms=OAUTHBEARER",
            f"sasl.oauthbearer.jwks.endpoint.url=file:{self.dir}/keys.json",
            "sasl.oauthbearer.expected.issuer=issuer",
            "sasl.oauthbearer.expected.audience=brokers",
        )
        self.broker.launch()
        self.broker.wait_for("a login", lambda: lists_topics(self.broker, "--config", self.dir / "client"), TIME_LIMIT)

        self.output("kafka-console-producer $B --topic t --command-config client", "tea\n")
        line = "kafka-console-consumer $B --topic t --from-beginning --max-messages 1 --command-config client"
        self.assertEqual(self.output(line), "tea\n")

    def test_what_is_not_supported_is_refused_with_a_reason(self):
        for line, reason in {
            f"kafka-topics --zookeeper {self.broker.bootstrap} --list": "use --bootstrap-server",
            "kafka-topics $B --de --topic t": "may mean --describe or --delete",
            "kafka-topics $B --list --password=hunter2": "--password is not a flag",
            "kafka-console-consumer $B --topic t --value-deserializer com.example.Avro": "highwater consume",
            "kafka-console-producer $B --topic t --socket-buffer-size 1": "not supported",
            "kafka-configs $B --describe --broker-logger 1": "Log4j",
            "kafka-configs $B --alter --broker '' --add-config log.retention.ms=1": "name is empty",
            "kafka-configs $B --alter --user a --add-config SCRAM-SHA-256=[pasword=hunter2]": "a credential is",
            "kafka-cluster list-endpoints $B": "only supported subcommand",
            f"cub zk-ready {self.broker.bootstrap} 1": "no ZooKeeper",
        }.items():
            errors = self.failure(line)
            self.assertIn(reason, errors)
            self.assertNotIn("hunter2", errors)


if __name__ == "__main__":
    # A test replaces /etc/hosts.
    assert os.environ.get("HAS_OWN_NAMESPACES"), "use tests/run kafka-tools-short"
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
    unittest.main()
