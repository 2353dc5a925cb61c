"""Measures the schema registry and prints Markdown; run it through ./registry, which lists the cases."""

import argparse
import json
import os
import resource
import signal
import struct
import subprocess
import sys
import time
from collections.abc import Callable, Iterable, Sequence
from functools import partial
from pathlib import Path
from statistics import median
from typing import TypeVar

import report
from cases import FLOOD
from servers import TIMEOUT_S, Apicurio, Highwater, Measured

# The figures of one measurement, and those of every side in each round.
Figures = dict[str, float]
Rounds = list[list[Figures]]
Side = TypeVar("Side")
# Runs wrk with so many connections for so many seconds.
Load = Callable[[int, int, Measured], Figures]

CONNECTIONS = (16, 1)
VALUE_BYTES, PARTITIONS = (100, 1024), 6
BY_ID = "confluent.value.schema.validation=true"
VALIDATIONS = {"Schema id": [BY_ID], "Payload": [BY_ID, "schema.payload.validation=true"], "No validation": []}
# How long an idle broker runs before its memory is read.
SETTLE_S = 0.3
SCHEMA = json.dumps(
    {
        "type": "record",
        "name": "OrderNUMBER",
        "namespace": "com.example.orders",
        "fields": [
            {"name": "order_id", "type": "long"},
            {"name": "created_at", "type": {"type": "long", "logicalType": "timestamp-millis"}},
            {"name": "customer", "type": "string"},
            {"name": "status", "type": {"type": "enum", "name": "Status", "symbols": ["NEW", "PAID", "SHIPPED"]}},
            {"name": "amount", "type": "double"},
            {"name": "coupon", "type": ["null", "string"], "default": None},
            {"name": "items", "type": {"type": "array", "items": "int"}},
            {"name": "attachment", "type": "bytes"},
        ],
    },
    separators=(",", ":"),
)

number: Callable[[float], str] = report.number


def schema(serial: int) -> str:
    return SCHEMA.replace("NUMBER", str(serial))


def in_turns(count: int, sides: Sequence[Side], measure: Callable[[Side], Figures]) -> Rounds:
    return [[measure(side) for side in sides] for _ in range(count)]


def children_cpu_s() -> float:
    """The CPU time of the child processes that have ended, which are the load generators."""
    usage = resource.getrusage(resource.RUSAGE_CHILDREN)
    return usage.ru_utime + usage.ru_stime


def ratio(ours: Sequence[float], other: Sequence[float]) -> str:
    ratios = sorted(a / b for a, b in zip(ours, other, strict=True))
    return f"{median(ratios):.3g}" + f" ({ratios[0]:.3g} to {ratios[-1]:.3g})" * (len(ratios) > 1)


def difference(ours: Sequence[float], other: Sequence[float]) -> str:
    differences = sorted(a - b for a, b in zip(ours, other, strict=True))
    return f"{median(differences):+,.1f} ({differences[0]:+,.1f} to {differences[-1]:+,.1f})"


def show(title: str, note: str, names: Iterable[str], workloads: dict[str, Rounds], subtracts: bool = False) -> None:
    """Prints each side's medians, and compares each side with the last one, round by round."""
    *ours, other = names
    compare, sign = (difference, "−") if subtracts else (ratio, "/")
    head = ["Workload", "Metric", *ours, other, *(f"{name} {sign} {other} (range)" for name in ours)]
    lines = [head, ["---"] * len(head)]
    for workload, rounds in workloads.items():
        for place, figure in enumerate(rounds[0][0]):
            sides = [[figures[figure] for figures in side] for side in zip(*rounds, strict=True)]
            cells = [number(median(side)) for side in sides] + [compare(side, sides[-1]) for side in sides[:-1]]
            lines.append(["" if place else workload, figure, *cells])
    print(f"## {title}\n\n{note}\n", *(f"| {' | '.join(line)} |" for line in lines), "", sep="\n", flush=True)


