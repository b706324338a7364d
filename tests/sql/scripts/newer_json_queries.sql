# JSON_EXISTS, JSON_VALUE, JSON_QUERY and JSON_TABLE, as in PostgreSQL 18.

CREATE TABLE t (id int PRIMARY KEY, d jsonb);
---
CREATE TABLE

# NULL comes first, because for a NULL PostgreSQL repeats the error or the emptiness of the row before.
INSERT INTO t VALUES (0, NULL), (1, '{"a": 1, "l": [1, 2], "s": "x", "b": true}'), (2, '{"a": "two", "l": [3], "s": "[1]", "b": null}'), (3, '{"a": {"x": 1.50}}');
---
INSERT 0 4

SELECT id, JSON_EXISTS(d, '$.l'), JSON_EXISTS(d, 'strict $.l') AS b, JSON_EXISTS(d, 'strict $.l' TRUE ON ERROR) AS c, JSON_EXISTS(d, 'strict $.l' UNKNOWN ON ERROR) AS d, JSON_EXISTS(d, '$.l ? (@ > $x && @ < $"Y")' PASSING id AS X, 3 AS "Y") AS e FROM t ORDER BY id;
---
id | json_exists | b | c | d | e
0 | NULL | NULL | NULL | NULL | NULL
1 | t | t | t | t | t
2 | t | t | t | t | f
3 | f | f | t | NULL | f
SELECT 4

SELECT JSON_EXISTS(d, 'strict $.l' ERROR ON ERROR) FROM t;
---
2203A JSON object does not contain key "l"

SELECT JSON_EXISTS('1', '$x');
---
42704 could not find jsonpath variable "x"

SELECT JSON_EXISTS('1', '$' NULL ON ERROR);
---
42601 invalid ON ERROR behavior
hint: Use one of ERROR, TRUE, FALSE, UNKNOWN.

SELECT JSON_EXISTS('1', '$ +');
---
42601 syntax error at end of jsonpath input

SELECT JSON_EXISTS(1, '$');
---
42846 cannot cast type integer to jsonb

SELECT JSON_EXISTS('1', 1);
---
42804 JSON path expression must be of type jsonpath, not of type integer

SELECT JSON_EXISTS('{'::text, '$');
---
22P02 invalid input syntax for type json
detail: The input string ended unexpectedly.

SELECT id, JSON_VALUE(d, '$.a'), JSON_VALUE(d, '$.a' RETURNING int) AS b, JSON_VALUE(d, '$.s' RETURNING int DEFAULT -1 ON EMPTY DEFAULT 1 + 1 ON ERROR) AS c, JSON_VALUE(d, '$.b') AS d, JSON_VALUE(d, '$.b' RETURNING boolean) AS e, JSON_VALUE(d, '$.l[*]') AS f, JSON_VALUE(d, '$.a' RETURNING char(2)) AS h FROM t ORDER BY id;
---
id | json_value | b | c | d | e | f | h
0 | NULL | NULL | NULL | NULL | NULL | NULL | NULL
1 | 1 | 1 | 2 | t | t | NULL | 1 
2 | two | NULL | 2 | NULL | NULL | 3 | NULL
3 | NULL | NULL | -1 | NULL | NULL | NULL | NULL
SELECT 4

SELECT JSON_VALUE('1', '$' RETURNING jsonb), JSON_VALUE('"a"', '$' RETURNING json) AS b;
---
json_value | b
1 | "a"
SELECT 1

SELECT JSON_VALUE('1.256', '$' RETURNING numeric(3,2)) AS a, JSON_VALUE('1.5', '$' RETURNING int) AS b, JSON_VALUE('"2020-01-02"', '$' RETURNING date) + 1 AS c, JSON_VALUE('"{1,2}"', '$' RETURNING int[]) AS d, JSON_VALUE('null', '$' RETURNING jsonb) AS e, JSON_VALUE('1', NULL) AS f, JSON_VALUE('[1]'::json, '$[' || '0]') AS g, JSON_VALUE('\x31'::bytea FORMAT JSON, '$') AS h, JSON_VALUE('true', '$' RETURNING int) AS i, JSON_VALUE('"a"', '$' RETURNING bytea) AS j;
---
a | b | c | d | e | f | g | h | i | j
1.26 | NULL | 2020-01-03 | {1,2} | NULL | NULL | 1 | 1 | NULL | \x61
SELECT 1

