# IS JSON and the constructors of SQL/JSON, as in PostgreSQL 18.

CREATE TABLE t (id int PRIMARY KEY, k text, v int, s text, d jsonb);
---
CREATE TABLE

INSERT INTO t VALUES (1, 'a', 1, '{"a":1,"b":{"c":1,"c":2}}', '{"x": 1}'), (2, 'b', NULL, ' [1]', NULL), (3, 'a', 3, '"x"', '[2]'), (4, NULL, 4, '{', 'null'), (5, 'c', NULL, NULL, '1');
---
INSERT 0 5

SELECT id, s IS JSON, s IS NOT JSON VALUE AS n, s IS JSON OBJECT AS o, s IS JSON ARRAY AS a, s IS JSON SCALAR AS c, s IS JSON WITH UNIQUE KEYS AS u, s IS JSON OBJECT WITHOUT UNIQUE AS w, d IS JSON SCALAR AS b FROM t ORDER BY id;
---
id | ?column? | n | o | a | c | u | w | b
1 | t | f | t | f | f | f | t | f
2 | t | f | f | t | f | t | f | NULL
3 | t | f | f | f | t | t | f | f
4 | f | t | f | f | f | f | f | t
5 | NULL | NULL | NULL | NULL | NULL | NULL | NULL | t
SELECT 5

SELECT '' IS JSON AS a, NULL IS JSON AS b, '\x7b7d'::bytea IS JSON OBJECT AS c, '{"a":1,"\u0061":2}'::json IS JSON WITH UNIQUE AS d, 'NaN' IS JSON AS e, '1'::char(3) IS JSON AS f;
---
a | b | c | d | e | f
f | NULL | t | f | f | t
SELECT 1

SELECT 1 IS JSON;
---
42804 cannot use type integer in IS JSON predicate

SELECT JSON('{"a" : 1, "a":2}'), JSON(' 1 ' FORMAT JSON) AS b, JSON('\x31'::bytea FORMAT JSON ENCODING UTF8) AS c, JSON('{"a":1}'::jsonb) AS d, JSON(NULL) AS e, JSON('[1]' WITH UNIQUE KEYS) AS f, pg_typeof(JSON('1'));
---
json | b | c | d | e | f | pg_typeof
{"a" : 1, "a":2} |  1  | 1 | {"a": 1} | NULL | [1] | json
SELECT 1

SELECT JSON('{"a":1,"a":2}' WITH UNIQUE KEYS);
---
22030 duplicate JSON object key value: "a"

SELECT JSON(1);
---
42846 cannot cast type integer to json

SELECT JSON('{');
---
22P02 invalid input syntax for type json
detail: The input string ended unexpectedly.

SELECT JSON('1' FORMAT JSON ENCODING UTF8);
---
42804 JSON ENCODING clause is only allowed for bytea input type

SELECT JSON_SCALAR(1), JSON_SCALAR('a"') AS b, JSON_SCALAR(NULL) AS c, JSON_SCALAR(true) AS d, JSON_SCALAR(timestamp '2020-01-02 03:04') AS e, JSON_SCALAR('{}'::jsonb) AS f, JSON_SCALAR(ARRAY[1]) AS g;
---
json_scalar | b | c | d | e | f | g
1 | "a\"" | NULL | true | "2020-01-02T03:04:00" | {} | [1]
SELECT 1

SELECT JSON_SERIALIZE('{ "a" : 1 }'), JSON_SERIALIZE('1' RETURNING bytea) AS b, JSON_SERIALIZE('[1]'::json RETURNING varchar(5)) AS c, JSON_SERIALIZE(NULL) AS d, pg_typeof(JSON_SERIALIZE('1'));
---
json_serialize | b | c | d | pg_typeof
{ "a" : 1 } | \x31 | [1] | NULL | text
SELECT 1

SELECT JSON_SERIALIZE('1' RETURNING jsonb);
---
42804 cannot use type jsonb in RETURNING clause of JSON_SERIALIZE()
hint: Return a text or bytea.

SELECT JSON_SERIALIZE('[1, 2]' RETURNING varchar(2));
---
22001 value too long for type character varying(2)

SELECT JSON_OBJECT(), JSON_OBJECT(RETURNING jsonb) AS b, JSON_OBJECT('a': 1, 'b' VALUE NULL, 2: 'x', true: ARRAY[1]) AS c, JSON_OBJECT('a': NULL, 'b': 1 ABSENT ON NULL) AS d, JSON_OBJECT('b': 1, 'a': 2, 'b': 3 RETURNING jsonb) AS e;
---
json_object | b | c | d | e
{} | {} | {"a" : 1, "b" : null, "2" : "x", "true" : [1]} | {"b" : 1} | {"a": 2, "b": 3}
SELECT 1

