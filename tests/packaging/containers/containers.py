"""The cases of the suite. Each gets an engine of its own."""

import json
import os
import subprocess
import sys
import traceback
from functools import partial
from pathlib import Path

from compose import Project
from engine import PATIENCE_S, Engine, Spec, built_image
from harness import wait_for
from image import ROOT
from modules import KRAFT, MODULES, PUBLISHED
from use import broker_count, call, idle_client, kcat, round_trip, status, use_registry, use_stack

STACKS = Path(__file__).parent / "stacks"
DATA = "/var/lib/kafka/data"
AUTHORIZER = "org.apache.kafka.metadata.authorizer.StandardAuthorizer"
ANN = {"KAFKA_CLIENT_USERS": "ann", "KAFKA_CLIENT_PASSWORDS": "s3cret"}
CASES = {}


def case(function):
    CASES[function.__name__] = function
    return function


def serving(engine, name, env=None, **options):
    return engine.create(Spec([name], env or {}, **options)).start().wait_until_healthy()


def assert_stops(engine, env, reason, **options):
    container = engine.create(Spec(["stopping"], env, **options)).start()
    assert container.wait() != 0
    assert reason in container.log() and "serving on" not in container.log()


def volume(engine, name, target):
    return engine.volume(name, target), target, "rw"


def login(user, password, mechanism="PLAIN"):
    return ["-Xsecurity.protocol=SASL_PLAINTEXT", f"-Xsasl.mechanism={mechanism}", f"-Xsasl.username={user}",
            f"-Xsasl.password={password}"]


def assert_rejected(engine, bootstrap, credentials):
    result = kcat(engine, bootstrap, *credentials, "-L", "-m2")
    assert result.returncode != 0 and "SASL authentication error" in result.stderr, result


def survives_a_restart(brokers, port):
    """Three replicas of every record, of which the second broker's are read after the first is gone."""
    def client(broker, *words, text=""):
        return broker.output("highwater", *words, "--bootstrap", f"{broker.spec.names[-1]}:{port}", text=text)

    numbers = "".join(f"{n}\n" for n in range(1000))
    assert len(json.loads(client(brokers[0], "cluster", "describe", "--json"))["brokers"]) == 3
    client(brokers[0], "topic", "create", "numbers", "--partitions", "1", "--replication-factor", "3")
    client(brokers[0], "produce", "numbers", text=numbers)

    assert brokers[0].stop() == 0
    assert client(brokers[1], "consume", "numbers", "--from", "earliest", "--exit-at-end") == numbers
    brokers[0].start().wait_until_healthy()


def testcontainers(module, engine):
    container = module.create(engine)
    module.start(container)
    assert broker_count(engine, f"localhost:{PUBLISHED}") == 1
    round_trip(engine, f"localhost:{PUBLISHED}")
    round_trip(engine, f"{container.address}:{module.ports[1]}")

    assert container.is_healthy()
    assert not any(error in container.log() for error in ["not found", "No such file", "Permission denied"])


CASES |= {f"testcontainers: {name}": partial(testcontainers, module) for name, module in MODULES.items()}


@case
def arguments_go_to_highwater(engine):
    plain = serving(engine, "plain")
    assert "ready" in plain.output("highwater", "status")
    assert Path(f"/proc/{plain.pid()}").stat().st_uid == 1000

    flagged = serving(engine, "flagged", command=["--set", "metrics.listener=127.0.0.1:9500"])
    assert [status(plain, f"http://flagged:{port}/subjects") for port in (8081, 18081, 18082)] == [0, 0, 0]
    assert engine.create(Spec(["tool"], command=["topic", "create", "made", "-b", "flagged:9092"])).start().wait() == 0
    tool = "/opt/bitnami/kafka/bin/kafka-topics.sh"
    assert "made" in flagged.output(tool, "--list", "--bootstrap-server", "flagged:9092")


@case
def own_compose_file(engine):
    broker, _, sql = Project(engine, ROOT / "packaging/container/compose.yaml").up().values()
    broker.output("highwater", "produce", "notes", "--bootstrap", "localhost:9092", text='{"n": 7}\n')
    assert sql.output("highwater", "sql", "-o", "csv", "-e", "SELECT n FROM notes").split() == ["N", "7"]
    sql.output("highwater", "sql", "-e", "SHOW CONNECTORS")
    round_trip(engine, "localhost:9092")

    session = "http://localhost:8081/console/api/session"
    assert call(broker, session)["has_sql"]
    assert "is not allowed" in broker.output("curl", "-sHHost: rebound.test", session)