def wrk(server: Measured, connections: int, seconds: int, *arguments: object) -> Figures:
    """One run of `registry.lua`."""
    script = Path(__file__).with_suffix(".lua")
    flags = ["-t1", f"-c{connections}", f"-d{seconds}s", f"--timeout={TIMEOUT_S}s", f"--script={script}"]
    server_before, client_before = server.cpu_s(), children_cpu_s()
    done = subprocess.run(["wrk", *flags, server.url, "--", *map(str, arguments)], capture_output=True, text=True)
    server_s, client_s = server.cpu_s() - server_before, children_cpu_s() - client_before
    if done.returncode != 0 or not (result := json.loads(done.stdout.splitlines()[-1]))["successes"]:
        sys.exit(f"{server.name} failed in `{arguments[0]}`: {done.stderr or 'no response'}")
    if arguments[0] == "register":
        server.schema_count += result["successes"]
    server.await_calm()
    return {
        "requests/s": result["successes"] / result["seconds"],
        "server CPU µs/request": 1e6 * server_s / result["successes"],
        "client CPU µs/request": 1e6 * client_s / result["successes"],
    }


def look_up(count: int, connections: int, seconds: int, server: Measured) -> Figures:
    return wrk(server, connections, seconds, "lookup", count)


def register(count: int, connections: int, seconds: int, server: Measured) -> Figures:
    """Ends after `count` registrations or after `seconds`, whichever comes first."""
    first = server.serials_used + 1
    # wrk builds one request that it does not send, and each connection may have one more in flight at the end.
    server.serials_used += count + connections + 1
    return wrk(server, connections, seconds, "register", count, first, json.dumps({"schema": SCHEMA}))


def compare_requests(title: str, note: str, servers: list[Measured], load: Load, options: argparse.Namespace) -> None:
    workloads = {}
    for connections in CONNECTIONS:
        workload = f"{connections} connection{'s' * (connections > 1)}"
        workloads[workload] = in_turns(options.rounds, servers, partial(load, connections, options.seconds))
    workloads["Afterwards"] = [[{"memory MiB": it.memory_mib(), "schemas": it.schema_count} for it in servers]]
    note += (
        f" The client is wrk with keep-alive, and checks every response. The JIT has up to {options.warm_up} s of load "
        "to warm up. Memory is resident, and Highwater's is that of the whole broker. "
        f"Medians of {options.rounds} rounds."
    )
    show(title, note, (server.name for server in servers), workloads)


def lookups(options: argparse.Namespace) -> None:
    load = partial(look_up, options.looked_up)
    note = f"Lookups cycle through {options.looked_up:,} Avro schemas of about {len(schema(1))} bytes."
    with (
        Highwater("Highwater", options.program, options.dir / "lookups") as ours,
        Apicurio(options.apicurio, options.dir) as other,
    ):
        for server in (ours, other):
            server.ms_until(server.serves_subjects)
            # With one connection, both assign the ids from 1 without a gap.
            register(options.looked_up, 1, TIMEOUT_S, server)
        load(CONNECTIONS[0], options.seconds, ours)
        load(CONNECTIONS[0], options.warm_up, other)
        compare_requests("Lookups by id", note, [ours, other], load, options)


def registrations(options: argparse.Namespace) -> None:
    note = (
        f"Each is a new Avro schema of about {len(schema(1))} bytes under a new subject. Highwater syncs each one to "
        "disk; Apicurio keeps them only in memory. Apicurio has one database connection here, because concurrent "
        f"registrations deadlock with its default pool. A round ends after {options.registrations:,} registrations or "
        f"{options.seconds} s, so the faster registry holds more schemas afterwards."
    )
    with (
        Highwater("Highwater", options.program, options.dir / "registrations") as ours,
        Apicurio(options.apicurio, options.dir, Apicurio.ONE_DATABASE_CONNECTION) as other,
    ):
        for server in (ours, other):
            server.ms_until(server.serves_subjects)
        for server in (ours, other):
            register(5 * options.registrations, CONNECTIONS[0], options.warm_up, server)
        compare_requests("Registrations", note, [ours, other], partial(register, options.registrations), options)


def import_schemas(broker: Highwater, count: int) -> None:
    """Produces the records of so many subjects to `_schemas`, which is faster than registering them."""
    lines = []
    for serial in range(1, count + 1):
        version = {"subject": f"orders-{serial}-value", "version": 1}
        key = {"keytype": "SCHEMA", **version, "magic": 1}
        value = {**version, "id": serial, "schema": schema(serial), "deleted": False}
        lines.append("|".join(json.dumps(part, separators=(",", ":")) for part in (key, value)) + "\n")
    with broker:
        broker.ms_until(broker.serves_metadata)
        broker.ask("topic", "create", "_schemas", "--partitions", 1, "--config", "cleanup.policy=compact")
        broker.ask("produce", "_schemas", "--key-separator", "|", stdin="".join(lines))


