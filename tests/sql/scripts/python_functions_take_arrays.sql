# A function in plpyarrow gets an array for each argument, in both executors.

CREATE TABLE t (id INT PRIMARY KEY, x FLOAT8, s TEXT, b BOOL, u UUID, at TIMESTAMPTZ, j JSONB, a INT[]);
---
CREATE TABLE

INSERT INTO t VALUES (1, 1.5, 'a', true, '00000000-0000-0000-0000-000000000001', '2024-01-01', '{"k": 1}', '{1,2}'), (2, NULL, NULL, NULL, NULL, NULL, NULL, NULL), (3, 4, 'c', false, NULL, 'infinity', '[]', '{}');
---
INSERT 0 3

CREATE FUNCTION scaled(x float8, by int DEFAULT 2) RETURNS float8 LANGUAGE plpyarrow IMMUTABLE STRICT AS $$
assert x.null_count == 0
x = x.to_numpy()
return x * by.to_numpy()
$$;
---
CREATE FUNCTION

SELECT id, scaled(x), scaled(scaled(x, by => id)) + 1 AS twice FROM t ORDER BY id;
---
id | scaled | twice
1 | 3 | 4
2 | NULL | NULL
3 | 8 | 25
SELECT 3

SELECT sum(scaled(x)), scaled(sum(x)), scaled(1) FROM t WHERE scaled(id) > 1;
---
sum | scaled | scaled
11 | 11 | 2
SELECT 1

SELECT id FROM t ORDER BY scaled(-id) LIMIT scaled(0.5)::int;
---
id
3
SELECT 1

SELECT a.id, b.id FROM t a JOIN t b ON scaled(a.id) = b.id;
---
id | id
1 | 2
SELECT 1

UPDATE t SET x = scaled(x) WHERE scaled(x) < 5 RETURNING id, scaled(x);
---
id | scaled
1 | 6
UPDATE 1

CREATE VIEW doubled AS SELECT id, scaled(x) FROM t; SELECT * FROM doubled WHERE id = 1;
---
CREATE VIEW
id | scaled
1 | 6
SELECT 1

CREATE FUNCTION types(text, bool, uuid, timestamptz, jsonb, int[]) RETURNS text LANGUAGE plpyarrow IMMUTABLE AS $$
return [", ".join(str(each.type) for each in args)] * len(args[0])
$$;
---
CREATE FUNCTION

SELECT DISTINCT types(s, b, u, at, j, a) FROM t;
---
types
string, bool, fixed_size_binary[16], timestamp[us, tz=UTC], string, list<item: int32>
SELECT 1

CREATE FUNCTION same(v uuid) RETURNS uuid LANGUAGE plpyarrow IMMUTABLE AS 'return v';
CREATE FUNCTION same(v bool) RETURNS bool LANGUAGE plpyarrow IMMUTABLE AS 'return v';
CREATE FUNCTION same(v timestamptz) RETURNS timestamptz LANGUAGE plpyarrow IMMUTABLE AS 'return v';
CREATE FUNCTION same(v int[]) RETURNS int[] LANGUAGE plpyarrow IMMUTABLE AS 'return v';
CREATE FUNCTION same(v numeric) RETURNS numeric LANGUAGE plpyarrow IMMUTABLE AS 'return v';
CREATE FUNCTION document(v text) RETURNS jsonb LANGUAGE plpyarrow IMMUTABLE AS 'return v';
---
CREATE FUNCTION
CREATE FUNCTION
CREATE FUNCTION
CREATE FUNCTION
CREATE FUNCTION
CREATE FUNCTION

SELECT same(u), same(b), same(at), same(a), same(id::numeric(4, 2)), document('{"b":1,"a":' || id || '}') FROM t ORDER BY id;
---
same | same | same | same | same | document
00000000-0000-0000-0000-000000000001 | t | 2024-01-01 00:00:00+00 | {1,2} | 1.00 | {"a": 1, "b": 1}
NULL | NULL | NULL | NULL | 2.00 | {"a": 2, "b": 1}
NULL | f | infinity | {} | 3.00 | {"a": 3, "b": 1}
SELECT 3

# The row executor passes many rows at once too.

CREATE FUNCTION batch_length(v int) RETURNS int LANGUAGE plpyarrow IMMUTABLE AS 'return [len(v)] * len(v)';
---
CREATE FUNCTION

SELECT batch_length(id) FROM t;
---
batch_length
3
3
3
SELECT 3

# Results are checked.

CREATE FUNCTION given(code text, v int) RETURNS int LANGUAGE plpyarrow IMMUTABLE AS 'return eval(code[0].as_py())';
---
CREATE FUNCTION

SELECT given('[1]', id) FROM t;
---
22000 the function returned 1 values for 3 rows

SELECT given('[0.5] * len(v)', id) FROM t;
---
42804 the function's result cannot be converted to int32: Float value 0.500000 was truncated converting to int32

SELECT given('7', id) FROM t;
---
42804 the function returned int, not an array with a value for each row

SELECT given('1 / 0', id) FROM t;
---
38000 ZeroDivisionError: division by zero

SELECT document(s) FROM t;
---
22P02 invalid input syntax for type json
detail: The text at "a" is not expected.

# It is a pure function of its rows.

CREATE FUNCTION f(v int) RETURNS int LANGUAGE plpyarrow AS 'return v';
---
42P13 a function in plpyarrow cannot be VOLATILE
hint: Say IMMUTABLE: it may run on any node, for any rows, and any number of times.

CREATE FUNCTION f(v int) RETURNS SETOF int LANGUAGE plpyarrow IMMUTABLE AS 'return v';
---
0A000 a function in plpyarrow takes arguments and returns one value a row
hint: Use LANGUAGE plpython3u.

CREATE FUNCTION f(v t) RETURNS int LANGUAGE plpyarrow IMMUTABLE AS 'return v';
---
0A000 functions in plpyarrow cannot take or return type t
hint: Use LANGUAGE plpython3u.

DO LANGUAGE plpyarrow 'pass';
---
0A000 a function in plpyarrow takes arguments and returns one value a row
hint: Use LANGUAGE plpython3u.