@case
def own_compose_cluster(engine):
    survives_a_restart(list(Project(engine, ROOT / "packaging/container/compose-cluster.yaml").up().values()), 19092)


@case
def platform_stack(engine):
    stack = Project(engine, STACKS / "platform.yaml").up()
    assert len(use_stack(engine, stack)) == 6
    assert [name for name, container in stack.items() if "serving on" in container.log()] == ["quorum", "events"]

    shell = stack["shell"]
    assert len(call(shell, "http://proxy:8082/topics/orders/partitions")) == 4
    assert call(shell, "http://schemas:8085/config")["compatibilityLevel"] == "FULL"
    avro = "CREATE STREAM o (n INT) WITH (kafka_topic='orders', value_format='AVRO'); INSERT INTO o VALUES (1);"
    shell.output("ksql", "--output", "JSON", "http://queries:8088", text=f"{avro}\nEXIT\n")
    assert "orders-value" in call(shell, "http://schemas:8085/subjects")

    # A published port exposes no more than that of the original image.
    for url in ["schemas:8085/topics", "schemas:8085/console/", "proxy:8082/console/"]:
        assert status(shell, url) == 404, url
    for url in ["schemas:8085/subjects", "worker:8183/connectors", "queries:8088/info"]:
        assert status(shell, url, "-HHost: rebound.test") == 403, url

    assert [stack[name].stop() for name in ("worker", "queries", "proxy", "events")] == [0, 0, 0, 0]
    assert not stack["schemas"].is_healthy()


@case
def zookeeper_stack(engine):
    stack = Project(engine, STACKS / "zookeeper.yaml").up()
    assert use_stack(engine, stack)[0] == "3 brokers at one:9092"
    assert stack["init"].wait() == 0 and "Created topic old" in stack["init"].log()
    wait_for("the listed topics", lambda: "visits" in stack["one"].output("highwater", "topic", "list"), PATIENCE_S)
    assert "compact" in stack["one"].output("highwater", "topic", "describe", "prices")

    assert stack["capture"].stop() == stack["keeper-1"].stop() == 0
    stack["keeper-1"].start()
    assert_stops(engine, stack["two"].spec.env, "has the same id")
    survives_a_restart([stack["one"], stack["two"], stack["three"]], 9092)
    use_registry(stack["two"], "http://schemas:8081")


@case
def zookeeper_brokers_keep_their_cluster_in_new_containers(engine):
    def broker(number, keeper):
        env = {"KAFKA_BROKER_ID": number, "KAFKA_ZOOKEEPER_CONNECT": keeper}
        return engine.create(Spec([f"{keeper}-{number}"], env, mounts=[volume(engine, number, DATA)])).start()

    assert "standing in" in serving(engine, "zookeeper").log()
    old = [broker(number, "zookeeper").wait_until_healthy() for number in "123"]
    record = round_trip(engine, "zookeeper-1:9092")
    assert [container.stop() for container in old] == [0, 0, 0]

    # `down` and `up` give other addresses, and an empty ZooKeeper.
    serving(engine, "new", {"ALLOW_ANONYMOUS_LOGIN": "yes"})
    for container in [broker(number, "new") for number in "321"]:
        container.wait_until_healthy()
    assert kcat(engine, "new-2:9092", "-Cet", "trial").stdout == record


@case
def zookeeper_remembers_the_cluster_on_its_volume(engine):
    def start_stand_in(name):
        serving(engine, name, {"ZOOKEEPER_CLIENT_PORT": "2181"}, mounts=[volume(engine, "zk", "/var/lib/zookeeper")])

    def broker(number, keeper):
        env = {"KAFKA_BROKER_ID": number, "KAFKA_ZOOKEEPER_CONNECT": keeper}
        return engine.create(Spec([f"{keeper}-{number}"], env, mounts=[volume(engine, number, DATA)])).start()

    start_stand_in("old")
    running = [broker("1", "old").wait_until_healthy()]
    record = round_trip(engine, "old-1:9092")

    start_stand_in("new")
    running += [broker(number, "new").wait_until_healthy() for number in "23"]
    assert kcat(engine, "new-2:9092", "-Cet", "trial").stdout == record

    # After `down` and `up`, the stored addresses are all outdated.
    assert [container.stop() for container in running] == [0, 0, 0]
    start_stand_in("last")
    for container in [broker(number, "last") for number in "321"]:
        container.wait_until_healthy()
    assert kcat(engine, "last-2:9092", "-Cet", "trial").stdout == record


