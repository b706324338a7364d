# A row is a value with fields.  Tables have row types.
CREATE TABLE pair (r float8, i numeric);
---
CREATE TABLE

CREATE TABLE t (id int PRIMARY KEY, name text, price numeric(6,2), at timestamptz, tags text[], doc jsonb, span interval, data bytea, s smallint, f real, d date, c char(3), b bool);
---
CREATE TABLE

INSERT INTO t VALUES (1, 'two words', 1.5, '2024-05-01 12:00Z', '{a,"b c"}', '{"k": 1.0}', '1 day', '\x00ff', 3, 0.1, '2024-02-29', 'x', true), (2, '', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL);
---
INSERT 0 2

INSERT INTO pair VALUES (1, 1.50), (1, 1.5), (NULL, 2), (-3, NULL), ('NaN', 10), (NULL, NULL), (1, 9);
---
INSERT 0 7

SELECT t, t.* IS NULL AS none, t IS NOT NULL AS complete FROM t ORDER BY id;
---
t | none | complete
(1,"two words",1.50,"2024-05-01 12:00:00+00","{a,""b c""}","{""k"": 1.0}","1 day","\\x00ff",3,0.1,2024-02-29,"x  ",t) | f | t
(2,"",,,,,,,,,,,) | f | f
SELECT 2

SELECT (x).* FROM (SELECT t::text::t AS x FROM t) s ORDER BY 1;
---
id | name | price | at | tags | doc | span | data | s | f | d | c | b
1 | two words | 1.50 | 2024-05-01 12:00:00+00 | {a,"b c"} | {"k": 1.0} | 1 day | \x00ff | 3 | 0.1 | 2024-02-29 | x   | t
2 |  | NULL | NULL | NULL | NULL | NULL | NULL | NULL | NULL | NULL | NULL | NULL
SELECT 2

SELECT ROW(), ROW(NULL), ROW('a"b\c', ROW(1, ROW('', NULL)), ARRAY[ROW(1, 'x y')]), pg_typeof(ROW(1)), pg_typeof(NULL::pair[]);
---
row | row | row | pg_typeof | pg_typeof
() | () | ("a""b\\c","(1,""("""""""",)"")","{""(1,\\""x y\\"")""}") | record | pair[]
SELECT 1

SELECT ROW(p.*, 1), (p).r, i(p), (ROW(r, 'x')).f2 FROM pair p WHERE i = 9;
---
row | r | i | f2
(1,9,1) | 1 | 9 | x
SELECT 1

SELECT ' ( 1 ,"2.0")  '::pair, '(,)'::pair, ('1e3', '7')::pair, ROW(1, 2)::pair, '{"(1,2)",NULL}'::pair[], ARRAY[(1, 2), (3, '4.0')]::pair[];
---
pair | pair | row | row | pair | array
(1,2.0) | (,) | (1000,7) | (1,2) | {"(1,2)",NULL} | {"(1,2)","(3,4.0)"}
SELECT 1

SELECT '(1)'::pair;
---
22P02 malformed record literal: "(1)"
detail: Too few columns.

SELECT '(1,2,3)'::pair;
---
22P02 malformed record literal: "(1,2,3)"
detail: Too many columns.

SELECT '(1,"2'::pair;
---
22P02 malformed record literal: "(1,"2"
detail: Unexpected end of input.

SELECT '(1,2) x'::pair;
---
22P02 malformed record literal: "(1,2) x"
detail: Junk after right parenthesis.

SELECT ROW(1)::pair;
---
42846 cannot cast type record to pair
detail: Input has too few columns.

SELECT ROW(1, now())::pair;
---
42846 cannot cast type record to pair
detail: Cannot cast type timestamp with time zone to numeric in column 2.

SELECT t::pair FROM t;
---
42846 cannot cast type t to pair

SELECT (p).nothing FROM pair p;
---
42703 column "nothing" not found in data type pair

SELECT (id).r FROM t;
---
42809 column notation .r applied to type integer, which is not a composite type

SELECT p.nothing FROM pair p;
---
42703 column p.nothing does not exist

