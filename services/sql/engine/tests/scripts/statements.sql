CREATE TYPE point AS STRUCT<x DOUBLE, y DOUBLE>;
DEFINE format = 'avro';
CREATE STREAM everything (k STRING KEY, b BOOLEAN, l BIGINT, d DECIMAL(5, 2), bytes BYTES, day DATE, t TIME, ts TIMESTAMP,
  a ARRAY<point>, m MAP<STRING, INT>, h BYTES HEADER('h')) WITH (kafka_topic='all', format='${format}', partitions=1);
INSERT INTO everything VALUES ('k', TRUE, 1, 2, 'aGk=', '2020-01-02', '03:04:05', '2020-01-02T03:04:05.006', ARRAY[STRUCT(x := 1)], MAP('a' := 1));
INSERT INTO everything (k) VALUES ('nulls');
-- Each format reads what it writes, and the registry supplies columns.
CREATE STREAM as_json WITH (format='json') AS SELECT * FROM everything;
CREATE STREAM as_sr WITH (format='json_sr') AS SELECT * FROM as_json;
CREATE STREAM as_protobuf WITH (format='protobuf') AS SELECT * FROM as_sr;
CREATE STREAM as_nosr WITH (format='protobuf_nosr') AS SELECT * FROM as_protobuf;
CREATE STREAM as_csv WITH (format='delimited', value_delimiter=';') AS SELECT k, b, d, day, ts FROM everything;
SELECT * FROM as_nosr;
--> K | B | L | D | BYTES | DAY | T | TS | A | M | H
--> k | true | 1 | 2.00 | aGk= | 2020-01-02 | 03:04:05 | 2020-01-02T03:04:05.006 | [{"X":1.0,"Y":null}] | {"a":1} | null
--> nulls | null | null | null | null | null | null | null | [] | {} | null
SELECT * FROM as_csv;
--> K | B | D | DAY | TS
--> k | true | 2.00 | 2020-01-02 | 2020-01-02T03:04:05.006
--> nulls | null | null | null | null
PRINT AS_JSON FROM BEGINNING LIMIT 1;
--> ROWTIME | PARTITION | OFFSET | KEY | VALUE
--> 1970-01-01T00:00:00.000 | 0 | 0 | "k" | {"B":true,"L":1,"D":2.00,"BYTES":"aGk=","DAY":18263,"T":11045000,"TS":1577934245006,"A":[{"X":1.0,"Y":null}],"M":{"a":1},"H":null}
PRINT AS_CSV FROM BEGINNING;
--> ROWTIME | PARTITION | OFFSET | KEY | VALUE
--> 1970-01-01T00:00:00.000 | 0 | 0 | k | true;2.00;18263;1577934245006
--> 1970-01-01T00:00:00.000 | 0 | 1 | nulls | ;;;
CREATE STREAM inferred WITH (kafka_topic='all', format='avro');
DESCRIBE inferred;
--> STREAM INFERRED over the topic all, with keys in AVRO and values in AVRO
--> ROWKEY | STRING | KEY
--> B | BOOLEAN |
--> L | BIGINT |
--> D | DECIMAL(5, 2) |
--> BYTES | BYTES |
--> DAY | DATE |
--> T | TIME |
--> TS | TIMESTAMP |
--> A | ARRAY<STRUCT<`X` DOUBLE, `Y` DOUBLE>> |
--> M | MAP<STRING, INTEGER> |
INSERT INTO inferred (rowkey, l) VALUES ('new', 7);
SELECT k, l FROM as_json WHERE l > 1;
--> K | L
--> new | 7
-- Queries are paused, merged and dropped.
CREATE STREAM copies (k STRING KEY, n BIGINT) WITH (kafka_topic='copies', value_format='json', wrap_single_value=false, partitions=1);
INSERT INTO copies SELECT k, l FROM everything WHERE l > 0;
PAUSE INSERTQUERY_10;
INSERT INTO everything (k, l) VALUES ('late', 9);
SELECT COUNT(*) FROM copies;
--> 2
RESUME ALL;
PRINT copies FROM BEGINNING;
--> ROWTIME | PARTITION | OFFSET | KEY | VALUE
--> 1970-01-01T00:00:00.000 | 0 | 0 | k | 1
--> 1970-01-01T00:00:00.000 | 0 | 1 | new | 7
--> 1970-01-01T00:00:00.000 | 0 | 2 | late | 9
DROP STREAM copies;
--> error: COPIES is in use: first terminate INSERTQUERY_10
TERMINATE INSERTQUERY_10;
ALTER STREAM copies ADD COLUMN n INT;
--> error: COPIES has two columns named N, or it is a pseudocolumn: give it another name
DROP STREAM copies DELETE TOPIC;
DROP STREAM IF EXISTS copies;
--> There is no stream COPIES
ASSERT NOT EXISTS TOPIC copies;
ASSERT SCHEMA SUBJECT 'all-value' ID 99;
--> error: the schema does not exist as it is described
DROP STREAM as_nosr;
SHOW QUERIES;
--> CSAS_AS_CSV_7 | RUNNING | AS_CSV | CREATE STREAM as_csv WITH (format='delimited', value_delimiter=';') AS SELECT k, b, d, day, ts FROM everything;
--> CSAS_AS_JSON_3 | RUNNING | AS_JSON | CREATE STREAM as_json WITH (format='json') AS SELECT * FROM everything;
--> CSAS_AS_PROTOBUF_5 | RUNNING | AS_PROTOBUF | CREATE STREAM as_protobuf WITH (format='protobuf') AS SELECT * FROM as_sr;
--> CSAS_AS_SR_4 | RUNNING | AS_SR | CREATE STREAM as_sr WITH (format='json_sr') AS SELECT * FROM as_json;
SHOW TYPES;
--> POINT | STRUCT<`X` DOUBLE, `Y` DOUBLE>
SHOW VARIABLES;
--> FORMAT | avro
SET 'cache.max.bytes.buffering' = '0';
--> cache.max.bytes.buffering has no effect in Highwater
SET 'auto.offset.reset' = 'first';
--> error: auto.offset.reset: must be one of earliest, latest
DESCRIBE FUNCTION round;
--> Rounds to an integer or to some places; a half away from zero.
--> N | BIGINT
--> N, INT | N
