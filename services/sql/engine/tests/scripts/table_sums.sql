-- The sum of a table may leave its range between the old row and the new one, but not after both.
CREATE TABLE t (id INT PRIMARY KEY, g INT, small INT, big BIGINT) WITH (value_format='json', partitions=1);
INSERT INTO t VALUES (1, 0, 10, -10), (2, 0, 2147483647, 9223372036854775807), (3, 0, 5, 5), (1, 0, 1, -6), (1, 0, 1, 0);
SELECT g, SUM(small) AS small, SUM(big) AS big FROM t GROUP BY g EMIT CHANGES;
--> G | SMALL | BIG
--> 0 | 10 | -10
--> 0 | 2147483657 | 9223372036854775797
--> 0 | 2147483662 | 9223372036854775802
--> 0 | 2147483653 | 9223372036854775806
--> error: offset 4 of T-0: SUM(BIG) is out of range for BIGINT; cast its argument to a wider type. To leave such records out, run SET 'highwater.on.error' = 'skip';