@case
def zookeeper_may_be_apaches(engine):
    java = ["java", "-XX:TieredStopAtLevel=1", "-Dzookeeper.admin.enableServer=false", "-cp", os.environ["ZOOKEEPER"]]
    engine.start_on_host(*java, "org.apache.zookeeper.server.ZooKeeperServerMain", "2181", engine.work / "zookeeper")

    env = {"KAFKA_ZOOKEEPER_CONNECT": "host.docker.internal:2181/shop/kafka"}
    brokers = [engine.create(Spec([name], env | {"KAFKA_ADVERTISED_HOST_NAME": name})).start() for name in "abc"]
    survives_a_restart([broker.wait_until_healthy() for broker in brokers], 9092)

    subprocess.run(engine.on_host(*java, "org.apache.zookeeper.ZooKeeperMain", "create", "/controller"),
                   capture_output=True, check=True)
    assert_stops(engine, {"KAFKA_ZOOKEEPER_CONNECT": "host.docker.internal"}, "brokers of Apache Kafka use")


@case
def zookeeper_broker_with_released_data_gets_a_second(engine):
    env = {"KAFKA_ZOOKEEPER_CONNECT": "zookeeper", "KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR": "1"}
    first = serving(engine, "first", env, entrypoint=["highwater", "serve"])
    record = round_trip(engine, "first:9092")

    first.stop()
    first.spec.entrypoint = None
    assert "starts without it" in first.start().wait_until_healthy().log()

    first.stop()
    serving(engine, "zookeeper")
    first.start().wait_until_healthy()
    serving(engine, "second", env | {"KAFKA_BROKER_ID": "2"})
    assert kcat(engine, "second:9092", "-Cet", "trial").stdout == record


@case
def data_stays_on_the_mounted_volume(engine):
    bitnami = volume(engine, "bitnami", "/bitnami/kafka")
    released = volume(engine, "released", DATA)
    records = {}
    for name, env, mount in [("a", {"KAFKA_CFG_NODE_ID": "1"}, bitnami), ("b", {"KAFKA_LOG_DIRS": "/tmp/x"}, released)]:
        first = serving(engine, name, env, mounts=[mount])
        records[mount] = round_trip(engine, f"{name}:9092")
        first.stop()

        second = serving(engine, f"new-{name}", env, mounts=[mount])
        assert kcat(engine, f"new-{name}:9092", "-Cet", "trial").stdout == records[mount]
        second.stop()

    both = serving(engine, "both", {"KAFKA_CFG_NODE_ID": "1"}, mounts=[released, volume(engine, "empty", "/bitnami")])
    assert kcat(engine, "both:9092", "-Cet", "trial").stdout == records[released]
    assert f"warning: {DATA} has data" in both.log()


@case
def a_mounted_file_configures_the_broker(engine):
    file = engine.work / "server.properties"
    file.write_text("listeners=PLAINTEXT://:7000\nlog.dirs=/kafka/logs\n")
    script = "kafka-storage format -t $(kafka-storage random-uuid) && kafka-server-start.sh /own --override node.id=7"
    appending = "cat /own >> /etc/kafka/kafka.properties; /etc/confluent/docker/launch"

    ways = [("a", "/mnt/shared/config/server.properties", None), ("b", "/own", ["sh", "-c", appending]),
            ("c", "/own", ["sh", "-c", script])]
    for name, target, command in ways:
        mounts = [(file, target, "ro"), volume(engine, name, "/kafka")]
        broker = serving(engine, name, {"KAFKA_NODE_ID": "1"}, command=command, mounts=mounts)
        round_trip(engine, f"{name}:7000")
        assert "data in /kafka/logs" in broker.log()
    assert "[KafkaServer id=7]" in broker.log()

    mounts = [(file, "/opt/kafka/config/server.properties", "ro")]
    serving(engine, "alone", mounts=mounts)
    round_trip(engine, "alone:7000")
    assert "server.properties is ignored" in serving(engine, "beside", {"KAFKA_NODE_ID": "1"}, mounts=mounts).log()


