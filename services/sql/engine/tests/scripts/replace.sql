-- A declaration can be corrected.
CREATE STREAM s (a INT, b INT) WITH (value_format='delimited', value_delimiter='|', partitions=1);
CREATE OR REPLACE STREAM s (a INT, b INT) WITH (value_format='delimited');
-- A sink with another delimiter or wrapping could not read the records that its query has written.
CREATE STREAM csv WITH (value_delimiter='|') AS SELECT a, b FROM s;
CREATE OR REPLACE STREAM csv AS SELECT a, b FROM s;
--> error: CSV cannot be replaced: its VALUE_DELIMITER is '|'. Drop it, or use another name
CREATE OR REPLACE STREAM csv WITH (value_delimiter='|') AS SELECT a, b FROM s WHERE a > 0;
CREATE STREAM wrapped WITH (value_format='json') AS SELECT a FROM s;
CREATE OR REPLACE STREAM wrapped WITH (value_format='json', wrap_single_value=false) AS SELECT a FROM s;
--> error: WRAPPED cannot be replaced: its values are wrapped in records. Drop it, or use another name
CREATE OR REPLACE STREAM wrapped WITH (value_format='json') AS SELECT a, b FROM s;
CREATE STREAM bare WITH (value_format='json', wrap_single_value=false) AS SELECT a FROM s;
CREATE OR REPLACE STREAM bare WITH (value_format='json', wrap_single_value=false) AS SELECT a, b FROM s;
--> error: BARE cannot be replaced: its values are one unwrapped column. Drop it, or use another name
