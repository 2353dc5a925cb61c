"""The fixtures `stopped` and `killed`: a broker, and the local state of a Streams application and a SQL server."""

import shutil
from contextlib import ExitStack
from pathlib import Path

import confluent_kafka
import sql
import streams
from events import PARTITIONS, Event, first_events, write_events, write_tables
from fixture import SESSION_KEYS, Fixture, create_broker
from harness import wait_for
from servers import consume
from sql_server import SqlServer

# The release has processed the first events, and has left the second in its repartition topics.
PROCESSED, UNREAD, AFTER_UPGRADE = range(40), range(40, 55), range(55, 140)
LOCAL_STATE = ("sql", "streams/state")


class Processing:
    def __init__(self, stack: ExitStack, folder: Path, fixture: Fixture) -> None:
        self.enter = stack.enter_context
        self.folder = folder
        self.fixture = fixture
        self.broker = create_broker(folder)

    def record(self) -> None:
        self.enter(self.broker)
        write_tables(self.broker)
        # Fewer commits make a smaller fixture.
        application, server = self._start_programs({"commit.interval.ms": 1000})
        server.run(sql.script(self.fixture))
        write_events(self.broker, PROCESSED)
        self._expect_results(PROCESSED.stop)

        repartitions = [topic for topic in self.broker.cli("topic list").split() if topic.endswith("-repartition")]
        fed = [topic for topic in repartitions if self._has_event(topic, PROCESSED)]
        assert fed, repartitions
        blocker = self._block(repartitions)
        write_events(self.broker, UNREAD)
        wait_for("unread records", lambda: all(self._has_event(topic, UNREAD) for topic in fed))

        if self.fixture.kind == "killed":
            application.crash()
            server.crash()
        else:
            application.stop()
            assert server.stop() == 0
        blocker.abort_transaction()
        assert self.broker.stop() == 0
        self.fixture.pack(self.folder, "data", *LOCAL_STATE)

    def resume(self) -> None:
        """The unread records are processed without new input."""
        self.fixture.unpack(self.folder)
        self.enter(self.broker)
        application, server = self._start_programs({})
        self._expect_results(UNREAD.stop)

        # This start finds the checkpoints of the present version.
        application.stop()
        assert server.stop() == 0
        write_events(self.broker, AFTER_UPGRADE)
        application.start()
        server.start()
        self._expect_end(server)

    def resume_from_changelogs(self) -> None:
        """The unread records are processed together with new input."""
        self.fixture.unpack(self.folder)
        for name in LOCAL_STATE:
            shutil.rmtree(self.folder / name)
        self.enter(self.broker)
        write_events(self.broker, AFTER_UPGRADE)
        _, server = self._start_programs({})
        self._expect_end(server)

    def _start_programs(self, settings: dict[str, object]) -> tuple[streams.Application, SqlServer]:
        keys = SESSION_KEYS | settings | {"num.stream.threads": 1}
        own_keys = {"bootstrap.servers": self.broker.bootstrap, "application.id": "shop"}
        application = self.enter(streams.Application(self.folder / "streams", [], keys | own_keys))

        server_keys = {f"ksql.streams.{key}": value for key, value in keys.items()}
        server = self.enter(SqlServer(self.broker, server_keys | {"ksql.streams.state.dir": self.folder / "sql"}))
        return application, server

    def _block(self, topics: list[str]) -> confluent_kafka.Producer:
        """Opens a transaction in each partition, so that no task reads what is written afterwards."""
        blocker = confluent_kafka.Producer({"bootstrap.servers": self.broker.bootstrap, "transactional.id": "blocker",
                                            "log_level": 0})
        blocker.init_transactions()
        blocker.begin_transaction()
        for topic in topics:
            for partition in range(PARTITIONS):
                blocker.produce(topic, b"aborted", partition=partition)
        assert blocker.flush(60) == 0
        return blocker

    def _has_event(self, topic: str, numbers: range) -> bool:
        """Whether the topic has a record with the time of one of these events."""
        messages = consume(self.broker.bootstrap, topic, {"isolation.level": "read_uncommitted"})
        times = {message.timestamp()[1] for message in messages}
        return any(Event.of(number).millis in times for number in numbers)

    def _expect_results(self, count: int) -> None:
        streams.expect_results(self.broker, self.fixture, first_events(count))
        sql.Sinks(self.broker, self.fixture, first_events(count)).expect_results()

    def _expect_end(self, server: SqlServer) -> None:
        self._expect_results(AFTER_UPGRADE.stop)
        assert "query has failed" not in server.log()

        # A new query reads the stored catalog, and the sink of an old query.
        server.run("CREATE TABLE later AS SELECT page, COUNT(*) AS n FROM copies GROUP BY page;")
        server.wait_for_rows("SELECT SUM(n) FROM later;", [[AFTER_UPGRADE.stop]])
