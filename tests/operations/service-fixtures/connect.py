"""The fixture `connect`: the topics of a worker that was killed, and what its connectors have read and written."""

import shutil
from contextlib import ExitStack
from pathlib import Path

from capture import RECORD_BYTES_MAX, MariaDbCapture, PostgresCapture
from copies import Files, Mirror, Tables
from fixture import SESSION_KEYS, Fixture, create_broker
from postgres import RebuiltPostgres
from servers import Worker

# Stored configurations take their ports and paths from these variables.
PROVIDERS = {"config.providers": "env", "config.providers.env.param.allowlist.pattern": "FIXTURE_.*"}
WORKER = PROVIDERS | SESSION_KEYS | {"offset.storage.partitions": 2, "status.storage.partitions": 2,
                                     "key.converter.schemas.enable": "false", "value.converter.schemas.enable": "false"}


class Connect:
    """Its parts are groups of connectors. `record` and `resume` call the same methods of each."""

    def __init__(self, stack: ExitStack, folder: Path, fixture: Fixture) -> None:
        self.stack = stack
        self.folder = folder
        self.fixture = fixture
        self.broker = create_broker(folder)
        self.origin = create_broker(folder / "origin")
        self.postgres = stack.enter_context(RebuiltPostgres())

    def record(self) -> None:
        self.broker.configure(f"message.max.bytes={RECORD_BYTES_MAX}")
        worker, parts = self._prepare()
        (worker.dir / "files").mkdir()
        self.postgres.skip_ahead()
        self.stack.enter_context(worker)
        for part in parts:
            part.record()

        worker.crash()
        assert self.broker.stop() == 0
        assert self.origin.stop() == 0
        shutil.copytree(worker.dir / "files", self.folder / "files")
        (self.folder / "postgres.sql").write_text(self.postgres.dump())
        self.fixture.pack(self.folder, "data", "origin/data", "files", "postgres.sql")

    def resume(self) -> None:
        self.fixture.unpack(self.folder)
        worker, parts = self._prepare()
        shutil.copytree(self.folder / "files", worker.dir / "files")
        self.postgres.restore((self.folder / "postgres.sql").read_text())
        for part in parts:
            part.repeat_recorded_input()
        self.postgres.skip_ahead()
        self.postgres.skip_ahead()

        for part in parts:
            part.add_input()
        self.stack.enter_context(worker)
        for part in parts:
            part.expect_results()

        for name in worker.call("GET", "/connectors"):
            tasks = worker.wait_for_tasks(name)["tasks"]
            assert not any(task.get("warnings") for task in tasks), (name, tasks)

    def _prepare(self) -> tuple[Worker, list]:
        """Starts the servers other than the worker."""
        self.stack.enter_context(self.broker)
        self.stack.enter_context(self.origin)
        worker = Worker(self.broker.bootstrap, WORKER)
        parts = [Files(worker, self.broker, self.fixture), Tables(worker, self.broker, self.postgres),
                 Mirror(worker, self.broker, self.origin),
                 PostgresCapture(worker, self.broker, self.fixture, self.postgres)]
        if not self.fixture.is_from_0_1_0:
            parts.append(MariaDbCapture(worker, self.broker, self.stack))
        return worker, parts