@case
def jaas_users_authenticate(engine):
    file = engine.work / "jaas.conf"
    file.write_text('\ufeffKafkaServer {\r\n M required user_admin="s3cret-a" user_bob="s3cret-b"\r\n'
                    '// user_old=x\r\n;};\r\n'
                    'KafkaClient { M required username=admin password="s3cret-a"; };')
    mounts = [(file, "/etc/kafka/jaas.conf", "ro")]
    options = {"KAFKA_OPTS": "-Xmx1G -Djava.security.auth.login.config=/etc/kafka/jaas.conf"}
    env = options | {
        "KAFKA_BROKER_ID": "1",
        "KAFKA_ZOOKEEPER_CONNECT": "zookeeper:2181",
        "KAFKA_ADVERTISED_LISTENERS": "INTERNAL://kafka:9092,OTHER://kafka:9093",
        "KAFKA_LISTENER_SECURITY_PROTOCOL_MAP": "INTERNAL:SASL_PLAINTEXT,OTHER:SASL_PLAINTEXT",
        "KAFKA_INTER_BROKER_LISTENER_NAME": "INTERNAL",
        "KAFKA_SASL_ENABLED_MECHANISMS": "PLAIN",
        "KAFKA_LISTENER_NAME_OTHER_PLAIN_SASL_JAAS_CONFIG": 'M required user_carol="s3cret-c";',
        "KAFKA_AUTHORIZER_CLASS_NAME": AUTHORIZER,
        "KAFKA_SUPER_USERS": "User:admin;User:carol",
    }
    serving(engine, "zookeeper")
    broker = serving(engine, "kafka", env, mounts=mounts)

    round_trip(engine, "kafka:9092", *login("admin", "s3cret-a"))
    round_trip(engine, "kafka:9093", *login("carol", "s3cret-c"))
    assert "authorization failed" in kcat(engine, "kafka:9092", *login("bob", "s3cret-b"), "-Cet", "trial").stderr
    for user, password in [("admin", "wrong"), ("old", "x"), ("carol", "s3cret-c")]:
        assert_rejected(engine, "kafka:9092", login(user, password))

    assert broker.run("nc", "-z", "kafka", "21001").returncode == 1
    assert_stops(engine, env, "has the same id", mounts=mounts)
    assert_stops(engine, env | {"KAFKA_BROKER_ID": "2"}, "replicate without authentication", mounts=mounts)

    # A service's own credentials admit no caller.
    client_keys = {"BOOTSTRAP_SERVERS": "kafka:9092", "SECURITY_PROTOCOL": "SASL_PLAINTEXT", "SASL_MECHANISM": "PLAIN"}
    for prefix, url in [("SCHEMA_REGISTRY_KAFKASTORE", "schemas:8081/subjects"), ("KAFKA_REST", "proxy:8082/topics"),
                        ("CONNECT", "worker:8083/connectors"), ("KSQL", "queries:8088/info")]:
        variables = options | {f"{prefix}_{name}": value for name, value in client_keys.items()}
        service = serving(engine, url.split(":")[0], variables, mounts=mounts)
        assert [status(broker, url), status(broker, url, "-uadmin:s3cret-a")] == [401, 200], url
        assert "s3cret" not in broker.log() + service.log() + service.output("cat", "/proc/1/cmdline")


@case
def a_stored_password_replaces_that_of_bitnamis_variables(engine):
    broker = serving(engine, "kafka", KRAFT | {
        "KAFKA_CFG_LISTENERS": "CLIENT://:9092,CONTROLLER://:9094",
        "KAFKA_CFG_LISTENER_SECURITY_PROTOCOL_MAP": "CLIENT:SASL_PLAINTEXT,CONTROLLER:SASL_PLAINTEXT",
        "KAFKA_CFG_SASL_MECHANISM_CONTROLLER_PROTOCOL": "PLAIN",
        "KAFKA_CONTROLLER_PASSWORD": "for-nodes",
        "KAFKA_CLIENT_USERS": "ann,bob",
        "KAFKA_CLIENT_PASSWORDS": 'fir"st,second',
    })
    round_trip(engine, "kafka:9092", *login("ann", 'fir"st', "SCRAM-SHA-512"))
    assert_rejected(engine, "kafka:9094", login("bob", "second"))

    broker.output("highwater", "user", "create", "bob", "--password-file=-", "--config=admin.properties", text="third")
    round_trip(engine, "kafka:9092", *login("bob", "third"))
    assert_rejected(engine, "kafka:9092", login("bob", "second"))


