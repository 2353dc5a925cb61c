"""Runs the cases whose names contain an argument, or all. Each checks a verdict, and that nothing is left running."""

import json
import os
import shlex
import signal
import subprocess
import sys
import tempfile
import traceback
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from functools import partial
from pathlib import Path
from xml.etree import ElementTree

from harness.waiting import wait_for

HERE = Path(__file__).parent
PROGRAM = f"{sys.executable} {HERE}/relay.py"
RELAY = f"-- {PROGRAM}"
SEED = os.environ.get("SEED", "1")
PASSED, VIOLATED, UNDECIDED = range(3)
HOSTILE = "</script><img src=x>]]>&\x1b[2J\uffff"
SCHEMA = {"type": "record", "name": "Order", "fields": [{"name": name, "type": "string"} for name in ("id", "who")]}
LEDGER = "--env LEDGER={dir}/ledger --faults kill-before-commit"
DAEMONS = "-- sh -c 'setsid env -i sleep 600 & timeout 600 sleep 600 & echo up; touch started; exec sleep 600'"

# The arguments, the exit code, and what the output must have.
VERDICTS = {
    "classic": (f"--expect ordered,idempotent {RELAY}", PASSED, "13 of 13"),
    "static": (f"--faults zombie,kill-after-commit {RELAY} static", PASSED, "2 of 2"),
    "kip_848": (f"--expect exactly-once,ordered {RELAY} kip-848 transactions", PASSED, "13 of 13"),
    "kip_848_static": (f"--faults zombie,kill-after-commit {RELAY} kip-848 static", PASSED, "2 of 2"),
    "kip_848_zombie": (f"--expect exactly-once --faults zombie,zombie {RELAY} kip-848", VIOLATED, "is paused"),
    "share": (f"{RELAY} share", PASSED, "13 of 13"),
    "share_loss": (f"--faults kill-after-commit {RELAY} share commits-first", VIOLATED, "LOST", "acknowledges"),
    "share_zombie": (f"--expect exactly-once --faults zombie {RELAY} share", VIOLATED, "DUPLICATED"),
    "retry_duplicates": (f"--expect idempotent --faults lose-response {RELAY} not-idempotent", VIOLATED,
                         "DUPLICATED", "the response is lost", "remedy: A producer is not idempotent"),
    "retry_reorders": (f"--expect ordered --faults reject-produce {RELAY} not-idempotent", VIOLATED, "REORDERED"),
    "plain_commits": (f"--expect exactly-once --faults kill-before-commit {RELAY} transactions plain-commits",
                      VIOLATED, "DUPLICATED", "Send the offsets to the transaction"),
    "second_topic": (f"--faults fail-produce {RELAY} audits ignores-errors", VIOLATED, "copies lacks"),
    "second_stage": (f"--expect exactly-once --faults kill-before-commit --reset '$HIGHWATER topic create half' "
                     f"-- sh -c 'TO=half {PROGRAM} transactions & FROM=half {PROGRAM} transactions plain-commits'",
                     VIOLATED, "Send the offsets to the transaction"),
    "share_new_leader": (f"--expect idempotent --faults move-leaders,lose-response {RELAY} share", PASSED),
    "startup_record": (f"--expect exactly-once --faults kill-before-commit {RELAY} transactions greets", PASSED),
    "startup_overwrites": (f"--last-value copies --expect exactly-once --faults kill-after-commit --instances 1 "
                           f"{RELAY} seeds", VIOLATED, "no order"),
    "record_of_each_process": (f"--expect exactly-once --faults kill-before-commit --instances 1 {RELAY} transactions "
                               "announces", UNDECIDED, "events may only record starts"),
    "partial_batch": (f"--timeout 20 --faults terminate --instances 1 {RELAY} batches", UNDECIDED, "flush on a timer"),
    "no_successor": (f"--timeout 20 --faults zombie -- sh -c 'test $INSTANCE = 1 && exec {PROGRAM}; exec sleep 600'",
                     UNDECIDED, "No instance has taken over", "zombie was skipped"),
    "stale_lock": (f"--timeout 20 --env LOCK={{dir}}/{{instance}} --faults kill-before-commit {RELAY} locks", UNDECIDED,
                   "has not come back", "FileExistsError"),
    "check_of_first_instance": (f"--check 'test -e {{dir}}/{{port}}' --env LOCK={{dir}}/{{port}} "
                                f"--faults lose-response {RELAY} locks", PASSED),
    "compacted_output": (f"--output copies --faults terminate {RELAY} compacts", PASSED, "by each key's last value"),
    "id_of_a_table": (f"--id who --faults terminate {RELAY} compacts", UNDECIDED, "only the keys of copies"),
    "unchecked_output": (f"--output copy --check true {RELAY}", UNDECIDED, "Not compared: copies"),
    "unchecked_promise": (f"--expect idempotent --faults terminate {RELAY}", UNDECIDED, "lose-response"),
    "unchecked_fault": (f"--instances 1 --faults zombie,terminate {RELAY}", UNDECIDED, "zombie was skipped"),
    "signal_fails": (f"--signal 'echo no {{signal}}; false' --faults zombie {RELAY}", UNDECIDED, "no STOP"),
    "check_only": (f"--check true --check-only --faults terminate {RELAY} stamps", PASSED),
    "stuck": (f"--timeout 30 --faults fail-produce {RELAY} hangs", VIOLATED, "STUCK", "UNKNOWN_SERVER_ERROR"),
    "schema": (f"--schema orders=order.avsc --id id --faults kill-after-commit {RELAY} commits-first", VIOLATED,
               "such as order-"),
    "stamps_vary": (f"{RELAY} stamps", UNDECIDED, "--ignore"),
    "stamps_ignored": (f"--ignore at --faults terminate {RELAY} stamps", PASSED),
    "ledger_unchecked": (f"{LEDGER} {RELAY} ledger", UNDECIDED, "--check"),
    "ledger_complete": (f"{LEDGER} --check 'test $(sort -u $LEDGER | wc -l) = 200' {RELAY} ledger", PASSED),
    "ledger_repeats": (f"{LEDGER} --check 'test $(wc -l < $LEDGER) = 200' {RELAY} ledger", VIOLATED, "CHECK FAILED"),
    "ledger_not_reset": (f"{LEDGER} --env LEDGER=kept --check 'test $(wc -l < kept) -le 400' {RELAY} ledger",
                         UNDECIDED, "also fails without faults"),
    "bad_input_missing": ("-- ./absent", UNDECIDED, "Cannot start ./absent"),
    "bad_input_exits": ("-- sh -c 'echo no config; exit 3'", UNDECIDED, "ended 3 times", "no config"),
    "bad_input_forks": ("-- sh -c 'setsid sleep 600 & sleep 600 &'", UNDECIDED, "stay in the foreground"),
    "bad_input_floods": ("--timeout 1 -- yes", UNDECIDED, "never connected"),
    "bad_input_folder": ("--report . -- true", UNDECIDED, "it has other files"),
}


