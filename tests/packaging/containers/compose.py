"""`docker compose up` on the engine, for the services whose image Highwater's replaces. The others are left out.

All services share one network, and `restart` is not obeyed. A bind mount gets a copy of what lies below the file's
folder, or else an empty, writable folder, so that a foreign file reaches nothing of this machine.
"""

import re
import secrets
import shlex
import shutil
from graphlib import TopologicalSorter

import yaml
from engine import PATIENCE_S, Spec
from harness import wait_for

REPLACED = re.compile(
    r"(.*/)?(highwater|(cp-|cp-enterprise-)?(kafka|zookeeper|schema-registry|ksql(db)?-(server|cli))|kafka-native"
    r"|cp-server|cp-kafka-rest|confluent-local|(cp-kafka-|cp-server-|kafka-)?connect(-base|-datagen)?)([:@].*)?"
)
VARIABLE = re.compile(r"\$(?:\$|(\w+)|\{(\w+)(?::?-([^}]*)|:?\?[^}]*)?\})")


class Loader(yaml.SafeLoader):
    """Keeps scalars as text: YAML 1.1 would read `yes` as a boolean, and `80:50` as a number."""


for kind in ("bool", "int", "float"):
    Loader.add_constructor(f"tag:yaml.org,2002:{kind}", Loader.construct_scalar)


class Project:
    def __init__(self, engine, path):
        self.engine = engine
        self.folder = path.resolve().parent
        document = interpolated(yaml.load(path.read_text(), Loader), self.env_file(".env"))
        services = document.get("services", document)

        self.services = {name: block for name, block in services.items() if REPLACED.fullmatch(block.get("image", ""))}
        self.left_out = sorted(services.keys() - self.services.keys())
        self.containers = {name: engine.create(self.spec(name, block)) for name, block in self.services.items()}

    def up(self):
        """Starts the services in order, and waits until each is healthy or has completed. Returns them by name."""
        for name in TopologicalSorter({name: self.conditions(name) for name in self.services}).static_order():
            for other, condition in self.conditions(name).items():
                if condition == "service_healthy":
                    self.containers[other].wait_until_healthy()
                elif condition == "service_completed_successfully":
                    assert self.containers[other].wait() == 0, f"{other} has failed"
            self.containers[name].start()

        for name, container in self.containers.items():
            wait_for(name, lambda container=container: has_settled(container), PATIENCE_S, interval=0.3)
        for name, container in self.containers.items():
            assert container.is_running() or container.wait() == 0, f"{name} has failed"
        return self.containers

    def conditions(self, name):
        needs = self.services[name].get("depends_on", {})
        if isinstance(needs, list):
            needs = dict.fromkeys(needs, {})
        return {other: need.get("condition") for other, need in needs.items() if other in self.services}

    def spec(self, name, block):
        env = {}
        for file in as_list(block.get("env_file", [])):
            env |= self.env_file(file)
        env |= as_mapping(block.get("environment") or {})

        return Spec(
            names=[block.get("hostname", secrets.token_hex(6)), name, *self.aliases(name, block)],
            env=env,
            command=as_words(block.get("command")),
            entrypoint=as_words(block.get("entrypoint")),
            healthcheck=health_command(block.get("healthcheck", {})),
            user=block.get("user"),
            workdir=block.get("working_dir"),
            mounts=[self.mount(volume) for volume in block.get("volumes", [])],
            ports=dict(filter(None, map(published, block.get("ports", [])))),
            is_read_only=block.get("read_only") == "true",
        )

    def aliases(self, name, block):
        if "container_name" in block:
            yield block["container_name"]
        if isinstance(block.get("networks"), dict):
            for network in block["networks"].values():
                yield from (network or {}).get("aliases", [])
        for other in self.services.values():
            yield from (link.split(":")[1] for link in other.get("links", []) if link.startswith(f"{name}:"))

    def mount(self, volume):
        if isinstance(volume, dict):
            volume = f"{volume.get('source', '')}:{volume['target']}"
        source, target, *options = volume.split(":") if ":" in volume else ("", volume)
        target = target.rstrip("/")
        mode = "ro" if "ro" in options else "rw"
        if not source.startswith((".", "/", "~")):
            return self.engine.volume(source.replace("/", "_") or secrets.token_hex(32), target), target, mode

        copy = self.engine.work / f"bind-{source.replace('/', '_')}"
        original = self.own_path(source)
        if original and original.is_file():
            shutil.copy(original, copy)
        elif not copy.exists():
            copy.mkdir()
            if original:
                shutil.copytree(original, copy, symlinks=True, dirs_exist_ok=True)
            copy.chmod(0o777)
        return copy, target, mode

    def own_path(self, name):
        path = (self.folder / name).resolve()
        return path if path.is_relative_to(self.folder) and path.exists() else None

    def env_file(self, name):
        path = self.own_path(name)
        lines = path.read_text().splitlines() if path else []
        variables = as_mapping([line for line in lines if not line.startswith("#")])
        return {name: value.strip("\"'") for name, value in variables.items()}


def has_settled(container):
    try:
        return container.is_healthy()
    except AssertionError:
        return not container.is_running()


def interpolated(node, variables):
    def substitute(match):
        return "$" if match[0] == "$$" else variables.get(match[1] or match[2]) or match[3] or ""

    if isinstance(node, dict):
        return {key: interpolated(value, variables) for key, value in node.items()}
    if isinstance(node, list):
        return [interpolated(value, variables) for value in node]
    return VARIABLE.sub(substitute, node) if isinstance(node, str) else node


def as_list(value):
    return [value] if isinstance(value, str) else value


def as_words(value):
    return shlex.split(value) if isinstance(value, str) else value


def as_mapping(variables):
    if isinstance(variables, list):
        return dict(line.split("=", 1) for line in variables if "=" in line)
    return {name: value for name, value in variables.items() if value is not None}


def health_command(healthcheck):
    match healthcheck.get("test"):
        case str(script) | ["CMD-SHELL", script, *_]:
            return ["sh", "-c", script]
        case ["CMD", *words]:
            return words
        case None if healthcheck.get("disable") != "true":
            return None
        case _:
            return ["true"]


def published(port):
    """The port of the host and that of the container, or None if the engine would choose the first."""
    parts = [port.get("published", ""), port["target"]] if isinstance(port, dict) else port.split("/")[0].split(":")
    return (int(parts[-2]), int(parts[-1])) if len(parts) > 1 and parts[-2].isdigit() else None
