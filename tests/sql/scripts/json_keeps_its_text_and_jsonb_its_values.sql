# JSON keeps the text that it is given.  JSONB keeps values: sorted keys, the last of equal keys, and numbers with their digits.

CREATE TABLE t (id INT PRIMARY KEY, d JSONB CHECK (d->>'a' <> 'z'), j JSON DEFAULT '{"a":  1}', g TEXT GENERATED ALWAYS AS (d->>'a') STORED);
---
CREATE TABLE

INSERT INTO t (id, d, j) VALUES (1, '{"b": 1.50, "aa": [1, 2 ], "a": "x"}', '{"b": 1.50,  "aa":[1, 2 ], "a": "x", "a":"y"}'), (2, 'null', 'null'),
  (3, '[1, 2.0]', '[ 1 ,2.0]'), (4, '[1.0, 2]', '"q"');
---
INSERT 0 4

INSERT INTO t (id) VALUES (5);
---
INSERT 0 1

INSERT INTO t (id, d) VALUES (6, '{"a": "z"}');
---
23514 new row for relation "t" violates check constraint "t_d_check"
detail: Failing row contains (6, {"a": "z"}, {"a":  1}, z).

SELECT * FROM t ORDER BY id;
---
id | d | j | g
1 | {"a": "x", "b": 1.50, "aa": [1, 2]} | {"b": 1.50,  "aa":[1, 2 ], "a": "x", "a":"y"} | x
2 | null | null | NULL
3 | [1, 2.0] | [ 1 ,2.0] | NULL
4 | [1.0, 2] | "q" | NULL
5 | NULL | {"a":  1} | NULL
SELECT 5

# NULL of SQL is not null of JSON, but ->> returns NULL for both.

SELECT id, d IS NULL, d = 'null', '[null]'::jsonb->0, '[null]'::jsonb->>0 FROM t WHERE d IS NULL OR d = 'null' ORDER BY id;
---
id | ?column? | ?column? | ?column? | ?column?
2 | f | t | null | NULL
5 | t | NULL | null | NULL
SELECT 2

SELECT d->>'a', d->'a', d->>'b', d->'aa'->>-1, j->>'a', j->'aa', d#>>'{aa,0}', jsonb_typeof(d), json_typeof(j) FROM t ORDER BY id;
---
?column? | ?column? | ?column? | ?column? | ?column? | ?column? | ?column? | jsonb_typeof | json_typeof
x | "x" | 1.50 | 2 | y | [1, 2 ] | 1 | object | object
NULL | NULL | NULL | NULL | NULL | NULL | NULL | null | null
NULL | NULL | NULL | NULL | NULL | NULL | NULL | array | array
NULL | NULL | NULL | NULL | NULL | NULL | NULL | array | string
NULL | NULL | NULL | NULL | 1 | NULL | NULL | NULL | object
SELECT 5

# Equal numbers are equal values, whatever their digits.

SELECT count(*), jsonb_typeof(d) FROM t GROUP BY d ORDER BY d;
---
count | jsonb_typeof
1 | null
2 | array
1 | object
1 | NULL
SELECT 4

SELECT id FROM t WHERE d IN ('[1,2]') AND d > 'null' ORDER BY d, id;
---
id
3
4
SELECT 2

SELECT t1.id, t2.id FROM t t1 JOIN t t2 ON t1.d = t2.d AND t1.id < t2.id;
---
id | id
3 | 4
SELECT 1

SELECT count(*) FROM (SELECT d FROM t UNION SELECT '[1, 2]') u;
---
count
4
SELECT 1

SELECT d::text FROM (VALUES ('[]'::jsonb), ('null'), ('"a"'), ('10'), ('9'), ('-1.5'), ('-1.25'), ('{}'), ('true'), ('[[]]'), ('{"b":0}'), ('{"aa":1}'), ('{"a":1,"b":2}')) v(d) ORDER BY v.d;
---
d
[]
null
"a"
-1.5
-1.25
9
10
true
[[]]
{}
{"aa": 1}
{"b": 0}
{"a": 1, "b": 2}
SELECT 13

SELECT id FROM t WHERE j = '[1,2]';
---
42883 operator does not exist: json = json
hint: cast the operands to jsonb

SELECT DISTINCT j FROM t;
---
42883 could not identify an equality operator for type json
hint: Cast it to jsonb.

SELECT id FROM t ORDER BY j;
---
42883 could not identify an ordering operator for type json
hint: Cast it to jsonb.

# Casts and literals.

SELECT '12.5'::jsonb::int, 'true'::jsonb::bool, (d->'b')::numeric(5,1), (d->'b')::float8, jsonb '{"a":1}', json '{"a":1}'::text FROM t WHERE id = 1;
---
int4 | bool | numeric | float8 | jsonb | text
13 | t | 1.5 | 1.5 | {"a": 1} | {"a":1}
SELECT 1

SELECT '"x"'::jsonb::int;
---
22023 cannot cast jsonb string to type integer

SELECT '[1e3, 1E-5, -0, -0.0, 1.0e2, "\ud83d\ude00 \u00e4 \t \u001f \/"]'::jsonb;
---
jsonb
[1000, 0.00001, 0, 0.0, 100, "😀 ä \t \u001f /"]
SELECT 1

SELECT '{"a": tru}'::jsonb;
---
22P02 invalid input syntax for type json
detail: The text at "tru}" is not expected.

SELECT '"\u0000"'::jsonb;
---
22P05 unsupported Unicode escape sequence
detail: \u0000 cannot be converted to text.

# A key is a value of a JSONB, not the whole.

CREATE INDEX ON t (d);
---
CREATE INDEX

CREATE INDEX ON t (j);
---
42704 data type json has no default operator class for access method "btree"

CREATE UNIQUE INDEX ta ON t ((d->>'a'));
---
CREATE INDEX

INSERT INTO t (id, d) VALUES (7, '{"a": "x"}');
---
23505 duplicate key value violates unique constraint "ta"
detail: Key (d ->> 'a'::text)=(x) already exists.

EXPLAIN SELECT id FROM t WHERE d->>'a' = 'x';
---
QUERY PLAN
Index Only Scan using ta on t  (cost=3.00..3.00 rows=1)
  Index Cond: ((d ->> 'a'::text) = 'x'::text)
EXPLAIN

UPDATE t SET d = '{"a": "new"}' WHERE d->>'a' = 'x' RETURNING *;
---
id | d | j | g
1 | {"a": "new"} | {"b": 1.50,  "aa":[1, 2 ], "a": "x", "a":"y"} | new
UPDATE 1

# `?` between two values is an operator, elsewhere a parameter.

SELECT a ? 'b' FROM (SELECT 1 AS a) s;
---
42883 operator does not exist: integer ? unknown
hint: cast the operands to types that the operator takes
