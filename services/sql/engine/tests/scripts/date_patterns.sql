-- A stream with one of these formats was once accepted, and then read no row.
CREATE STREAM mail (ts STRING) WITH (value_format='json', partitions=1, timestamp='ts', timestamp_format='EEE, dd MMM yyyy HH:mm:ss z');
INSERT INTO mail VALUES ('Wed, 01 Jul 2020 12:00:00 GMT'), ('Wed, 01 Jul 2020 05:00:01 PDT');
SELECT ROWTIME FROM mail;
--> ROWTIME
--> 1593604800000
--> 1593604801000
SELECT PARSE_TIMESTAMP('2020-07-01 17:30+0530', 'yyyy-MM-dd HH:mmxxxx'), FORMAT_DATE(DATE '2024-12-30', 'YYYY-ww QQQ');
--> 2020-07-01T12:00:00.000 | 2025-01 Q4
-- A constant pattern that cannot work is refused with its statement.
CREATE STREAM half (ts STRING) WITH (value_format='json', partitions=1, timestamp='ts', timestamp_format='yyyy-MM-dd hh:mm');
--> error: the date pattern "yyyy-MM-dd hh:mm" cannot be parsed: it has an hour from h or K, or an a, without the other; write H for 24 hours
CREATE STREAM days AS SELECT TIMESTAMPTOSTRING(ROWTIME, 'YYYY-MM-dd') AS d FROM mail;
--> error: line 1:30: the date pattern "YYYY-MM-dd" has Y, the year of the week, in a calendar date; write y
-->   CREATE STREAM days AS SELECT TIMESTAMPTOSTRING(ROWTIME, 'YYYY-MM-dd') AS d FROM mail;
-->                                ^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^
CREATE STREAM weeks AS SELECT PARSE_TIMESTAMP(ts, 'yyyy-ww', ts) AS t FROM mail;
--> error: line 1:31: the date pattern "yyyy-ww" cannot be parsed: it has a week or a quarter without a full date, such as yyyy-MM-dd or YYYY-ww-e
-->   CREATE STREAM weeks AS SELECT PARSE_TIMESTAMP(ts, 'yyyy-ww', ts) AS t FROM mail;
-->                                 ^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^
-- A computed one fails its row.
SELECT PARSE_TIMESTAMP(ts, CONCAT('hh', ':mm')) FROM mail;
--> error: PARSE_TIMESTAMP: the date pattern "hh:mm" cannot be parsed: it has an hour from h or K, or an a, without the other; write H for 24 hours
SELECT PARSE_DATE('2020-7-1', 'yyyy-MM-dd');
--> error: PARSE_DATE: '2020-7-1': the text does not fit the date pattern
-- Only common zones have names.
SELECT TIMESTAMPTOSTRING(0, 'z', 'America/Los_Angeles'), TIMESTAMPTOSTRING(0, 'VV XXX', 'Asia/Taipei');
--> PST | Asia/Taipei +08:00
CREATE STREAM named AS SELECT FORMAT_TIMESTAMP(FROM_UNIXTIME(ROWTIME), 'z', 'Asia/Taipei') AS z FROM mail;
--> error: line 1:31: z cannot print the name of the time zone Asia/Taipei; write VV for its id, or XXX for its offset
-->   CREATE STREAM named AS SELECT FORMAT_TIMESTAMP(FROM_UNIXTIME(ROWTIME), 'z', 'Asia/Taipei') AS z FROM mail;
-->                                 ^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^
SELECT TIMESTAMPTOSTRING(ROWTIME, 'z', CONCAT('Asia/', 'Taipei')) FROM mail;
--> error: TIMESTAMPTOSTRING: z cannot print the name of the time zone Asia/Taipei; write VV for its id, or XXX for its offset
-- Java would read the last day of the month.
SELECT PARSE_DATE('2020-02-30', 'yyyy-MM-dd');
--> error: PARSE_DATE: '2020-02-30': the fields of the date are out of range, incomplete or contradictory
