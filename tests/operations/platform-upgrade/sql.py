"""Two SQL servers. Each query is a Streams application, whose tasks both servers share."""

from collections import Counter

from connect import CAPTURED, POLLED
from deployment import NEW_HIGHWATER, OLD_HIGHWATER, OPERATOR, PASSWORD, Deployment, expect
from sql_server import SqlServer

GROUPS = 7
SCRIPT = f"""
CREATE STREAM captured (after STRUCT<id INT>) WITH (KAFKA_TOPIC='{CAPTURED}', VALUE_FORMAT='JSON');
CREATE STREAM polled (id INT) WITH (KAFKA_TOPIC='{POLLED}', VALUE_FORMAT='JSON');
CREATE STREAM pairs WITH (KAFKA_TOPIC='shop.pairs') AS SELECT p.id, c.after->id AS captured_id FROM polled p
  JOIN captured c WITHIN 1 HOUR ON p.id = c.after->id;
CREATE TABLE counts WITH (KAFKA_TOPIC='shop.counts') AS SELECT id % {GROUPS} AS remainder, COUNT(*) AS n FROM pairs
  GROUP BY id % {GROUPS};
"""


class Sql:
    def __init__(self, deployment: Deployment) -> None:
        self.deployment = deployment
        user = deployment.create_service_user("sql", "shop", "_highwater-sql-", "default_")
        settings = user | {"ksql.streams.num.stream.threads": 1,
                           "ksql.schema.registry.basic.auth.user.info": f"sql:{PASSWORD}"}

        self.servers = [SqlServer(deployment.cluster[1], settings) for _ in range(2)]
        for server in self.servers:
            server.program = f"{OLD_HIGHWATER}-sql"
            server.http.auth = OPERATOR
            deployment.enter(server)
        self.servers[0].run(SCRIPT)

    def upgrade(self, index: int) -> None:
        server = self.servers[index]
        assert server.stop() == 0
        server.program = f"{NEW_HIGHWATER}-sql"
        server.start()

    def expect_results(self, ids: range) -> None:
        def pairs() -> list[int]:
            return sorted(row["CAPTURED_ID"] for _, row in self.deployment.records("shop.pairs"))

        expect("the joined rows", pairs, list(ids))

        # Each server must get the counts of the other's tasks from there.
        for remainder, count in Counter(id % GROUPS for id in ids).items():
            for server in self.servers:
                server.wait_for_rows(f"SELECT n FROM counts WHERE remainder = {remainder};", [[count]])
