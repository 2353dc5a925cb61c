"""A broker's file system runs out of inodes while it has bytes: `inodes.py MOUNT_POINT`."""

import os
import shutil
import subprocess
import sys
from pathlib import Path

from harness import Broker


def main(disk):
    subprocess.run(["mount", "-t", "tmpfs", "-o", "size=1g,nr_inodes=1000", "tmpfs", disk], check=True)
    broker = Broker()
    broker.data = disk / "data"
    with broker:
        broker.cli("topic create orders")
        for free_inodes in 30, 0:
            broker.cli("topic create old")
            broker.cli("produce orders", stdin="accepted\n")

            (disk / "other").mkdir()
            for number in range(os.statvfs(disk).f_favail - free_inodes):
                (disk / "other" / str(number)).touch()
            broker.wait_for("a full disk", lambda: broker.metric("highwater_disk_full"))

            assert "too few free inodes" in broker.log()
            assert "full" in broker.run("cluster", "health", check=False).stdout
            assert broker.run("produce", "orders", "--timeout", 2, stdin="rejected\n", check=False).returncode != 0
            broker.cli("topic delete old")

            shutil.rmtree(disk / "other")
            broker.wait_for("free inodes", lambda: not broker.metric("highwater_disk_full"))

        broker.cli("produce orders", stdin="accepted\n")
        assert broker.cli("consume orders --from earliest --exit-at-end").split() == ["accepted"] * 3
    print("disk-full: a lack of inodes is handled as a full disk")


if __name__ == "__main__":
    main(Path(sys.argv[1]))
