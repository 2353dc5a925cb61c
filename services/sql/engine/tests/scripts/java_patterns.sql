-- Regular expressions and replacements are Java's.
SELECT REGEXP_REPLACE('$5+tax=<6>!', '\p{Punct}', ''), REGEXP_REPLACE('Zoë', '[^\w]', '_'), REGEXP_REPLACE('a.b*c', '\Q.b*\E', 'x');
--> 5tax6 | Zo_ | axc
SELECT REGEXP_REPLACE('abc', '.*', 'x'), REGEXP_REPLACE('a.b', '(?<db>\w)\.(\w)', '$2${db}$10'), REGEXP_SPLIT_TO_ARRAY('AbCd', '(?=[A-Z])');
--> xx | baa0 | ["Ab","Cd"]
SELECT REGEXP_EXTRACT('[\w-.]+', ' a-b.c!'), REGEXP_EXTRACT('a', 'a', 1), REGEXP_EXTRACT_ALL('a*', 'ab'), 'É' ILIKE 'é';
--> a-b.c | null | ["a","",""] | true

-- Constants are refused with the statement, before any row.
CREATE STREAM s (text STRING) WITH (KAFKA_TOPIC = 's', VALUE_FORMAT = 'JSON', PARTITIONS = 1);
CREATE STREAM t AS SELECT REGEXP_REPLACE(text, '\X', '') AS text FROM s;
--> error: line 1:27: the regular expression has \X, which is not supported
-->   CREATE STREAM t AS SELECT REGEXP_REPLACE(text, '\X', '') AS text FROM s;
-->                             ^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^
CREATE STREAM t AS SELECT REGEXP_REPLACE(text, '(a)', '$2') AS text FROM s;
--> error: line 1:27: the regular expression has no group 2
-->   CREATE STREAM t AS SELECT REGEXP_REPLACE(text, '(a)', '$2') AS text FROM s;
-->                             ^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^
CREATE STREAM t AS SELECT REGEXP_EXTRACT('(a*)+', text, 1) AS text FROM s;
--> error: line 1:27: group 1 cannot be read, because Java may fill it differently in a repetition of something that can be empty
-->   CREATE STREAM t AS SELECT REGEXP_EXTRACT('(a*)+', text, 1) AS text FROM s;
-->                             ^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^
CREATE STREAM t AS SELECT EXTRACTJSONFIELD(text, '$..a') AS text FROM s;
--> error: line 1:27: a path has only steps such as .name, ["name"], [0] and [*], and not ..a
-->   CREATE STREAM t AS SELECT EXTRACTJSONFIELD(text, '$..a') AS text FROM s;
-->                             ^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^

-- A pattern that is computed is refused for its row.
SELECT REGEXP_EXTRACT(CONCAT('(?P<', 'a>a)'), 'a');
--> error: REGEXP_EXTRACT: invalid regular expression: (?P is neither a flag nor a kind of group

-- A wildcard gives an array of what it selects, and NULL only if the path ends before it.
SELECT EXTRACTJSONFIELD('{"a": [{"b": "x"}, {"c": 1}, {"b": [1, null]}]}', '$.a[*].b'), EXTRACTJSONFIELD('[[1, 2], [3]]', '$[*][*]');
--> ["x",[1,null]] | [1,2,3]
SELECT EXTRACTJSONFIELD('{"a": []}', '$.a[*]'), EXTRACTJSONFIELD('{}', '$.a[*]'), EXTRACTJSONFIELD('{"*": 1, "b": 2}', '$["*"]'), EXTRACTJSONFIELD('{"*": 1, "b": 2}', '$.*');
--> [] | null | 1 | [1,2]