def orders(who="c"):
    return "".join(json.dumps({"id": f"order-{n}", "who": f"{who}{n % 10}"}) + "\n" for n in range(200))


def start(folder, arguments):
    defaults = "" if "--replay" in arguments else f"--seed {SEED} --replays 0"
    common = "test --input orders=orders.jsonl --key who --env INSTANCE={instance}"
    words = shlex.split(f"{common} {defaults} {arguments}")
    return subprocess.Popen([os.environ["HIGHWATER"], *words], cwd=folder, stdout=subprocess.PIPE,
                            stderr=subprocess.STDOUT, encoding="utf-8")


def expect(arguments, code, *texts, folder):
    test = start(folder, arguments)
    output = test.communicate()[0]
    assert test.returncode == code and all(text in output for text in texts), output
    assert not (folder / "highwater-test/scratch").exists()
    assert all(log.stat().st_size <= 1 << 20 for log in folder.rglob("*.log"))
    return output


def processes_in(folder):
    found = []
    for link in Path("/proc").glob("[0-9]*"):
        with suppress(OSError):
            if (link / "cwd").readlink().is_relative_to(folder):
                found.append((link / "cmdline").read_text())
    return found


def bad_input_lines(folder):
    for text, message in [(orders() + '{"id": \n', "orders.jsonl:201: invalid JSON"), ("", "has no records"),
                          ("{}\n", "lacks the field"), ('{"who": 1}\n', "it needs 20")]:
        (folder / "orders.jsonl").write_text(text)
        expect("-- true", UNDECIDED, message, folder=folder)


