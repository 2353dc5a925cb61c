"""A client that runs beside a test."""

from .server import Command, Server


class Program(Server):
    """A process that listens on no port, and reports by its output."""

    def __init__(self, name: str, command: Command) -> None:
        super().__init__()
        self.name = name
        self._command = command

    def command(self) -> Command:
        return self._command

    def is_ready(self) -> bool:
        return True

    def lines(self) -> list[list[str]]:
        """The words of each complete line that has any."""
        return [words for line in self.log().split("\n")[:-1] if (words := line.split())]