# Rows are ordered by their fields, with NULL last, and equal numbers are equal whatever their digits.
SELECT p FROM pair p ORDER BY p, i::text;
---
p
(-3,)
(1,1.5)
(1,1.50)
(1,9)
(NaN,10)
(,2)
(,)
SELECT 7

SELECT (p).r, (p).i + 0.000 AS i, count(*) FROM (SELECT p FROM pair p) s GROUP BY p ORDER BY p DESC;
---
r | i | count
NULL | NULL | 1
NULL | 2.000 | 1
NaN | 10.000 | 1
1 | 9.000 | 1
1 | 1.500 | 2
-3 | NULL | 1
SELECT 6

SELECT count(DISTINCT p), count(p), count(DISTINCT (r, i)) FROM pair p;
---
count | count | count
6 | 7 | 6
SELECT 1

SELECT count(*) FROM pair a JOIN pair b ON a = b;
---
count
9
SELECT 1

SELECT count(*) FROM (SELECT p FROM pair p INTERSECT SELECT (1, 1.500)::pair) s;
---
count
1
SELECT 1

SELECT count(*) FROM (SELECT p FROM pair p UNION SELECT (1, 9.0)::pair) s;
---
count
6
SELECT 1

SELECT count(*) FROM pair p WHERE p IN (SELECT q FROM pair q WHERE i > 2);
---
count
2
SELECT 1

SELECT p FROM pair p WHERE p IN ('(1,9.0)', (-3, NULL)::pair) OR p = ANY ('{"(,2)"}'::pair[]) ORDER BY 1;
---
p
(-3,)
(1,9)
(,2)
SELECT 3

SELECT p FROM pair p WHERE p > '(1,9)'::pair AND p IS DISTINCT FROM (NULL, NULL)::pair ORDER BY 1;
---
p
(NaN,10)
(,2)
SELECT 2

SELECT p FROM pair p WHERE p = ROW(1, 2);
---
42804 cannot compare dissimilar column types double precision and integer at record column 1

SELECT DISTINCT ROW('{}'::json);
---
42883 could not identify an equality operator for type record
hint: Cast it to jsonb.

SELECT greatest(p, '(1,3)'), nullif(p, '(1,9)'), coalesce(NULL, p), CASE WHEN i > 5 THEN p END FROM pair p WHERE i IN (2, 9) ORDER BY i;
---
greatest | nullif | coalesce | case
(,2) | (,2) | (,2) | NULL
(1,9) | NULL | (1,9) | (1,9)
SELECT 2

SELECT id, p, p IS NULL AS none, to_json(p), (p).r FROM t LEFT JOIN pair p ON p.i = 9 AND id = 1 ORDER BY id;
---
id | p | none | to_json | r
1 | (1,9) | f | {"r":1,"i":9} | 1
2 | NULL | t | NULL | NULL
SELECT 2

SELECT array_agg(p ORDER BY p), array_agg(DISTINCT (r, 'x'::text)) FROM pair p WHERE i > 1.5;
---
array_agg | array_agg
{"(1,9)","(NaN,10)","(,2)"} | {"(1,x)","(NaN,x)","(,x)"}
SELECT 1

SELECT unnest(ARRAY[(1, 'a'), (2, 'b')]), (unnest('{"(1,2)"}'::pair[])).*;
---
unnest | r | i
(1,a) | 1 | 2
(2,b) | NULL | NULL
SELECT 2

SELECT (a[2]).i, a || (5, 6)::pair AS more, array_to_string(a, ';'), array_position(a, '(3,4.0)') FROM (SELECT ARRAY[(1, 2), (3, 4)]::pair[]) s(a);
---
i | more | array_to_string | array_position
4 | {"(1,2)","(3,4)","(5,6)"} | (1,2);(3,4) | 2
SELECT 1

SELECT x FROM (VALUES (ROW(1, 'a')), (ROW(2, NULL)), (ROW(NULL, 'c')), (NULL)) v(x) ORDER BY x;
---
x
(1,a)
(2,)
(,c)
NULL
SELECT 4

SELECT ROW(1, 2) UNION ALL SELECT ROW('a', 1.5, true);
---
row
(1,2)
(a,1.5,t)
SELECT 2

