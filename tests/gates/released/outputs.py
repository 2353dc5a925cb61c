"""Facts from a live broker, worker and SQL server: the columns and JSON fields of commands, routes and metrics."""

import http.client
import json
import re
import shlex
from collections.abc import Iterator
from contextlib import ExitStack, closing
from pathlib import Path

from harness import AUTHORIZER, Broker, Program, free_ports, wait_for

HERE = Path(__file__).parent
TABLE_HEAD = re.compile(r"^ *[A-Z][A-Z /%_-]*$", re.M)


def facts(binaries: Path) -> Iterator[str]:
    with ExitStack() as running:
        broker = running.enter_context(create_broker(binaries))
        broker.wait_for("the broker", lambda: broker.run("topic", "list", check=False).returncode == 0)
        connect, sql, postgres = (f"127.0.0.1:{port}" for port in free_ports(3))
        variables = {
            "here": HERE,
            "dir": broker.dir,
            "authorizer": AUTHORIZER,
            "broker": broker.bootstrap,
            "registry": broker.registry,
            "connect": f"http://{connect}",
            "sql": f"http://{sql}",
            "postgres": postgres,
        }

        for line in steps():
            yield from run_step(line, variables, broker, running)

        yield from routes("registry", get(broker.http, "/openapi.json"))
        yield from routes("rest", get(broker.http, "/v3/openapi.json"))
        yield from routes("connect", get(connect, "/openapi.json"))
        yield from metrics(get(connect, "/metrics") + get(sql, "/metrics"))
        for path in ("/health", "/ready", "/metrics"):
            if get(broker.metrics, path):
                yield f"route metrics GET {path}"


def create_broker(binaries: Path) -> Broker:
    broker = Broker(AUTHORIZER, binary=binaries / "highwater")
    (broker.dir / "bucket").mkdir()
    broker.configure(*(HERE / "scenario/broker.properties").read_text().format(dir=broker.dir).split())
    return broker


def steps() -> list[str]:
    lines = (HERE / "scenario/steps").read_text().replace("\\\n", "").splitlines()
    return [line for line in lines if line and not line.startswith("#")]


def run_step(line: str, variables: dict[str, object], broker: Broker, running: ExitStack) -> Iterator[str]:
    action, command = line.split(maxsplit=1)
    command, _, awaited = command.partition(" => ")
    words = [word.format(**variables) for word in shlex.split(command)]
    name = re.sub(r" \S*\{\w+\}\S*", "", command)

    def has_awaited_output() -> bool:
        return re.search(awaited, broker.run(*words, check=False).stdout) is not None

    def output(*flags: str) -> str:
        done = broker.run(*words, *flags, stdin='{"ID":1}\n', check=False)
        if done.returncode != 0:
            print(f"`{name}` has exited with {done.returncode}:", *done.stderr.splitlines()[:1])
        return done.stdout

    if awaited:
        wait_for(lambda: f"{awaited} from {broker.run(*words, check=False)}", has_awaited_output, interval=0.5)

    match action:
        case "start":
            program = Program(name, [broker.binary, *words])
            running.push(program).launch()
        case "change":
            yield from fields(name, output("--json"))
        case "show":
            yield from columns(name, [re.split("  +", head.strip()) for head in TABLE_HEAD.findall(output())])
            yield from fields(name, output("--json"))
        case "query":
            yield from columns(name, [head.split(",") for head in output("--output=csv").splitlines()[:1]])
            yield from fields(name, output("--output=json"))
        case "run":
            output()
        case _:
            raise ValueError(f"unknown action in the step: {line}")


def columns(command: str, heads: list[list[str]]) -> Iterator[str]:
    for head in heads:
        yield from (f"column {command}: {position} {column}" for position, column in enumerate(head, 1))


def fields(command: str, output: str) -> Iterator[str]:
    for line in output.splitlines():
        if line.startswith(("{", "[")):
            yield from (f"field {command}: {path}" for path in paths(json.loads(line)))


def paths(value: object, prefix: str = "") -> Iterator[str]:
    if isinstance(value, dict):
        for name, child in value.items():
            yield f"{prefix}.{name}"
            yield from paths(child, f"{prefix}.{name}")
    elif isinstance(value, list):
        for child in value:
            yield from paths(child, f"{prefix}[]")


def routes(service: str, openapi: str) -> Iterator[str]:
    for path, operations in json.loads(openapi)["paths"].items():
        for method, operation in operations.items():
            route = f"route {service} {method.upper()} {re.sub(r'{.*?}', '{}', path)}"
            yield route
            for parameter in operation.get("parameters", []):
                if parameter["in"] == "query":
                    yield f"{route}?{parameter['name']}"


def metrics(text: str) -> Iterator[str]:
    """The manual's tables have neither the types nor the labels of the services' metrics."""
    for name, metric_type in re.findall(r"^# TYPE (\w+) (\w+)", text, re.M):
        yield f"metric {name} = {metric_type}"
    for name, labels in re.findall(r"^(\w+)\{(.*)\}", text, re.M):
        yield from (f"metric {name} label {label}" for label in re.findall(r'(\w+)="', labels))


def get(address: str, path: str) -> str:
    """The body, which is empty if there is no such route."""
    with closing(http.client.HTTPConnection(address, timeout=60)) as connection:
        connection.request("GET", path)
        response = connection.getresponse()
        return "" if response.status == http.client.NOT_FOUND else response.read().decode()
