CREATE STREAM orders (id INT KEY, customer STRING, amount DECIMAL(6, 2)) WITH (kafka_topic='orders', value_format='json', partitions=2);
CREATE TABLE customers (name STRING PRIMARY KEY, city STRING) WITH (kafka_topic='customers', value_format='avro', partitions=3);
INSERT INTO customers VALUES ('ann', 'Oslo'), ('bob', 'Rome'), ('cy', 'Oslo'), ('bob', 'Lima');
INSERT INTO orders (rowtime, id, customer, amount)
  VALUES (1000, 1, 'ann', 10), (2000, 2, 'bob', 2.5), (9000, 3, 'ann', 7.25), (9500, 4, 'dee', NULL), (20000, 5, NULL, 1);
SELECT * FROM customers ORDER BY name DESC;
--> NAME | CITY
--> cy | Oslo
--> bob | Lima
--> ann | Oslo
SELECT id FROM orders ORDER BY amount DESC NULLS LAST LIMIT 2 OFFSET 1;
--> ID
--> 3
--> 2
SELECT DISTINCT city FROM customers ORDER BY 1;
--> CITY
--> Lima
--> Oslo
SELECT customer, COUNT(*) AS n, SUM(amount) AS total FROM orders GROUP BY 1 HAVING n < 3 ORDER BY total;
--> CUSTOMER | N | TOTAL
--> null | 1 | 1.00
--> bob | 1 | 2.50
--> ann | 2 | 17.25
--> dee | 1 | null
SELECT COUNT(*), COUNT(DISTINCT customer), SUM(amount), MAX(id) FROM orders WHERE id > 9;
--> 0 | 0 | null | null
SELECT o.id, c.name FROM orders o FULL JOIN customers c ON o.customer = c.name AND o.amount > 5 ORDER BY 1, 2;
--> ID | NAME
--> 1 | ann
--> 2 | null
--> 3 | ann
--> 4 | null
--> 5 | null
--> null | bob
--> null | cy
SELECT a.id, b.id FROM orders a, orders b WHERE a.customer = b.customer AND a.amount < b.amount;
--> ID | ID
--> 3 | 1
SELECT a.id, b.id FROM orders a JOIN orders b WITHIN 1 SECOND ON a.id < b.id ORDER BY 1;
--> ID | ID
--> 1 | 2
--> 3 | 4
WITH large AS (SELECT * FROM orders WHERE amount > (SELECT AVG(amount) FROM orders))
  SELECT name FROM customers WHERE name IN (SELECT customer FROM large) AND EXISTS (SELECT * FROM large);
--> NAME
--> ann
SELECT name FROM customers UNION SELECT customer FROM orders ORDER BY name;
--> NAME
--> ann
--> bob
--> cy
--> dee
--> null
SELECT windowstart, COUNT(*) AS n FROM orders WINDOW HOPPING (SIZE 10 SECONDS, ADVANCE BY 5 SECONDS) ORDER BY 1;
--> WINDOWSTART | N
--> 0 | 4
--> 5000 | 2
--> 15000 | 1
--> 20000 | 1
SELECT windowstart, windowend, COLLECT_LIST(id) AS ids FROM orders WINDOW SESSION (1 SECOND) ORDER BY 1;
--> WINDOWSTART | WINDOWEND | IDS
--> 1000 | 2000 | [1,2]
--> 9000 | 9500 | [3,4]
--> 20000 | 20000 | [5]
SELECT TOPK(id, 2), TOPKDISTINCT(customer, 9), HISTOGRAM(customer), ROUND(STDDEV_SAMPLE(id), 3), CORRELATION(id, 2 * id), MIN(customer),
  COLLECT_SET(id / 9), EARLIEST_BY_OFFSET(id, 2), LATEST_BY_OFFSET(customer), LATEST_BY_OFFSET(customer, FALSE)
  FROM (SELECT * FROM orders ORDER BY id);
--> [5,4] | ["dee","bob","ann"] | {"ann":2,"bob":1,"dee":1} | 1.581 | 1.0 | ann | [0] | [1,2] | dee | null
-- A seek reads only what it needs, and only columns in use are decoded.
EXPLAIN ANALYZE SELECT id FROM orders WHERE rowtime >= 9500;
--> Project ID  [in 2, out 2]
-->   Filter (ROWTIME >= 9500)  [in 2, out 2]
-->     Scan stream ORDERS (ID, ROWTIME)  [in 2, out 2]
EXPLAIN ANALYZE SELECT amount FROM orders WHERE rowpartition = 0 AND rowoffset BETWEEN 1 AND 1;
--> Project AMOUNT  [in 1, out 1]
-->   Filter ((ROWPARTITION = 0) AND BETWEEN(ROWOFFSET, 1, 1))  [in 1, out 1]
-->     Scan stream ORDERS (AMOUNT, ROWPARTITION, ROWOFFSET)  [in 1, out 1]
-- A topic needs no declaration.
CREATE STREAM lines (line STRING) WITH (kafka_topic='page-views', value_format='kafka', partitions=1);
INSERT INTO lines VALUES ('{"page": "/", "ms": 3, "tags": []}'), ('{"PAGE": "/a", "ms": 1.5, "user": {"id": 7}, "tags": ["x"]}');
SELECT * FROM `page-views`;
--> PAGE | MS | TAGS | USER
--> / | 3.0 | [] | null
--> /a | 1.5 | ["x"] | {"ID":7}
SELECT column_name, data_type FROM information_schema.columns WHERE table_name = 'CUSTOMERS';
--> COLUMN_NAME | DATA_TYPE
--> NAME | STRING
--> CITY | STRING
