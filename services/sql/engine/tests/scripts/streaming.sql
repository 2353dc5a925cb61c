CREATE STREAM orders (id INT KEY, customer STRING, amount INT) WITH (kafka_topic='orders', value_format='json', partitions=2);
CREATE TABLE customers (name STRING PRIMARY KEY, city STRING) WITH (kafka_topic='customers', format='json', partitions=1);
CREATE TABLE cities (city STRING PRIMARY KEY, country STRING) WITH (kafka_topic='cities', value_format='json', partitions=3);
CREATE STREAM payments (id INT KEY, paid INT) WITH (kafka_topic='payments', value_format='json', partitions=3);
INSERT INTO cities VALUES ('Oslo', 'NO'), ('Rome', 'IT');
INSERT INTO customers VALUES ('ann', 'Oslo'), ('bob', 'Oslo'), ('bob', 'Rome');
INSERT INTO orders (rowtime, id, customer, amount)
  VALUES (1000, 1, 'ann', 10), (2000, 2, 'bob', 3), (3000, 3, 'ann', -8), (4000, 4, NULL, 1), (25000, 5, 'dee', 4);
INSERT INTO payments (rowtime, id, paid) VALUES (1500, 1, 10), (9000, 2, 3);
-- HAVING deletes a row that no longer passes.
SELECT customer, SUM(amount) AS total FROM orders GROUP BY customer HAVING SUM(amount) > 3 EMIT CHANGES;
--> CUSTOMER | TOTAL
--> ann | 10
--> ann | null (deleted)
--> dee | 4
-- The aggregation of a table takes old rows out.
SELECT city, COUNT(*) AS n, COLLECT_LIST(name) AS names FROM customers GROUP BY city EMIT CHANGES;
--> CITY | N | NAMES
--> Oslo | 1 | ["ann"]
--> Oslo | 2 | ["ann","bob"]
--> Oslo | 1 | ["ann"]
--> Rome | 1 | ["bob"]
SELECT o.id, c.city FROM orders o LEFT JOIN customers c ON o.customer = c.name AND o.amount > 0 EMIT CHANGES LIMIT 4;
--> ID | CITY
--> 1 | Oslo
--> 2 | Rome
--> 3 | null
--> 4 | null
SELECT name, country FROM customers c JOIN cities i ON c.city = i.city EMIT CHANGES;
--> NAME | COUNTRY
--> ann | NO
--> bob | IT
SELECT o.id, paid FROM orders o JOIN payments p WITHIN 1 SECOND ON o.id = p.id EMIT CHANGES;
--> O_ID | PAID
--> 1 | 10
SELECT 1 AS one, windowstart, COUNT(*) AS n FROM orders WINDOW TUMBLING (SIZE 3 SECONDS, GRACE PERIOD 5 SECONDS) GROUP BY 1 EMIT FINAL;
--> ONE | WINDOWSTART | N
--> 1 | 0 | 2
--> 1 | 3000 | 2
-- Pull queries read the store by key, and the topic otherwise.
CREATE TABLE totals AS SELECT customer, SUM(amount) * 2 AS twice FROM orders GROUP BY customer HAVING COUNT(*) > 1;
CREATE TABLE hourly AS SELECT customer, id % 2 AS odd, COUNT(*) AS n FROM orders WINDOW TUMBLING (SIZE 2 SECONDS) GROUP BY customer, id % 2;
CREATE TABLE located WITH (key_format='kafka') AS SELECT name, country FROM customers c JOIN cities i ON c.city = i.city;
SELECT * FROM totals WHERE customer IN ('ann', 'bob');
--> CUSTOMER | TWICE
--> ann | 4
SELECT * FROM totals WHERE customer > 'a';
--> CUSTOMER | TWICE
--> ann | 4
SELECT * FROM hourly WHERE customer = 'ann' AND odd = 1 AND windowstart >= 2000;
--> CUSTOMER | ODD | WINDOWSTART | WINDOWEND | N
--> ann | 1 | 2000 | 4000 | 1
SELECT * FROM hourly ORDER BY windowstart, customer;
--> CUSTOMER | ODD | WINDOWSTART | WINDOWEND | N
--> ann | 1 | 0 | 2000 | 1
--> ann | 1 | 2000 | 4000 | 1
--> bob | 0 | 2000 | 4000 | 1
--> null | 0 | 4000 | 6000 | 1
--> dee | 1 | 24000 | 26000 | 1
SELECT * FROM located WHERE name = 'bob';
--> NAME | COUNTRY
--> bob | IT
-- Why is it empty?
EXPLAIN ANALYZE SELECT o.id FROM orders o JOIN cities c ON o.customer = c.city WHERE amount > 0 EMIT CHANGES;
--> Project ID  [in 0, out 0]
-->   Filter (AMOUNT > 0)  [in 0, out 0]
-->     Inner join on CUSTOMER = CITY  [in 5 + 2, out 0, null key 1, no partner 4]
-->       Rekey CUSTOMER  [in 5, out 5]
-->         Scan stream ORDERS (ID, CUSTOMER, AMOUNT)  [in 5, out 5]
-->       Scan table CITIES (CITY)  [in 2, out 2]
CREATE TABLE strict AS SELECT id, COUNT(*) AS n FROM orders WINDOW TUMBLING (SIZE 1 SECOND, GRACE PERIOD 0 SECONDS) GROUP BY id;
INSERT INTO orders (rowtime, id, customer, amount) VALUES (0, 5, 'dee', 1);
EXPLAIN ANALYZE CTAS_STRICT_8;
--> Project ID, COUNT(*)  [in 5, out 5]
-->   Aggregate COUNT(*) by ID in windows of 1000 ms every 1000 ms  [in 6, out 5, late 1]
-->     Scan stream ORDERS (ID)  [in 6, out 6]
--> These are the counts of this server, which runs 0 tasks with a lag of 0.
-- CREATE OR REPLACE keeps the state if it can.
SET 'highwater.replace.keep.rows' = 'true';
CREATE OR REPLACE TABLE totals AS SELECT customer, 'x' AS note, SUM(amount) * 2 AS twice FROM orders GROUP BY customer HAVING COUNT(*) > 0;
SELECT * FROM totals WHERE customer = 'bob';
--> CUSTOMER | NOTE | TWICE
CREATE OR REPLACE TABLE totals AS SELECT customer, COUNT(*) AS twice FROM orders GROUP BY customer;
--> error: line 1:25: the query's state cannot be kept. It has Aggregate SUM(CAST(AMOUNT AS BIGINT)), COUNT(*) by CUSTOMER, over rows of (CUSTOMER STRING, AMOUNT INTEGER); the new query needs Aggregate COUNT(*) by CUSTOMER, over rows of (CUSTOMER STRING). Drop it, or use another name
-->   CREATE OR REPLACE TABLE totals AS SELECT customer, COUNT(*) AS twice FROM orders GROUP BY customer;
-->                           ^^^^^^
