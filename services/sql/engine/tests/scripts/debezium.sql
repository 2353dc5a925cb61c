CREATE STREAM raw (k STRING KEY, v STRING) WITH (kafka_topic='items', format='kafka', partitions=1);
CREATE TABLE items (id INT PRIMARY KEY, op STRING, price DECIMAL(5, 2)) WITH (kafka_topic='items', value_format='debezium_json');
CREATE TABLE dearest AS SELECT op, MAX(price) AS price FROM items GROUP BY op;
INSERT INTO raw VALUES
  ('{"id":1}', '{"before":null,"after":{"id":1,"op":"buy","price":1.5},"op":"r"}'),
  ('{"id":2}', '{"before":null,"after":{"id":2,"op":"buy","price":9},"op":"c"}'),
  ('{"id":1}', '{"before":null,"after":{"id":1,"op":"buy","price":2.5},"op":"u"}'),
  ('{"id":2}', '{"before":{"id":2},"after":null,"op":"d"}'),
  ('{"schema":{"type":"struct","fields":[{"field":"id","type":"int32"}]},"payload":{"id":3}}',
   '{"schema":{"type":"struct","fields":[{"field":"op","type":"string"},{"field":"after","type":"struct","fields":[
      {"field":"op","type":"string","optional":true},
      {"field":"price","type":"bytes","name":"org.apache.kafka.connect.data.Decimal","parameters":{"scale":"2"}}]}]},
     "payload":{"after":{"op":null,"price":"AQA="},"op":"c"}}');
SELECT * FROM items;
--> ID | OP | PRICE
--> 1 | buy | 2.50
--> 3 | null | 2.56
SELECT COUNT(*) FROM items;
--> 2
SELECT * FROM dearest;
--> OP | PRICE
--> buy | 2.50
--> null | 2.56
SELECT id, price FROM items EMIT CHANGES;
--> ID | PRICE
--> 1 | 1.50
--> 2 | 9.00
--> 1 | 2.50
--> 2 | null (deleted)
--> 3 | 2.56
INSERT INTO raw VALUES ('{"id":4}', '{"id":4,"price":1}');
--> CTAS_DEAREST_3: the query has stopped, and has lost nothing: the record at offset 5 of items-0: the value: it has no field op, so it is no change event of Debezium. To skip this record, run ALTER QUERY `CTAS_DEAREST_3` SKIP RECORD 'items' PARTITION 0 OFFSET 5; To move all that fails to the query's dead-letter topic, run ALTER QUERY `CTAS_DEAREST_3` ON ERROR DEAD LETTER;
SELECT id FROM items WHERE id = 4;
--> ID
--> error: offset 5 of items-0: the value: it has no field op, so it is no change event of Debezium. To leave such records out, run SET 'highwater.on.error' = 'skip';
CREATE STREAM events (k STRUCT<`id` INT> KEY, `after` STRUCT<`id` INT, `name` STRING>, `op` STRING)
  WITH (kafka_topic='users', format='avro', partitions=2);
INSERT INTO events VALUES (STRUCT(`id` := 1), STRUCT(`id` := 1, `name` := 'ann'), 'c'),
  (STRUCT(`id` := 2), STRUCT(`id` := 2, `name` := 'bob'), 'c'), (STRUCT(`id` := 1), NULL, 'd');
CREATE TABLE users (id INT PRIMARY KEY, name STRING) WITH (kafka_topic='users', format='debezium_avro');
CREATE TABLE copy AS SELECT * FROM users;
SELECT * FROM copy;
--> ID | NAME
--> 2 | bob
SELECT id FROM users;
--> ID
--> 2
INSERT INTO users VALUES (3, 'cy');
--> error: line 1:13: USERS is read-only
-->   INSERT INTO users VALUES (3, 'cy');
-->               ^^^^^
CREATE TABLE bad WITH (value_format='debezium_json') AS SELECT * FROM users;
--> error: line 1:14: the format DEBEZIUM_JSON can only be read
-->   CREATE TABLE bad WITH (value_format='debezium_json') AS SELECT * FROM users;
-->                ^^^
CREATE STREAM bad (id INT) WITH (kafka_topic='items', value_format='debezium_json');
--> error: Debezium's formats are for the values of a table; a stream declares the fields of the events
-- Without a schema, nothing says that a timestamp is in microseconds.
CREATE STREAM raw_times (k STRING KEY, v STRING) WITH (kafka_topic='times', format='kafka', partitions=1);
CREATE TABLE times (id INT PRIMARY KEY, made TIMESTAMP) WITH (kafka_topic='times', value_format='debezium_json');
INSERT INTO raw_times VALUES ('{"id":5}', '{"after":{"made":1792800000000000},"op":"c"}');
SELECT made FROM times WHERE id = 5;
--> MADE
--> error: offset 0 of times-0: the value: a timestamp seems to be in microseconds: declare it as BIGINT, or write events with schemas. To leave such records out, run SET 'highwater.on.error' = 'skip';
