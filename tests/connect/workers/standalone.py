"""standalone.py BOOTSTRAP FOLDER. It is in the gate, so it uses only the standard library."""

import json
import os
import shutil
import subprocess
import sys
from pathlib import Path
from urllib.request import urlopen

from harness import Server, free_ports, wait_for

HIGHWATER = os.environ["HIGHWATER"]
URL = f"http://127.0.0.1:{free_ports(1)[0]}"
JSON = "org.apache.kafka.connect.json.JsonConverter"
FILES = ["connect-standalone.properties", "connect-file-source.properties", "connect-file-sink.properties"]
OK, FAILED, USAGE, NOT_FOUND = 0, 1, 2, 4


def highwater(*arguments, code=OK, program=HIGHWATER, **environment):
    """Returns the standard output of a success, and the standard error of a failure."""
    done = subprocess.run([program, *arguments], capture_output=True, text=True, timeout=60,
                          env=os.environ | {"HIGHWATER_CONNECT": URL} | environment)
    assert code is None or done.returncode == code, done
    return done.stderr if code else done.stdout


def connect(*arguments, **options):
    return highwater("connect", *arguments, **options)


def rows(*arguments, **options):
    return [json.loads(line) for line in connect(*arguments, "--json", **options).splitlines()]


def save(name, keys, encoding="utf-8", newline="\n"):
    Path(name).write_text("".join(f"{key}={value}\n" for key, value in keys.items()), encoding, newline=newline)
    return name


def append(lines):
    with open("test.txt", "a") as file:
        file.writelines(f"{line}\n" for line in lines)


def sink_lines():
    return Path("test.sink.txt").read_text().splitlines() if Path("test.sink.txt").exists() else []


def wait_for_state(name, connector, tasks):
    def states(status):
        return status["connector"]["state"], [task["state"] for task in status["tasks"]]
    wait_for(f"{connector} {name}", lambda: [(connector, tasks)] == [*map(states, rows("status", name, code=None))])


class Worker(Server):
    """Kafka's quickstart, with files as three editors save them."""

    def __init__(self, bootstrap):
        super().__init__(Path.cwd())
        self.environment = {"PRIVATE": "value"}
        self.arguments = FILES
        Path("plugins").mkdir()
        save(FILES[0], {"bootstrap.servers": bootstrap, "key.converter": JSON, "value.converter": JSON,
                        "key.converter.schemas.enable": "true", "value.converter.schemas.enable": "true",
                        "offset.storage.file.filename": "connect.offsets", "offset.flush.interval.ms": 10000,
                        "plugin.path": "plugins"}, "utf-8-sig", "\r\n")
        save(FILES[1], {"name": "local-file-source", "connector.class": "FileStreamSource", "tasks.max": 1,
                        "file": "test.txt", "topic": "connect-test"}, "utf-16", "\r\n")
        save(FILES[2], {"name": "local-file-sink", "connector.class": "FileStreamSink", "tasks.max": 1,
                        "file": "test.sink.txt", "topics": "connect-test"})

    def command(self):
        keys = [f"listeners={URL}", "config.providers=file,env", "connect.allowed.hosts=localhost"]
        return [HIGHWATER, "connect", "run", *self.arguments, *(f"--set={key}" for key in keys)]

    def restart_with(self, arguments):
        self.kill()
        self.arguments = arguments
        self.start()

    def is_ready(self):
        """The checks wait for the worker's results, so that a kill can come at any time."""
        return True


def the_quickstart_survives_kills(worker, bootstrap):
    def produced():
        output = highwater("consume", "connect-test", "-b", bootstrap, "--from", "earliest", "--exit-at-end",
                           "--read-committed", code=None)
        return [json.loads(line) for line in output.splitlines()]
    lines = [f"line {number}" for number in range(30_000)]
    append(lines[:10_000])
    wait_for("first lines in the sink's file", lambda: sink_lines() == lines[:10_000])
    append(lines[10_000:20_000])
    worker.kill()
    append(lines[20_000:])
    worker.start()
    wait_for("last line in the sink's file", lambda: sink_lines()[-1] == lines[-1])
    assert produced() == [{"schema": {"type": "string", "optional": False}, "payload": line} for line in lines]
    assert list(dict.fromkeys(sink_lines())) == lines, "the file sink is at least once"
    print(f"{len(lines)} lines are in the topic once after kill -9; the sink's file has {len(sink_lines())}")


