"""Bad input fails its statement, or is skipped on request with a line in the processing log. Others go on."""

import json
import socket
import struct

from footprint import peak_mib
from harness import Broker, wait_for
from servers import produce
from sql_server import SqlServer, declare

STATEMENTS = {
    "SELECT '" + "x" * (1 << 20) + "';": "KiB",
    "SELECT " + "(" * 1000 + "1" + ")" * 1000 + ";": "levels",
    "SELECT " + "1 + " * 10_000 + "1;": "levels",
    "SELECT * FROM " + "(SELECT * FROM " * 1000 + "numbers" + ")" * 1000 + ";": "levels",
    "SELECT REGEXP_EXTRACT('(a|aa)+\\1b', '" + "a" * 50 + "cb');": "backtracking",
    "SELECT 1 / 0;": "zero",
    "SELECT 2147483647 + 1;": "range",
    "SELECT LPAD('a', 2000000000, 'b');": "MiB",
    "SELECT a.text, b.n FROM large a JOIN large b ON a.n <> b.n ORDER BY 2;": "memory",
}


def statements_fail_alone(server):
    for statement, cause in STATEMENTS.items():
        message = server.try_rows(statement)
        assert isinstance(message, str) and cause in message and len(message) < 1000, (statement[:50], message[:300])


def records_get_a_line_in_the_log(broker, server):
    values = (b"\xff{", b'{"n": 0}', b'{"n": "x"}', b'{"n": 5}')
    produce(broker.bootstrap, "numbers", [(None, value) for value in values])
    server.wait_for_rows("SELECT share FROM shares;", [[20]])
    server.wait_for_rows("SELECT message->type, COUNT(*) FROM ksql_processing_log GROUP BY 1 ORDER BY 1;",
                         [[0, 2], [1, 2]])


def clients_that_do_not_read_hold_nothing_up(broker, server):
    body = json.dumps({"sql": "SELECT EXPLODE(GENERATE_SERIES(1, 1000)), text FROM large EMIT CHANGES;",
                       "properties": {"auto.offset.reset": "earliest"}})
    with socket.create_connection(("127.0.0.1", server.port)) as client:
        client.sendall(f"POST /query-stream HTTP/1.1\r\nHost: localhost\r\nContent-Length: {len(body)}\r\n\r\n{body}"
                       .encode())
        assert client.recv(12) == b"HTTP/1.1 200"
        produce(broker.bootstrap, "numbers", [(None, b'{"n": 50}')])
        server.wait_for_rows("SELECT share FROM shares WHERE share = 2;", [[2]])


def queries_end_with_their_clients(server):
    """The server has four permits."""
    for path in ("/query", "/query-stream") * 4:
        def is_admitted(path=path):
            with server.post(path, "SELECT * FROM numbers EMIT CHANGES;", stream=True) as response:
                return response.ok
        wait_for("permit", is_admitted)


def garbage_ends_its_connection(server):
    startup = struct.pack("!ii", 16, 3 << 16) + b"user\0a\0\0"
    for data in (b"\xff" * 64, startup + b"Q\x7f\xff\xff\xff", startup + b"B\0\0\0\x08\0\0\xff\xff",
                 startup + b"P\0\0\0\x04", startup + b"D\0\0\0\x04", startup + b"E\0\0\0\x05\0"):
        with socket.create_connection(("127.0.0.1", server.postgres_port), timeout=30) as client:
            client.sendall(data)
            client.shutdown(socket.SHUT_WR)
            client.makefile("rb").read()


def main():
    limits = {"highwater.query.memory.bytes": 32 << 20, "highwater.statements.max": 4}
    with Broker() as broker, SqlServer(broker, limits) as server:
        server.run(declare("numbers", "n INT") + declare("large", "n INT, text STRING") +
                   "SET 'highwater.on.error' = 'skip'; CREATE STREAM shares AS SELECT 100 / n AS share FROM numbers;")
        produce(broker.bootstrap, "large", [(None, json.dumps({"n": n, "text": "x" * 1000})) for n in range(2000)])
        statements_fail_alone(server)
        records_get_a_line_in_the_log(broker, server)
        garbage_ends_its_connection(server)
        clients_that_do_not_read_hold_nothing_up(broker, server)
        queries_end_with_their_clients(server)
        assert peak_mib(server.process.pid) < 256 and "panicked" not in server.log(), peak_mib(server.process.pid)
    print("bad input failed alone")


if __name__ == "__main__":
    main()
