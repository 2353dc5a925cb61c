"""Continues from the fixture: once with its local state, and once from the changelogs alone."""

import tarfile

import scenario
from harness import Broker


def check(has_local_state: bool) -> None:
    broker = Broker(*scenario.BROKER_KEYS)
    with tarfile.open(scenario.FIXTURE) as fixture:
        members = [member for member in fixture if has_local_state or member.name.startswith("data")]
        fixture.extractall(broker.dir, members)

    old_files = list(broker.dir.rglob("*.redb"))
    for old in old_files[::2]:
        old.with_suffix(".state").write_text("what an interrupted conversion has left")

    with (broker, scenario.sql_server(broker) as server, scenario.application(broker, "words") as words,
          scenario.application(broker, "windows") as windows):
        # Unread repartition records are processed both without new input, and together with it.
        if has_local_state:
            scenario.expect_streams_results(broker, scenario.UNREAD.stop)
            scenario.expect_sql_results(broker, scenario.UNREAD.stop)
        scenario.write(broker, scenario.AFTER_UPGRADE)
        scenario.expect_streams_results(broker, scenario.AFTER_UPGRADE.stop)
        scenario.expect_sql_results(broker, scenario.AFTER_UPGRADE.stop)

        for instance in (words, windows):
            assert (instance.metric("restored_records_total") == 0) == has_local_state
        assert "rebuilt" not in server.log() and "query has failed" not in server.log()
        assert all(old.with_suffix(".state").exists() and not old.exists() for old in old_files)

        server.run("CREATE TABLE later AS SELECT page, COUNT(*) AS n FROM copies GROUP BY page;")
        server.wait_for_rows("SELECT SUM(n) FROM later;", [[scenario.AFTER_UPGRADE.stop]])
    print(f"upgrade: exact results {'with' if has_local_state else 'without'} the local state")


if __name__ == "__main__":
    check(has_local_state=True)
    check(has_local_state=False)
