# pg_dump creates a function before the keys that its ON CONFLICT finds.
CREATE TABLE t (a int, b int CONSTRAINT one_b UNIQUE);
CREATE FUNCTION by_column() RETURNS void BEGIN ATOMIC INSERT INTO t VALUES (1, 1) ON CONFLICT (a) DO NOTHING; END;
CREATE FUNCTION by_name() RETURNS void BEGIN ATOMIC INSERT INTO t VALUES (2, 1) ON CONFLICT ON CONSTRAINT one_b DO NOTHING; END;
---
CREATE TABLE
CREATE FUNCTION
CREATE FUNCTION

SELECT by_column();
---
42P10 there is no unique or exclusion constraint matching the ON CONFLICT specification

ALTER TABLE t ADD UNIQUE (a);
ALTER TABLE t RENAME CONSTRAINT one_b TO renamed;
ALTER INDEX renamed RENAME TO again;
SELECT by_column(), by_column(), by_name();
SELECT conname FROM pg_depend JOIN pg_constraint c ON c.oid = refobjid WHERE classid = 'pg_proc'::regclass;
---
ALTER TABLE
ALTER TABLE
ALTER INDEX
by_column | by_column | by_name
NULL | NULL | NULL
SELECT 1
conname
again
SELECT 1

ALTER TABLE t DROP CONSTRAINT again;
---
2BP01 cannot drop constraint again on table t because other objects depend on it
detail: function by_name() depends on constraint again on table t
hint: Use DROP ... CASCADE to drop the dependent objects too.

# A domain gets the parts that need it in turn after their functions.
DROP TABLE t CASCADE;
CREATE DOMAIN d AS int CHECK (VALUE > 0);
CREATE FUNCTION is_fine(d) RETURNS bool RETURN true;
CREATE FUNCTION made() RETURNS d LANGUAGE plpgsql AS 'BEGIN RETURN 1; END';
ALTER DOMAIN d SET DEFAULT made();
ALTER DOMAIN d ADD CONSTRAINT fine CHECK (is_fine(VALUE));
SHOW CREATE DATABASE;
---
notice: 00000 drop cascades to 2 other objects
DETAIL:  drop cascades to function by_column()
drop cascades to function by_name()
DROP TABLE
CREATE DOMAIN
CREATE FUNCTION
CREATE FUNCTION
ALTER DOMAIN
ALTER DOMAIN
object_type | schema_name | object_name | create_statement
setting | public | NULL | SET check_function_bodies = off
type | public | d | CREATE DOMAIN public.d AS integer CONSTRAINT d_check CHECK (VALUE > 0)
routine | public | is_fine | CREATE FUNCTION public.is_fine(public.d)
 RETURNS boolean
 LANGUAGE sql
RETURN true
routine | public | made | CREATE FUNCTION public.made()
 RETURNS public.d
 LANGUAGE plpgsql
AS $function$BEGIN RETURN 1; END$function$
type | public | d | ALTER DOMAIN public.d ADD CONSTRAINT fine CHECK (public.is_fine(VALUE))
type | public | d | ALTER DOMAIN public.d SET DEFAULT public.made()
SHOW

SELECT 1::d;
---
54001 stack depth limit exceeded
detail: A constraint of domain d uses that domain.
