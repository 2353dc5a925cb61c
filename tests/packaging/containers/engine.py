"""Runs containers of the image as Docker would: an overlay root, volumes, and namespaces of their own. Needs root.

The containers of an engine share a bridge. It lies in a further namespace, the "host", which has the published ports
and no route to anything else.
"""

import os
import secrets
import shlex
import signal
import subprocess
import sys
import tempfile
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass, field
from pathlib import Path

from harness import wait_for
from image import Image
from net_cluster import ip

PATIENCE_S = 90
SUBNET = "172.18.0"
GATEWAY = f"{SUBNET}.1"
# Of the capabilities that Docker leaves to root, those that start scripts use.
CAPABILITIES = "-all,+chown,+dac_override,+fowner,+setuid,+setgid"


@dataclass
class Spec:
    """What `docker run` is given. None stands for the image's value."""

    # The host name, and further names in the network.
    names: list
    env: dict = field(default_factory=dict)
    command: list | None = None
    entrypoint: list | None = None
    healthcheck: list | None = None
    user: str | None = None
    workdir: str | None = None
    # Each is (a path of this machine, a path in the container, "rw" or "ro").
    mounts: list = field(default_factory=list)
    # The container's port for each port of the host.
    ports: dict = field(default_factory=dict)
    is_read_only: bool = False


@contextmanager
def built_image(binaries):
    # The exception lets every engine remove its processes and namespaces.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit("stopped"))
    with tempfile.TemporaryDirectory(prefix="highwater-image-") as folder:
        yield Image(binaries, Path(folder))


class Engine:
    """A context manager, which prints the containers' logs after a failure."""

    def __init__(self, image):
        self.image = image
        self.containers = []
        self.cleanup = ExitStack()

    def __enter__(self):
        self.work = Path(self.cleanup.enter_context(tempfile.TemporaryDirectory(prefix="highwater-engine-")))
        self.hosts = self.work / "hosts"
        self.hosts.write_text(f"127.0.0.1 localhost\n::1 localhost\n{GATEWAY} host.docker.internal\n")

        self.host = self.add_namespace()
        # Without a fixed address, the bridge would change it as containers are added.
        ip("-n", self.host, "link", "add", "docker0", "address", "02:42:00:00:00:01", "up", "type", "bridge")
        ip("-n", self.host, "address", "add", f"{GATEWAY}/24", "dev", "docker0")
        return self

    def __exit__(self, failure, *_):
        with self.cleanup:
            for container in self.containers:
                if failure:
                    print(f"--- {container.name}\n{container.log()[-2500:]}", file=sys.stderr)
                container.stop(signal.SIGKILL)

    def add_namespace(self):
        name = f"hw-{secrets.token_hex(4)}"
        ip("netns", "add", name)
        self.cleanup.callback(ip, "netns", "delete", name)
        ip("-n", name, "link", "set", "lo", "up")
        return name

    def volume(self, name, target):
        """The folder of a named volume. A new one gets the owner and the contents of its mount point in the image."""
        folder = self.work / "volumes" / name / "_data"
        if not folder.exists():
            folder.mkdir(parents=True)
            if source := self.image.find(target):
                subprocess.run(["cp", "-aT", source, folder], check=True)
        return folder

    def create(self, spec):
        number = len(self.containers) + 2
        address = f"{SUBNET}.{number}"
        namespace = self.add_namespace()
        ip("-n", self.host, "link", "add", f"veth{number}", "type", "veth", "peer", "name", "eth0", "netns", namespace)
        ip("-n", self.host, "link", "set", f"veth{number}", "master", "docker0", "up")
        ip("-n", namespace, "address", "add", f"{address}/24", "dev", "eth0")
        ip("-n", namespace, "link", "set", "eth0", "up")
        ip("-n", namespace, "route", "add", "default", "via", GATEWAY)
        with self.hosts.open("a") as hosts:
            print(address, *spec.names, file=hosts)

        for published, port in spec.ports.items():
            self.publish(published, f"{address}:{port}")
        self.containers.append(Container(self, spec, namespace, address))
        return self.containers[-1]

    def publish(self, port, target):
        self.start_on_host("socat", f"TCP6-LISTEN:{port},fork,reuseaddr,nodelay,backlog=128", f"TCP:{target},nodelay")

    def start_on_host(self, *words):
        """Runs a server of this machine for as long as the engine."""
        process = subprocess.Popen(self.on_host(*words), stderr=subprocess.DEVNULL, start_new_session=True)
        self.cleanup.callback(process.wait)
        self.cleanup.callback(os.killpg, process.pid, signal.SIGKILL)

    def on_host(self, *words):
        """The command line that runs a program of this machine where the published ports are."""
        return ["nsenter", f"--net=/run/netns/{self.host}", *words]


