-- An id must belong to a version of the subject. A-value has the ids 1 and 3, and B-value has 2.
CREATE STREAM a (n INT) WITH (value_format='avro', partitions=1);
INSERT INTO a VALUES (1);
CREATE STREAM b (s STRING) WITH (value_format='avro', partitions=1);
INSERT INTO b VALUES ('b');
ALTER STREAM a ADD COLUMN m INT;
INSERT INTO a VALUES (1, 2);
ASSERT SCHEMA SUBJECT 'A-value' ID 1;
ASSERT SCHEMA SUBJECT 'A-value' ID 3;
ASSERT SCHEMA SUBJECT 'A-value' ID 2;
--> error: the schema does not exist as it is described
ASSERT NOT EXISTS SCHEMA SUBJECT 'A-value' ID 2;
ASSERT SCHEMA ID 2;
