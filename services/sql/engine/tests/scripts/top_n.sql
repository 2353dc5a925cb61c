CREATE STREAM bids (item STRING, who STRING, price INT) WITH (value_format='json', partitions=4);
CREATE TABLE best AS
  SELECT * FROM (SELECT *, ROW_NUMBER() OVER (PARTITION BY item ORDER BY price DESC) AS n FROM bids) WHERE n <= 2;
CREATE TABLE latest AS SELECT who, price
  FROM (SELECT *, ROW_NUMBER() OVER (PARTITION BY who ORDER BY rowtime DESC) AS n FROM bids) WHERE n = 1;
INSERT INTO bids (rowtime, item, who, price) VALUES (10, 'hat', 'ann', 5), (20, 'hat', 'bob', 7), (30, 'hat', 'cy', 7),
  (30, NULL, 'cy', 1), (5, 'cup', 'ann', 2), (200, 'hat', 'bob', 3);
-- The earlier row wins a tie, and NULL is a partition.
SELECT * FROM best ORDER BY item, n;
--> ITEM | N | WHO | PRICE
--> cup | 1 | ann | 2
--> hat | 1 | bob | 7
--> hat | 2 | cy | 7
--> null | 1 | cy | 1
SELECT who FROM best WHERE item = 'hat' AND n = 2;
--> WHO
--> cy
-- The last row goes by time, and then by offset.
SELECT * FROM latest WHERE who IN ('ann', 'bob', 'cy');
--> WHO | PRICE
--> ann | 5
--> bob | 3
--> cy | 1
EXPLAIN SELECT who FROM (SELECT *, ROW_NUMBER() OVER (ORDER BY price) AS n FROM bids) WHERE n < 3 EMIT CHANGES;
--> Project WHO
-->   Filter (N < 3)
-->     Project WHO, ROW_NUMBER()
-->       Top 2 ordered by PRICE and then ROWTIME, ROWPARTITION, ROWOFFSET
-->         Scan stream BIDS (WHO, PRICE, ROWTIME, ROWPARTITION, ROWOFFSET)
-- A stream can look up a Top-1.
CREATE STREAM visits (who STRING) WITH (value_format='json', partitions=3);
CREATE STREAM offers AS SELECT v.who, l.item FROM visits v JOIN (
  SELECT * FROM (SELECT *, ROW_NUMBER() OVER (PARTITION BY who ORDER BY price) AS n FROM bids) WHERE n = 1
) l ON v.who = l.who;
INSERT INTO visits (rowtime, who) VALUES (300, 'ann');
SELECT * FROM offers;
--> V_WHO | ITEM
--> ann | cup
-- A table's rows move down, up and into other partitions.
CREATE TABLE scores (who STRING PRIMARY KEY, team STRING, points INT) WITH (value_format='json', partitions=4);
INSERT INTO scores (rowtime, who, team, points) VALUES (1, 'ann', 'red', 9), (2, 'bob', 'red', 7), (3, 'cy', 'red', 7),
  (4, 'ann', 'red', 1), (5, 'bob', 'blue', 7), (6, 'cy', 'blue', NULL);
SELECT team, n, who FROM (
  SELECT *, ROW_NUMBER() OVER (PARTITION BY team ORDER BY points DESC NULLS LAST) AS n FROM scores
) WHERE n <= 2 EMIT CHANGES;
--> TEAM | N | WHO
--> red | 1 | ann
--> red | 2 | bob
--> red | 1 | bob
--> red | 2 | cy
--> red | 1 | cy
--> red | 2 | ann
--> blue | 1 | bob
--> red | 1 | ann
--> red | 2 | null (deleted)
--> blue | 2 | cy
CREATE TABLE spans AS SELECT team, MIN(who) AS least, MAX(points) AS most FROM scores GROUP BY team;
SELECT * FROM spans WHERE team IN ('red', 'blue');
--> TEAM | LEAST | MOST
--> blue | bob | 7
--> red | ann | 1
-- A replacement may filter, and may not change the state.
SET 'highwater.replace.keep.rows' = 'true';
CREATE OR REPLACE TABLE best AS SELECT * FROM (
  SELECT *, ROW_NUMBER() OVER (PARTITION BY item ORDER BY price DESC) AS n FROM bids WHERE price > 0) WHERE n <= 2;
CREATE OR REPLACE TABLE best AS
  SELECT * FROM (SELECT *, ROW_NUMBER() OVER (PARTITION BY item ORDER BY price DESC) AS n FROM bids) WHERE n <= 3;