def bad_input_interrupts(folder):
    for how, code in [(signal.SIGKILL, -9), (signal.SIGINT, 130)]:
        test = start(folder, f"--instances 1 {DAEMONS}")
        wait_for("the application", (folder / "started").exists)
        (folder / "started").unlink()
        test.send_signal(how)
        test.communicate()
        assert test.returncode == code
        assert ElementTree.parse(folder / "highwater-test/junit.xml").getroot().get("errors") == "1"
    assert (folder / "highwater-test/logs/reference-1/instance-1.log").read_text() == "up\n"


def hostile_text_in_a_file_from_windows(folder):
    (folder / "orders.jsonl").write_text(orders(HOSTILE), encoding="utf-8-sig", newline="\r\n")
    output = expect(f"--faults kill-after-commit {RELAY} commits-first", VIOLATED, "200 records in", folder=folder)
    assert "LOST" in output and "\x1b" not in output, output

    failure = ElementTree.parse(folder / "highwater-test/junit.xml").find("testcase/failure")
    assert failure.get("type") == "lost" and "</script><img src=x>]]>&" in failure.text
    page = (folder / "highwater-test/timeline.html").read_text()
    assert "img src=x" in page and "<img" not in page


def a_schedule_is_shrunk_and_replayed(folder):
    guilty = "kill-after-commit after=1 variant=0"
    (folder / "mixed").write_text(f"move-leaders after=1 variant=0, {guilty}, lose-response after=1 variant=0")
    expect(f"--replay mixed --replays 1 {RELAY} commits-first", VIOLATED, "1 of 1 replays", folder=folder)
    assert (folder / "highwater-test/schedule").read_text().splitlines()[1:] == [guilty]
    expect(f"--replay highwater-test/schedule {RELAY}", PASSED, folder=folder)


def late_results_are_not_lost(folder):
    """After a crash, the check passes only once the ledger has been unchanged for 25 s."""
    check = "test $(wc -l < $LEDGER) = 200 || test $(($(date +%s) - $(stat -c %Y $LEDGER))) -gt 25"
    (folder / "crash").write_text("kill-before-commit after=1 variant=0")
    expect(f"--replay crash --env LEDGER={{dir}}/ledger --check '{check}' {RELAY} ledger", UNDECIDED, "Use --settle",
           folder=folder)


def java_streams(folder):
    jars = os.environ["KAFKA_CLASSPATH"]
    subprocess.run(["javac", "-proc:none", "-cp", jars, "-d", folder, HERE / "Counts.java"], check=True)
    java = f"java -XX:TieredStopAtLevel=1 -XX:+UseSerialGC -Djava.io.tmpdir={{dir}} -cp .:{jars} Counts"
    for guarantee, verdict in [("at_least_once", (VIOLATED, "exactly_once_v2")), ("exactly_once_v2", (PASSED,))]:
        arguments = f"--expect exactly-once --last-value counts -- {java} {guarantee} {{dir}}/{{instance}}"
        print(expect(arguments, *verdict, folder=folder))


def has_passed(name, case):
    with tempfile.TemporaryDirectory() as path:
        folder = Path(path).resolve()
        (folder / "orders.jsonl").write_text(orders())
        (folder / "order.avsc").write_text(json.dumps(SCHEMA))
        try:
            case(folder=folder)
            wait_for(lambda: f"the end of {processes_in(folder)}", lambda: not processes_in(folder))
        except Exception:
            print(f"{name} FAILED; replay with SEED={SEED} tests/run app-testing {name}\n{traceback.format_exc()}",
                  flush=True)
            return False
    print(f"{name} passed", flush=True)
    return True


def main(parts):
    functions = [java_streams, a_schedule_is_shrunk_and_replayed, hostile_text_in_a_file_from_windows, bad_input_lines,
                 bad_input_interrupts, late_results_are_not_lost]
    cases = {function.__name__: function for function in functions}
    cases |= {name: partial(expect, *row) for name, row in VERDICTS.items()}
    chosen = {name: case for name, case in cases.items() if any(part in name for part in parts or [""])}
    assert chosen, f"no case matches {parts}"
    with ThreadPoolExecutor(6) as pool:
        sys.exit(not all(list(pool.map(has_passed, chosen, chosen.values()))))


if __name__ == "__main__":
    main(sys.argv[1:])