@case
def the_controller_port_of_a_single_secured_broker_is_closed(engine):
    def broker(name, **more):
        return serving(engine, name, KRAFT | ANN | {
            "KAFKA_CONTROLLER_QUORUM_VOTERS": f"1@{name}:9094",
            "KAFKA_LISTENERS": "CLIENT://:9092,CONTROLLER://:9094",
            "KAFKA_LISTENER_SECURITY_PROTOCOL_MAP": "CLIENT:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT",
            "KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR": "1",
        } | more)

    single = broker("single")
    round_trip(engine, "single:9092", *login("ann", "s3cret"))

    # The ports for relays open only once one has asked for them.
    assert status(single, "single:18081/subjects") == 0
    engine.create(Spec(["registry"], {"SCHEMA_REGISTRY_KAFKASTORE_BOOTSTRAP_SERVERS": "single:9092"})).start()
    wait_for("the relay", lambda: status(single, "registry:8081/subjects", "-uann:s3cret") == 200)
    assert status(single, "single:18081/subjects") == 401

    broker("trusted", HIGHWATER_UNSAFE_ALLOW_UNAUTHENTICATED_NODES="true")
    first = broker("first", KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR="3")
    assert "can read and write every topic" in first.log()
    assert [first.run("nc", "-z", name, "9094").returncode for name in ("single", "trusted", "first")] == [1, 0, 0]


@case
def bitnamis_users_come_from_files_and_outlast_a_command(engine):
    file = engine.work / "passwords"
    file.write_text("s3cret\r\n")
    script = "echo 'KafkaServer { M required user_ann=s3cret; };' > /opt/bitnami/kafka/config/kafka_jaas.conf; /run.sh"
    listener = {"KAFKA_LISTENERS": "SASL_PLAINTEXT://:9092", "KAFKA_CLIENT_SASL_MECHANISM": "PLAIN"}

    for name, env, command in [
        ("secret", {"KAFKA_CLIENT_USERS": "ann", "KAFKA_CLIENT_PASSWORDS_FILE": "/passwords"}, None),
        ("jaas", {}, ["sh", "-c", script]),
        ("served", ANN, ["serve"]),
    ]:
        serving(engine, name, listener | env, command=command, mounts=[(file, "/passwords", "ro")])
        round_trip(engine, f"{name}:9092", *login("ann", "s3cret"))


@case
def a_broker_that_is_meant_to_be_closed_does_not_start_open(engine):
    for env in [ANN, {"ALLOW_PLAINTEXT_LISTENER": "no"}]:
        assert_stops(engine, env, "clients would need no password")


@case
def a_setting_without_its_effect_gets_a_warning(engine):
    for number, (env, warning) in enumerate([
        ({"KAFKA_CLIENT_USERS": "ann", "ALLOW_PLAINTEXT_LISTENER": "yes"}, "defines no users"),
        ({"KAFKA_LISTENER": "SASL_PLAINTEXT://:9092"}, "may lack the security"),
        ({"NODE_ROLE": "controller"}, "set KAFKA_PROCESS_ROLES"),
    ]):
        assert warning in serving(engine, f"kafka-{number}", env).log(), env
    assert "are not run" in serving(engine, "scripted", mounts=[(STACKS, "/docker-entrypoint-initdb.d", "ro")]).log()


@case
def data_reaches_a_volume_at_an_unusual_path(engine):
    for name, target, env, command in [
        ("a", "/var/lib/kafka", {"KAFKA_LOG_DIRS": f"{DATA}/logs"}, None),
        ("b", "/data", {"KAFKA_LOG_DIRS": "/data/logs"}, None),
        ("c", "/bitnami", {}, ["sh", "-c", "highwater serve"]),
    ]:
        mount = volume(engine, name, target)
        serving(engine, name, env, command=command, mounts=[mount])
        round_trip(engine, f"{name}:9092")
        assert list(mount[0].rglob("highwater.meta")), target
    assert "not in the one at /tmp" in serving(engine, "d", mounts=[volume(engine, "d", "/tmp")]).log()


@case
def a_zookeeper_block_starts_no_broker(engine):
    for name, env in [("zookeeper-1", {}), ("zoo2", {}), ("zk", {}), ("keeper", {"SERVER_COUNT": "1"})]:
        assert "standing in" in serving(engine, name, env).log(), name
    assert "serving on" in serving(engine, "zk-kafka").log()


