"""Passes one data directory between a native broker and emulated ones, with clients of the other architecture.

QEMU reports the page size, and aligns mappings to it. The page cache and the memory ordering remain this machine's.
"""

import json
import random
import re
import signal
import subprocess
import sys
from contextlib import contextmanager
from pathlib import Path

from harness import Server, TlsBroker

NATIVE, ARM64, WORK = map(Path, sys.argv[1:4])
PAGE_SIZES = (4 << 10, 16 << 10, 64 << 10)
CODECS = ("none", "gzip", "snappy", "lz4", "zstd")
PATIENCE_S = 180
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


class EitherBroker(TlsBroker):
    """With TLS, SCRAM and a key for encryption at rest. It runs natively or emulated; its commands are native."""

    start_seconds = PATIENCE_S
    poll_seconds = 0.5

    def __init__(self):
        super().__init__("http.listeners=", f"encryption.master.keys={bytes(range(32)).hex()}",
                         f"log.segment.bytes={2 << 20}", binary=NATIVE, folder=WORK)
        self.program = [NATIVE]

    def command(self):
        return [*self.program, *self.arguments()]

    @contextmanager
    def running(self, program, ending):
        self.program = program
        with self:
            yield
            self.process.send_signal(ending)
            assert self.process.wait(PATIENCE_S) == (0 if ending == signal.SIGTERM else -ending)


class Worker(Server):
    """An emulated standalone worker without a REST API, which copies `lines.txt` to a topic."""

    stop_seconds = PATIENCE_S

    def __init__(self, page_bytes, topic):
        super().__init__()
        self.page_bytes = page_bytes
        self.file = self.dir / f"{topic}.properties"
        self.file.write_text(f"connector.class=FileStreamSource\nfile=lines.txt\ntopic={topic}\n")

    def command(self):
        keys = ["--set=listeners=", "--set=value.converter=StringConverter"]
        return [*emulated("highwater-connect", self.page_bytes), "run", self.file.name, *keys, *ADMIN]

    def is_ready(self):
        return True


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
    output(NATIVE, "topic", "create", topic, *ADMIN)

    worker = Worker(page_bytes, topic)
    (worker.dir / "lines.txt").write_text(lines)
    with worker:
        assert output(NATIVE, "consume", topic, "--from=earliest", "--count=2", "--read-committed", *ADMIN) == lines
        assert worker.stop() == 0


def main():
    signal.signal(signal.SIGTERM, lambda *_: sys.exit("stopped"))
    programs = sorted(file.name for file in ARM64.iterdir())
    for program in programs:
        check_binary(program)

    broker = EitherBroker()
    with broker.running(emulated("highwater", max(PAGE_SIZES)), signal.SIGTERM):
        topics = Topics()

    for page_bytes in PAGE_SIZES:
        arm64 = emulated("highwater", page_bytes)
        with broker.running([NATIVE], signal.SIGKILL):
            topics.produce(arm64)
        with broker.running(arm64, signal.SIGTERM):
            topics.verify([NATIVE])
        with broker.running(WITHOUT_STATX + arm64, signal.SIGKILL):
            assert "direct I/O is unavailable" not in broker.log_since_start(), "TMPDIR must be ext4 or XFS"
            topics.produce([NATIVE])
            topics.verify([NATIVE])
        with broker.running([NATIVE], signal.SIGTERM):
            topics.verify(arm64)
            if "highwater-sql" in programs:
                check_sql(page_bytes, topics)
            if "highwater-connect" in programs:
                check_connect(page_bytes)
        print(f"arm64: pages of {page_bytes >> 10} kB work for {', '.join(programs)}", flush=True)


main()
