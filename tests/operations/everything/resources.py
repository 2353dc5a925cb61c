"""The memory and the file descriptors of a process."""

from contextlib import suppress
from pathlib import Path


def anonymous_mib(pid: int) -> float:
    """Resident memory without the pages of files, which the kernel loads and evicts by itself."""
    status = Path(f"/proc/{pid}/status").read_text()
    return int(status.split("RssAnon:")[1].split()[0]) / 1024


def descriptor_count(pid: int) -> int:
    """Leaves out one segment and one index for each replica, since drains move those. Deleted files always count."""
    targets = []
    for link in Path(f"/proc/{pid}/fd").iterdir():
        with suppress(FileNotFoundError):
            targets.append(link.readlink())

    # The kernel appends " (deleted)" to the name of a deleted file.
    of_replicas = {(path.parent, path.suffix) for path in targets
                   if path.match("partitions/*/*") and path.suffix in (".log", ".index")}
    return len(targets) - len(of_replicas)


# How each resource is measured, and how much it varies without a leak as partitions and tasks move.
RESOURCES = {"MiB": (anonymous_mib, 8), "descriptors": (descriptor_count, 16)}
