CREATE ROLE ann LOGIN; CREATE SCHEMA s; CREATE TABLE t (a int, b int, c text, j json); INSERT INTO t VALUES (1, 2, 'x');
   CREATE FUNCTION f(int) RETURNS int IMMUTABLE RETURN $1;
   CREATE VIEW shown AS SELECT pg_get_statisticsobjdef(oid), stxkeys, stxkind, stxstattarget, obj_description(oid, 'pg_statistic_ext'),
   pg_get_statisticsobjdef_expressions(oid) FROM pg_statistic_ext ORDER BY stxname;
---
warning: 00000 this is the first role: from now on, users without a role cannot connect or run statements. Create one for each
CREATE ROLE
CREATE SCHEMA
CREATE TABLE
INSERT 0 1
CREATE FUNCTION
CREATE VIEW

CREATE STATISTICS one (mcv, ndistinct) ON b, a FROM t;
---
CREATE STATISTICS

CREATE STATISTICS s.two ON lower(c), (a + b * 2), b FROM t; CREATE STATISTICS three ON (f(a)) FROM t;
---
CREATE STATISTICS
CREATE STATISTICS

CREATE STATISTICS IF NOT EXISTS one ON a, c FROM t;
---
notice: 42710 statistics object "one" already exists, skipping
CREATE STATISTICS

ALTER STATISTICS one SET STATISTICS 50; COMMENT ON STATISTICS one IS 'pairs'; ALTER STATISTICS one OWNER TO ann;
   ALTER STATISTICS s.two RENAME TO second; ALTER STATISTICS s.second SET SCHEMA public; ALTER STATISTICS IF EXISTS no SET STATISTICS 1;
---
ALTER STATISTICS
COMMENT
ALTER STATISTICS
ALTER STATISTICS
ALTER STATISTICS
notice: 00000 statistics object "no" does not exist, skipping
ALTER STATISTICS

# They follow their columns.
ALTER TABLE t RENAME a TO x;
---
ALTER TABLE

ALTER TABLE t ALTER b TYPE numeric;
---
ALTER TABLE

ALTER TABLE t ALTER c TYPE int USING 1;
---
42883 function lower(integer) does not exist
hint: there is lower(text), lower(anyrange), lower(anymultirange)

CREATE TABLE u (z int, LIKE t INCLUDING ALL); TABLE shown;
---
CREATE TABLE
pg_get_statisticsobjdef | stxkeys | stxkind | stxstattarget | obj_description | pg_get_statisticsobjdef_expressions
CREATE STATISTICS public.one (ndistinct, mcv) ON x, b FROM t | 1 2 | {d,m} | 50 | pairs | NULL
CREATE STATISTICS public.second ON b, lower(c), (x::numeric + b * 2::numeric) FROM t | 2 | {d,f,m,e} | -1 | NULL | {lower(c),"((x)::numeric + (b * (2)::numeric))"}
CREATE STATISTICS public.three ON f(x) FROM t |  | {e} | -1 | NULL | {f(x)}
CREATE STATISTICS public.u_b_expr_expr_stat ON b, lower(c), (x::numeric + b * 2::numeric) FROM u | 3 | {d,f,m,e} | -1 | NULL | {lower(c),"((x)::numeric + (b * (2)::numeric))"}
CREATE STATISTICS public.u_expr_stat ON f(x) FROM u |  | {e} | -1 | NULL | {f(x)}
CREATE STATISTICS public.u_x_b_stat (ndistinct, mcv) ON x, b FROM u | 2 3 | {d,m} | -1 | pairs | NULL
SELECT 6

DROP TABLE u; DROP FUNCTION f;
---
2BP01 cannot drop function f(integer) because other objects depend on it
detail: statistics object three depends on function f(integer)
hint: Use DROP ... CASCADE to drop the dependent objects too.

DROP TABLE IF EXISTS u;
---
notice: 00000 table "u" does not exist, skipping
DROP TABLE

ALTER TABLE t DROP c;
---
ALTER TABLE

DROP FUNCTION f CASCADE; TABLE shown;
---
notice: 00000 drop cascades to statistics object three
DROP FUNCTION
pg_get_statisticsobjdef | stxkeys | stxkind | stxstattarget | obj_description | pg_get_statisticsobjdef_expressions
CREATE STATISTICS public.one (ndistinct, mcv) ON x, b FROM t | 1 2 | {d,m} | 50 | pairs | NULL
SELECT 1

CREATE STATISTICS one ON x, b FROM t;
---
42710 statistics object "one" already exists

CREATE STATISTICS bad ON x FROM t;
---
42P17 extended statistics require at least 2 columns

CREATE STATISTICS bad ON x, x FROM t;
---
42701 duplicate column name in statistics definition

CREATE STATISTICS bad ON x, nothing FROM t;
---
42703 column "nothing" does not exist

CREATE STATISTICS bad ON x, ctid FROM t;
---
42703 column "ctid" does not exist

CREATE STATISTICS bad ON x, j FROM t;
---
0A000 type json cannot be used in statistics because it has no default btree operator class

CREATE STATISTICS bad (best) ON x, b FROM t;
---
42601 unrecognized statistics kind "best"

CREATE STATISTICS bad ON stxkeys, stxkind FROM shown;
---
42809 cannot define statistics for relation "shown"
detail: It is a view.

-- session ann
CREATE STATISTICS bad ON x, b FROM t;
---
42501 must be owner of table t

-- session ann
DROP STATISTICS one;
---
DROP STATISTICS

DROP STATISTICS one;
---
42704 statistics object "one" does not exist
