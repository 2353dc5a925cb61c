-- Operators and NULL
SELECT 7 / 2, -7 % 3, 7 / 2e0, 1.50 + 1, 1.5 * 2.25, 1.0 / 3, 2 - 3000000000, 'a' + 'b', 'n' || 1, -9223372036854775808;
--> 3 | -1 | 3.5 | 2.50 | 3.375 | 0.333333333333 | -2999999998 | ab | n1 | -9223372036854775808
SELECT NULL = 1, NULL IS NULL, NULL IS DISTINCT FROM 1, TRUE OR NULL, FALSE OR NULL, NOT (FALSE AND NULL), 1 != 2;
--> null | true | true | true | null | true | true
SELECT 2 BETWEEN 1 AND 2, 0 BETWEEN 1 AND NULL, 3 IN (1, 3), 3 IN (1, NULL), 3 NOT IN (1, 2), '5' = 5;
--> true | false | true | null | true | true
SELECT CASE WHEN FALSE THEN 1 / 0 WHEN TRUE THEN 2.5 END, CASE 2 WHEN 1 THEN 'a' ELSE 'b' END, CASE WHEN NULL THEN 1 END;
--> 2.5 | b | null
SELECT COALESCE(NULL, 2, 1 / 0), IFNULL(NULL, 'x'), NULLIF(1, 1), GREATEST(1, NULL, 2.5), LEAST('b', 'a');
--> 2 | x | null | 2.5 | a
SELECT ARRAY[1, 2][1], ARRAY[1, 2][-1], ARRAY[1][0], MAP('a' := 1)['a'], STRUCT(a := STRUCT(b := 1))->a->b;
--> KSQL_COL_0 | KSQL_COL_1 | KSQL_COL_2 | KSQL_COL_3 | B
--> 1 | 2 | null | 1 | 1
-- Casts
SELECT CAST('12' AS INT), CAST(2.9 AS INT), CAST(-2.9e0 AS BIGINT), CAST(1.005 AS DECIMAL(3, 2)), 1e7::STRING, 0.5e0::STRING;
--> 12 | 2 | -2 | 1.01 | 1.0E7 | 0.5
SELECT CAST(ARRAY['1'] AS ARRAY<INT>), CAST(STRUCT(a := 1, b := 'x') AS STRING), CAST(MAP('k' := ARRAY[1, 2]) AS STRING);
--> [1] | Struct{A=1,B=x} | {k=[1, 2]}
SELECT TIMESTAMP '2020-02-29 12:00:00+02:00', CAST(TIMESTAMP '1969-12-31T23:59:59.5' AS DATE), TIME '01:02:03.4', DATE '2020-02';
--> 2020-02-29T10:00:00.000 | 1969-12-31 | 01:02:03.400 | 2020-02-01
-- Numbers
SELECT ABS(-1.5), SIGN(-2e0), ROUND(2.5), ROUND(-2.5e0), ROUND(2.675e0, 2), ROUND(1250, -2), TRUNC(-1.99), CEIL(1.2), FLOOR(-1.2e0);
--> 1.5 | -1 | 3 | -3 | 2.68 | 1300 | -1 | 2.0 | -2.0
-- Rounding keeps a decimal's type, so a carry needs a wider argument.
SELECT CEIL(9.9), FLOOR(-9.9), ROUND(9.99, 1), CEIL(0.5), ROUND(CAST(99 AS DECIMAL(2, 0)), -1);
--> 10.0 | -10.0 | 10.00 | 1.0 | 100
SELECT CEIL(CAST(9.9 AS DECIMAL(3, 1))), FLOOR(CAST(-9.9 AS DECIMAL(3, 1))), ROUND(CAST(9.99 AS DECIMAL(4, 2)), 1);
--> 10.0 | -10.0 | 10.00
SELECT POWER(2, 10), SQRT(9), CBRT(27), LN(EXP(1)), LOG(2, 8), DEGREES(PI()), RADIANS(0), RANDOM() BETWEEN 0 AND 1;
--> 1024.0 | 3.0 | 3.0 | 1.0 | 3.0 | 180.0 | 0.0 | true
SELECT SIN(0), COS(0), TAN(0), ROUND(COT(1), 3), ASIN(0), ACOS(1), ATAN(0), ATAN2(0, 1), SINH(0), COSH(0), TANH(0);
--> 0.0 | 1.0 | 0.0 | 0.642 | 0.0 | 0.0 | 0.0 | 0.0 | 0.0 | 1.0 | 0.0
SELECT ROUND(GEO_DISTANCE(52.52, 13.405, 48.857, 2.352)), ROUND(GEO_DISTANCE(0, 0, 0, 1, 'miles'));
--> 877 | 69
-- Text
SELECT CONCAT('a', NULL, 'b'), CONCAT_WS('-', 'a', NULL, 'b'), LEN('äöü'), LCASE('Ä'), UCASE('ß'), INITCAP('élan VITAL'), TRIM(' a ');
--> ab | a-b | 3 | ä | SS | Élan Vital | a
SELECT LENGTH(''), LOWER('A'), UPPER('a'), SUBSTRING('häuser', 2, 3), SUBSTRING('abc', -2), SUBSTRING('abc', 9), REPLACE('aba', 'a', 'xy');
--> 0 | a | A | äus | bc |  | xybxy
SELECT INSTR('banana', 'an'), INSTR('banana', 'an', 3), INSTR('banana', 'a', -1, 2), LPAD('7', 4, 'ab'), RPAD('hello', 2, '.');
--> 2 | 4 | 4 | aba7 | he
SELECT SPLIT('a,,b', ','), SPLIT('ab', ''), SPLIT_TO_MAP('a=1;b=2;c', ';', '='), CHR(233), CHR('\u00e9'), LEN(UUID());
--> ["a","","b"] | ["a","b"] | {"a":"1","b":"2"} | é | é | 36
SELECT MASK('Ab-1'), MASK('Ab-1', '*', NULL), MASK_LEFT('abcd', 1), MASK_RIGHT('abcd', 1), MASK_KEEP_LEFT('abcd', 1), MASK_KEEP_RIGHT('abcd', 1);
--> Xx-n | *b-n | xbcd | abcx | axxx | xxxd
SELECT FROM_BYTES(TO_BYTES('hi', 'utf8'), 'hex'), ENCODE('6869', 'hex', 'base64'), INT_FROM_BYTES(TO_BYTES('01000000', 'hex'), 'little_endian');
--> 6869 | aGk= | 1
SELECT BIGINT_FROM_BYTES(TO_BYTES('00000000000000ff', 'hex')), DOUBLE_FROM_BYTES(TO_BYTES('3ff8000000000000', 'hex'));
--> 255 | 1.5
-- Patterns
SELECT 'a.c' LIKE 'a._', 'abc' LIKE 'a.%', 'A%' ILIKE 'a!%' ESCAPE '!', REGEXP_EXTRACT('(\d+)-(\d+)', 'x 12-34', 2), REGEXP_EXTRACT_ALL('\d', 'a1b2');
--> true | false | true | 34 | ["1","2"]
SELECT REGEXP_REPLACE('2020-01', '(\d+)-(\d+)', '$2/$1 \$'), REGEXP_SPLIT_TO_ARRAY('a1b22c', '\d+');
--> 01/2020 $ | ["a","b","c"]
-- Time
SELECT UNIX_TIMESTAMP(TIMESTAMP '1970-01-02'), UNIX_DATE(DATE '1970-01-03'), FROM_UNIXTIME(1500), FROM_DAYS(1), NOW(), UNIX_TIMESTAMP();
--> 86400000 | 2 | 1970-01-01T00:00:01.500 | 1970-01-02 | 1970-01-01T00:00:00.000 | 0
SELECT FORMAT_TIMESTAMP(TIMESTAMP '2021-07-04T15:05:09.007', 'EEE, d MMM yy h:mm:ss.SSS a XXX', 'America/New_York');
--> Sun, 4 Jul 21 11:05:09.007 AM -04:00
SELECT TIMESTAMPTOSTRING(0, 'yyyy-MM-dd''T''HH:mm:ssX'), TIMESTAMPTOSTRING(0, 'HH ''o''''clock'' Z %', 'GMT+2'), DATETOSTRING(31, 'MMMM');
--> 1970-01-01T00:00:00Z | 02 o'clock +0200 % | February
SELECT FORMAT_DATE(DATE '2020-03-01', 'D'), FORMAT_TIME(TIME '13:00', 'hh a'), PARSE_DATE('202002', 'yyyyMM'), PARSE_TIME('1:30 PM', 'h:mm a');
--> 61 | 01 PM | 2020-02-01 | 13:30:00
SELECT PARSE_TIMESTAMP('2020-01-01T02:00:00+02', 'yyyy-MM-dd''T''HH:mm:ssX'), PARSE_TIMESTAMP('2020-07-01 00', 'yyyy-MM-dd HH', 'Europe/Berlin');
--> 2020-01-01T00:00:00.000 | 2020-06-30T22:00:00.000
SELECT STRINGTOTIMESTAMP('1970-01-01 00:00:01.250', 'yyyy-MM-dd HH:mm:ss.SSS'), STRINGTODATE('1970-02-01', 'yyyy-MM-dd');
--> 1250 | 31
SELECT CONVERT_TZ(TIMESTAMP '2020-01-01', 'UTC', 'Asia/Tokyo'), TIMESTAMPADD(HOURS, 25, FROM_UNIXTIME(0)), TIMESTAMPSUB(SECONDS, 1, FROM_UNIXTIME(0));
--> 2020-01-01T09:00:00.000 | 1970-01-02T01:00:00.000 | 1969-12-31T23:59:59.000
SELECT DATEADD(DAYS, 1, DATE '2020-02-28'), DATESUB(DAYS, 1, DATE '2021-03-01'), TIMEADD(HOURS, 2, TIME '23:00'), TIMESUB(MINUTES, 1, TIME '00:00');
--> 2020-02-29 | 2021-02-28 | 01:00:00 | 23:59:00
-- Collections
SELECT ARRAY_LENGTH(ARRAY[1, NULL]), ARRAY_CONTAINS(ARRAY[1], 1), ARRAY_SORT(ARRAY[1, NULL, 3], 'desc'), ARRAY_JOIN(ARRAY[1, 2], '+');
--> 2 | true | [3,1,null] | 1+2
SELECT ARRAY_MAX(ARRAY[1, NULL, 3]), ARRAY_MIN(ARRAY['b', 'a']), ARRAY_CONCAT(ARRAY[1], NULL), ARRAY_DISTINCT(ARRAY[2, 1, 2]), ARRAY_REMOVE(ARRAY[1, 2, 1], 1);
--> 3 | a | [1] | [2,1] | [2]
SELECT ARRAY_UNION(ARRAY[1, 2], ARRAY[2, 3]), ARRAY_INTERSECT(ARRAY[1, 2], ARRAY[2, 3]), ARRAY_EXCEPT(ARRAY[1, 2], ARRAY[2]), SLICE(ARRAY[1, 2, 3], 2, 3);
--> [1,2,3] | [2] | [1] | [2,3]
SELECT GENERATE_SERIES(5, 1, -2), ELT(2, 'a', 'b'), FIELD('b', 'a', 'b'), AS_MAP(ARRAY['a'], ARRAY[1]), ENTRIES(MAP('b' := 2, 'a' := 1), TRUE);
--> [5,3,1] | b | 2 | {"a":1} | [{"K":"a","V":1},{"K":"b","V":2}]
SELECT MAP_KEYS(MAP('a' := 1)), MAP_VALUES(MAP('a' := 1)), MAP_UNION(MAP('a' := 1, 'b' := 1), MAP('b' := 2));
--> ["a"] | [1] | {"a":1,"b":2}
SELECT TRANSFORM(ARRAY[1, 2], x => REDUCE(ARRAY[10, 20], 0, (s, y) => s + x * y)), FILTER(MAP('a' := 1, 'b' := 2), (k, v) => v > 1);
--> [30,60] | {"b":2}
SELECT TRANSFORM(MAP('a' := 1), (k, v) => UCASE(k), (k, v) => v + 0.5), FILTER(ARRAY[1, NULL, 3], x => x > 1);
--> {"A":1.5} | [3]
SELECT EXPLODE(ARRAY[1, 2]) * 10, EXPLODE(ARRAY['a']);
--> 10 | a
--> 20 | null
SELECT CUBE_EXPLODE(ARRAY[1, 2]);
--> [null,null]
--> [null,2]
--> [1,null]
--> [1,2]
-- JSON and URLs
SELECT EXTRACTJSONFIELD('{"a": [{"b": "x\n"}, {"c": [1, 2]}]}', '$.a[1]'), EXTRACTJSONFIELD('{"a b": 1.50}', '$["a b"]'), EXTRACTJSONFIELD('{', '$.a');
--> {"c":[1,2]} | 1.50 | null
SELECT IS_JSON_STRING('[1'), TO_JSON_STRING(STRUCT(d := DATE '2020-01-01')), JSON_ARRAY_CONTAINS('[1, "2"]', 2), JSON_ARRAY_LENGTH('[1, [2]]');
--> false | {"D":"2020-01-01"} | false | 2
SELECT JSON_ITEMS('[1, "a"]'), JSON_KEYS('{"b": 1, "a": 2}'), JSON_RECORDS('{"a": {"b": 1}}'), JSON_CONCAT('{"a": 1}', '{"a": 2}'), JSON_CONCAT('[1]', '2');
--> ["1","\"a\""] | ["a","b"] | {"a":"{\"b\":1}"} | {"a":2} | [1,2]
SELECT URL_EXTRACT_PROTOCOL(u), URL_EXTRACT_HOST(u), URL_EXTRACT_PORT(u), URL_EXTRACT_PATH(u), URL_EXTRACT_QUERY(u), URL_EXTRACT_FRAGMENT(u),
  URL_EXTRACT_PARAMETER(u, 'b'), URL_DECODE_PARAM(URL_ENCODE_PARAM('a b&ü'))
  FROM (SELECT 'https://me@example.com:8443/a%20b?a=1&b=%C3%BC#top' AS u);
--> https | example.com | 8443 | /a b | a=1&b=ü | top | ü | a b&ü
