"""The worker of examples/queues, against a webhook that responds as each record's script says."""

import signal
import subprocess
import sys
import threading
from http.server import BaseHTTPRequestHandler, HTTPServer

from dead_letters import SCRIPTS, check_copy, create_letter_topic, create_source, read_letters
from harness import wait_for
from live import FINISH_S
from queues import HERE, Queue, check_same

WORKER = HERE.parents[2] / "examples/queues/worker.py"
STATUSES = {"a": 204, "r": 503, "x": 400}


def example_worker(queue: Queue) -> None:
    create_source(queue)
    create_letter_topic(queue)
    records = queue.produce(SCRIPTS)
    bodies = []

    class Webhook(BaseHTTPRequestHandler):
        def do_POST(self) -> None:
            body = self.rfile.read(int(self.headers["Content-Length"])).decode()
            bodies.append(body)
            script = body.partition(":")[0]
            self.send_response_only(STATUSES[script[: bodies.count(body)][-1]])
            self.end_headers()

    with HTTPServer(("127.0.0.1", 0), Webhook) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        url = f"http://127.0.0.1:{server.server_port}"
        worker = subprocess.Popen([sys.executable, WORKER, queue.cluster.bootstrap, queue.name, queue.name, url])
        try:
            wait_for("the queue is empty", lambda: len(set(bodies)) == len(records) and queue.lag() == 0, FINISH_S)
            worker.send_signal(signal.SIGINT)
            assert worker.wait(FINISH_S) == 0, "the worker did not close cleanly"
        finally:
            worker.kill()
            server.shutdown()

    check_same(bodies, (record.value for record in records for _ in range(record.delivery_count)))
    for record, letter in read_letters(queue, records):
        check_copy(record, letter)
