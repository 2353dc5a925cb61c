"""The two kinds of store, behind the same methods."""

import json

from harness import wait_for

LEDGER = "_highwater+commits"


class Store:
    """A subclass gives `keys` for the connector, `paths` and `read`."""

    def objects(self, root):
        """The published objects below `root`, by their paths from there."""
        paths = [path for path in self.paths() if path.startswith(f"{root}/") and LEDGER not in path]
        return {path.removeprefix(f"{root}/"): self.read(path) for path in sorted(paths)}

    def wait_for_objects(self, worker, name, ends):
        """The objects of the connector `name`, whose `topics.dir` is the same, once its offsets add up to `ends`."""
        def committed():
            offsets = worker.call("GET", f"/connectors/{name}/offsets")["offsets"]
            return sum(entry["offset"]["kafka_offset"] for entry in offsets)
        wait_for(lambda: f"offset {ends}, but {committed()}: {worker.status(name)}", lambda: committed() == ends, 120)
        return self.objects(name)


class Bucket(Store):
    def __init__(self, minio, name):
        self.s3, self.name = minio.s3(), name
        self.keys = minio.keys | {"s3.bucket.name": name}
        self.s3.create_bucket(Bucket=name)

    def paths(self):
        pages = self.s3.get_paginator("list_objects_v2").paginate(Bucket=self.name)
        return [entry["Key"] for page in pages for entry in page.get("Contents", [])]

    def read(self, path):
        return self.s3.get_object(Bucket=self.name, Key=path)["Body"].read()


class Folder(Store):
    def __init__(self, root):
        self.root = root
        self.keys = {"store.url": f"file://{root}"}

    def paths(self):
        return [str(path.relative_to(self.root)) for path in self.root.rglob("*") if path.is_file()]

    def read(self, path):
        return (self.root / path).read_bytes()


def json_lines(content):
    return [json.loads(line) for line in content.splitlines()]
