CREATE STREAM views (page STRING, ms INT) WITH (value_format='json', partitions=4);
CREATE TABLE counts AS SELECT page, COUNT(*) AS n FROM views WINDOW TUMBLING (SIZE 1 SECOND) GROUP BY page;
CREATE TABLE slow AS SELECT page, MAX(ms) AS ms FROM views WINDOW TUMBLING (SIZE 1 SECOND) WHERE ms > 5 GROUP BY page;
CREATE TABLE visits AS SELECT page, COUNT(*) AS n FROM views WINDOW SESSION (500 MILLISECONDS) GROUP BY page;
INSERT INTO views (rowtime, page, ms) VALUES (100, 'a', 1), (200, 'b', 9), (300, 'b', 7), (1100, 'a', 6), (600, 'a', 2), (700, 'a', 2);
CREATE TABLE totals AS SELECT windowstart AS w, SUM(n) AS total, MIN(n) AS least FROM counts GROUP BY windowstart;
SELECT * FROM totals WHERE w IN (0, 1000);
--> W | TOTAL | LEAST
--> 0 | 5 | 2
--> 1000 | 1 | 1
-- Sessions that merge are taken out.
CREATE TABLE sessions AS SELECT page, COUNT(*) AS sessions, MIN(n) AS least FROM visits GROUP BY page;
SELECT * FROM sessions ORDER BY page;
--> PAGE | SESSIONS | LEAST
--> a | 1 | 4
--> b | 1 | 2
CREATE TABLE joined AS SELECT c.page AS page, c.windowstart AS w, n, ms
  FROM counts c LEFT JOIN slow s ON c.page = s.page AND c.windowstart = s.windowstart AND c.windowend = s.windowend;
SELECT * FROM joined ORDER BY page, w;
--> PAGE | W | N | MS
--> a | 0 | 3 | null
--> a | 1000 | 1 | 6
--> b | 0 | 2 | 9
SELECT ms FROM joined WHERE page = 'b' AND w = 0;
--> MS
--> 9
-- Each window with the one before it.
CREATE TABLE growth AS SELECT c.page, c.windowstart, c.n - p.n AS change
  FROM counts c JOIN counts p ON c.page = p.page AND c.windowstart - 1000 = p.windowstart;
SELECT * FROM growth;
--> C_PAGE | C_WINDOWSTART | CHANGE
--> a | 1000 | -2
CREATE TABLE leaders AS SELECT * FROM (
  SELECT *, ROW_NUMBER() OVER (PARTITION BY windowstart, windowend ORDER BY n DESC) AS place FROM counts) WHERE place = 1;
SELECT * FROM leaders ORDER BY 1;
--> WINDOWSTART | WINDOWEND | PAGE | N | PLACE
--> 0 | 1000 | a | 3 | 1
--> 1000 | 2000 | a | 1 | 1
SELECT * FROM views v JOIN counts c ON v.page = c.page EMIT CHANGES;
--> error: line 1:40: ON must compare the whole key of the windowed table on the right: PAGE, WINDOWSTART
-->   SELECT * FROM views v JOIN counts c ON v.page = c.page EMIT CHANGES;
-->                                          ^^^^^^^^^^^^^^^
-- After the time to live, a window is not found, its updates are late, and its results stay.
SET 'highwater.state.ttl.ms' = '2000';
CREATE STREAM probes (page STRING, w BIGINT) WITH (value_format='json', partitions=1);
INSERT INTO probes (rowtime, page, w) VALUES (3000, 'a', 0), (3001, 'a', 0);
SELECT p.rowtime, n FROM probes p LEFT JOIN counts c ON p.page = c.page AND p.w = c.windowstart EMIT CHANGES;
--> P_ROWTIME | N
--> 3000 | 3
--> 3001 | null
INSERT INTO views (rowtime, page, ms) VALUES (9000, 'b', 1), (400, 'b', 1);
SELECT page, SUM(n) AS total FROM (
  SELECT page, COUNT(*) AS n FROM views WINDOW TUMBLING (SIZE 1 SECOND) WHERE page = 'b' GROUP BY page
) GROUP BY page EMIT CHANGES;
--> PAGE | TOTAL
--> b | 1
--> b | 2
--> b | 3
--> error: offset 7 of VIEWS-0: its timestamp 400 is late for table windows-1; lengthen its grace period or its time to live. To leave such records out, run SET 'highwater.on.error' = 'skip';
-- A join by foreign key keeps old windows, since their partners may still change.
CREATE TABLE titles (page STRING PRIMARY KEY, title STRING) WITH (value_format='json', partitions=1);
INSERT INTO titles (rowtime, page, title) VALUES (50000, 'a', 'Home');
SELECT windowstart, n, title FROM counts c JOIN titles t ON c.page = t.page EMIT CHANGES;
--> WINDOWSTART | N | TITLE
--> 0 | 3 | Home
--> 1000 | 1 | Home