class Container:
    def __init__(self, engine, spec, namespace, address):
        self.image = engine.image
        self.spec = spec
        self.name = spec.names[0]
        self.namespace = namespace
        self.address = address
        self.process = None

        self.folder = engine.work / address
        for name in ("upper", "work", "root"):
            (self.folder / name).mkdir(parents=True)
        (self.folder / "log").touch()

        self.mounts = [*spec.mounts, (engine.hosts, "/etc/hosts", "ro")]
        for target in set(self.image.volumes) - {target for _, target, _ in spec.mounts}:
            self.mounts.append((engine.volume(secrets.token_hex(32), target), target, "rw"))

    def start(self):
        if self.spec.entrypoint is None:
            words = self.image.entrypoint + (self.spec.command or self.image.command)
        else:
            words = self.spec.entrypoint + (self.spec.command or [])

        namespaces = ["nsenter", f"--net=/run/netns/{self.namespace}", "unshare", "--mount", "--uts", "--ipc", "--pid"]
        command = [*namespaces, "--kill-child", "sh", "-ec", self.setup_script(), "sh", *self.as_user(words)]
        marker = self.folder / "started"
        marker.unlink(missing_ok=True)

        # Standard input stays open, as with `tty: true`.
        with (self.folder / "log").open("a") as log:
            self.process = subprocess.Popen(command, cwd=self.folder, stdin=subprocess.PIPE, stdout=log, stderr=log)
        wait_for(f"the start of {self.name}", lambda: marker.exists() or not self.is_running(), PATIENCE_S,
                 interval=0.002)
        return self

    def setup_script(self):
        lower = ":".join(map(str, self.image.layers))
        lines = [
            # Without `volatile`, the end of a container would sync the whole disk. Volumes still obey fsync.
            "rm -rf work/work",
            f"mount -t overlay overlay -o volatile,lowerdir={lower},upperdir=upper,workdir=work root",
            "mount -t proc -o ro proc root/proc",
            "mount -t tmpfs shm root/dev/shm",
            ": > root/etc/resolv.conf",
            f"printf %s {shlex.quote(self.name)} > /proc/sys/kernel/hostname",
        ]
        for source, target, mode in sorted(self.mounts, key=lambda mount: mount[1]):
            # The image's links, such as /var/run, must be resolved inside it.
            lines.append(f"target=root$(chroot root realpath -m {shlex.quote(target)})")
            lines.append('mkdir -p "$target"' if Path(source).is_dir() else 'mkdir -p "${target%/*}"; : >> "$target"')
            lines.append(f'mount --bind -o {mode} {shlex.quote(str(source))} "$target"')
        if self.spec.is_read_only:
            lines.append("mount -o remount,bind,ro root")
        return "\n".join([*lines, ": > started", 'exec chroot root "$@"'])

    def as_user(self, words):
        user, _, group = (self.spec.user or self.image.user).partition(":")
        env = {"HOSTNAME": self.name, "HOME": "/home/highwater"} | self.image.env | self.spec.env
        return [
            "setpriv", f"--reuid={user}", f"--regid={group or 0}", "--clear-groups", f"--bounding-set={CAPABILITIES}",
            "--pdeathsig=keep", "env", "-i", f"--chdir={self.spec.workdir or self.image.workdir}",
            *(f"{name}={value}" for name, value in env.items()), *words,
        ]

    def is_running(self):
        return self.process is not None and self.process.poll() is None

    def pid(self):
        """The id of its first process on this machine, or None if that has ended."""
        if not self.is_running():
            return None
        child = subprocess.run(["pgrep", "-P", str(self.process.pid)], capture_output=True, check=False).stdout
        return int(child) if child else None

    def stop(self, number=signal.SIGTERM):
        """Returns the exit code."""
        if pid := self.pid():
            with suppress(ProcessLookupError):
                os.kill(pid, number)
        return self.process and self.wait()

    def wait(self):
        return self.process.wait(PATIENCE_S)

    def log(self):
        return (self.folder / "log").read_text(errors="replace")

    def enter(self, words, text):
        pid = self.pid()
        assert pid, f"{self.name} has stopped"
        namespaces = ["nsenter", f"--target={pid}", "--mount", "--uts", "--ipc", "--net", "--pid"]
        command = [*namespaces, "chroot", self.folder / "root", *words]
        return subprocess.run(command, input=text, capture_output=True, text=True, timeout=PATIENCE_S, check=False)

    def put(self, path, text, mode):
        """`docker cp`."""
        script = f'cat > "$0.new" && chmod {mode:o} "$0.new" && mv "$0.new" "$0"'
        self.enter(["sh", "-c", script, path], text).check_returncode()

    def run(self, *words, text=""):
        """`docker exec`."""
        return self.enter(self.as_user(words), text)

    def output(self, *words, text=""):
        result = self.run(*words, text=text)
        assert result.returncode == 0, result
        return result.stdout

    def is_healthy(self):
        return self.run(*(self.spec.healthcheck or self.image.healthcheck)).returncode == 0

    def wait_until_healthy(self):
        wait_for(f"the health check of {self.name}", self.is_healthy, PATIENCE_S, interval=0.3)
        return self
