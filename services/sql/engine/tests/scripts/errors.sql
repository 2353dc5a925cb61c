CREATE STREAM orders (id INT KEY, amount DOUBLE, item STRUCT<name STRING>) WITH (kafka_topic='orders', value_format='json', partitions=1);
CREATE TABLE users (id BIGINT PRIMARY KEY, age INT) WITH (kafka_topic='users', value_format='json', partitions=1);
-- Names
SELECT amuont FROM orders;
--> error: line 1:8: there is no column AMUONT; did you mean AMOUNT?
-->   SELECT amuont FROM orders;
-->          ^^^^^^
SELECT * FROM ordres;
--> error: line 1:15: there is no stream or table ORDRES; did you mean ORDERS?
-->   SELECT * FROM ordres;
-->                 ^^^^^^
SELECT item->nmae FROM orders;
--> error: line 1:14: there is no field NMAE; did you mean NAME?
-->   SELECT item->nmae FROM orders;
-->                ^^^^
SELECT UCAES('a');
--> error: line 1:8: there is no function UCAES; did you mean UCASE?
-->   SELECT UCAES('a');
-->          ^^^^^^^^^^
CREATE STREAM s (a VARCHR) WITH (kafka_topic='s', value_format='json', partitions=1);
--> error: line 1:18: there is no type VARCHR; did you mean VARCHAR?
-->   CREATE STREAM s (a VARCHR) WITH (kafka_topic='s', value_format='json', partitions=1);
-->                    ^
CREATE STREAM s (a INT) WITH (kafka_topic='s', value_fromat='json');
--> error: line 1:48: there is no property VALUE_FROMAT; did you mean VALUE_FORMAT?
-->   CREATE STREAM s (a INT) WITH (kafka_topic='s', value_fromat='json');
-->                                                  ^^^^^^^^^^^^
CREATE STREAM s (a INT) WITH (kafka_topic='order', value_format='json');
--> error: the topic order does not exist, and WITH has no PARTITIONS to create it with; did you mean orders?
SELECT id FROM orders JOIN users ON orders.id = users.id;
--> error: line 1:8: several columns are named ID: put the name of its source before it
-->   SELECT id FROM orders JOIN users ON orders.id = users.id;
-->          ^^
-- Types
SELECT SUBSTRING(amount, 1) FROM orders;
--> error: line 1:8: SUBSTRING takes (STRING, INT, INT?) or (BYTES, INT, INT?), and not (DOUBLE, INTEGER)
-->   SELECT SUBSTRING(amount, 1) FROM orders;
-->          ^^^^^^^^^^^^^^^^^^^^
SELECT * FROM orders WHERE amount;
--> error: line 1:28: expected BOOLEAN, and this is DOUBLE
-->   SELECT * FROM orders WHERE amount;
-->                              ^^^^^^
SELECT amount, COUNT(*) FROM orders GROUP BY id;
--> error: line 1:8: AMOUNT must be in GROUP BY, or inside an aggregate such as LATEST_BY_OFFSET(AMOUNT)
-->   SELECT amount, COUNT(*) FROM orders GROUP BY id;
-->          ^^^^^^
SELECT MAX(ROWTIME - WINDOWSTART) FROM orders WINDOW TUMBLING (SIZE 5 SECONDS) GROUP BY id;
--> error: line 1:54: MAX cannot aggregate the bounds of this window: use them outside of it
-->   SELECT MAX(ROWTIME - WINDOWSTART) FROM orders WINDOW TUMBLING (SIZE 5 SECONDS) GROUP BY id;
-->                                                        ^^^^^^^^^^^^^^^^^^^^^^^^^
SELECT * FROM orders WHERE COUNT(*) > 1;
--> error: line 1:28: COUNT is an aggregate, which can only be in the columns, HAVING and ORDER BY, and not in another
-->   SELECT * FROM orders WHERE COUNT(*) > 1;
-->                              ^^^^^^^^
-- What only a plain SELECT can do, and what a streaming query needs
SELECT * FROM orders ORDER BY id EMIT CHANGES;
--> error: line 1:31: ORDER BY needs all rows, so only a plain SELECT without EMIT can have it
-->   SELECT * FROM orders ORDER BY id EMIT CHANGES;
-->                                 ^^
CREATE TABLE t AS SELECT COUNT(*) AS n FROM orders GROUP BY amount;
--> error: line 1:14: the query must select its key, AMOUNT
-->   CREATE TABLE t AS SELECT COUNT(*) AS n FROM orders GROUP BY amount;
-->                ^
CREATE STREAM t AS SELECT id, COUNT(*) AS n FROM orders GROUP BY id;
--> error: line 1:15: the query's result is a table: use CREATE TABLE
-->   CREATE STREAM t AS SELECT id, COUNT(*) AS n FROM orders GROUP BY id;
-->                 ^
CREATE TABLE t AS SELECT age, TOPK(id, 2) AS n FROM users GROUP BY age;
--> error: line 1:19: TOPK cannot take a row out again, so it cannot aggregate a table
-->   CREATE TABLE t AS SELECT age, TOPK(id, 2) AS n FROM users GROUP BY age;
-->                     ^^^^^^
SELECT * FROM orders o JOIN users u ON o.id = u.age EMIT CHANGES;
--> error: line 1:40: ON must compare the whole PRIMARY KEY of the right table, each part with a value of its own type
-->   SELECT * FROM orders o JOIN users u ON o.id = u.age EMIT CHANGES;
-->                                          ^^^^^^^^^^^^
-- A plain SELECT fails with its expression, in bounded time and memory.
SELECT 1 / 0;
--> error: /: division by zero
SELECT 2147483647 + 1;
--> error: +: the number is out of range
SELECT CAST(100 AS DECIMAL(2, 0));
--> error: CAST: the number does not fit DECIMAL(2, 0)
SELECT REGEXP_EXTRACT('(a|aa)+\1b', LPAD('', 50, 'a') + 'cb' + LPAD('', 50, 'a'));
--> error: REGEXP_EXTRACT: the regular expression needs too much backtracking
SELECT REGEXP_EXTRACT('(a{1000}){1000}', 'a');
--> error: line 1:8: the regular expression is too large
-->   SELECT REGEXP_EXTRACT('(a{1000}){1000}', 'a');
-->          ^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^
SELECT LPAD('', 2000000000, 'a');
--> error: LPAD: the expression handles more than 64 MiB for one row
SELECT TRANSFORM(a, x => TRANSFORM(a, y => ARRAY_LENGTH(a))) FROM (SELECT GENERATE_SERIES(1, 10000) AS a);
--> error: the expression handles more than 64 MiB for one row
SELECT (SELECT EXPLODE(ARRAY[1, 2]));
--> error: a subquery in the place of a value has returned more than one row
-- A persistent query stops and logs, and continues after a statement.
CREATE STREAM ratios AS SELECT id, 10 / id AS ratio FROM orders;
CREATE STREAM raw (line STRING) WITH (kafka_topic='orders', value_format='kafka');
INSERT INTO orders (id) VALUES (0), (5);
--> CSAS_RATIOS_3: the query has stopped, and has lost nothing: the record at offset 0 of orders-0: /: division by zero. To skip this record, run ALTER QUERY `CSAS_RATIOS_3` SKIP RECORD 'orders' PARTITION 0 OFFSET 0; To move all that fails to the query's dead-letter topic, run ALTER QUERY `CSAS_RATIOS_3` ON ERROR DEAD LETTER;
ALTER QUERY csas_ratios_3 SKIP RECORD 'orders' PARTITION 0 OFFSET 0;
INSERT INTO raw VALUES ('{"amount": ');
SELECT * FROM ratios;
--> ID | RATIO
--> 5 | 2
--> null | null
SELECT logger, message->recordProcessingError->errorMessage FROM ksql_processing_log WHERE message->type = 1;
--> LOGGER | ERRORMESSAGE
--> processing.CSAS_RATIOS_3 | /: division by zero
--> processing.CSAS_RATIOS_3 | /: division by zero
--> processing.CSAS_RATIOS_3 | source has dropped 1 records: failed (the query's last error: the record at offset 0 of orders-0: /: division by zero)
SELECT amount FROM orders;
--> AMOUNT
--> null
--> null
--> error: offset 2 of orders-0: the value: EOF while parsing a value at line 1 column 11. To leave such records out, run SET 'highwater.on.error' = 'skip';
