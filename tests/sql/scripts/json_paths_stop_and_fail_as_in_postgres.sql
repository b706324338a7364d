# The type of a number is "number".

CREATE TABLE t (id INT PRIMARY KEY, d JSONB CHECK (jsonb_typeof(d->'n') = 'number'));
---
CREATE TABLE

INSERT INTO t VALUES (1, '{"n": 1, "s": "p\nq", "a": [2, "x"]}'), (2, '{"n": 1234567890123456789012345678901234.5, "s": "p.q", "a": ["x", 3]}');
---
INSERT 0 2

SELECT jsonb_typeof(d->'n'), json_typeof((d->'n')::json), jsonb_path_query(d, '-$.n.abs() + 1') FROM t ORDER BY id;
---
jsonb_typeof | json_typeof | jsonb_path_query
number | number | 0
number | number | -1234567890123456789012345678901233.5
SELECT 2

# Without the flag s, a dot matches no newline.

SELECT d @? '$.s ? (@ like_regex "p.q")', d @? '$.s ? (@ like_regex "p.q" flag "s")', d @? '$.s ? (@ like_regex "^q" flag "m")', d @? '$.s ? (@ like_regex "P.Q" flag "iq")' FROM t ORDER BY id;
---
?column? | ?column? | ?column? | ?column?
f | t | t | f
t | t | f | t
SELECT 2

# A lax search stops at the first value, and a silent query keeps the values before an error.

SELECT d @? '-$.a[*]', d @? '$.a[*].abs()', d @? 'strict $.a[*].abs()', jsonb_path_query_array(d, '$.a[*].abs()', '{}', true), jsonb_path_query_array(d, 'strict $.**.n.type()') FROM t ORDER BY id;
---
?column? | ?column? | ?column? | jsonb_path_query_array | jsonb_path_query_array
t | t | NULL | [2] | ["number"]
t | NULL | NULL | [] | ["number"]
SELECT 2

SELECT jsonb_path_query(d, '-$.a[*]') FROM t;
---
2203B operand of unary jsonpath operator - is not a numeric value

SELECT jsonb_path_query('"inf"', '$.double()');
---
22036 argument of jsonpath item method .double() is not a valid double precision number

SELECT jsonb_path_query('1', 'strict $.a');
---
2203A jsonpath member accessor can only be applied to an object

SELECT jsonb_path_query('1', '@ + 1');
---
42601 @ is not allowed in root expressions

# A missing variable is an error also in a filter, and also if the query is silent.

SELECT jsonb_path_query('{"k": 1}', '$ ? (@.k < $missing)');
---
42704 could not find jsonpath variable "missing"

SELECT jsonb_path_exists(d, '$ ? (exists($missing))', '{}', true) FROM t;
---
42704 could not find jsonpath variable "missing"
