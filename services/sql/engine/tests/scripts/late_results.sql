CREATE STREAM a (g STRING KEY, n INT, x INT) WITH (value_format='json', partitions=1);
CREATE STREAM b (g STRING KEY, n INT) WITH (value_format='json', partitions=1);
CREATE TABLE names (n INT PRIMARY KEY, name STRING) WITH (value_format='json', partitions=1);
-- A late row without a source record is its own dead letter, with the columns that the rest of its query uses.
CREATE TABLE of_over AS SELECT x, AVG(before) AS mean FROM (
  SELECT x, LAG(n, 1, 0) OVER (PARTITION BY g ORDER BY ROWTIME) AS before FROM a
) WINDOW TUMBLING (SIZE 1 SECOND) GROUP BY x EMIT FINAL;
SET 'highwater.state.ttl.ms' = '1000';
CREATE TABLE of_join AS SELECT * FROM (
  SELECT x, n, ROW_NUMBER() OVER (PARTITION BY x ORDER BY n DESC) AS place
  FROM (SELECT a.n AS n, a.x AS x FROM a LEFT JOIN b WITHIN 30 SECONDS ON a.g = b.g)
) WHERE place <= 2;
CREATE TABLE of_window AS SELECT w.x, w.since, w.most, name FROM (
  SELECT x, WINDOWSTART AS since, MAX(n) AS most
  FROM (SELECT a.n AS n, a.x AS x FROM a LEFT JOIN b WITHIN 30 SECONDS ON a.g = b.g)
  WINDOW TUMBLING (SIZE 1 SECOND) GROUP BY x
) w JOIN names ON w.most = names.n;
INSERT INTO a (rowtime, g, n, x) VALUES (7, 'alone', 1, 10), (20000, 'paired', 2, 20);
INSERT INTO b (rowtime, g, n) VALUES (20000, 'paired', 2), (45000, 'paired', 2);
INSERT INTO a (rowtime, g, n, x) VALUES (45000, 'paired', 2, 20), (55000, 'paired', 2, 20);
PRINT 'CTAS_OF_JOIN_5-dead-letters' FROM BEGINNING;
--> ROWTIME | PARTITION | OFFSET | KEY | VALUE
--> 1970-01-01T00:00:00.000 | 0 | 0 | null | {"N":1,"X":10,"ROWTIME":7}
PRINT 'CTAS_OF_WINDOW_6-dead-letters' FROM BEGINNING;
--> ROWTIME | PARTITION | OFFSET | KEY | VALUE
--> 1970-01-01T00:00:00.000 | 0 | 0 | null | {"X":10,"WINDOWSTART":0,"MAX(N)":1,"ROWTIME":7}
INSERT INTO a (rowtime, g, n, x) VALUES (8, 'late', 3, 30);
PRINT 'CTAS_OF_OVER_4-dead-letters' FROM BEGINNING;
--> ROWTIME | PARTITION | OFFSET | KEY | VALUE
--> 1970-01-01T00:00:00.000 | 0 | 0 | null | {"X":30,"LAG(N, 1, 0)":0,"ROWTIME":8}