SELECT JSON_VALUE('1', '$x' PASSING 'a' AS x) AS a, JSON_VALUE('1', '$x.a' PASSING '{"a": 2}' FORMAT JSON AS x) AS b, JSON_VALUE('1', '$x' PASSING NULL::int AS x) AS c, JSON_VALUE('1', '$x.type()' PASSING date '2020-01-01' AS x) AS d, JSON_VALUE('1', '$x' PASSING timestamptz '2020-01-01 10:00+03' AS x) AS e, JSON_QUERY('1', '$x' PASSING timestamp '2020-01-01 10:00' AS x) AS f;
---
a | b | c | d | e | f
a | 2 | NULL | date | 2020-01-01 07:00:00+00 | "2020-01-01T10:00:00"
SELECT 1

SELECT JSON_VALUE('[1, 2]', '$[*]' ERROR ON ERROR);
---
22034 JSON path expression in JSON_VALUE must return single scalar item

SELECT JSON_VALUE('[1]', '$' ERROR ON ERROR);
---
2203F JSON path expression in JSON_VALUE must return single scalar item

SELECT JSON_VALUE('1', '$.a' ERROR ON EMPTY);
---
22035 no SQL/JSON item found for specified path

SELECT JSON_VALUE('1', '$.a' ERROR ON ERROR);
---
json_value
NULL
SELECT 1

SELECT JSON_VALUE('"a"', '$' RETURNING int ERROR ON ERROR);
---
22P02 invalid input syntax for type integer: "a"

SELECT JSON_VALUE('1', '$' EMPTY ARRAY ON ERROR);
---
42601 invalid ON ERROR behavior
hint: Use one of ERROR, NULL, DEFAULT.

SELECT JSON_VALUE('1', '$' NULL ON ERROR NULL ON EMPTY);
---
42601 syntax error at or near "NULL"

SELECT JSON_VALUE('1', '$' RETURNING text FORMAT JSON);
---
42601 cannot specify FORMAT JSON in RETURNING clause of JSON_VALUE()

SELECT JSON_VALUE('1', '$' RETURNING record);
---
0A000 returning pseudo-types is not supported in SQL/JSON functions

SELECT JSON_VALUE(d, '$' DEFAULT id ON ERROR) FROM t;
---
42804 DEFAULT expression must not contain column references or sub-queries

SELECT JSON_VALUE('1', '$' DEFAULT (SELECT 1) ON ERROR);
---
42804 DEFAULT expression must not contain column references or sub-queries

SELECT JSON_VALUE('1', '$' RETURNING int DEFAULT 'x' ON ERROR);
---
22P02 invalid input syntax for type integer: "x"

SELECT JSON_VALUE('1', '$' RETURNING int DEFAULT date '2020-01-01' ON ERROR);
---
42846 cannot cast behavior expression of type date to integer

CREATE DOMAIN positive AS int NOT NULL CHECK (VALUE > 0);
---
CREATE DOMAIN

CREATE TYPE pair AS (a int, l int[]);
---
CREATE TYPE

CREATE TYPE mood AS ENUM ('calm');
---
CREATE TYPE

SELECT JSON_VALUE('2', '$' RETURNING positive) AS a, JSON_VALUE('-2', '$' RETURNING positive DEFAULT 9 ON ERROR) AS b, JSON_VALUE('"calm"', '$' RETURNING mood) AS c, JSON_VALUE('"wild"', '$' RETURNING mood) AS d;
---
a | b | c | d
2 | 9 | calm | NULL
SELECT 1

SELECT JSON_VALUE('-2', '$' RETURNING positive ERROR ON ERROR);
---
23514 value for domain positive violates check constraint "positive_check"

