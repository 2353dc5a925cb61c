"""A `text` block of the tutorial is the output of the `sh` block before it, at the latest after some retries."""

import json
import os
import re
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
import time
from itertools import takewhile
from pathlib import Path
from unittest.mock import patch

from harness import wait_for

PATIENCE_S = 60


def start(command="highwater dev"):
    """The process once it is ready, and the processes that it has started."""
    process = subprocess.Popen(command.split(), stdout=subprocess.PIPE, text=True)
    assert any(line.startswith("Ready") for line in process.stdout), "highwater dev has ended"
    children = Path(f"/proc/{process.pid}/task/{process.pid}/children").read_text().split()
    assert len(children) == 3, children
    return process, [int(pid) for pid in children]


def shell(script):
    return subprocess.run(["bash", "-ec", script], capture_output=True, text=True, check=False)


def run_block(script, expected):
    if expected:
        wait_for(lambda: f"{expected}, but {script} gives {shell(script)}",
                 lambda: shell(script).stdout.split() == expected.split(), PATIENCE_S, interval=0.2)
    else:
        result = shell(script)
        assert result.returncode == 0, f"{script}\n{result.stderr}"


def is_running(pid):
    try:
        return "State:\tZ" not in Path(f"/proc/{pid}/status").read_text()
    except OSError:
        return False


def are_gone(pids):
    return not any(map(is_running, pids))


def measure():
    for attempt in range(5):
        began = time.monotonic()
        process, children = start(f"highwater dev --dir measured-{attempt}")
        took = time.monotonic() - began
        time.sleep(12 if attempt == 0 else 0)
        rollups = "".join(Path(f"/proc/{pid}/smaps_rollup").read_text() for pid in [process.pid, *children])
        pss, rss = (sum(map(int, re.findall(rf"\n{name}: +(\d+)", rollups))) >> 10 for name in ("Pss", "Rss"))
        print(f"highwater dev is ready after {took:.2f} s, with {pss} MiB; counting shared pages in each, {rss} MiB")
        process.terminate()
        process.wait()


def run_beside_secured_demo(blocks: list[tuple[str, str]]) -> None:
    """The tutorial shares no name with the shop, and all its commands take their credentials from the environment."""
    Path("highwater-dev").rename("first-run")
    process, _ = start("highwater dev --demo --passwords")
    try:
        with patch.dict(os.environ, HIGHWATER_CLIENT_CONFIG="highwater-dev/client.properties"):
            for block in blocks:
                run_block(*block)
    finally:
        process.terminate()
        process.wait()


def demo_runs_with(*services: str) -> None:
    """The demo runs what the installed programs allow, and says what is missing and what fails on purpose."""
    home = Path("-".join(["only-broker", *services])).absolute()
    home.mkdir()
    # Through a symbolic link, the broker would find the programs beside its target.
    broker = shutil.copy(shutil.which("highwater"), home)
    for service in services:
        (home / f"highwater-{service}").symlink_to(shutil.which(f"highwater-{service}"))

    with subprocess.Popen([broker, "dev", "--demo"], cwd=home, env={}, stdout=subprocess.PIPE, text=True) as process:
        try:
            report = "".join(takewhile(lambda line: not line.startswith("Ready"), process.stdout))
            assert "faults are intended" in report and "cargo build" in report, report
            assert ("stock-import fails" in report) == ("connect" in services), report
            assert ("no connectors" in report) == ("connect" not in services), report
            assert ("no queries" in report) == ("sql" not in services), report

            for topic in ["orders", "clicks", "payments", *(["large-orders"] if "sql" in services else [])]:
                run_block(f"highwater consume {topic} --count 1 --exit-at-end --format %t", topic)
            if "connect" in services:
                run_block("highwater connect list | grep -oE 'web-log|warehouse'", "web-log")
        finally:
            process.terminate()
    shutil.rmtree(home)


def sql_follows_the_environment() -> None:
    """The shell uses the server on the usual port only for that server's cluster."""
    show = "HIGHWATER_BOOTSTRAP={} highwater sql -e 'SHOW TOPICS; SHOW QUERIES'"
    assert "CTAS_SALES" in shell(show.format("localhost:9092")).stdout

    command = ["highwater", "dev", "--any-ports", "--json", "--dir", "other"]
    with subprocess.Popen(command, stdout=subprocess.PIPE) as other:
        try:
            result = shell(show.format(json.loads(other.stdout.readline())["kafka"]))
            assert result.returncode == 0 and "SALES" not in result.stdout, result
        finally:
            other.terminate()


def main():
    blocks = re.findall(r"```sh\n(.*?)```\n(?:\n```text\n(.*?)```)?", Path(sys.argv[1]).read_text(), re.DOTALL)
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
    with socket.create_server(("127.0.0.1", 8088)):
        assert "cannot listen on port 8088" in shell("highwater dev").stderr
    process, children = start(blocks[0][0])
    try:
        for block in blocks[1:]:
            run_block(*block)
        sql_follows_the_environment()
        process.send_signal(signal.SIGINT)
        assert process.wait() == 0 and are_gone(children), "Ctrl-C stops everything"

        process, children = start()
        run_block(*next(block for block in blocks if "FROM sales" in block[0]))
        os.kill(children[1], signal.SIGKILL)
        assert process.wait() == 1 and are_gone(children), "the others stop when one program ends"

        process, children = start()
    finally:
        process.kill()
    wait_for("the end of the programs of a killed highwater dev", lambda: are_gone(children), PATIENCE_S)
    run_beside_secured_demo(blocks[1:])
    demo_runs_with()
    demo_runs_with("connect")
    demo_runs_with("sql")
    print(f"tutorial: {len(blocks)} blocks of commands have run")
    if sys.argv[2:] == ["measure"]:
        measure()


with tempfile.TemporaryDirectory(prefix="highwater-tutorial-", ignore_cleanup_errors=True) as folder:
    os.chdir(folder)
    main()
