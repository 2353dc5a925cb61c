"""Passes one data directory between a native broker and emulated ones, with clients of the other architecture.

QEMU reports the page size, and aligns mappings to it. The page cache and the memory ordering remain this machine's.
"""

import json
import random
import re
import signal
import subprocess
import sys
import time
from contextlib import contextmanager
from pathlib import Path

from ports import free_ports

NATIVE, ARM64, WORK = map(Path, sys.argv[1:4])
PAGE_SIZES = (4 << 10, 16 << 10, 64 << 10)
CODECS = ("none", "gzip", "snappy", "lz4", "zstd")
PATIENCE_S = 180
KAFKA_PORT, NODES_PORT, METRICS_PORT = free_ports(3)
ADMIN = ["--config", WORK / "data/admin.properties"]
# The processor of Graviton 2.
QEMU = ["qemu-aarch64", "-cpu", "neoverse-n1", "-L", "/usr/aarch64-linux-gnu"]
# QEMU's statx reports 0 as the alignment of direct I/O, which turns that off. Without the call it reports none.
WITHOUT_STATX = ["strace", "-Df", "--seccomp-bpf", "-o", "/dev/null", "--trace=statx", "--inject=statx:error=ENOSYS"]


def emulated(program, page_bytes, *options):
    return [*QEMU, "-p", str(page_bytes), *options, ARM64 / program]


def output(*command, text=""):
    return subprocess.run(command, input=text, stdout=subprocess.PIPE, text=True, timeout=PATIENCE_S, check=True).stdout


def check_binary(program):
    headers = output("readelf", "--wide", "--file-header", "--program-headers", "--version-info", ARM64 / program)
    assert "AArch64" in headers
    alignments = {int(line.split()[-1], 16) for line in headers.splitlines() if line.startswith("  LOAD")}
    assert min(alignments) >= max(PAGE_SIZES), f"a kernel with large pages cannot load {program}"
    assert max(map(int, re.findall(r"GLIBC_2\.(\d+)", headers))) <= 17

    for page_bytes in PAGE_SIZES:
        shown = output(*emulated(program, page_bytes, "-E", "LD_SHOW_AUXV=1"), "--version")
        assert re.search(rf"AT_PAGESZ:\s+{page_bytes}\n", shown), "this QEMU does not pretend the page size"


@contextmanager
def running(name, command, ending):
    file = WORK / f"{name}.log"
    with file.open("w") as log, subprocess.Popen(command, stdout=log, stderr=log, cwd=WORK) as process:
        try:
            yield process
            process.send_signal(ending)
            assert process.wait(PATIENCE_S) == (0 if ending == signal.SIGTERM else -ending)
        except BaseException:
            process.kill()
            print(file.read_text()[-3000:], file=sys.stderr)
            raise


@contextmanager
def broker(program, ending):
    """With TLS, SCRAM and a key for encryption at rest."""
    keys = {
        "listeners": f"SASL_SSL://127.0.0.1:{KAFKA_PORT},INTERNAL://127.0.0.1:{NODES_PORT}",
        "metrics.listener": f"127.0.0.1:{METRICS_PORT}",
        "http.listeners": "",
        "encryption.master.keys": bytes(range(32)).hex(),
        "log.segment.bytes": 2 << 20,
    }
    flags = [f"--set={key}={value}" for key, value in keys.items()]
    with running("broker", [*program, "serve", "--secure", "--data", WORK / "data", *flags], ending) as process:
        deadline = time.monotonic() + PATIENCE_S
        while subprocess.run([NATIVE, "status", *ADMIN], capture_output=True, check=False).returncode:
            assert process.poll() is None and time.monotonic() < deadline, "the broker is not ready"
            time.sleep(0.5)
        yield


class Topics:
    """What was acknowledged: small batches for the WAL, large ones for direct I/O, and encrypted ones.

    The large ones have native clients, since an unoptimised one under QEMU is too slow for its own timeouts.
    """

    def __init__(self):
        self.random = random.Random(1)
        self.expected = {"small": "", "bulk": "", "encrypted": ""}
        output(NATIVE, "topic", "create", "encrypted", "-c", "encryption=on", *ADMIN)

    def produce(self, client):
        for codec in CODECS:
            self.append(client, "small", 20, codec)
        self.append(client, "encrypted", 20)
        self.append([NATIVE], "bulk", 2500)

    def append(self, client, topic, count, codec="none"):
        # Bytes above 127 would show a dependence on the sign of C's `char`.
        lines = "".join(f'{{"n":{n},"text":"größe {self.random.randbytes(500).hex()}"}}\n' for n in range(count))
        output(*client, "produce", topic, "--compression", codec, *ADMIN, text=lines)
        self.expected[topic] += lines

    def verify(self, client):
        for topic, lines in self.expected.items():
            reader = [NATIVE] if topic == "bulk" else client
            consumed = output(*reader, "consume", topic, "--from", "earliest", "--exit-at-end", *ADMIN)
            assert consumed == lines, f"the topic {topic} differs"


def check_sql(page_bytes, topics):
    total = sum(json.loads(line)["n"] for line in topics.expected["small"].splitlines())
    shell = emulated("highwater-sql", page_bytes)
    assert output(*shell, *ADMIN, "-o", "csv", "-e", "SELECT SUM(n) AS n FROM small").split() == ["N", str(total)]


def check_connect(page_bytes):
    topic = f"lines-{page_bytes}"
    lines = "eins\nzwölf\n"
    (WORK / "lines.txt").write_text(lines)
    (WORK / f"{topic}.properties").write_text(f"connector.class=FileStreamSource\nfile=lines.txt\ntopic={topic}\n")
    output(NATIVE, "topic", "create", topic, *ADMIN)

    keys = ["--set=listeners=", "--set=value.converter=StringConverter"]
    worker = [*emulated("highwater-connect", page_bytes), "run", f"{topic}.properties", *keys, *ADMIN]
    with running("worker", worker, signal.SIGTERM):
        assert output(NATIVE, "consume", topic, "--from=earliest", "--count=2", "--read-committed", *ADMIN) == lines


def main():
    signal.signal(signal.SIGTERM, lambda *_: sys.exit("stopped"))
    programs = sorted(file.name for file in ARM64.iterdir())
    for program in programs:
        check_binary(program)

    with broker(emulated("highwater", max(PAGE_SIZES)), signal.SIGTERM):
        topics = Topics()

    for page_bytes in PAGE_SIZES:
        arm64 = emulated("highwater", page_bytes)
        with broker([NATIVE], signal.SIGKILL):
            topics.produce(arm64)
        with broker(arm64, signal.SIGTERM):
            topics.verify([NATIVE])
        with broker(WITHOUT_STATX + arm64, signal.SIGKILL):
            assert "direct I/O is unavailable" not in (WORK / "broker.log").read_text(), "TMPDIR must be ext4 or XFS"
            topics.produce([NATIVE])
            topics.verify([NATIVE])
        with broker([NATIVE], signal.SIGTERM):
            topics.verify(arm64)
            if "highwater-sql" in programs:
                check_sql(page_bytes, topics)
            if "highwater-connect" in programs:
                check_connect(page_bytes)
        print(f"arm64: pages of {page_bytes >> 10} kB work for {', '.join(programs)}", flush=True)


main()