SELECT id, JSON_QUERY(d, '$.a'), JSON_QUERY(d, '$.l[*]') AS b, JSON_QUERY(d, '$.l[*]' WITH WRAPPER) AS c, JSON_QUERY(d, '$.l[*]' WITH CONDITIONAL ARRAY WRAPPER EMPTY OBJECT ON EMPTY) AS d, JSON_QUERY(d, '$.s' OMIT QUOTES ON SCALAR STRING EMPTY ON ERROR) AS e, JSON_QUERY(d, '$.s' RETURNING text) AS f, JSON_QUERY(d, '$.s' RETURNING text OMIT QUOTES) AS g, JSON_QUERY(d, '$.b') AS h, JSON_QUERY(d, '$.l' RETURNING int[]) AS i, JSON_QUERY(d, '$' RETURNING pair) AS j FROM t ORDER BY id;
---
id | json_query | b | c | d | e | f | g | h | i | j
0 | NULL | NULL | NULL | NULL | NULL | NULL | NULL | NULL | NULL | NULL
1 | 1 | NULL | [1, 2] | [1, 2] | [] | "x" | x | true | {1,2} | (1,"{1,2}")
2 | "two" | 3 | [3] | 3 | [1] | "[1]" | [1] | null | {3} | NULL
3 | {"x": 1.50} | NULL | NULL | {} | NULL | NULL | NULL | NULL | NULL | NULL
SELECT 4

SELECT JSON_QUERY('[1,2]', '$' RETURNING json) AS a, JSON_QUERY('[1,2]', '$' RETURNING varchar(3)) AS b, JSON_QUERY('"{1}"', '$' RETURNING int[]) AS c, JSON_QUERY('"{1}"', '$' RETURNING int[] OMIT QUOTES) AS d, JSON_QUERY('1', '$' RETURNING int) AS e, JSON_QUERY('"1"', '$' RETURNING int) AS f, JSON_QUERY('1', '$.a' DEFAULT '{"b":1}' ON EMPTY) AS g, JSON_QUERY('1', '$.a' RETURNING int[] DEFAULT '[1]'::jsonb ON EMPTY) AS h, JSON_QUERY('[1]', '$' RETURNING bytea FORMAT JSON) AS i, JSON_QUERY('null', '$' RETURNING text) AS j, JSON_QUERY('null', '$' RETURNING int[] ERROR ON ERROR) AS k;
---
22P02 expected JSON array

SELECT JSON_QUERY('[1, 2]', '$[*]' ERROR ON ERROR);
---
22034 JSON path expression in JSON_QUERY must return single item when no wrapper is requested
hint: Add WITH WRAPPER to get the items as an array.

SELECT JSON_QUERY('1', '$' WITH WRAPPER OMIT QUOTES);
---
42601 SQL/JSON QUOTES behavior must not be specified when WITH WRAPPER is used

SELECT JSON_QUERY('1', '$' TRUE ON ERROR);
---
42601 invalid ON ERROR behavior
hint: Use one of ERROR, NULL, EMPTY ARRAY, EMPTY OBJECT, DEFAULT.

SELECT JSON_QUERY('1', '$.a' RETURNING int EMPTY ARRAY ON EMPTY);
---
42804 could not coerce ON EMPTY expression (EMPTY ARRAY) to the RETURNING type
detail: invalid input syntax for type integer: "[]"

SELECT JSON_QUERY('1', '$' RETURNING int[] ERROR ON ERROR);
---
22P02 expected JSON array

SELECT JSON_QUERY('1', '$' RETURNING pair ERROR ON ERROR);
---
22023 cannot call populate_composite on a scalar

SELECT id, j.* FROM t, JSON_TABLE(d, '$' COLUMNS (n FOR ORDINALITY, a int DEFAULT 0 ON ERROR, s text, q text FORMAT JSON PATH '$.s', o jsonb PATH '$.a', has boolean EXISTS PATH '$.l', i int EXISTS PATH '$.s', l int[], w text PATH '$.l[*]' WITH WRAPPER)) j ORDER BY id;
---
id | n | a | s | q | o | has | i | l | w
1 | 1 | 1 | x | "x" | 1 | t | 1 | {1,2} | [1, 2]
2 | 1 | 0 | [1] | "[1]" | "two" | t | 1 | {3} | [3]
3 | 1 | 0 | NULL | NULL | {"x": 1.50} | f | 0 | NULL | NULL
SELECT 3

