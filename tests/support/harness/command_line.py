"""The `highwater` command line as a client of a broker or a cluster."""

import os
import shlex
import shutil
import subprocess
from pathlib import Path


def find_binary(binary: str | Path | None) -> str:
    """The absolute path of `binary`, by default of $HIGHWATER. Servers have their own working directories."""
    name = binary or os.environ["HIGHWATER"]
    return os.path.abspath(shutil.which(name) or name)


class CommandLine:
    """Runs subcommands. The connection's options are in the environment, so a command's own flags take precedence."""

    binary: str
    bootstrap: str
    command_seconds: float | None = 120

    def client_environment(self) -> dict[str, str]:
        return {"HIGHWATER_BOOTSTRAP": self.bootstrap}

    def run(self, *words: object, stdin: str = "", check: bool = True) -> subprocess.CompletedProcess[str]:
        """Runs a subcommand, which must succeed if `check` is set."""
        command = [self.binary, *map(str, words)]
        done = subprocess.run(command, env=os.environ | self.client_environment(), input=stdin, capture_output=True,
                              encoding="utf-8", errors="surrogateescape", timeout=self.command_seconds, check=False)
        assert done.returncode == 0 or not check, (
            f"{shlex.join(command)} has exited with {done.returncode}: {done.stdout}{done.stderr}"
        )
        return done

    def cli(self, line: str, stdin: str = "") -> str:
        """The output of a subcommand that must succeed. The line is split as by a shell."""
        return self.run(*shlex.split(line), stdin=stdin).stdout
