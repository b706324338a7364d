# What PostgreSQL 16 to 18 do otherwise than 15.
# PostgreSQL differs: it lacks this setting.
SET postgres_version = 18;
---
SET

SELECT j::int, j::numeric, 'null'::jsonb::bool FROM (VALUES ('null'::jsonb), ('2')) v (j);
---
j | j | bool
NULL | NULL | NULL
2 | 2 | NULL
SELECT 2

SELECT '"null"'::jsonb::int;
---
22023 cannot cast jsonb string to type integer

# A bound cursor gets a new name at each OPEN, so its function can call itself.
CREATE FUNCTION deep(n int) RETURNS int LANGUAGE plpgsql AS $$ DECLARE c CURSOR FOR SELECT n AS m; BEGIN FOR r IN c LOOP IF n > 0 THEN n := r.m + deep(n - 1); END IF; END LOOP; RETURN n; END $$;
---
CREATE FUNCTION

SELECT deep(3);
---
deep
6
SELECT 1

# A child may enforce a CHECK that its parent does not.
CREATE TABLE parent (a int CONSTRAINT positive CHECK (a > 0) NOT ENFORCED) WITH (autovacuum_vacuum_max_threshold = 9, vacuum_max_eager_freeze_failure_rate = 0.1);
---
CREATE TABLE

CREATE TABLE child (CONSTRAINT positive CHECK (a > 0)) INHERITS (parent);
---
CREATE TABLE

INSERT INTO child VALUES (0);
---
23514 new row for relation "child" violates check constraint "positive"
detail: Failing row contains (0).

CREATE TABLE late () INHERITS (parent);
---
CREATE TABLE

INSERT INTO late VALUES (0);
---
INSERT 0 1

# PostgreSQL differs: it does not check the rows that the table has.
ALTER TABLE late ADD CONSTRAINT positive CHECK (a > 0);
---
23514 check constraint "positive" of relation "late" is violated by some row

SELECT count(*) FROM pg_constraint WHERE conname = 'positive';
---
count
3
SELECT 1

# CREATEROLE administers the roles that it has created, and no others.
CREATE ROLE maker CREATEROLE;
---
warning: 00000 this is the first role: from now on, users without a role cannot connect or run statements. Create one for each
CREATE ROLE

CREATE ROLE stranger;
---
CREATE ROLE

SET ROLE maker;
---
SET

CREATE ROLE made;
---
CREATE ROLE

ALTER ROLE stranger LOGIN;
---
42501 permission denied to change role "stranger"
hint: It needs CREATEROLE and ADMIN OPTION.

GRANT stranger TO made;
---
42501 must have admin option on role "stranger"

DROP ROLE stranger;
---
42501 permission denied to change role "stranger"
hint: It needs CREATEROLE and ADMIN OPTION.

ALTER ROLE made CREATEDB;
---
42501 only roles with the attribute CREATEDB may give or take it

SELECT admin_option, inherit_option, set_option FROM pg_auth_members WHERE member = 'maker'::regrole;
---
admin_option | inherit_option | set_option
t | f | f
SELECT 1

GRANT made TO maker;
---
GRANT ROLE

SELECT pg_has_role('made', 'USAGE') AS uses, pg_has_role('made', 'SET') AS sets;
---
uses | sets
t | t
SELECT 1

REVOKE made FROM maker;
---
REVOKE ROLE

ALTER ROLE made LOGIN;
---
ALTER ROLE

SET createrole_self_grant = 'inherit';
---
SET

CREATE ROLE used;
---
CREATE ROLE

CREATE ROLE gone;
---
CREATE ROLE

DROP ROLE gone;
---
DROP ROLE

RESET ROLE;
---
RESET

ALTER ROLE made SUPERUSER;
---
ALTER ROLE

GRANT used TO stranger;
---
GRANT ROLE

ALTER ROLE stranger NOINHERIT;
---
ALTER ROLE

SET ROLE maker;
---
SET

SELECT pg_has_role('made', 'USAGE') AS made, pg_has_role('used', 'USAGE') AS used, pg_has_role('stranger', 'used', 'USAGE') AS kept;
---
made | used | kept
f | t | t
SELECT 1

GRANT made TO maker;
---
42501 must have admin option on role "made"

# A deferred trigger runs as the role that has fired it.
RESET ROLE;
---
RESET

GRANT ALL ON child TO maker;
---
GRANT

CREATE FUNCTION who() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN ASSERT current_user = 'maker'; RETURN NULL; END $$;
---
CREATE FUNCTION

CREATE CONSTRAINT TRIGGER who AFTER INSERT ON child INITIALLY DEFERRED FOR EACH ROW EXECUTE FUNCTION who();
---
CREATE TRIGGER

BEGIN;
---
BEGIN

SET ROLE maker;
---
SET

INSERT INTO child VALUES (1);
---
INSERT 0 1

RESET ROLE;
---
RESET

COMMIT;
---
COMMIT

INSERT INTO child VALUES (2);
---
P0004 assertion failed
