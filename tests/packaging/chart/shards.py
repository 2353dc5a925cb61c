"""A broker's shards fit its pod's resources. Without limits, it had one for each core of its node."""

from pathlib import Path

from cluster import Release

# The values, and the number of shards. The default requests are one CPU and 2 GiB.
CASES = [
    ({}, 1),
    ({"resources": {"requests": {"cpu": 4, "memory": "16Gi"}}}, 4),
    ({"resources": {"requests": {"cpu": "3500m", "memory": "16G"}}}, 3),
    ({"resources": {"requests": {"cpu": 8, "memory": "3328Mi"}}}, 3),
    ({"resources": {"requests": {"cpu": "100m", "memory": "512Mi"}}}, 1),
    ({"resources": {"limits": {"cpu": 5, "memory": "8Gi"}}}, 5),
    ({"resources": {"limits": {"cpu": 5}}}, 1),
    ({"resources": {"requests": {"cpu": None, "memory": "4Gi"}}}, 4),
    ({"config": {"num.shards": 3}}, 3),
]


def data_shards(container):
    """Shard 0 runs the controller."""
    threads = {file.read_text().strip() for file in Path(f"/proc/{container.pid()}/task").glob("*/comm")}
    return len({name for name in threads if name.removeprefix("shard-").isdigit()}) - 1


def check(cluster, helm):
    release = Release(cluster, helm, "logs")
    for values, expected in CASES:
        release.upgrade(values | {"replicas": 1, "security": {"enabled": False}}, reuse="--reset-values")
        found = data_shards(cluster.container("logs-0"))
        assert found == expected, (values, found)
    release.uninstall()
