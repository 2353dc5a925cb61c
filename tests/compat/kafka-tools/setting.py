"""A broker for the tools, and folders and processes that end with an ExitStack."""

import os
import subprocess
import tempfile
from pathlib import Path

from harness import AUTHORIZER, Broker

HIGHWATER = os.path.abspath(os.environ["HIGHWATER"])
TIME_LIMIT = 90
SETTINGS = ["group.initial.rebalance.delay.ms=0", "offsets.topic.num.partitions=2"]


def directory(stack):
    return Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="highwater-tools-")))


def spawn(stack, command, **options):
    process = stack.enter_context(subprocess.Popen(command, **options))
    stack.callback(process.kill)
    return process


def lists_topics(broker, *flags):
    return broker.run("topic", "list", *flags, check=False).returncode == 0


class ToolsBroker(Broker):
    """Anybody may do anything at `bootstrap`. At `sasl_address`, users need ACLs."""

    start_seconds = TIME_LIMIT

    def __init__(self):
        super().__init__(*SETTINGS, AUTHORIZER, "super.users=User:ANONYMOUS")
        self.sasl_address = self.add_listener("SASL_PLAINTEXT")

    def is_ready(self):
        return lists_topics(self)