SELECT JSON_OBJECT('a': '{"x":1}' FORMAT JSON, 'b': '{"x":1}', 'c': JSON_OBJECT('y': 1), 'd': JSON_ARRAY(1 RETURNING text)) AS a, JSON_OBJECT('a': 1 RETURNING text FORMAT JSON) AS b, JSON_OBJECT('a': 1 RETURNING bytea) AS c, json_object('{a,1}') AS d, json_object('{a}', '{1}') AS e;
---
a | b | c | d | e
{"a" : {"x":1}, "b" : "{\"x\":1}", "c" : {"y" : 1}, "d" : "[1]"} | {"a" : 1} | \x7b226122203a20317d | {"a" : "1"} | {"a" : "1"}
SELECT 1

SELECT id, JSON_OBJECT('v': v, 'd': d ABSENT ON NULL), pg_typeof(JSON_OBJECT('d': d)), JSON_OBJECT('v': v, 'd': d RETURNING json) AS j, JSON_OBJECT('d': d RETURNING text) AS x FROM t ORDER BY id;
---
id | json_object | pg_typeof | j | x
1 | {"d": {"x": 1}, "v": 1} | jsonb | {"v" : 1, "d" : {"x": 1}} | {"d" : {"x": 1}}
2 | {} | jsonb | {"v" : null, "d" : null} | {"d" : null}
3 | {"d": [2], "v": 3} | jsonb | {"v" : 3, "d" : [2]} | {"d" : [2]}
4 | {"v": 4} | jsonb | {"v" : 4, "d" : null} | {"d" : null}
5 | {"d": 1} | jsonb | {"v" : null, "d" : 1} | {"d" : 1}
SELECT 5

SELECT JSON_OBJECT('a': 1, 'a': NULL ABSENT ON NULL WITH UNIQUE);
---
22030 duplicate JSON object key value: "a"

SELECT JSON_OBJECT('a': 'null'::json ABSENT ON NULL), jsonb_object_agg_strict('a', 'null'::jsonb), JSON_ARRAY('null'::jsonb), jsonb_agg_strict('null'::jsonb);
---
json_object | jsonb_object_agg_strict | json_array | jsonb_agg_strict
{"a" : null} | {} | [null] | [null]
SELECT 1

SELECT t.json FROM t;
---
42703 column t.json does not exist

SELECT t.json_array FROM t;
---
42703 column t.json_array does not exist

SELECT JSON_OBJECT(k: v) FROM t;
---
22004 null value not allowed for object key

SELECT JSON_OBJECT(ARRAY[1]: 1);
---
22023 key value must be scalar, not array, composite, or json

SELECT JSON_OBJECT('a': 1 RETURNING int);
---
42846 cannot cast type json to integer

SELECT JSON_OBJECT('a': 1 FORMAT JSON);
---
42804 cannot use non-string types with explicit FORMAT JSON clause

SELECT JSON_OBJECT(RETURNING text FORMAT JSON ENCODING UTF8);
---
0A000 cannot set JSON encoding for non-bytea output types

SELECT JSON_OBJECT(RETURNING bytea FORMAT JSON ENCODING UTF16);
---
0A000 unsupported JSON encoding
hint: Use UTF8.

SELECT JSON_OBJECT(RETURNING bytea FORMAT JSON ENCODING latin1);
---
22023 unrecognized JSON encoding: latin1

SELECT JSON_OBJECT('a': 1, 'b');
---
42601 JSON_OBJECT takes key : value

SELECT JSON_ARRAY(), JSON_ARRAY(1, NULL, 'a', ROW(1, 2)) AS b, JSON_ARRAY(1, NULL NULL ON NULL) AS c, JSON_ARRAY('[1,2]' FORMAT JSON RETURNING jsonb) AS d, JSON_ARRAY(NULL) AS e, JSON_ARRAY(RETURNING text) AS f;
---
json_array | b | c | d | e | f
[] | [1, "a", {"f1":1,"f2":2}] | [1, null] | [[1, 2]] | [] | []
SELECT 1

