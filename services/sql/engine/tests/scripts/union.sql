CREATE STREAM web (id INT KEY, who STRING, amount INT) WITH (value_format='json', partitions=2);
CREATE STREAM shop (id INT KEY, who STRING, amount BIGINT) WITH (value_format='json', partitions=3);
CREATE TABLE staff (name STRING PRIMARY KEY, boss STRING, pay INT) WITH (value_format='json', partitions=4);
INSERT INTO staff VALUES ('ann', NULL, 9), ('bob', 'ann', 5), ('cy', 'bob', 7);
INSERT INTO web (rowtime, id, who, amount) VALUES (1000, 1, 'ann', 10), (3000, 2, 'ann', 30), (9000, 3, 'bob', 5);
INSERT INTO shop (rowtime, id, who, amount) VALUES (2000, 1, 'bob', 20);
-- A common key stays the key, and types are widened.
CREATE STREAM sales AS SELECT * FROM web UNION ALL SELECT * FROM shop;
DESCRIBE sales;
--> STREAM SALES over the topic SALES, with keys in KAFKA and values in JSON
--> ID | INTEGER | KEY
--> WHO | STRING |
--> AMOUNT | BIGINT |
SELECT * FROM sales ORDER BY rowtime;
--> ID | WHO | AMOUNT
--> 1 | ann | 10
--> 1 | bob | 20
--> 2 | ann | 30
--> 3 | bob | 5
CREATE TABLE totals AS SELECT id, SUM(amount) AS total FROM (SELECT * FROM web UNION ALL SELECT * FROM shop) GROUP BY id;
SELECT * FROM totals WHERE id = 1;
--> ID | TOTAL
--> 1 | 30
-- One stream twice, with other columns and without a key.
SELECT who FROM web WHERE id = 3 UNION ALL SELECT CAST(amount AS STRING) FROM web EMIT CHANGES;
--> WHO
--> 10
--> 30
--> bob
--> 5
CREATE STREAM mixed AS SELECT amount FROM web UNION ALL SELECT pay FROM web JOIN staff ON who = name;
SELECT * FROM mixed ORDER BY 1;
--> AMOUNT
--> 5
--> 5
--> 9
--> 9
--> 10
--> 30
-- Self-joins.
CREATE STREAM repeats AS
  SELECT a.who, a.id, b.amount FROM web a JOIN web b WITHIN 5 SECONDS ON a.who = b.who WHERE a.id <= b.id;
SELECT * FROM repeats ORDER BY 2, 3;
--> A_WHO | A_ID | B_AMOUNT
--> ann | 1 | 10
--> ann | 1 | 30
--> ann | 2 | 30
--> bob | 3 | 5
CREATE TABLE gaps AS SELECT e.name AS name, b.pay - e.pay AS gap FROM staff e LEFT JOIN staff b ON e.boss = b.name;
INSERT INTO staff VALUES ('bob', 'ann', 8);
SELECT * FROM gaps ORDER BY name;
--> NAME | GAP
--> ann | null
--> bob | 1
--> cy | 1
SELECT who FROM web UNION ALL SELECT name FROM staff EMIT CHANGES;
--> error: line 1:31: UNION ALL takes streams, since two tables may have the same key
-->   SELECT who FROM web UNION ALL SELECT name FROM staff EMIT CHANGES;
-->                                 ^^^^^^
SELECT who FROM web UNION SELECT who FROM shop EMIT CHANGES;
--> error: line 1:27: UNION without ALL needs all rows, so only a plain SELECT without EMIT can have it
-->   SELECT who FROM web UNION SELECT who FROM shop EMIT CHANGES;
-->                             ^^^^^^
CREATE STREAM alias (who STRING) WITH (kafka_topic='WEB', value_format='json');
SELECT who FROM web UNION ALL SELECT who FROM alias EMIT CHANGES;
--> error: a persistent or push query can read a topic through only one stream or table
