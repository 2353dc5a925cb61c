"""A SQL server whose queries have square brackets in a time pattern."""

import json
from collections import Counter
from datetime import UTC, datetime

import requests
from deployment import NEW_HIGHWATER, OLD_HIGHWATER, OPERATOR, PASSWORD, Deployment, append_keys, expect, scrape
from sql_server import SqlServer, declare

LABEL = "FORMAT_TIMESTAMP(FROM_UNIXTIME(millis), 'yyyy-MM-dd[ HH]', 'UTC')"
SCRIPT = declare("web_visits", "millis BIGINT", partitions=2) + f"""
CREATE STREAM labels WITH (KAFKA_TOPIC='web_labels') AS SELECT {LABEL} AS label FROM web_visits;
CREATE TABLE hourly WITH (KAFKA_TOPIC='web_hourly') AS SELECT {LABEL} AS label, COUNT(*) AS n FROM web_visits
  GROUP BY {LABEL};
"""
TIMES = [1_700_000_000_000 + hour * 3_600_000 for hour in (0, 1, 1, 2)]
SETTINGS_FOR_0_1_0 = {"highwater.drop.deletes.subjects": "false", "highwater.show.owners": "false"}


class Sql:
    def __init__(self, deployment: Deployment) -> None:
        self.deployment = deployment
        user = deployment.create_service_user("sql", "web_", "_highwater-sql-", "default_")
        deployment.create_user("sql-scraper")
        if not deployment.is_from_0_1_0:
            deployment.broker.grant("sql-scraper", "Describe --query '' --prefix")

        settings = {"ksql.streams.num.stream.threads": 1,
                    "ksql.schema.registry.basic.auth.user.info": f"sql:{PASSWORD}"}
        self.server = SqlServer(deployment.broker, user | settings)
        self.server.program = f"{OLD_HIGHWATER}-sql"
        self.server.http.auth = OPERATOR
        deployment.enter(self.server)

        self.times: list[int] = []
        self.series: set[str] = set()
        self.columns: dict[str, list[str]] = {}

    def run_old(self) -> None:
        self.server.run(SCRIPT)
        self._write()
        self._expect_results()

        for name in "web_old", "web_new":
            self.server.run(f"CREATE STREAM {name} (n INT) WITH (KAFKA_TOPIC='{name}', VALUE_FORMAT='AVRO', "
                            f"PARTITIONS=1); INSERT INTO {name} VALUES (1);")
        self._drop("web_old")

        self.series = scrape(self.server.url, "sql-scraper")
        assert any("HOURLY" in series for series in self.series), self.series
        self.columns = self._list_columns()

    def upgrade(self) -> None:
        if self.deployment.is_from_0_1_0:
            append_keys(self.server.dir / "sql.properties", SETTINGS_FOR_0_1_0)
        self.server.program = f"{NEW_HIGHWATER}-sql"

        # The second start finds the checkpoints of the new version. Each has input waiting.
        for _ in range(2):
            assert self.server.stop() == 0
            self._write()
            self.server.start()
            self._expect_results()

        self._drop("web_new")
        expect("the lost series", lambda: self.series - scrape(self.server.url, "sql-scraper"), set())
        assert self._list_columns() == self.columns, (self._list_columns(), self.columns)

    def _write(self) -> None:
        lines = [f"{number}|" + json.dumps({"millis": millis}) for number, millis in enumerate(TIMES)]
        self.deployment.write("web_visits", lines)
        self.times += TIMES

    def _expect_results(self) -> None:
        def labels() -> Counter[str]:
            return Counter(json.loads(value)["LABEL"] for value in self.deployment.values("web_labels"))

        def hourly() -> dict[str, int]:
            return {row.key().decode(): json.loads(row.value())["N"] for row in self.deployment.read("web_hourly")}

        pattern = "%Y-%m-%d[ %H]" if self.deployment.is_from_0_1_0 else "%Y-%m-%d %H"
        expected = Counter(datetime.fromtimestamp(millis / 1000, UTC).strftime(pattern) for millis in self.times)
        expect("the labels", labels, expected)
        expect("the hourly counts", hourly, expected)

    def _drop(self, name: str) -> None:
        def has_subject() -> bool:
            response = requests.get(f"{self.deployment.broker.registry}/subjects", auth=OPERATOR, timeout=60)
            response.raise_for_status()
            return f"{name}-value" in response.json()

        assert has_subject()
        self.server.run(f"DROP STREAM {name} DELETE TOPIC;")
        assert has_subject() == self.deployment.is_from_0_1_0

    def _list_columns(self) -> dict[str, list[str]]:
        with self.server.connect(user="operator", password=PASSWORD, autocommit=True) as connection:
            return {kind: [column.name for column in connection.execute(f"SHOW {kind}").description]
                    for kind in ("QUERIES", "STREAMS", "TABLES")}