SELECT JSON_ARRAY(SELECT v FROM t ORDER BY id DESC) AS a, JSON_ARRAY(SELECT d FROM t ORDER BY id RETURNING text) AS b, JSON_ARRAY(SELECT 1 WHERE false) AS c, JSON_ARRAY(VALUES (1), (2)) AS d, JSON_ARRAY((SELECT 1), 2) AS e;
---
a | b | c | d | e
[4, 3, 1] | [{"x": 1}, [2], null, 1] | NULL | [1, 2] | [1, 2]
SELECT 1

SELECT id, JSON_ARRAY(SELECT u.id FROM t u WHERE u.k = t.k ORDER BY 1) FROM t WHERE k IS NOT NULL ORDER BY id;
---
id | json_array
1 | [1, 3]
2 | [2]
3 | [1, 3]
5 | [5]
SELECT 4

SELECT JSON_ARRAY(SELECT 1, 2);
---
42601 subquery has too many columns

SELECT JSON_ARRAYAGG(v ORDER BY id), JSON_ARRAYAGG(v ORDER BY id DESC NULL ON NULL RETURNING jsonb) AS b, JSON_ARRAYAGG(v) FILTER (WHERE v IS NULL) AS c, JSON_ARRAYAGG(v RETURNING text) FILTER (WHERE false) AS d, JSON_ARRAYAGG(d ORDER BY id) AS e, JSON_ARRAYAGG(ARRAY[id] ORDER BY id) AS f FROM t;
---
json_arrayagg | b | c | d | e | f
[1, 3, 4] | [null, 4, 3, null, 1] | [] | NULL | [{"x": 1}, [2], null, 1] | [[1], 
 [2], 
 [3], 
 [4], 
 [5]]
SELECT 1

SELECT id, JSON_ARRAYAGG(v RETURNING varchar(20)) FILTER (WHERE id > 1) OVER (ORDER BY id) FROM t ORDER BY id;
---
id | json_arrayagg
1 | NULL
2 | []
3 | [3]
4 | [3, 4]
5 | [3, 4]
SELECT 5

SELECT JSON_OBJECTAGG(k: v), JSON_OBJECTAGG(k VALUE v ABSENT ON NULL) AS b, JSON_OBJECTAGG(id: v WITH UNIQUE KEYS RETURNING jsonb) AS c, JSON_OBJECTAGG(k: v ABSENT ON NULL) FILTER (WHERE v IS NULL) AS d FROM (SELECT * FROM t WHERE k IS NOT NULL ORDER BY id) s;
---
json_objectagg | b | c | d
{ "a" : 1, "b" : null, "a" : 3, "c" : null } | { "a" : 1, "a" : 3 } | {"1": 1, "2": null, "3": 3, "5": null} | {  }
SELECT 1

SELECT JSON_OBJECTAGG(k: v WITH UNIQUE KEYS) FROM t WHERE k IS NOT NULL;
---
22030 duplicate JSON object key value: "a"

SELECT JSON_OBJECTAGG(k: v) FROM t;
---
22004 null value not allowed for object key

SELECT k, json_agg_strict(v ORDER BY id), jsonb_agg_strict(v ORDER BY id), json_object_agg_strict(id, v ORDER BY id), jsonb_object_agg_unique(id, v), json_object_agg_unique_strict(id, v ORDER BY id) FROM t GROUP BY k ORDER BY k;
---
k | json_agg_strict | jsonb_agg_strict | json_object_agg_strict | jsonb_object_agg_unique | json_object_agg_unique_strict
a | [1, 3] | [1, 3] | { "1" : 1, "3" : 3 } | {"1": 1, "3": 3} | { "1" : 1, "3" : 3 }
b | [] | [] | {  } | {"2": null} | {  }
c | [] | [] | {  } | {"5": null} | {  }
NULL | [4] | [4] | { "4" : 4 } | {"4": 4} | { "4" : 4 }
SELECT 4

SELECT jsonb_object_agg_unique_strict(k, v) FROM t WHERE k IS NOT NULL;
---
22030 duplicate JSON object key value: "a"

SELECT id FROM t WHERE JSON_ARRAYAGG(v) IS NULL;
---
42803 aggregate functions are not allowed in WHERE

SELECT json_strip_nulls('[1,null,{"a":null,"b":[null]}]', true), jsonb_strip_nulls('[1,null,{"a":null}]', strip_in_arrays => true) AS b, jsonb_strip_nulls('[null]', false) AS c;
---
json_strip_nulls | b | c
[1,{"b":[]}] | [1, {}] | [null]
SELECT 1

