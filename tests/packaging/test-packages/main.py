"""Installs the packages of a folder, and runs the manual's examples with them. It also runs on macOS: main.py FOLDER"""

import os
import re
import shutil
import subprocess
import sys
import tempfile
import time
from pathlib import Path

ROOT = Path(__file__).resolve().parents[3]
PAGE = (ROOT / "docs/app-testing.md").read_text()


def blocks(language):
    return re.findall(f"```{language}\n(.*?)```", PAGE, re.DOTALL)


def run(script, code=0):
    done = subprocess.run(["sh", "-ec", script], stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)
    assert done.returncode == code, f"{script}\nexits with {done.returncode}:\n{done.stdout}"
    return done.stdout


def expect_no_broker(work):
    deadline = time.monotonic() + 30
    while list(work.glob("tmp/highwater-*")) or f"--data {work}" in run("ps -Aww -o args="):
        assert time.monotonic() < deadline, "a broker or its folder is left"
        time.sleep(0.1)


def check_wheel(packages):
    run(f"{sys.executable} -m venv venv")
    run(f"pip install -c {ROOT}/tests/support/requirements.txt {packages}/*.whl confluent-kafka pytest==9.2.0")
    shared = "def test_shared(highwater_session_broker): assert highwater_session_broker.registry"
    Path("test_page.py").write_text(blocks("python")[0] + shared)
    assert "2 passed" in run("pytest test_page.py")

    assert "no.such.key" in run("""python -c 'import highwater; highwater.Broker({"no.such.key": 1})'""", 1)
    run("exec python -c 'import highwater, os; broker = highwater.Broker(); os.kill(os.getpid(), 9)'", -9)

    buggy, fixed = blocks("sh")[:2]
    assert "LOST: invoices lacks" in run(buggy, 1)
    assert "PASSED" in run(fixed)


def check_npm_package(packages):
    Path("package.json").write_text("{}")
    run(f"npm install --offline --no-audit {packages}/*.tgz; node_modules/.bin/highwater --version")
    Path("page.test.mjs").write_text(blocks("js")[0])
    run("node --test page.test.mjs")

    assert "no.such.key" in run("""node -e 'require("highwater").startBroker({"no.such.key": 1})'""", 1)
    run("""node -e 'require("highwater").startBroker()'""")


def main(packages):
    with tempfile.TemporaryDirectory() as folder:
        work = shutil.copytree(ROOT / "examples/app-testing", Path(folder).resolve() / "project")
        os.chdir(work)
        os.mkdir("tmp")
        os.environ.update(TMPDIR=f"{work}/tmp", PATH=f"{work}/venv/bin:{os.environ['PATH']}")
        for check in check_npm_package, check_wheel:
            check(packages)
            expect_no_broker(work)
            print(f"{check.__name__} passed", flush=True)


if __name__ == "__main__":
    main(Path(sys.argv[1]).resolve())