def commands_manage_a_connector():
    name, config = "a b/ü", {"connector.class": "FileStreamSource", "file": "few.txt", "topic": "few"}
    Path("few.txt").write_text("one\ntwo\n")
    Path("few.json").write_text(json.dumps({"name": name, "config": config}, indent=1), "utf-8-sig", newline="\r\n")
    assert connect("create", "few.json") == f"created connector {name}\n"
    assert "already exists" in connect("create", "few.json", code=FAILED)
    assert rows("create", "few.json", "--replace") == [{"connector": name, "action": "replaced"}]
    wait_for_state(name, "RUNNING", ["RUNNING"])
    assert [row["name"] for row in rows("list")] == [name, "local-file-sink", "local-file-source"]
    assert connect("list").splitlines()[2].split() == ["local-file-sink", "sink", "RUNNING", "1", "1", "0"]
    wait_for("offset", lambda: [it["offset"]["position"] for it in rows("offsets", name)[0]["offsets"]] == [8])
    connect("offsets", name, "--reset", code=USAGE)
    for command, state, tasks in [("pause", "PAUSED", 1), ("resume", "RUNNING", 1), ("restart", "RUNNING", 1),
                                  ("stop", "STOPPED", 0)]:
        connect(command, name)
        wait_for_state(name, state, [state] * tasks)
    Path("offsets.json").write_text(saved := connect("offsets", name, "--json"))
    assert rows("offsets", name, "--reset") == [{"offsets": []}]
    assert rows("offsets", name, "--set", "offsets.json") == [json.loads(saved)]
    connect("delete", name)
    for command in ("status", "pause", "delete", "offsets"):
        assert "not found" in connect(command, name, code=NOT_FOUND)


def changes_over_rest_outlast_the_worker_until_the_file_changes(worker):
    def names():
        return [row["name"] for row in rows("list")]

    def topic():
        with urlopen(f"{URL}/connectors/filed/config", timeout=60) as response:
            return json.load(response)["topic"]

    keys = {"connector.class": "FileStreamSource", "file": "few.txt", "topic": "first"}
    files = [*FILES, save("filed.properties", keys)]
    worker.restart_with(files)
    wait_for_state("filed", "RUNNING", ["RUNNING"])
    for name in ("kept", "gone"):
        connect("create", save(f"{name}.properties", keys))
    connect("delete", "gone")
    connect("stop", "kept")
    connect("set", "filed", "topic=second")

    worker.restart_with(files)
    wait_for_state("kept", "STOPPED", [])
    wait_for_state("filed", "RUNNING", ["RUNNING"])
    assert topic() == "second" and "gone" not in names()
    connect("offsets", "kept", "--reset")
    connect("delete", "kept")

    for name in ("third", "first"):
        save("filed.properties", keys | {"topic": name})
        worker.restart_with(files)
        wait_for_state("filed", "RUNNING", ["RUNNING"])
        assert topic() == name

    connect("set", "filed", "topic=second")
    worker.restart_with(FILES)
    wait_for_state("local-file-source", "RUNNING", ["RUNNING"])
    assert not {"filed", "kept"} & set(names())


def a_new_host_name_copies_nothing_again(worker, bootstrap):
    """The id of the first run stands for the host's old name."""
    def copied():
        options = ["-b", bootstrap, "--from", "earliest", "--exit-at-end", "--read-committed"]
        return highwater("consume", "moved", *options, code=None).split()

    Path("moved.txt").write_text("one\n")
    keys = {"connector.class": "FileStreamSource", "file": "moved.txt", "topic": "moved"}
    source = save("moved.properties", keys | {"value.converter": "StringConverter"})
    with_id = ["-b", bootstrap, source, "--set=connect.standalone.id=old-host"]
    worker.restart_with(with_id)
    wait_for("first line", lambda: copied() == ["one"])

    worker.restart_with(["-b", bootstrap, source])
    wait_for("advice", lambda: "connect.standalone.id=old-host" in connect("status", "moved", "--json", code=None))

    Path("moved.txt").write_text("one\ntwo\n")
    worker.restart_with(with_id)
    wait_for(lambda: f"each line once, not {copied()}", lambda: copied() == ["one", "two"])


