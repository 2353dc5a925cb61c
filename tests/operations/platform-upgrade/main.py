"""main.py RELEASE [PART...]: see `run`."""

import sys
from contextlib import ExitStack

from clients import Clients
from connect import Connect
from deployment import NEW_HIGHWATER, Deployment
from sql import Sql
from streams import Streams

PARTS = {"clients": Clients, "connect": Connect, "sql": Sql, "streams": Streams}


def main(release: str, *names: str) -> None:
    with ExitStack() as stack:
        deployment = Deployment(stack, release)
        parts = {name: PARTS[name](deployment) for name in names or PARTS}
        for name, part in parts.items():
            part.run_old()
            print(f"platform-upgrade: {name} ran on {release}", flush=True)

        # The manual's order: first the broker, while the old services run.
        broker = deployment.broker
        assert broker.stop() == 0
        broker.binary = NEW_HIGHWATER
        broker.start()

        for name, part in parts.items():
            part.upgrade()
            print(f"platform-upgrade: {name} continued from {release} with exact results", flush=True)


if __name__ == "__main__":
    main(*sys.argv[1:])