SELECT * FROM JSON_TABLE('[{"k": "a", "x": [1, 2], "y": [{"z": [5, 6]}, {}]}, {"k": "b"}]', '$[*]' AS top PASSING 1 AS least COLUMNS (NESTED PATH '$.x[*] ? (@ >= $least)' AS xs COLUMNS (m FOR ORDINALITY, x int PATH '$'), n FOR ORDINALITY, NESTED '$.y[*]' COLUMNS (o FOR ORDINALITY, NESTED '$.z[*]' COLUMNS (z int PATH '$ + $least')), k text)) ORDER BY n, m, o, z;
---
n | k | m | x | o | z
1 | a | 1 | 1 | NULL | NULL
1 | a | 2 | 2 | NULL | NULL
1 | a | NULL | NULL | 1 | 6
1 | a | NULL | NULL | 1 | 7
1 | a | NULL | NULL | 2 | NULL
2 | b | NULL | NULL | NULL | NULL
SELECT 6

SELECT id, x, pg_typeof(n) FROM t LEFT JOIN LATERAL JSON_TABLE(d, 'strict $.l[*]' COLUMNS (n FOR ORDINALITY, v positive PATH '$' ERROR ON ERROR) EMPTY ON ERROR) AS j(n, x) ON true WHERE id IN (1, 2) ORDER BY 1, 2;
---
id | x | pg_typeof
1 | 1 | integer
1 | 2 | integer
2 | 3 | integer
SELECT 3

SELECT id, x FROM t LEFT JOIN JSON_TABLE(d, '$.l[*]' COLUMNS (x int PATH '$')) ON true ORDER BY 1, 2;
---
id | x
0 | NULL
1 | 1
1 | 2
2 | 3
3 | NULL
SELECT 5

SELECT json_table, json_table.a FROM JSON_TABLE('{"a": 1}', '$' COLUMNS (a int));
---
json_table | a
(1) | 1
SELECT 1

SELECT * FROM JSON_TABLE('{"a": "x"}', '$' COLUMNS (a int, nested int, path text EXISTS) ERROR ON ERROR);
---
a | nested | path
NULL | NULL | false
SELECT 1

SELECT * FROM JSON_TABLE('1', 'strict $.a' COLUMNS (a int) ERROR ON ERROR);
---
2203A jsonpath member accessor can only be applied to an object

SELECT * FROM JSON_TABLE('1', '$' COLUMNS (a int ERROR ON EMPTY));
---
22035 no SQL/JSON item found for specified path for column "a"

SELECT * FROM JSON_TABLE('1', '$' AS a COLUMNS (a int));
---
42712 duplicate JSON_TABLE column or path name: a

SELECT * FROM JSON_TABLE('1', '$' COLUMNS (a FOR ORDINALITY, b FOR ORDINALITY));
---
42601 only one FOR ORDINALITY column is allowed

SELECT * FROM JSON_TABLE('1', '$' || '' COLUMNS (a int));
---
0A000 only string constants are supported in JSON_TABLE path specification

SELECT * FROM JSON_TABLE('1', '$' COLUMNS (a int) NULL ON ERROR);
---
42601 invalid ON ERROR behavior
hint: Use one of ERROR, EMPTY ARRAY.

SELECT * FROM JSON_TABLE('1', '$' COLUMNS (a int PATH '$.'));
---
42601 syntax error at end of jsonpath input

SELECT * FROM JSON_TABLE('1', '$' COLUMNS ());
---
42601 syntax error at or near ")"

SELECT JSON_TABLE('1', '$' COLUMNS (a int));
---
42601 JSON_TABLE stands in FROM, and needs COLUMNS

# Methods of paths.
SELECT jsonb_path_query_array('[1.5, "12", -2.5]', '$.integer()') AS a, jsonb_path_query_array('["9007199254740993", 1e3]', '$.bigint()') AS b, jsonb_path_query_array('[0, 2, "yes", false]', '$.boolean()') AS c, jsonb_path_query_array('["1.50", 2]', '$.number()') AS d, jsonb_path_query_array('[1234.567, "0.5"]', '$.decimal(6, 2)') AS e, jsonb_path_query_array('[1.50, true, "a"]', '$.string()') AS f, jsonb_path_query('1234', '$.decimal(4, -2)') AS g, jsonb_path_query('1', '0x1F + 1_000 + 0b1') AS h;
---
a | b | c | d | e | f | g | h
[2, 12, -3] | [9007199254740993, 1000] | [false, true, true, false] | [1.50, 2] | [1234.57, 0.50] | ["1.50", "true", "a"] | 1200 | 1032
SELECT 1