SELECT to_json(x), to_jsonb(ARRAY[x]) FROM (SELECT t AS x FROM t) s ORDER BY (x).id;
---
to_json | to_jsonb
{"id":1,"name":"two words","price":1.50,"at":"2024-05-01T12:00:00+00:00","tags":["a","b c"],"doc":{"k": 1.0},"span":"1 day","data":"\\x00ff","s":3,"f":0.1,"d":"2024-02-29","c":"x  ","b":true} | [{"b": true, "c": "x  ", "d": "2024-02-29", "f": 0.1, "s": 3, "at": "2024-05-01T12:00:00+00:00", "id": 1, "doc": {"k": 1.0}, "data": "\\x00ff", "name": "two words", "span": "1 day", "tags": ["a", "b c"], "price": 1.50}]
{"id":2,"name":"","price":null,"at":null,"tags":null,"doc":null,"span":null,"data":null,"s":null,"f":null,"d":null,"c":null,"b":null} | [{"b": null, "c": null, "d": null, "f": null, "s": null, "at": null, "id": 2, "doc": null, "data": null, "name": "", "span": null, "tags": null, "price": null}]
SELECT 2

SELECT row_to_json(t), json_build_object('p', (1, 2)::pair) FROM t ORDER BY id;
---
row_to_json | json_build_object
{"id":1,"name":"two words","price":1.50,"at":"2024-05-01T12:00:00+00:00","tags":["a","b c"],"doc":{"k": 1.0},"span":"1 day","data":"\\x00ff","s":3,"f":0.1,"d":"2024-02-29","c":"x  ","b":true} | {"p" : {"r":1,"i":2}}
{"id":2,"name":"","price":null,"at":null,"tags":null,"doc":null,"span":null,"data":null,"s":null,"f":null,"d":null,"c":null,"b":null} | {"p" : {"r":1,"i":2}}
SELECT 2

SELECT jsonb_agg(DISTINCT p) FROM pair p WHERE i > 2;
---
jsonb_agg
[{"i": 9, "r": 1}, {"i": 10, "r": "NaN"}]
SELECT 1

SELECT jsonb_each(doc), (jsonb_each(doc)).* FROM t;
---
jsonb_each | key | value
(k,1.0) | k | 1.0
SELECT 1

SELECT concat(p, '!'), p::text || '?' AS asked, format('%L', p) FROM pair p WHERE i = 9;
---
concat | asked | format
(1,9)! | (1,9)? | '(1,9)'
SELECT 1

SET TIME ZONE 'Europe/Berlin';
---
SET

SELECT ROW(at, ARRAY[at])::text, to_json(x), (('(1,,,2024-01-01 00:00,,,,,,,,,)'::text)::t).at = '2023-12-31 23:00Z' AS same FROM t, LATERAL (SELECT ROW(at)) s(x) WHERE id = 1;
---
row | to_json | same
("2024-05-01 14:00:00+02","{""2024-05-01 14:00:00+02""}") | {"f1":"2024-05-01T14:00:00+02:00"} | t
SELECT 1

RESET TIME ZONE;
---
RESET

UPDATE pair SET r = 2 WHERE pair = '(1,9)'::pair RETURNING pair;
---
pair
(2,9)
UPDATE 1

# The name of any type can stand before a literal.
CREATE DOMAIN "Small" AS int CHECK (VALUE < 9);
CREATE TYPE literal_pair AS (a int, b text);
SELECT "Small" '1' + 1, public.literal_pair '(1,x)', pg_catalog.date '2020-01-01'::text, trim(BOTH 'x' FROM 'xax');
---
CREATE DOMAIN
CREATE TYPE
?column? | literal_pair | text | btrim
2 | (1,x) | 2020-01-01 | a
SELECT 1

SELECT row_to_json(r, true), row_to_json(r, false) AS plain, array_to_json(r.b, true) FROM (SELECT 'x,"' AS a, ARRAY[1, 2] AS b) r;
---
row_to_json | plain | array_to_json
{"a":"x,\"",
 "b":[1,2]} | {"a":"x,\"","b":[1,2]} | [1,
 2]
SELECT 1
