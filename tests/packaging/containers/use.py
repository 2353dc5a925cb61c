"""Uses the services of a stack from outside, with kcat and curl. Each is recognized by its variables."""

import json
import re
import secrets
import subprocess

from engine import PATIENCE_S, Spec
from harness import wait_for


def kcat(engine, bootstrap, *words, text=""):
    """Runs kcat on the host, where it also resolves the names of containers."""
    with_names = ["unshare", "--mount", "sh", "-c", 'mount --bind "$0" /etc/hosts && exec "$@"', engine.hosts]
    command = engine.on_host(*with_names, "kcat", "-b", bootstrap, *words)
    return subprocess.run(command, input=text, capture_output=True, text=True, timeout=60, check=False)


def broker_count(engine, bootstrap):
    return len(json.loads(kcat(engine, bootstrap, "-LJ").stdout or "{}").get("brokers", []))


def round_trip(engine, bootstrap, *options, topic="trial"):
    record = f'{{"word": "{secrets.token_hex(4)}"}}\n'
    produced = kcat(engine, bootstrap, *options, "-P", "-t", topic, text=record)
    assert produced.returncode == 0, produced
    assert record in kcat(engine, bootstrap, *options, "-C", "-e", "-t", topic).stdout
    return record


def idle_client(engine):
    return engine.create(Spec(["client"], command=["sleep", "infinity"])).start()


def status(client, url, *options):
    return int(client.run("curl", "-so/dev/null", "-w%{http_code}", *options, url).stdout)


def call(client, url, body=None, media_type="application/json"):
    sending = ["-H", f"Content-Type: {media_type}", "-d", json.dumps(body)] if body else []
    return json.loads(client.output("curl", "-sS", "--fail-with-body", *sending, url))


def use_brokers(engine, client, brokers):
    """All brokers form one cluster, which serves on each plaintext listener of the first."""
    env, *others = (broker_variables(broker) for broker in brokers)
    old_style = f"PLAINTEXT://{env.get('KAFKA_ADVERTISED_HOST_NAME', '')}:{env.get('KAFKA_ADVERTISED_PORT', 9092)}"
    protocols = env.get("KAFKA_LISTENER_SECURITY_PROTOCOL_MAP", "PLAINTEXT:PLAINTEXT")

    used = []
    for name, host, port in re.findall(r"(\w+)://([^:]*):(\d+)", env.get("KAFKA_ADVERTISED_LISTENERS", old_style)):
        is_unpublished = host in ("localhost", "127.0.0.1") and int(port) not in brokers[0].spec.ports
        if f"{name}:PLAINTEXT" not in protocols or name == "CONTROLLER" or is_unpublished:
            continue

        # Such mistakes keep Kafka's clients out too.
        is_shared = host and any(f"//{host}:{port}" in other.get("KAFKA_ADVERTISED_LISTENERS", "") for other in others)
        if is_shared or f"{name}://localhost:" in env.get("KAFKA_LISTENERS", ""):
            print(f"the listener {name} is skipped:", "brokers share its address" if is_shared else "it binds loopback")
            continue

        bootstrap = f"{host or brokers[0].address}:{port}"
        wait_for(f"all brokers at {bootstrap}", lambda at=bootstrap: broker_count(engine, at) == len(brokers),
                 PATIENCE_S, interval=0.5)
        if env.get("KAFKA_AUTO_CREATE_TOPICS_ENABLE") == "false":
            client.run("highwater", "topic", "create", "trial", "--bootstrap", bootstrap)
        round_trip(engine, bootstrap)
        used.append(bootstrap)

    assert used, "no plaintext listener can be reached"
    return f"{len(brokers)} brokers at {' and '.join(used)}"


def broker_variables(broker):
    return {name.replace("KAFKA_CFG_", "KAFKA_"): value for name, value in broker.spec.env.items()}


def use_registry(client, url):
    registered = call(client, f"{url}/subjects/words-value/versions", {"schema": '"string"'})
    assert call(client, f"{url}/schemas/ids/{registered['id']}")["schema"] == '"string"'


def use_rest_proxy(client, url):
    records = {"records": [{"value": {"word": "rest"}}]}
    produced = call(client, f"{url}/topics/trial", records, "application/vnd.kafka.json.v2+json")
    assert produced["offsets"][0]["offset"] >= 0


def use_connect(client, url):
    converters = dict.fromkeys(["key.converter", "value.converter"], "org.apache.kafka.connect.storage.StringConverter")
    name = f"trial-{secrets.token_hex(2)}"
    config = {"connector.class": "FileStreamSink", "topics": "trial", "file": f"{name}.txt", **converters}
    call(client, f"{url}/connectors", {"name": name, "config": config})
    wait_for("the connector's first record",
             lambda: "trial" in client.run("curl", "-s", f"{url}/connectors/{name}/topics").stdout.replace(name, ""),
             PATIENCE_S, interval=0.5)


def use_sql(client, url):
    stream = "CREATE STREAM IF NOT EXISTS words (word STRING) WITH (kafka_topic='trial', value_format='JSON');"
    call(client, f"{url}/ksql", {"ksql": stream})
    assert any("row" in line for line in call(client, f"{url}/query", {"ksql": "SELECT word FROM words;"}))


# The variables that show a service, those that have its port, its default port, and its use.
SERVICES = [
    ("SCHEMA_REGISTRY_KAFKA", ["SCHEMA_REGISTRY_LISTENERS"], 8081, use_registry),
    ("KAFKA_REST_", ["KAFKA_REST_LISTENERS"], 8082, use_rest_proxy),
    (("CONNECT_BOOTSTRAP", "CONFIG_STORAGE"), ["CONNECT_LISTENERS", "CONNECT_REST_PORT"], 8083, use_connect),
    ("KSQL_BOOTSTRAP", ["KSQL_LISTENERS"], 8088, use_sql),
    ("KSQL_CONNECT_GROUP_ID", ["KSQL_CONNECT_REST_PORT"], 8083, use_connect),
]


def use_stack(engine, containers):
    """Returns a line for each thing that was used."""
    client = idle_client(engine)
    brokers = [container for container in containers.values() if is_broker(container)]
    lines = [use_brokers(engine, client, brokers)]

    for name, container in containers.items():
        env = container.spec.env
        for prefixes, port_names, default_port, use in SERVICES:
            if container not in brokers and any(variable.startswith(prefixes) for variable in env):
                ports = [re.search(r"(\d+)/?$", env[variable])[1] for variable in port_names if variable in env]
                url = f"http://{name}:{ports[0] if ports else default_port}"
                use(client, url)
                lines.append(f"{use.__name__.removeprefix('use_')} at {url}")
    return lines


def is_broker(container):
    roles = [value for name, value in container.spec.env.items() if name.endswith("_PROCESS_ROLES")]
    return "serving on" in container.log() and roles != ["controller"]
