CREATE ROLE ann LOGIN; CREATE TYPE mood AS ENUM ('calm', 'glad'); CREATE TYPE pair AS (a int, b int);
   CREATE TABLE t (id int PRIMARY KEY, m mood, flag bool, j jsonb, p pair, s text);
   CREATE FUNCTION truth(smallint) RETURNS bool IMMUTABLE LANGUAGE plpgsql AS 'BEGIN RETURN $1 <> 0; END';
   CREATE FUNCTION total(pair) RETURNS int IMMUTABLE RETURN ($1).a + ($1).b;
   CREATE FUNCTION words(pair, int, bool) RETURNS varchar IMMUTABLE RETURN concat_ws(' ', ($1).a, $2, $3);
   CREATE VIEW earlier AS SELECT p::varchar FROM t WHERE id = 1;
---
warning: 00000 this is the first role: from now on, users without a role cannot connect or run statements. Create one for each
CREATE ROLE
CREATE TYPE
CREATE TYPE
CREATE TABLE
CREATE FUNCTION
CREATE FUNCTION
CREATE FUNCTION
CREATE VIEW

INSERT INTO t (id, m) VALUES (1, 'calm'::varchar);
---
42804 column "m" is of type mood but expression is of type character varying
hint: You will need to rewrite or cast the expression.

CREATE CAST (varchar AS mood) WITH INOUT AS IMPLICIT; CREATE CAST (text AS jsonb) WITH INOUT AS ASSIGNMENT;
   CREATE CAST (smallint AS bool) WITH FUNCTION truth(smallint) AS ASSIGNMENT; CREATE CAST (pair AS int) WITH FUNCTION total AS IMPLICIT;
   CREATE CAST (pair AS varchar) WITH FUNCTION words AS ASSIGNMENT; CREATE CAST (varchar AS json) WITHOUT FUNCTION;
   CREATE CAST (int AS jsonb) WITH INOUT; CREATE CAST (bytea AS uuid) WITH INOUT; CREATE CAST (bytea AS int) WITH FUNCTION octet_length(bytea);
---
CREATE CAST
CREATE CAST
CREATE CAST
CREATE CAST
CREATE CAST
CREATE CAST
CREATE CAST
CREATE CAST
CREATE CAST

# Assignments.
INSERT INTO t VALUES (1, 'calm'::varchar, 2::smallint, '[1]'::text, (1, 2)); INSERT INTO t (id, flag, p) SELECT p, 0::smallint, p FROM t;
   UPDATE t SET j = id::text, m = 'glad'::varchar WHERE id = 3; SELECT * FROM t ORDER BY id;
---
INSERT 0 1
INSERT 0 1
UPDATE 1
id | m | flag | j | p | s
1 | calm | t | [1] | (1,2) | NULL
3 | glad | f | 3 | (1,2) | NULL
SELECT 2

UPDATE t SET j = id;
---
42804 column "j" is of type jsonb but expression is of type integer
hint: You will need to rewrite or cast the expression.

DO $$ DECLARE v varchar := (5, 6)::pair; BEGIN ASSERT v = '5 -1 f', v; END $$;
---
DO

# Written casts.  A view keeps the conversion that it had.
SELECT p::int, p::varchar(20), 'ab'::bytea::int, id::jsonb, ARRAY[p]::int[], '{1}'::int[]::jsonb[], (TABLE earlier) AS earlier FROM t WHERE id = 1;
---
p | p | int4 | id | array | jsonb | earlier
3 | 1 24 t | 2 | 1 | {3} | {1} | (1,2)
SELECT 1

# Implicit casts.
SELECT p + 1 AS a, p + p + p AS b, abs(p), repeat('x', p), id = p AS c, id IN (p, 7) AS d, id BETWEEN 2 AND p AS e FROM t ORDER BY id;
---
a | b | abs | repeat | c | d | e
4 | 9 | 3 | xxx | f | f | f
4 | 9 | 3 | xxx | t | t | t
SELECT 2

CREATE FUNCTION is_calm(mood) RETURNS bool RETURN $1 = 'calm'; SELECT is_calm('calm'::varchar), public.is_calm('glad'::varchar);
---
CREATE FUNCTION
is_calm | is_calm
t | f
SELECT 1

SELECT id LIKE '1%' FROM t;
---
42883 operator does not exist: integer ~~ unknown
hint: cast the operands to types that the operator takes

CREATE CAST (int AS text) WITH INOUT AS IMPLICIT; SELECT id LIKE '1%' AS a, substr(id, 1, 1), id = '1'::text AS b FROM t ORDER BY id;
---
CREATE CAST
a | substr | b
t | 1 | t
f | 3 | f
SELECT 2

