# A wrong pattern or option is no error in a branch that no row takes.
CREATE TABLE t (id int PRIMARY KEY, n text);
---
CREATE TABLE

INSERT INTO t VALUES (1, 'a');
---
INSERT 0 1

SET executor = engine;
---
SET

SELECT CASE WHEN id = 2 THEN n ~ '(n' END AS a, CASE WHEN id = 2 THEN n !~* '(n' END AS b, CASE WHEN id = 2 THEN regexp_like(n, '(n') END AS c FROM t;
---
a | b | c
NULL | NULL | NULL
SELECT 1

SELECT CASE WHEN id = 2 THEN regexp_replace(n, '(n', '') END AS a, CASE WHEN id = 2 THEN regexp_replace(n, 'n', '', 'z') END AS b FROM t;
---
a | b
NULL | NULL
SELECT 1

SELECT CASE WHEN id = 2 THEN n SIMILAR TO '(n' END AS a, CASE WHEN id = 2 THEN n LIKE 'n\' END AS b, CASE WHEN id = 2 THEN substring(n, '(n') END AS c FROM t;
---
a | b | c
NULL | NULL | NULL
SELECT 1

SELECT CASE WHEN id = 2 THEN n COLLATE "C" ~* '(n' END AS a, CASE WHEN id = 2 THEN n ~ ANY (ARRAY['(n']) END AS b FROM t;
---
a | b
NULL | NULL
SELECT 1

# A row that reaches it gets the error.
SELECT CASE WHEN id = 1 THEN n ~ '(n' END FROM t;
---
2201B invalid regular expression: parentheses () not balanced

SELECT regexp_replace(n, '(n', '') FROM t;
---
2201B invalid regular expression: parentheses () not balanced

SELECT regexp_replace(n, 'n', '', 'z') FROM t;
---
22023 invalid regular expression option: "z"