# They can be stored.
CREATE TABLE c (s text CHECK (s IS JSON OBJECT WITH UNIQUE KEYS), d jsonb DEFAULT JSON_OBJECT('a': 1 RETURNING jsonb), is_list boolean GENERATED ALWAYS AS (s IS NOT JSON ARRAY) STORED);
---
CREATE TABLE

INSERT INTO c VALUES ('{}') RETURNING *;
---
s | d | is_list
{} | {"a": 1} | t
INSERT 0 1

INSERT INTO c VALUES ('[]');
---
23514 new row for relation "c" violates check constraint "c_s_check"
detail: Failing row contains ([], {"a": 1}, f).

CREATE VIEW built AS SELECT JSON_OBJECT('k': k, 's': s FORMAT JSON ABSENT ON NULL WITH UNIQUE RETURNING jsonb) AS o, JSON_ARRAY(SELECT u.v FROM t u WHERE u.id <= t.id ORDER BY u.id RETURNING text) AS a, JSON_SERIALIZE(JSON(s WITHOUT UNIQUE KEYS) RETURNING varchar), JSON_SCALAR(v) FROM t WHERE id IN (2, 3);
---
CREATE VIEW

CREATE VIEW gathered AS SELECT JSON_ARRAYAGG(v ORDER BY id DESC NULL ON NULL RETURNING text) FILTER (WHERE id < 3) AS a, JSON_OBJECTAGG(id: v ABSENT ON NULL RETURNING jsonb) AS o FROM t;
---
CREATE VIEW

ALTER TABLE t RENAME v TO w;
---
ALTER TABLE

SELECT * FROM built, gathered ORDER BY 2;
---
o | a | json_serialize | json_scalar | a | o
{"k": "a", "s": "x"} | [1, 3] | "x" | 3 | [null, 1] | {"1": 1, "3": 3, "4": 4}
{"k": "b", "s": [1]} | [1] |  [1] | NULL | [null, 1] | {"1": 1, "3": 3, "4": 4}
SELECT 2

DELETE FROM gathered;
---
55000 cannot delete from view "gathered"
detail: Views that return aggregate functions are not automatically updatable.
hint: To enable writing, provide an INSTEAD OF DELETE trigger.

# PostgreSQL differs: it also shows the clauses that were left out.
SELECT pg_get_viewdef('built', true) || pg_get_viewdef('gathered', true) AS views;
---
views
 SELECT JSON_OBJECT('k'::text : t.k, 's'::text : t.s FORMAT JSON ABSENT ON NULL WITH UNIQUE KEYS RETURNING jsonb) AS o,
    JSON_ARRAY( SELECT u.w AS v
           FROM t u
          WHERE u.id <= t.id
          ORDER BY u.id RETURNING text) AS a,
    JSON_SERIALIZE(JSON(t.s WITHOUT UNIQUE KEYS) RETURNING character varying) AS json_serialize,
    json_scalar(t.w) AS json_scalar
   FROM t
  WHERE t.id = ANY (ARRAY[2, 3]); SELECT JSON_ARRAYAGG(t.w ORDER BY t.id DESC NULL ON NULL RETURNING text) FILTER (WHERE t.id < 3) AS a,
    JSON_OBJECTAGG(t.id : t.w ABSENT ON NULL RETURNING jsonb) AS o
   FROM t;
SELECT 1

SELECT pg_get_constraintdef(oid) FROM pg_constraint WHERE conrelid = 'c'::regclass AND contype = 'c';
---
pg_get_constraintdef
CHECK ((s IS JSON OBJECT WITH UNIQUE KEYS))
SELECT 1

# The words remain names.
CREATE TABLE words (json int, format int, absent int, json_array int, keys int, value int);
---
CREATE TABLE

INSERT INTO words VALUES (1, 2, 3, 4, 5, 6) RETURNING JSON_ARRAY(json, format, absent, json_array, keys, value), JSON_OBJECT(value VALUE value) AS o;
---
json_array | o
[1, 2, 3, 4, 5, 6] | {"6" : 6}
INSERT 0 1

# Distinct values are ordered with their NULLs.
SELECT json_agg(DISTINCT x ORDER BY x NULLS FIRST), jsonb_agg(DISTINCT x ORDER BY x DESC NULLS LAST), json_agg(DISTINCT x ORDER BY x DESC), json_agg(DISTINCT x) FROM (VALUES (1), (NULL), (2), (1)) v (x);
---
json_agg | jsonb_agg | json_agg | json_agg
[null, 1, 2] | [2, 1, null] | [null, 2, 1] | [1, 2, null]
SELECT 1
