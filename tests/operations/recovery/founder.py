"""A first node that loses its disk and founds its cluster again: `founder.py HIGHWATER`. See `run`."""

import shutil
import signal
import sys

from live import READY_S
from nodes import Nodes

with Nodes(sys.argv[1]) as nodes:
    nodes.found()
    nodes.kill(1)
    shutil.rmtree(f"{nodes.dir}/1")
    for node in (2, 3):
        nodes.processes[node].send_signal(signal.SIGSTOP)
    nodes.start(1)
    nodes.await_brokers(1, 1)
    for node in (2, 3):
        nodes.processes[node].send_signal(signal.SIGCONT)
    assert nodes.processes[1].wait(READY_S) != 0, "it goes on"
    assert "it has bootstrapped a second cluster with the id" in nodes.said(1), nodes.said(1)[-2000:]

    # As the manual says: its directory is moved away, and its configuration names the others.
    shutil.move(f"{nodes.dir}/1", f"{nodes.dir}/aside")
    nodes.start(1, 2, 3)
    nodes.await_brokers(1, 3)
    print("A lost founder that founded a second cluster stopped, and has joined the others again.", flush=True)