def serve_last(side: tuple[Highwater, int]) -> Figures:
    broker, count = side
    os.sync()
    with broker:
        ms = broker.ms_until(lambda: broker.call("GET", f"/schemas/ids/{count}")[0] == 200)
        figures = {"time ms": ms, "CPU ms": 1000 * broker.cpu_s(), "memory MiB": broker.memory_mib()}
        served = broker.call("GET", f"/schemas/ids/{count}")[1]["schema"]
        assert served == schema(count), f"the id {count} has another schema: {served}"
        assert len(broker.call("GET", "/subjects")[1]) == count, "every subject must have been loaded"
    return figures


def restart(options: argparse.Namespace) -> None:
    counts = {f"{options.schemas:,} schemas": options.schemas, "1 schema": 1}
    sides = [(Highwater(name, options.program, options.dir / str(count)), count) for name, count in counts.items()]
    for side in sides:
        import_schemas(*side)
    workloads = {"From process start until the last id is served": in_turns(options.rounds, sides, serve_last)}
    note = (
        f"Each schema is an Avro record of about {len(schema(1))} bytes under its own subject. The broker was stopped "
        f"cleanly, and its log is in the page cache. Memory is resident. Medians of {options.rounds} starts."
    )
    show("Restart", note, counts, workloads, subtracts=True)


def avro_long(value: int) -> bytes:
    """Avro's encoding of a number that is not negative."""
    rest, encoded = value << 1, bytearray()
    while rest > 0x7F:
        encoded.append(rest & 0x7F | 0x80)
        rest >>= 7
    return bytes([*encoded, rest])


def framed_order(schema_id: int, size: int) -> bytes:
    """A value of `SCHEMA` in Confluent's framing, whose attachment fills it up to `size` bytes."""
    head = struct.pack(">bi", 0, schema_id) + avro_long(123_456_789) + avro_long(1_800_000_000_000)
    head += avro_long(13) + b"customer-4711" + avro_long(1) + struct.pack("<d", 99.5)
    head += avro_long(1) + avro_long(6) + b"SPRING" + b"".join(map(avro_long, (3, 1001, 2002, 3003, 0)))
    [length] = (length for length in range(size) if len(head) + len(avro_long(length)) + length == size)
    return head + avro_long(length) + b"x" * length


def check_enforcement(broker: Highwater, topic: str, config: list[str], value: bytes) -> None:
    """A topic that checked less than its column says would look free."""
    unknown_id, truncated = value[:1] + b"\x7f" + value[2:], value[:-1]
    for bad, is_rejected in ((unknown_id, len(config) >= 1), (truncated, len(config) == 2)):
        assert b"\n" not in bad, "`produce` would split the value"
        done = broker.run("produce", topic, stdin=bad.decode(errors="surrogateescape"), check=False)
        assert (done.returncode != 0) == is_rejected, f"a bad value for a topic with {config}: {done}"


def produce(broker: Highwater, size: int, options: argparse.Namespace, config: list[str]) -> Figures:
    """Floods a new topic, and deletes it."""
    topic, file = f"orders-{time.monotonic_ns()}", options.dir / "value"
    broker.ask("topic", "create", topic, "--partitions", PARTITIONS, *(f"--config={entry}" for entry in config))
    status, body = broker.call("POST", f"/subjects/{topic}-value/versions", json.dumps({"schema": schema(1)}))
    assert status == 200, body
    file.write_bytes(framed_order(body["id"], size))
    check_enforcement(broker, topic, config, file.read_bytes())
    broker.await_calm()
    broker_before, client_before = broker.cpu_s(), children_cpu_s()
    flags = ["--value-file", file, "--warm-up", 1, "--seconds", options.seconds, *FLOOD]
    row = json.loads(broker.ask("bench", "write", topic, *flags))
    broker_s, client_s = broker.cpu_s() - broker_before, children_cpu_s() - client_before
    broker.ask("topic", "delete", topic)
    gigabytes = row["bytes_in_all"] / 1e9
    return {"MB/s": row["mb_per_s"], "broker CPU s/GB": broker_s / gigabytes, "client CPU s/GB": client_s / gigabytes}


