CREATE STREAM raw (id INT, sold STRING) WITH (value_format='json', partitions=1);
INSERT INTO raw VALUES (1, '2026-03-04'), (2, '05.03.2026'), (3, '7');
-- Within COALESCE, IFNULL and IS NULL, a conversion that fails is NULL.
SELECT COALESCE(PARSE_DATE(sold, 'yyyy-MM-dd'), PARSE_DATE(sold, 'dd.MM.yyyy')), IFNULL(CAST(sold AS INT) + 1, -1) FROM raw EMIT CHANGES;
--> 2026-03-04 | -1
--> 2026-03-05 | -1
--> null | 8
SELECT id FROM raw WHERE PARSE_DATE(sold, 'yyyy-MM-dd') IS NULL;
--> ID
--> 2
--> 3
SELECT CAST(sold AS INT) FROM raw WHERE CAST(sold AS INT) IS NOT NULL;
--> 7
-- Nothing else is hidden.
SELECT COALESCE(1 / (id - 1), 0) FROM raw;
--> error: /: division by zero
SELECT COALESCE(SUM(CAST(sold AS INT)), 0) FROM raw;
--> error: SUM(CAST(CAST(SOLD AS INTEGER) AS BIGINT)): CAST: '2026-03-04' is not a value of INTEGER