--> error: line 1:25: the query's state cannot be kept. It has Top 2 for each ITEM ordered by PRICE DESC and then ROWTIME, ROWPARTITION, ROWOFFSET, over rows of (ITEM STRING, WHO STRING, PRICE INTEGER, ROWTIME BIGINT, ROWPARTITION INTEGER, ROWOFFSET BIGINT); the new query needs Top 3 for each ITEM ordered by PRICE DESC and then ROWTIME, ROWPARTITION, ROWOFFSET, over rows of (ITEM STRING, WHO STRING, PRICE INTEGER, ROWTIME BIGINT, ROWPARTITION INTEGER, ROWOFFSET BIGINT). Drop it, or use another name
-->   CREATE OR REPLACE TABLE best AS
-->                           ^^^^
-- The rows of an idle partition are deleted. Those of an expired window stay, and its records are late.
SET 'highwater.state.ttl.ms' = '50';
INSERT INTO bids (rowtime, item, who, price) VALUES (40, 'hat', 'dee', 99);
SELECT item, price FROM (SELECT *, ROW_NUMBER() OVER (PARTITION BY item ORDER BY price DESC) AS n FROM bids)
  WHERE n = 1 EMIT CHANGES;
--> ITEM | PRICE
--> hat | 5
--> hat | 7
--> null | 1
--> cup | 2
--> hat | null (deleted)
--> hat | 3
--> cup | null (deleted)
--> null | null (deleted)
--> error: offset 6 of BIDS-0: its timestamp 40 is late for groups top-1; lengthen its grace period or its time to live. To leave such records out, run SET 'highwater.on.error' = 'skip';
SELECT w, price FROM (
  SELECT *, rowtime / 100 * 100 AS w, ROW_NUMBER() OVER (PARTITION BY rowtime / 100 * 100 ORDER BY price DESC) AS n FROM bids
) WHERE n = 1 EMIT CHANGES;
--> W | PRICE
--> 0 | 5
--> 0 | 7
--> 200 | 3
--> error: offset 6 of BIDS-0: its timestamp 40 is late for groups top-1; lengthen its grace period or its time to live. To leave such records out, run SET 'highwater.on.error' = 'skip';
SET 'highwater.state.ttl.ms' = '0';
--> error: highwater.state.ttl.ms must be a positive number of milliseconds
SELECT * FROM (SELECT ROW_NUMBER() OVER (ORDER BY price) AS n FROM bids) WHERE n < 3 OR n = 9 EMIT CHANGES;
--> error: line 1:16: in this order, ROW_NUMBER needs a limit from 1 to 1000: SELECT ... FROM (SELECT ..., ROW_NUMBER() OVER (...) AS n FROM ...) WHERE n <= 10
-->   SELECT * FROM (SELECT ROW_NUMBER() OVER (ORDER BY price) AS n FROM bids) WHERE n < 3 OR n = 9 E
-->                  ^^^^^^
CREATE TABLE bad AS SELECT who FROM (SELECT *, ROW_NUMBER() OVER (ORDER BY price) AS n FROM bids) WHERE n < 3;
--> error: line 1:14: the query must select its key, N
-->   CREATE TABLE bad AS SELECT who FROM (SELECT *, ROW_NUMBER() OVER (ORDER BY price) AS n FROM b
-->                ^^^
SELECT * FROM (SELECT ROW_NUMBER() OVER (ORDER BY RANDOM()) AS n FROM scores) WHERE n = 1 EMIT CHANGES;
--> error: RANDOM() differs each time, so an old row could not be taken out; store it in a table first
-- The clock or a replaced condition would leave deleted rows in the result.
SELECT team, MAX(points) FROM scores WHERE points > UNIX_TIMESTAMP() GROUP BY team EMIT CHANGES;
--> error: (CAST(POINTS AS BIGINT) > UNIX_TIMESTAMP()) differs each time, so an old row could not be taken out; store it in a table first
SELECT * FROM (SELECT *, ROW_NUMBER() OVER (ORDER BY price) AS n FROM bids) WHERE n = 1 AND price > UNIX_DATE() EMIT CHANGES;
--> error: ((N = 1) AND (PRICE > UNIX_DATE())) differs each time, so an old row could not be taken out; store it in a table first
CREATE TABLE peaks AS SELECT team, MAX(points) AS most, UNIX_TIMESTAMP() AS seen FROM scores WHERE points > 0 GROUP BY team;
CREATE OR REPLACE TABLE peaks AS SELECT team, MAX(points) AS most FROM scores WHERE points < 5 GROUP BY team;
--> error: line 1:25: a table's rows are filtered differently, so old ones may stay in the result even after they change. Drop the query, or use another name
-->   CREATE OR REPLACE TABLE peaks AS SELECT team, MAX(points) AS most FROM scores WHERE points < 5 GROUP BY
-->                           ^^^^^
