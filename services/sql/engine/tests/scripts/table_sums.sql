-- The sum of a table is NULL while it overflows, and right again afterwards.
CREATE TABLE t (id INT PRIMARY KEY, g INT, small INT, big BIGINT) WITH (value_format='json', partitions=1);
INSERT INTO t VALUES (1, 0, 10, 10), (2, 0, 2147483647, 9223372036854775807), (3, 0, 5, 5), (2, 0, 1, 1);
SELECT g, SUM(small) AS small, SUM(big) AS big FROM t GROUP BY g EMIT CHANGES;
--> G | SMALL | BIG
--> 0 | 10 | 10
--> 0 | null | null
--> 0 | null | null
--> 0 | 16 | 16