SELECT v, m, jsonb_path_exists(v::jsonb, ('strict $.' || m)::jsonpath, '{}', true) FROM (VALUES ('"1.5"', 'integer()'), ('3e9', 'integer()'), ('null', 'bigint()'), ('1.5', 'boolean()'), ('"nan"', 'number()'), ('123', 'decimal(2)'), ('[1]', 'string()'), ('1', 'keyvalue()'), ('1', 'date()'), ('"12:00:00"', 'date()'), ('"2020-13-01"', 'datetime()'), ('"2020-01-01 x"', 'datetime("YYYY-MM-DD")'), ('"2020/01"', 'datetime("YYYY-MM")'), ('"2020"', 'datetime("YYYY-MM")'), ('"2020-01-01 10:00"', 'datetime()')) s(v, m) ORDER BY 2, 1;
---
v | m | jsonb_path_exists
null | bigint() | NULL
1.5 | boolean() | NULL
"12:00:00" | date() | NULL
1 | date() | NULL
"2020" | datetime("YYYY-MM") | NULL
"2020/01" | datetime("YYYY-MM") | NULL
"2020-01-01 x" | datetime("YYYY-MM-DD") | NULL
"2020-01-01 10:00" | datetime() | NULL
"2020-13-01" | datetime() | NULL
123 | decimal(2) | NULL
"1.5" | integer() | NULL
3e9 | integer() | NULL
1 | keyvalue() | NULL
"nan" | number() | NULL
[1] | string() | NULL
SELECT 15

SELECT jsonb_path_query('1', '"\x61\u{62}\u0063\d\"\t\ud83d\ude00"');
---
jsonb_path_query
"abcd\"\t😀"
SELECT 1

SELECT jsonb_path_query('1', '"\u12"');
---
42601 the string "\u12" of jsonpath input has an invalid escape

SELECT jsonb_path_query('"x"', '$.integer()');
---
22036 argument "x" of jsonpath item method .integer() is invalid for type integer

SELECT jsonb_path_query('1', '$.decimal(0)');
---
22023 NUMERIC precision 0 must be between 1 and 1000

SELECT jsonb_path_query('1', '$.integer(1)');
---
42601 syntax error at or near "1" of jsonpath input

SELECT jsonb_path_query('1', '$.nothing()');
---
42601 the jsonpath method .nothing() does not exist

SELECT jsonb_path_query('"x"', '$.datetime()');
---
22031 datetime format is not recognized: "x"
hint: Give .datetime() a template for the format.

SELECT jsonb_path_query('"1"', '$.datetime("YYYY?")', '{}', true);
---
22007 invalid datetime format separator: "?"

SELECT jsonb_path_query('"2020-1x"', '$.datetime("YYYY-MM")');
---
22007 trailing characters remain in input string after datetime format

SELECT jsonb_path_query_array('{"bb": [1], "a": 2}', '$.keyvalue()') AS a, jsonb_path_query_array('[{"a": 1, "b": 5}, {"c": 3}]', '$.keyvalue() ? (@.value > 2).key') AS b;
---
a | b
[{"id": 0, "key": "a", "value": 2}, {"id": 0, "key": "bb", "value": [1]}] | ["b", "c"]
SELECT 1

# PostgreSQL differs: the id of an inner object is its offset in the stored form.
SELECT jsonb_path_query_array('[{"a": 1, "b": 5}, {"c": 3}]', '$.keyvalue().id');
---
jsonb_path_query_array
[1, 1, 2]
SELECT 1

SELECT v, jsonb_path_query_first(v::jsonb, '$.datetime()') AS d, jsonb_path_query_first(v::jsonb, '$.datetime().type()') AS t FROM (VALUES ('"2020-1-2"'), ('"10:11:12.50"'), ('"10:11:12+3"'), ('"2020-01-02 10:11:12"'), ('"2020-01-02T10:11:12.123Z"'), ('"2020-01-02 10:11:12 -03:30"'), ('"2020-01-02 10:11:12EST"')) s(v) ORDER BY 1;
---
22031 datetime format is not recognized: "2020-01-02 10:11:12 -03:30"
hint: Give .datetime() a template for the format.

