"""Builds the image's file system from the last stage of the Dockerfile, on a root from debootstrap. Needs root.

The base and the RUN steps before the first COPY are cached. What the build stage would compile comes from a folder.
"""

import fcntl
import hashlib
import json
import os
import re
import shutil
import subprocess
from pathlib import Path

ROOT = Path(__file__).resolve().parents[3]
CACHE = Path(os.environ.get("XDG_CACHE_HOME", Path.home() / ".cache")) / "highwater"
PATH = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"


class Image:
    """The layers, topmost first, and what the other instructions declare."""

    def __init__(self, binaries, folder):
        self.binaries = Path(binaries)
        self.folder = folder
        self.env = {"PATH": PATH}
        self.user = "0:0"
        self.workdir = "/"
        self.volumes = []
        self.entrypoint = []
        self.command = []
        self.healthcheck = None

        steps = last_stage()
        cached = next(at for at, (name, _) in enumerate(steps) if name not in ("FROM", "RUN"))
        self.layers = [folder / "layer", base(steps[:cached])]
        for name in ("layer", "work", "root"):
            (folder / name).mkdir(parents=True)
        for name, argument in steps[cached:]:
            self.apply(name, argument)

    def apply(self, name, argument):
        match name:
            case "COPY":
                self.copy(*argument.split())
            case "RUN":
                options = f"volatile,lowerdir={self.layers[1]},upperdir=layer,workdir=work"
                script = f'rm -rf work/* && mount -t overlay overlay -o {options} root && exec chroot root sh -c "$0"'
                command = ["unshare", "--mount", "--net", "sh", "-c", script, argument]
                subprocess.run(command, cwd=self.folder, env=self.env, check=True)
            case "ENV":
                key, value = argument.split("=", 1)
                self.env[key] = value
            case "USER":
                self.user = argument
            case "WORKDIR":
                self.workdir = argument
            case "VOLUME":
                self.volumes.append(argument)
            case "ENTRYPOINT":
                self.entrypoint = json.loads(argument)
            case "CMD":
                self.command = json.loads(argument)
            case "HEALTHCHECK":
                self.healthcheck = json.loads(argument.split(" CMD ")[1])
            case _:
                assert name == "EXPOSE", f"the instruction {name} is not interpreted"

    def copy(self, *words):
        *sources, target = (word for word in words if word != "--from=build")
        target = self.layers[0] / target.lstrip("/")
        target.mkdir(parents=True, exist_ok=True)

        for source in sources:
            if source.startswith("/source/target/release/"):
                shutil.copy(self.binaries / Path(source).name, target)
            # The build stage generates the licences, which the suite `packages` checks.
            elif source != "/source/THIRD-PARTY-LICENSES":
                shutil.copy(ROOT / source.removeprefix("/source/"), target)

    def find(self, path):
        """Where a path of the image lies on this machine, or None."""
        candidates = (layer / path.lstrip("/") for layer in self.layers)
        return next((candidate for candidate in candidates if candidate.exists()), None)


def last_stage():
    text = (ROOT / "packaging/container/Dockerfile").read_text().replace("\\\n", "")
    return re.findall(r"^([A-Z]+) (.*)$", text[text.rindex("\nFROM "):], re.MULTILINE)


def base(steps):
    """The root after a FROM and some RUN steps."""
    (_, parent), *runs = steps
    suite = re.fullmatch(r"debian:(\w+)-slim", parent)[1]
    root = CACHE / f"image-{hashlib.sha256(repr(steps).encode()).hexdigest()[:16]}"
    CACHE.mkdir(parents=True, exist_ok=True)

    with (CACHE / "image.lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if root.exists():
            return root

        # A mount namespace keeps an interrupted debootstrap from leaving /proc mounted below the folder.
        partial = root.with_suffix(".partial")
        shutil.rmtree(partial, ignore_errors=True)
        command = ["unshare", "--mount", "debootstrap", "--variant=minbase", suite, partial]
        subprocess.run(command, stdout=subprocess.DEVNULL, check=True)

        shutil.copy("/etc/hosts", partial / "etc")
        env = {"PATH": PATH, "DEBIAN_FRONTEND": "noninteractive", "http_proxy": os.environ.get("http_proxy", "")}
        for _, script in runs:
            subprocess.run(["chroot", partial, "sh", "-c", script], env=env, stdout=subprocess.DEVNULL, check=True)
        return partial.rename(root)
