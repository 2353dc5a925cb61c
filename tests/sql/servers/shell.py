"""The shell without a server and with one, in a pipe and in a terminal."""

import codecs
import csv
import fcntl
import json
import os
import pty
import re
import select
import signal
import struct
import termios

from harness import Broker, wait_for
from servers import produce
from sql_server import SqlServer, declare, shell

ORDERS = [{"item": "tea", "amount": 3}, {"item": "=1+1", "amount": -5}, {"item": "a\x1b[2J", "amount": 4},
          {"item": "tea", "amount": 1}, {"item": "x" * 300, "amount": 0}]


class Terminal:
    """The shell in a terminal of 60 columns."""

    def __init__(self, home, *arguments):
        self.pid, self.fd = pty.fork()
        if self.pid == 0:
            fcntl.ioctl(0, termios.TIOCSWINSZ, struct.pack("HHHH", 24, 60, 0, 0))
            program = os.environ["HIGHWATER"]
            os.execve(program, [program, "sql", *arguments], {"HOME": str(home), "TERM": "xterm"})
        self.screen = ""

    def type(self, keys, expected):
        """Returns what is shown until `expected`, a regular expression, is."""
        os.write(self.fd, keys.encode())
        self.screen = ""

        def is_shown():
            while select.select([self.fd], [], [], 0)[0]:
                self.screen += os.read(self.fd, 65536).decode(errors="replace")
            return re.search(expected, self.screen, re.DOTALL)
        wait_for(lambda: f"{expected} in {self.screen!r}", is_shown, 30)
        return self.screen


def columns_are_inferred(local):
    done = shell(*local, "-o", "json", "-e", "SELECT item, SUM(amount) AS total FROM orders WHERE amount > 0 "
                                             "GROUP BY item ORDER BY total DESC, item DESC LIMIT 1")
    assert json.loads(done.stdout) == {"ITEM": "tea", "TOTAL": 4}, done


def text_stays_text(local):
    query = "SELECT item, amount FROM orders"
    assert list(csv.reader(shell(*local, "-o", "csv", "-e", query).stdout.splitlines()))[2] == ["'=1+1", "-5"]
    assert "\x1b" not in shell(*local, "-e", query).stdout


def scripts_run_as_people_save_them(local, folder):
    script = "-- a; b\nDEFINE least = '1';\nSELECT COUNT(*) AS n /* ; */\nFROM orders WHERE amount > ${least};\n"
    for data in (script.encode(), codecs.BOM_UTF8 + script.replace("\n", "\r\n").encode(), script.encode("utf-16")):
        (folder / "script.sql").write_bytes(data)
        done = shell(*local, "-o", "csv", "-f", folder / "script.sql")
        assert done.stdout.split() == ["N", "2"], done


def an_error_ends_a_script(local):
    done = shell(*local, "-e", "SELECT amuont FROM orders; SELECT 'next';")
    assert done.returncode == 1 and "did you mean AMOUNT?" in done.stderr and "next" not in done.stdout, done


def a_test_takes_the_keys_of_its_servers(folder):
    script = folder / "test.sql"
    script.write_text(declare("a", "n INT") + "\nCREATE STREAM b AS SELECT 6 / n AS n FROM a;\n"
                      "INSERT INTO a VALUES (0), (2);\nSELECT n FROM b;\n--> N\n--> 3\n")

    assert "the query has stopped" in shell("test", script).stdout
    assert shell("test", "--set", "highwater.on.error=skip", script).returncode == 0
    assert "no effect" in shell("test", "--set", "highwater.on.eror=skip", script).stderr


def the_editor_works(folder, *arguments):
    terminal, prompt = Terminal(folder, *arguments), r".*sql> "
    try:
        terminal.type("", prompt)
        terminal.type("SELECT 40\r", "40")
        terminal.type("+ 2;\r", "42" + prompt)
        terminal.type("\x1b[A\r", "42" + prompt)
        terminal.type("SELECT * FROM orders ORDER BY ROWOFFSET LIMI\t", "LIMIT")
        table = terminal.type(" 5;\r", "tea" + prompt)
        assert max(len(line) for line in table.splitlines() if "xxx" in line) <= 60, table
        terminal.type("SELECT item AS endless FROM orders EMIT CHANGES;\r", "ENDLESS")
        terminal.type("\x03", prompt)
        terminal.type("SELECT 6 * 9;\r", "54" + prompt)
        os.write(terminal.fd, b"\x04")
    except BaseException:
        os.kill(terminal.pid, signal.SIGKILL)
        raise
    finally:
        status = os.waitpid(terminal.pid, 0)[1]
    assert status == 0


def main():
    with Broker() as broker:
        produce(broker.bootstrap, "orders", [(None, json.dumps(order)) for order in ORDERS])
        local = ["-b", broker.bootstrap]
        columns_are_inferred(local)
        text_stays_text(local)
        scripts_run_as_people_save_them(local, broker.dir)
        an_error_ends_a_script(local)
        a_test_takes_the_keys_of_its_servers(broker.dir)
        the_editor_works(broker.dir, *local)
        with SqlServer(broker) as server:
            remote = ["--server", server.url]
            assert shell(*remote, input=declare("orders", "item STRING, amount INT")).returncode == 0
            text_stays_text(remote)
            scripts_run_as_people_save_them(remote, broker.dir)
            an_error_ends_a_script(remote)
            the_editor_works(broker.dir, *remote)
    print("the shell worked by itself and with a server")


if __name__ == "__main__":
    main()
