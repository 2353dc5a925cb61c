CREATE STREAM clicks (id INT, site STRING) WITH (value_format='json', partitions=1);
CREATE TABLE running AS SELECT site, COUNT(*) AS n FROM clicks WINDOW TUMBLING (SIZE 1 SECOND) GROUP BY site;
CREATE TABLE closed AS SELECT site, AVG(id) AS mean FROM clicks WINDOW TUMBLING (SIZE 1 SECOND) GROUP BY site EMIT FINAL;
INSERT INTO clicks (rowtime, id, site) VALUES (100, 1, 'shop'), (60000, 2, 'shop'), (200, 3, 'shop');
-- A late row corrects a result that can be updated, and is otherwise a dead letter.
SELECT windowstart, n FROM running;
--> WINDOWSTART | N
--> 60000 | 1
--> 0 | 2
SELECT windowstart, mean FROM closed;
--> WINDOWSTART | MEAN
--> 0 | 1.0
PRINT 'CTAS_CLOSED_3-dead-letters' FROM BEGINNING;
--> ROWTIME | PARTITION | OFFSET | KEY | VALUE
--> 1970-01-01T00:00:00.000 | 0 | 0 | null | {"ID":3,"SITE":"shop"}
-- A push query has no dead letters.
SELECT site, COUNT(*) AS n FROM clicks WINDOW TUMBLING (SIZE 1 SECOND) GROUP BY site EMIT FINAL;
--> SITE | N
--> shop | 1
--> error: offset 2 of CLICKS-0: its timestamp 200 is late for aggregate aggregate-1; lengthen its grace period or its time to live. To leave such records out, run SET 'highwater.on.error' = 'skip';
SET 'highwater.on.error' = 'skip';
SELECT site, COUNT(*) AS n FROM clicks WINDOW TUMBLING (SIZE 1 SECOND) GROUP BY site EMIT FINAL;
--> SITE | N
--> shop | 1