def validation(options: argparse.Namespace) -> None:
    configs, workloads = list(VALIDATIONS.values()), {}
    with Highwater("Highwater", options.program, options.dir / "validation") as broker:
        broker.ms_until(broker.serves_metadata)
        # Not counted: on a virtual machine, the first round would pay for the first access to the page cache's memory.
        produce(broker, max(VALUE_BYTES), options, [])
        for size in VALUE_BYTES:
            workloads[f"{size:,} B values"] = in_turns(options.rounds, configs, partial(produce, broker, size, options))
    note = (
        f"One producer writes uncompressed Avro records of eight fields to {PARTITIONS} partitions with `acks=all`. "
        f"Each topic is first shown to reject the values that it should. Medians of {options.rounds} rounds."
    )
    show("Schema validation", note, VALIDATIONS, workloads)


def start_idle(is_first: bool, broker: Highwater) -> Figures:
    if is_first and broker.data.exists():
        broker.wipe()
    os.sync()
    with broker:
        ms = broker.ms_until(broker.serves_metadata)
        time.sleep(SETTLE_S)
        figures = {"time to Metadata ms": ms, "CPU ms": 1000 * broker.cpu_s(), "memory MiB": broker.memory_mib()}
        figures["of that anonymous, MiB"] = broker.memory_mib("RssAnon")
        assert not broker.has_http or broker.serves_subjects(), "the registry must have been running"
    return figures


def idle(options: argparse.Namespace) -> None:
    brokers = [
        Highwater("With HTTP", options.program, options.dir / "idle"),
        Highwater("Baseline", options.baseline, options.dir / "baseline", http=None)
        if options.baseline
        else Highwater("Without HTTP", options.program, options.dir / "baseline", http=False),
    ]
    # Not counted: it reads the binaries into the page cache.
    in_turns(1, brokers, partial(start_idle, True))
    kinds = {"New data directory": True, "Restart": False}
    workloads = {kind: in_turns(options.starts, brokers, partial(start_idle, first)) for kind, first in kinds.items()}
    note = (
        "The time is from process start to the first Metadata response that lists the broker. CPU time and resident "
        f"memory are read {SETTLE_S} s later. Medians of {options.starts} starts."
    )
    show("An idle broker", note, (broker.name for broker in brokers), workloads, subtracts=True)


def main() -> None:
    cases = {case.__name__: case for case in (lookups, registrations, restart, validation, idle)}
    parser = argparse.ArgumentParser("bench/registry")
    for flag, default, meaning in (
        ("--rounds", 3, "measurements of each side"),
        ("--seconds", 2, "duration of a round"),
        ("--warm-up", 30, "seconds of requests to Apicurio before the first round"),
        ("--looked-up", 500, "schemas in the case lookups"),
        ("--registrations", 2000, "the most registrations in a round; five times as many warm up"),
        ("--schemas", 100_000, "schemas in the case restart"),
        ("--starts", 20, "starts of each side in the case idle"),
    ):
        parser.add_argument(flag, type=int, default=default, metavar="N", help=f"{meaning} (default: {default})")
    parser.add_argument("--baseline", metavar="PROGRAM", help="a build without the registry, for the case idle")
    parser.add_argument("case", nargs="*", help=", ".join(cases))
    # ./registry passes these.
    parser.add_argument("--program", help=argparse.SUPPRESS)
    parser.add_argument("--dir", type=Path, help=argparse.SUPPRESS)
    parser.add_argument("--apicurio", type=Path, help=argparse.SUPPRESS)
    parser.add_argument("--list", action="store_true", help=argparse.SUPPRESS)
    options = parser.parse_intermixed_args()
    if unknown := set(options.case) - set(cases):
        parser.error(f"there is no case {unknown.pop()}; choose from {', '.join(cases)}")
    # So that the `with` blocks stop the servers.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit("terminated"))
    for name in options.case or cases:
        if options.list:
            print(name)
        else:
            cases[name](options)


if __name__ == "__main__":
    main()