@case
def an_impossible_topic_holds_up_no_other(engine):
    broker = serving(engine, "kafka", {"KAFKA_CREATE_TOPICS": "wide:1:3,narrow:1:1"})
    wait_for("the second topic", lambda: "narrow" in broker.output("highwater", "topic", "list"), PATIENCE_S)
    wait_for("the warning", lambda: "still trying to create wide" in broker.log(), PATIENCE_S)

    again = broker.run("kafka-topics", "--bootstrap-server", "kafka:9092", "--create", "--topic", "narrow")
    assert "Topic 'narrow' already exists." in again.stdout


@case
def a_headless_sql_server_is_closed_to_other_containers(engine):
    file = engine.work / "queries.sql"
    file.write_text("CREATE STREAM s (n INT) WITH (kafka_topic='s', partitions=1, value_format='JSON');")
    broker = serving(engine, "kafka")
    env = {"KSQL_BOOTSTRAP_SERVERS": "kafka:9092", "KSQL_KSQL_QUERIES_FILE": "/queries.sql"}
    server = serving(engine, "queries", env, mounts=[(file, "/queries.sql", "ro")])
    assert [status(server, "localhost:8088/info"), status(broker, "queries:8088/info")] == [200, 0]


@case
def what_cannot_work_stops_with_its_reason(engine):
    for env, reason in [
        ({"CONTROL_CENTER_BOOTSTRAP_SERVERS": "kafka:9092"}, "does not replace"),
        ({"SCHEMA_REGISTRY_HOST_NAME": "schemas"}, "name no brokers"),
        ({"SERVER_COUNT": "3"}, "names no members"),
        ({"KAFKA_TLS_TYPE": "PEM"}, "KAFKA_CFG_SSL_KEYSTORE_TYPE"),
        ({"CONNECT_GROUP_ID": "workers"}, "CONNECT_BOOTSTRAP_SERVERS"),
        ({"KSQL_BOOTSTRAP_SERVERS": "kafka:9092", "KSQL_AUTHENTICATION_METHOD": "BASIC"}, "could let anybody in"),
        ({"KAFKA_BROKER_ID": "2", "KAFKA_ZOOKEEPER_CONNECT": "missing:2181"}, "a cluster of its own"),
    ]:
        assert_stops(engine, env, reason)
    assert_stops(engine, {}, "cannot run kafka-mirror-maker", command=["kafka-mirror-maker"])
    assert_stops(engine, {}, "highwater acl", command=["kafka-acls.sh", "--list"])


@case
def health_follows_the_role(engine):
    assert idle_client(engine).is_healthy()
    lonely = {"KAFKA_CONTROLLER_QUORUM_VOTERS": "1@waiting:9094,2@missing:9094", "KAFKA_LISTENERS": "CONTROLLER://:9094"}
    waiting = [KRAFT | lonely, *({f"{name}_BOOTSTRAP_SERVERS": "missing:9092"} for name in ("CONNECT", "KSQL"))]
    for env in waiting:
        container = engine.create(Spec(["waiting"], env)).start()
        wait_for("a line in the log", container.log, PATIENCE_S)
        assert not container.is_healthy(), env


def compose_file(path, engine):
    project = Project(engine, path)
    print(f"{path}: starts {list(project.services)}, leaves out {project.left_out}")
    print(*use_stack(engine, project.up()), sep="\n")

    for name, container in project.containers.items():
        assert container.is_running() or container.wait() == 0, f"{name} has failed"
        print(name, "runs" if container.is_running() else "has completed")


def main(binaries, *words):
    files = {word: partial(compose_file, Path(word)) for word in words if word.endswith((".yaml", ".yml"))}
    chosen = files or {name: run for name, run in CASES.items() if not words or any(word in name for word in words)}
    assert chosen, f"no case has one of {words} in its name"

    failed = []
    with built_image(binaries) as image:
        for name, run in chosen.items():
            try:
                with Engine(image) as engine:
                    run(engine)
            except Exception:
                traceback.print_exc()
                failed.append(name)
            print("FAILED" if name in failed else "ok", name, flush=True)
    sys.exit(f"containers: {len(failed)} of {len(chosen)} cases failed" if failed else 0)


if __name__ == "__main__":
    main(*sys.argv[1:])