SELECT jsonb_path_query('"02.01.2020"', '$.datetime("DD.MM.YYYY")') AS a, jsonb_path_query('"10:11 +05"', '$.datetime("HH24:MI TZH")') AS b, jsonb_path_query('"2020-01-02 10:11:12.567"', '$.timestamp(1)') AS c, jsonb_path_query('"2020-01-02 10:11:12.567"', '$.time(0)') AS d, jsonb_path_query('"2020-01-02 10:11:12"', '$.date().string()') AS e, jsonb_path_query('"2020-01-02"', '$.timestamp()') AS f, jsonb_path_query('"2020-01-02 10:11:12+02"', '$.timestamp_tz().string()') AS g, jsonb_path_query('"10:11:12+02"', '$.time_tz()') AS h;
---
a | b | c | d | e | f | g | h
"2020-01-02" | "10:11:00+05:00" | "2020-01-02T10:11:12.6" | "10:11:13" | "2020-01-02" | "2020-01-02T00:00:00" | "2020-01-02T10:11:12+02:00" | "10:11:12+02:00"
SELECT 1

SELECT jsonb_path_query_array('["2020-01-01", "2020-01-02 00:00:01", "10:00:00", 1]', '$ ? (@.datetime() > "2020-01-02".date())') AS a, jsonb_path_query_array('["10:00:00+01", "09:00:00+00", "11:00:00+01"]', '$ ? (@.time_tz() <= "10:00:00+01".time_tz())') AS b;
---
a | b
["2020-01-02 00:00:01"] | ["10:00:00+01"]
SELECT 1

SELECT jsonb_path_query('"2020-01-02 10:11:12+02"', '$.date()', '{}', true);
---
0A000 cannot convert value from timestamptz to date without time zone usage
hint: Use the function whose name ends in _tz.

SELECT '"2020-01-02"'::jsonb @? '$ ? (@.date() < "2020-01-02 10:11:12+02".datetime())';
---
0A000 cannot convert value from date to timestamptz without time zone usage
hint: Use the function whose name ends in _tz.

SET TimeZone = 'Asia/Tokyo';
---
SET

SELECT jsonb_path_query_tz('"2020-01-02 20:11:12+02"', '$.date()') AS a, jsonb_path_query_first_tz('"2020-01-02"', '$.timestamp_tz()') AS b, jsonb_path_query_array_tz('"2020-01-02 20:11:12+02"', '$.time_tz()') AS c, jsonb_path_exists_tz('"2020-01-02"', '$ ? (@.date() == "2020-01-01 15:00:00Z".datetime())') AS d, jsonb_path_match_tz('"10:00:00"', '$.time() == "10:00:00+09".time_tz()', silent => true) AS e;
---
a | b | c | d | e
"2020-01-03" | "2020-01-02T00:00:00+09:00" | ["03:11:12+09:00"] | t | t
SELECT 1

SELECT id, JSON_VALUE('"2020-01-02 20:11:12+02"', '$.datetime()') AS a, JSON_VALUE('"2020-01-02 20:11:12"', '$' RETURNING timestamptz)::text AS b, JSON_EXISTS('"2020-01-02"', '$ ? (@.date() == $x)' PASSING timestamptz '2020-01-02' AS x) AS c, jsonb_path_query_first_tz(to_jsonb('2020-01-0' || id), '$.timestamp_tz()') AS d FROM t WHERE id IN (1, 2) ORDER BY id;
---
id | a | b | c | d
1 | 2020-01-03 03:11:12+09 | 2020-01-02 20:11:12+09 | t | "2020-01-01T00:00:00+09:00"
2 | 2020-01-03 03:11:12+09 | 2020-01-02 20:11:12+09 | t | "2020-01-02T00:00:00+09:00"
SELECT 2

RESET TimeZone;
---
RESET

# They can be stored.
CREATE TABLE docs (d jsonb CHECK (JSON_EXISTS(d, '$.n' ERROR ON ERROR)), n int GENERATED ALWAYS AS (JSON_VALUE(d, '$.n' RETURNING int DEFAULT 0 ON ERROR)) STORED, l jsonb GENERATED ALWAYS AS (JSON_QUERY(d, '$.l[*]' WITH WRAPPER)) STORED);
---
CREATE TABLE

CREATE UNIQUE INDEX by_name ON docs (JSON_VALUE(d, '$.name')) WHERE JSON_EXISTS(d, '$.n ? (@ > $x)' PASSING 0 AS x);
---
CREATE INDEX

