CREATE STREAM s (g STRING, t TIMESTAMP) WITH (value_format='json', partitions=2, timestamp='t');
-- In 2024, the clocks of Paris changed at 01:00 UTC on 31 March and on 27 October.
INSERT INTO s VALUES ('a', '2024-03-30T22:59:59'), ('a', '2024-03-30T23:00'), ('a', '2024-03-31T21:59:59'),
  ('a', '2024-10-27T00:30'), ('a', '2024-10-27T01:30'), ('a', '2024-10-27T22:30'), ('a', '2024-10-27T22:59'), ('a', '2024-10-27T23:00');
CREATE TABLE days AS SELECT g, COUNT(*) AS n FROM s WINDOW TUMBLING (SIZE 1 DAY, TIME ZONE 'Europe/Paris') GROUP BY g EMIT FINAL;
SELECT FROM_UNIXTIME(windowstart) AS start, (windowend - windowstart) / 3600000 AS hours, n FROM days ORDER BY 1;
--> START | HOURS | N
--> 2024-03-29T23:00:00.000 | 24 | 1
--> 2024-03-30T23:00:00.000 | 23 | 2
--> 2024-10-26T22:00:00.000 | 25 | 4
SELECT FROM_UNIXTIME(windowstart) AS start, (windowend - windowstart) / 3600000 AS hours, COUNT(*) AS n
  FROM s WINDOW TUMBLING (SIZE 1 HOUR, TIME ZONE 'Europe/Paris') WHERE t > '2024-10' GROUP BY g EMIT FINAL;
--> START | HOURS | N
--> 2024-10-27T00:00:00.000 | 2 | 2
--> 2024-10-27T22:00:00.000 | 1 | 2
CREATE TABLE pairs AS SELECT g, COUNT(*) AS n
  FROM s WINDOW HOPPING (SIZE 2 DAYS, ADVANCE BY 1 DAY, TIME ZONE 'Europe/Paris') WHERE t < '2024-10' GROUP BY g;
SELECT FROM_UNIXTIME(windowstart) AS start, (windowend - windowstart) / 3600000 AS hours, n FROM pairs WHERE g = 'a' ORDER BY 1;
--> START | HOURS | N
--> 2024-03-28T23:00:00.000 | 48 | 1
--> 2024-03-29T23:00:00.000 | 47 | 3
--> 2024-03-30T23:00:00.000 | 47 | 2
CREATE OR REPLACE TABLE days AS
  SELECT g, COUNT(*) AS n FROM s WINDOW TUMBLING (SIZE 1 DAY, TIME ZONE 'Asia/Kolkata') GROUP BY g EMIT FINAL;
--> error: line 1:25: the query's state cannot be kept. It has Aggregate COUNT(*) by G in windows of 86400000 ms every 86400000 ms in Europe/Paris, final, over rows of (G STRING); the new query needs Aggregate COUNT(*) by G in windows of 86400000 ms every 86400000 ms in Asia/Kolkata, final, over rows of (G STRING). Drop it, or use another name
-->   CREATE OR REPLACE TABLE days AS
-->                           ^^^^
SELECT g FROM s WINDOW TUMBLING (SIZE 1 DAY, TIME ZONE 'Mars') GROUP BY g EMIT CHANGES;
--> error: line 1:24: there is no time zone 'Mars'
-->   SELECT g FROM s WINDOW TUMBLING (SIZE 1 DAY, TIME ZONE 'Mars') GROUP BY g EMIT CHANGES;
-->                          ^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^
SELECT g FROM s WINDOW TUMBLING (SIZE 1 MINUTE, TIME ZONE 'UTC') GROUP BY g EMIT CHANGES;
--> error: line 1:24: with a TIME ZONE, the size and the advance of windows must be whole hours
-->   SELECT g FROM s WINDOW TUMBLING (SIZE 1 MINUTE, TIME ZONE 'UTC') GROUP BY g EMIT CHANGES;
-->                          ^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^
SELECT g FROM s WINDOW SESSION (1 DAY, TIME ZONE 'UTC') GROUP BY g EMIT CHANGES;
--> error: line 1:24: a session has no TIME ZONE
-->   SELECT g FROM s WINDOW SESSION (1 DAY, TIME ZONE 'UTC') GROUP BY g EMIT CHANGES;
-->                          ^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^
SELECT g FROM s WINDOW TUMBLING (SIZE 1 DAY, TIME ZONE 'UTC') GROUP BY g;
--> error: line 1:24: TIME ZONE needs a persistent or push query; in PostgreSQL's dialect, group by date_trunc
-->   SELECT g FROM s WINDOW TUMBLING (SIZE 1 DAY, TIME ZONE 'UTC') GROUP BY g;
-->                          ^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^
