# Words that other databases reserve are names, and rare forms of PostgreSQL's grammar work.
CREATE TABLE t (id INT PRIMARY KEY, interval INT, regexp TEXT, glob TEXT, if DATE);
---
CREATE TABLE

INSERT INTO t VALUES (1, 7, 'a', 'b', '2020-01-01'), (2, -8, 'c', 'd', '2020-01-05'), (3, 9, 'e', 'f', '2020-02-01');
---
INSERT 0 3

SELECT interval + 1 AS n, @ interval AS size, @ -5.5 AS m, regexp like, glob and FROM t ORDER BY if USING >;
---
n | size | m | like | and
10 | 9 | 5.5 | e | f
-7 | 8 | 5.5 | c | d
8 | 7 | 5.5 | a | b
SELECT 3

SELECT id FROM t ORDER BY id USING =;
---
42809 operator = is not a valid ordering operator
hint: Ordering operators must be "<", ">", "~<~" or "~>~".

SELECT id, count(*) OVER (ORDER BY if RANGE '7 days'::interval PRECEDING) FROM t ORDER BY id;
---
id | count
1 | 1
2 | 2
3 | 1
SELECT 3

CREATE FUNCTION is(a INT, b INT) RETURNS BOOL LANGUAGE sql RETURN a = b;
---
CREATE FUNCTION

CREATE VIEW v AS SELECT j.*, is(j.id, 1), @ u.interval AS size, t.regexp !~ ANY ('{a,x}') AS other FROM t JOIN t u USING (id) AS j;
---
CREATE VIEW

SELECT * FROM v ORDER BY id;
---
id | is | size | other
1 | t | 7 | t
2 | f | 8 | t
3 | f | 9 | t
SELECT 3

SELECT pg_get_viewdef('v');
---
pg_get_viewdef
 SELECT t.id,
    "is"(t.id, 1) AS "is",
    (@ u."interval") AS size,
    (NOT (t.regexp ~ ALL ('{a,x}'::text[]))) AS other
   FROM (t
     JOIN t u USING (id) AS j);
SELECT 1

SELECT 2 OPERATOR(pg_catalog.*) 3 + 4 AS n, 1 = SOME ('{1}') AS found, like('ab', 'a%') AS matches, B'101'::pg_catalog.varbit(2);
---
n | found | matches | varbit
14 | t | t | 10
SELECT 1

SELECT 1 OPERATOR(nowhere.+) 2;
---
3F000 schema "nowhere" does not exist

SELECT 1 +*+* 2;
---
42883 operator does not exist: integer +*+* integer
hint: cast the operands to types that the operator takes

SELECT ## 2;
---
42883 operator does not exist: ## integer
hint: cast the operands to types that the operator takes

SELECT a, b FROM (unnest(ARRAY[1]) a JOIN unnest(ARRAY[1, 2]) b ON a < b);
---
a | b
1 | 2
SELECT 1

INSERT INTO t VALUES (5), (4) ORDER BY 1 LIMIT 1 RETURNING id;
---
id
4
INSERT 0 1

INSERT INTO t VALUES (6) UNION VALUES (6) RETURNING id;
---
id
6
INSERT 0 1

UPDATE t SET glob = x FROM (VALUES ('x')) a (x), (VALUES (4)) b (n) WHERE id = n RETURNING id, glob;
---
id | glob
4 | x
UPDATE 1

# New bodies are checked strictly.  Those in the dumps of released versions still run, unless they would lose a clause.
CREATE FUNCTION slip() RETURNS BOOL LANGUAGE sql AS 'SELECT 1 BETWEEN 0 2';
---
42601 syntax error at or near "2"

DO 'BEGIN PERFORM 1 BETWEEN 0 2; END';
---
42601 syntax error at or near "2"

SET check_function_bodies = off;
---
SET

CREATE FUNCTION slip() RETURNS BOOL LANGUAGE sql AS 'SELECT 1 BETWEEN 0 2';
---
CREATE FUNCTION

CREATE FUNCTION slip(n INT) RETURNS BOOL LANGUAGE plpgsql AS 'BEGIN RETURN n BETWEEN 0 2; END';
---
CREATE FUNCTION

SELECT slip(), slip(3);
---
slip | slip
t | f
SELECT 1

CREATE PROCEDURE lossy() LANGUAGE sql AS 'UPDATE t SET glob = NULL WHERE id = 1 WHERE true';
---
CREATE PROCEDURE

CALL lossy();
---
42601 syntax error at or near "WHERE"