def the_status_names_a_failure():
    Path("long.txt").write_text("too long\n")
    keys = {"connector.class": "FileStreamSource", "file": "long.txt", "topic": "long", "line.bytes.max": 2}
    connect("create", save("long.properties", keys))
    wait_for_state("long", "RUNNING", ["FAILED"])
    wait_for("cause", lambda: "line.bytes.max" in subprocess.run(
        [HIGHWATER, "connect", "status", "long", "--url", URL], capture_output=True, text=True).stderr)
    connect("delete", "long")


def try_writes_nothing(bootstrap):
    def topics():
        return [line.split()[0] for line in highwater("topic", "list", "-b", bootstrap).splitlines()]

    before = topics()
    hoist = {"transforms": "h", "transforms.h.type": "org.apache.kafka.connect.transforms.HoistField$Value",
             "transforms.h.field": "text"}
    source = save("s.properties", {"connector.class": "FileStreamSource", "file": "test.txt", "topic": "new"} | hoist)
    sink_keys = {"connector.class": "FileStreamSink", "file": "new.txt", "topics": "connect-test"}
    sink = save("k.properties", sink_keys | hoist)
    for file, topic in ((source, "new"), (sink, "connect-test")):
        expected = [{"before": {"topic": topic, "key": None, "value": line},
                     "after": {"topic": topic, "key": None, "value": {"text": line}}} for line in ("line 0", "line 1")]
        assert rows("try", file, "-n", "2", "-b", bootstrap) == expected
    save(sink, sink_keys | {"value.converter": "LongConverter"})
    assert "5 of 5 records have failed" in connect("try", sink, "-b", bootstrap, code=FAILED)
    assert topics() == before and not Path("new.txt").exists()


def the_rest_api_names_only_what_is_allowed():
    Path("../outside.txt").write_text("key=value\n")
    Path("link").symlink_to("..")
    source = {"connector.class": "FileStreamSource", "file": "few.txt", "topic": "t"}
    sink = {"connector.class": "FileStreamSink", "topics": "t"}
    http = {"connector.class": "io.aiven.kafka.connect.http.HttpSinkConnector", "topics": "t",
            "http.authorization.type": "none"}
    outside = "outside the folders"
    for keys, cause in [
        *((source | {"file": file}, outside) for file in ("../outside.txt", "link/outside.txt", FILES[0])),
        *((sink | {"file": file}, outside) for file in ("../new.txt", "plugins/connector-new", FILES[1])),
        (source | {"topic": "${file:../outside.txt:key}"}, outside),
        (source | {"topic": "${env:PRIVATE}"}, "does not allow the variable"),
        (http | {"http.url": URL}, "does not allow the host"),
        ({"connector.class": HIGHWATER}, "no connector has this class"),
    ]:
        assert cause in (message := connect("create", save("denied.properties", keys), code=USAGE)), (keys, message)
    assert len(rows("list")) == 2


def the_hand_over_finds_the_program_or_says_how_to_get_it():
    alone = Path("alone").resolve()
    alone.mkdir()
    program = shutil.copy(HIGHWATER, alone)
    assert "--bin highwater-connect" in connect("list", code=FAILED, program=program, PATH=str(alone))
    assert connect("--help", program=program, PATH=str(Path(HIGHWATER).parent)) == connect("--help")


def main(bootstrap, folder):
    Path(folder, "worker").mkdir()
    os.chdir(Path(folder, "worker"))
    with Worker(bootstrap) as worker:
        the_quickstart_survives_kills(worker, bootstrap)
        try_writes_nothing(bootstrap)
        commands_manage_a_connector()
        the_status_names_a_failure()
        the_rest_api_names_only_what_is_allowed()
        the_hand_over_finds_the_program_or_says_how_to_get_it()
        changes_over_rest_outlast_the_worker_until_the_file_changes(worker)
        a_new_host_name_copies_nothing_again(worker, bootstrap)
        assert worker.stop() == OK
        assert "is a worker running there?" in connect("list", code=FAILED)


if __name__ == "__main__":
    main(*sys.argv[1:])
