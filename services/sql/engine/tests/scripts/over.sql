CREATE STREAM s (id INT KEY, g STRING, x INT, t BIGINT) WITH (value_format='json', partitions=1, timestamp='t');
INSERT INTO s VALUES (1, 'a', 5, 1000), (2, 'a', 1, 3000), (3, 'a', 9, 2000), (4, NULL, 7, 2500), (5, 'a', NULL, 4000),
  (6, 'a', 2, 4000), (7, 'a', 4, 9000), (8, 'z', 0, 99000);
-- Rows are sorted within the grace period, and keep their keys. RANGE includes peers. The last row still waits.
CREATE STREAM frames AS SELECT id, x,
  LAG(x) OVER (PARTITION BY g ORDER BY t GRACE PERIOD 1 SECOND) AS previous,
  LAG(x, 2, -1) OVER (PARTITION BY g ORDER BY t) AS second,
  MAX(x) OVER (PARTITION BY g ORDER BY t ROWS 2 PRECEDING) AS most,
  SUM(x) OVER (PARTITION BY g ORDER BY t RANGE BETWEEN INTERVAL '1' SECOND PRECEDING AND CURRENT ROW) AS recent,
  COUNT(*) OVER (PARTITION BY g ORDER BY t) AS total
FROM s;
SELECT * FROM frames;
--> ID | X | PREVIOUS | SECOND | MOST | RECENT | TOTAL
--> 1 | 5 | null | -1 | 5 | 5 | 1
--> 3 | 9 | 5 | -1 | 9 | 14 | 2
--> 4 | 7 | null | -1 | 7 | 7 | 1
--> 2 | 1 | 9 | 5 | 9 | 10 | 3
--> 5 | null | 1 | 9 | 9 | 3 | 5
--> 6 | 2 | null | 1 | 2 | 3 | 5
--> 7 | 4 | 2 | null | 4 | 4 | 6
-- Without a grace period, only a row that would change an emitted result is late.
CREATE STREAM numbered AS SELECT id, ROW_NUMBER() OVER (PARTITION BY g ORDER BY rowtime GRACE PERIOD 0 SECONDS) AS n FROM s WHERE id > 6;
INSERT INTO s VALUES (9, 'a', 0, 8000), (10, 'b', 0, 8000);
SELECT * FROM numbered;
--> ID | N
--> 7 | 1
--> 10 | 1
-- A large value leaves no trace after its frame, and an overflow is an error.
CREATE STREAM wide (d DOUBLE, n BIGINT) WITH (value_format='json', partitions=1);
INSERT INTO wide (rowtime, d, n) VALUES (1, 1e30, 9223372036854775807), (2, 1, 1), (3, 2, 2), (4, 0, 0);
SELECT SUM(d) OVER (ORDER BY rowtime ROWS 1 PRECEDING GRACE PERIOD 0 SECONDS) FROM wide EMIT CHANGES;
--> 1.0E30
--> 1.0E30
--> 3.0
SELECT SUM(n) OVER (ORDER BY rowtime ROWS 1 PRECEDING GRACE PERIOD 0 SECONDS) FROM wide EMIT CHANGES;
--> 9223372036854775807
--> error: offset 2 of WIDE-0: a result of groups over-1 in partition 0: SUM(N) is out of range. To leave such records out, run SET 'highwater.on.error' = 'skip';
-- The first row, and again after the time to live.
SET 'highwater.state.ttl.ms' = '2000';
SELECT id, g FROM (SELECT *, ROW_NUMBER() OVER (PARTITION BY g ORDER BY t GRACE PERIOD 0 SECONDS) AS n FROM s) WHERE n = 1 EMIT CHANGES;
--> ID | G
--> 1 | a
--> 4 | null
--> 7 | a
--> error: offset 8 of S-0: its timestamp 8000 is late for groups over-1; lengthen its grace period or its time to live. To leave such records out, run SET 'highwater.on.error' = 'skip';
EXPLAIN SELECT AVG(x) OVER (PARTITION BY g ORDER BY t RANGE 1 MINUTE PRECEDING) FROM s EMIT CHANGES;
--> Project AVG(CAST(X AS DOUBLE)) RANGE 60000 ms
-->   Over AVG(CAST(X AS DOUBLE)) RANGE 60000 ms for each G ordered by T and then ROWTIME, ROWPARTITION, ROWOFFSET, grace period 5000 ms, time to live 2000 ms
-->     Scan stream S (G, X, T, ROWTIME, ROWPARTITION, ROWOFFSET)
-- No word has become reserved.
SELECT COUNT(*) over, MAX(x) rows, MIN(x) range FROM s;
--> OVER | ROWS | RANGE
--> 10 | 9 | 0
SELECT LAG(x) OVER (ORDER BY t) FROM s;
--> error: line 1:8: OVER needs a persistent or push query, or PostgreSQL's dialect (the database highwater_pg)
-->   SELECT LAG(x) OVER (ORDER BY t) FROM s;
-->          ^^^^^^^^^^^^^^^^^^^^^^^^
SELECT LAG(x) OVER (ORDER BY x) FROM s EMIT CHANGES;
--> error: line 1:1: with LAG, an aggregate or a GRACE PERIOD, OVER needs a stream in the ascending order of its ROWTIME or its TIMESTAMP column
-->   SELECT LAG(x) OVER (ORDER BY x) FROM s EMIT CHANGES;
-->   ^^^^^^
SELECT LAG(x, 0) OVER (ORDER BY t) FROM s EMIT CHANGES;
--> error: line 1:8: LAG reaches back at least one row, and LAG and ROWS at most 100000
-->   SELECT LAG(x, 0) OVER (ORDER BY t) FROM s EMIT CHANGES;
-->          ^^^^^^^^^^^^^^^^^^^^^^^^^^^
SELECT LEAD(x) OVER (ORDER BY t) FROM s EMIT CHANGES;
--> error: line 1:8: OVER takes ROW_NUMBER(), LAG or an aggregate
-->   SELECT LEAD(x) OVER (ORDER BY t) FROM s EMIT CHANGES;
-->          ^^^^^^^^^^^^^^^^^^^^^^^^^
SELECT SUM(x) OVER () FROM s EMIT CHANGES;
--> error: line 1:8: OVER needs an ORDER BY, such as ORDER BY ROWTIME
-->   SELECT SUM(x) OVER () FROM s EMIT CHANGES;
-->          ^^^^^^^^^^^^^^
SELECT COLLECT_LIST(x) OVER (ORDER BY t) FROM s EMIT CHANGES;
--> error: line 1:8: COLLECT_LIST(X) collects values, so it cannot have OVER
-->   SELECT COLLECT_LIST(x) OVER (ORDER BY t) FROM s EMIT CHANGES;
-->          ^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^
SELECT LAG(x) OVER (ORDER BY t), LAG(x) OVER (PARTITION BY g ORDER BY t) FROM s EMIT CHANGES;
--> error: line 1:34: each OVER of a SELECT must have the same PARTITION BY and ORDER BY; use a subquery for the others
-->   SELECT LAG(x) OVER (ORDER BY t), LAG(x) OVER (PARTITION BY g ORDER BY t) FROM s EMIT CHANGES;
-->                                    ^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^
SELECT x FROM s WHERE LAG(x) OVER (ORDER BY t) > 1 EMIT CHANGES;
--> error: line 1:23: OVER can only be in the columns of a SELECT without GROUP BY, and not in another; use a subquery
-->   SELECT x FROM s WHERE LAG(x) OVER (ORDER BY t) > 1 EMIT CHANGES;
-->                         ^^^^^^^^^^^^^^^^^^^^^^^^
SELECT SUM(x) OVER (ORDER BY t ROWS BETWEEN 1 PRECEDING AND 1 FOLLOWING) FROM s EMIT CHANGES;
--> error: line 1:57: a frame must end with AND CURRENT ROW; PostgreSQL's dialect has the other frames
-->   SELECT SUM(x) OVER (ORDER BY t ROWS BETWEEN 1 PRECEDING AND 1 FOLLOWING) FROM s EMIT CHANGES;
-->                                                           ^^^