SELECT abs(abs(abs(nothing(p)))) FROM t;
---
42883 function nothing(pair) does not exist

# Stored definitions need the function, and not the cast.
CREATE VIEW v AS SELECT q.p, n, l FROM (SELECT p::int, abs(p) AS n, length(id) AS l FROM t) q; CREATE INDEX i ON t ((p::int));
   CREATE TABLE u (a smallint, b bool DEFAULT 1::smallint, p pair CHECK (p < 10)); INSERT INTO u VALUES (4);
---
CREATE VIEW
CREATE INDEX
CREATE TABLE
INSERT 0 1

ALTER TABLE u ALTER a TYPE bool;
---
ALTER TABLE

DROP CAST (pair AS int); DROP CAST (smallint AS bool); DROP CAST (int AS text); INSERT INTO u DEFAULT VALUES; TABLE v; SELECT * FROM u ORDER BY a;
---
DROP CAST
DROP CAST
DROP CAST
INSERT 0 1
p | n | l
3 | 3 | 1
3 | 3 | 1
SELECT 2
a | b | p
t | t | NULL
NULL | t | NULL
SELECT 2

INSERT INTO u (p) VALUES ((5, 6));
---
23514 new row for relation "u" violates check constraint "u_p_check"
detail: Failing row contains (null, t, (5,6)).

SELECT p::int FROM t;
---
42846 cannot cast type pair to integer

DROP FUNCTION truth;
---
2BP01 cannot drop function truth(smallint) because other objects depend on it
detail: default value for column b of table u depends on function truth(smallint)
hint: Use DROP ... CASCADE to drop the dependent objects too.

DROP FUNCTION words;
---
2BP01 cannot drop function words(pair,integer,boolean) because other objects depend on it
detail: cast from pair to character varying depends on function words(pair,integer,boolean)
hint: Use DROP ... CASCADE to drop the dependent objects too.

COMMENT ON CAST (varchar AS mood) IS 'for JDBC'; ALTER TYPE mood RENAME TO feeling;
   SELECT castsource::regtype, casttarget::regtype, castfunc::regproc, castcontext, castmethod, obj_description(oid, 'pg_cast')
   FROM pg_cast WHERE oid >= 16384 ORDER BY oid;
---
COMMENT
ALTER TYPE
castsource | casttarget | castfunc | castcontext | castmethod | obj_description
character varying | feeling | - | i | i | for JDBC
text | jsonb | - | a | i | NULL
pair | character varying | words | a | f | NULL
character varying | json | - | e | b | NULL
integer | jsonb | - | e | i | NULL
bytea | uuid | - | e | i | NULL
bytea | integer | octet_length | e | f | NULL
SELECT 7

-- session ann
DROP CAST (varchar AS feeling);
---
42501 must be owner of type character varying or type feeling

-- session ann
CREATE CAST (text AS int) WITH INOUT AS IMPLICIT;
---
42501 must be owner of type text or type integer

ALTER TYPE feeling OWNER TO ann;
---
ALTER TYPE

-- session ann
DROP CAST (varchar AS feeling); CREATE CAST (text AS feeling) WITH INOUT;
---
DROP CAST
CREATE CAST

CREATE CAST (text AS feeling) WITH INOUT;
---
42710 cast from type text to type feeling already exists

CREATE CAST (int AS bigint) WITH INOUT;
---
42710 cast from type integer to type bigint already exists

CREATE CAST (pair AS pair) WITH INOUT;
---
42P17 source data type and target data type are the same

CREATE CAST (pair AS date) WITH FUNCTION total;
---
42P17 return data type of cast function must match or be binary-coercible to target data type

CREATE CAST (date AS int) WITH FUNCTION total;
---
42P17 argument of cast function must match or be binary-coercible from source data type

CREATE CAST (anyelement AS int) WITH INOUT;
---
42809 source data type anyelement is a pseudo-type

CREATE CAST (text AS date) WITHOUT FUNCTION;
---
42P17 source and target data types are not physically compatible

CREATE CAST (int AS date) WITHOUT FUNCTION;
---
0A000 a cast WITHOUT FUNCTION is supported only between text, varchar, citext, json, xml
detail: dsdb does not have PostgreSQL's bytes of other values.
hint: Give it a function.

DROP CAST (int AS bigint);
---
2BP01 cannot drop cast from integer to bigint because it is required by the database system

DROP CAST IF EXISTS (nothing AS int); DROP CAST IF EXISTS (date AS int);
---
notice: 00000 type "nothing" does not exist, skipping
DROP CAST
notice: 00000 cast from type date to type integer does not exist, skipping
DROP CAST

# Some casts through text are built in.
CREATE CAST (varchar AS xml) WITH INOUT;
---
42710 cast from type character varying to type xml already exists