CREATE INDEX by_day ON docs (JSON_QUERY(d, '$.day.datetime("YYYY-MM-DD")'));
---
CREATE INDEX

CREATE INDEX ON docs (JSON_QUERY(d, '$.day.date()'));
---
42P17 functions in index expression must be marked IMMUTABLE
hint: Name a time zone, as in (t AT TIME ZONE 'UTC')::date.

CREATE INDEX ON docs (JSON_EXISTS(d, '$.day ? (@.datetime() < $x)' PASSING date '2020-01-01' AS x));
---
42P17 functions in index expression must be marked IMMUTABLE
hint: Name a time zone, as in (t AT TIME ZONE 'UTC')::date.

INSERT INTO docs VALUES ('{"n": 1, "name": "a", "l": [1]}'), ('{"n": "x", "name": "a"}') RETURNING n, l;
---
n | l
1 | [1]
0 | NULL
INSERT 0 2

INSERT INTO docs VALUES ('{"n": 2, "name": "a"}');
---
23505 duplicate key value violates unique constraint "by_name"
detail: Key (json_value(d, '$.name'))=(a) already exists.

INSERT INTO docs VALUES ('{}');
---
23514 new row for relation "docs" violates check constraint "docs_d_check"
detail: Failing row contains ({}, null, null).

SELECT n FROM docs WHERE JSON_VALUE(d, '$.name') = 'a' AND JSON_EXISTS(d, '$.n ? (@ > $x)' PASSING 0 AS x);
---
n
1
SELECT 1

CREATE VIEW flat AS SELECT t.id, j.* FROM t, JSON_TABLE(t.d, '$' AS top PASSING t.id AS "Id" COLUMNS (m mood PATH '$.s' DEFAULT 'calm' ON ERROR, "S" text FORMAT JSON PATH '$.s' OMIT QUOTES NULL ON EMPTY, e boolean EXISTS PATH '$.b' FALSE ON ERROR, NESTED '$.l[*]' AS items COLUMNS (n FOR ORDINALITY, x int PATH '$ * $Id')) ERROR ON ERROR) j;
---
CREATE VIEW

ALTER TABLE t RENAME d TO doc;
---
ALTER TABLE

ALTER TYPE mood RENAME TO temper;
---
ALTER TYPE

SELECT * FROM flat ORDER BY id, n;
---
id | m | S | e | n | x
1 | calm | x | t | 1 | 1
1 | calm | x | t | 2 | 2
2 | calm | [1] | t | 1 | 6
3 | NULL | NULL | f | NULL | NULL
SELECT 4

DROP TYPE temper;
---
2BP01 cannot drop type temper because other objects depend on it
detail: view flat depends on type temper
hint: Use DROP ... CASCADE to drop the dependent objects too.

# PostgreSQL differs: it shows paths in a normal form, and also the clauses that were left out.
SELECT pg_get_viewdef('flat', true) AS view, pg_get_indexdef('by_name'::regclass) AS index;
---
view | index
 SELECT t.id,
    j.m,
    j."S",
    j.e,
    j.n,
    j.x
   FROM t,
    LATERAL JSON_TABLE(t.doc, '$' AS top PASSING t.id AS "Id" COLUMNS (m temper PATH '$.s' DEFAULT 'calm'::temper ON ERROR, "S" text FORMAT JSON PATH '$.s' OMIT QUOTES NULL ON EMPTY, e boolean EXISTS PATH '$.b' FALSE ON ERROR, NESTED PATH '$.l[*]' AS items COLUMNS (n FOR ORDINALITY, x integer PATH '$ * $Id')) ERROR ON ERROR) j; | CREATE UNIQUE INDEX by_name ON public.docs USING btree (json_value(d, '$.name')) WHERE JSON_EXISTS(d, '$.n ? (@ > $x)' PASSING 0 AS x)
SELECT 1

# PostgreSQL differs: it needs quotes around this name.  Programs that have defined such a function keep calling it.
CREATE FUNCTION json_value(d jsonb, k text) RETURNS text LANGUAGE sql RETURN 'mine ' || (d ->> k);
---
CREATE FUNCTION

# PostgreSQL differs: see above.
SELECT json_value(doc, 's'), JSON_VALUE(doc, '$.s' RETURNING text) AS standard FROM t WHERE id = 1;
---
json_value | standard
mine x | x
SELECT 1
