"""The memory and the file descriptors of the processes.

A broker that takes over partitions or groups also takes over their clients and their cached records. That is no leak,
so its own amounts leave both out. The connections are counted for all brokers together, and the cache has a limit.
"""

import re
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

TIERED_CACHE_MIB = 4
SLAB_KIB = 2048
# How much each resource varies without a leak.
NOISE = {"MiB": 8, "descriptors": 16, "connections": 16}


class Reading(NamedTuple):
    """What one process holds at one moment."""

    anonymous_mib: float
    descriptors: int
    tiered_cache_mib: float
    connections: float
    # Only logged, to explain a rise of the memory, of which it is a part.
    direct_cache_mib: float = 0


def read(pid: int, metrics: str) -> Reading:
    tiered_cache_mib = gauge(metrics, "highwater_tiered_cache_bytes") / (1 << 20)
    connections = gauge(metrics, "highwater_connections")
    direct_cache_mib = slabs_mib(Path(f"/proc/{pid}/smaps").read_text())
    return Reading(anonymous_mib(pid), descriptor_count(pid), tiered_cache_mib, connections, direct_cache_mib)


def amounts(readings: Mapping[str, Reading]) -> dict[tuple[str, str], float]:
    """The amounts that must stay flat, by their holder and unit."""
    found = {}
    for name, reading in readings.items():
        found[name, "MiB"] = reading.anonymous_mib - min(reading.tiered_cache_mib, TIERED_CACHE_MIB)
        found[name, "descriptors"] = reading.descriptors - reading.connections

    found["all brokers", "connections"] = sum(reading.connections for reading in readings.values())
    return found


def gauge(metrics: str, name: str) -> float:
    """0 for a process without that metric."""
    sample = re.search(rf"^{name} (\S+)$", metrics, re.MULTILINE)
    return float(sample[1]) if sample else 0


def anonymous_mib(pid: int) -> float:
    """Resident memory without the pages of files, which the kernel loads and evicts by itself."""
    status = Path(f"/proc/{pid}/status").read_text()
    return int(status.split("RssAnon:")[1].split()[0]) / 1024


def slabs_mib(smaps: str) -> float:
    """The resident part of the cache of direct I/O. Each of its slabs is a mapping that asks for one huge page."""
    mappings = re.findall(r"^Size: +(\d+).*?^Anonymous: +(\d+).*?^VmFlags:([^\n]*)", smaps, re.MULTILINE | re.DOTALL)
    slabs_kib = [int(resident) for size, resident, flags in mappings if int(size) == SLAB_KIB and "hg" in flags.split()]
    return sum(slabs_kib) / 1024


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
