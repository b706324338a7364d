# Owners comment on schemas, sequences, types and policies; administrators on roles.

CREATE SCHEMA app;
---
CREATE SCHEMA

CREATE SEQUENCE app.numbers;
---
CREATE SEQUENCE

CREATE TYPE mood AS ENUM ('sad');
---
CREATE TYPE

CREATE TABLE t (id INT PRIMARY KEY, kind INT);
---
CREATE TABLE

CREATE POLICY own ON t USING (true);
---
CREATE POLICY

COMMENT ON SCHEMA app IS 'a schema';
---
COMMENT

COMMENT ON SCHEMA public IS 'for all';
---
COMMENT

COMMENT ON SEQUENCE app.numbers IS 'a sequence';
---
COMMENT

COMMENT ON TYPE mood IS 'a type';
---
COMMENT

COMMENT ON POLICY own ON t IS 'a policy';
---
COMMENT

ALTER TYPE mood RENAME TO humour;
---
ALTER TYPE

ALTER SEQUENCE app.numbers INCREMENT 2;
---
ALTER SEQUENCE

ALTER POLICY own ON t USING (id > 0);
---
ALTER POLICY

SELECT obj_description('app'::regnamespace, 'pg_namespace') AS schema, obj_description('app.numbers'::regclass, 'pg_class') AS sequence, obj_description('humour'::regtype) AS type;
---
schema | sequence | type
a schema | a sequence | a type
SELECT 1

SELECT classoid::regclass::text AS listed_in, description FROM pg_description ORDER BY 2;
---
listed_in | description
pg_extension | PL/pgSQL procedural language
pg_policy | a policy
pg_namespace | a schema
pg_class | a sequence
pg_type | a type
pg_namespace | for all
SELECT 6

COMMENT ON TYPE humour IS NULL;
---
COMMENT

SELECT obj_description('humour'::regtype, 'pg_type') IS NULL AS is_gone;
---
is_gone
t
SELECT 1

COMMENT ON SCHEMA nothing IS 'x';
---
3F000 schema "nothing" does not exist

COMMENT ON SEQUENCE t IS 'x';
---
42809 "t" is not a sequence

COMMENT ON TYPE nothing IS 'x';
---
42704 type "nothing" does not exist

COMMENT ON POLICY nothing ON t IS 'x';
---
42704 policy "nothing" for table "t" does not exist

COMMENT ON DATABASE nothing IS 'x';
---
warning: 3D000 database "nothing" does not exist
COMMENT

COMMENT ON ROLE nothing IS 'x';
---
42704 role "nothing" does not exist

CREATE ROLE ann;
---
warning: 00000 this is the first role: from now on, users without a role cannot connect or run statements. Create one for each
CREATE ROLE

COMMENT ON ROLE ann IS 'a role';
---
COMMENT

SELECT shobj_description(oid, 'pg_authid') AS role FROM pg_roles WHERE rolname = 'ann';
---
role
a role
SELECT 1

SET ROLE ann;
---
SET

COMMENT ON SCHEMA app IS 'a schema';
---
42501 must be owner of schema app

COMMENT ON SCHEMA public IS 'x';
---
42501 must be owner of schema public

COMMENT ON SEQUENCE app.numbers IS 'x';
---
42501 permission denied for schema app

COMMENT ON TYPE humour IS NULL;
---
42501 must be owner of type humour

COMMENT ON POLICY own ON t IS 'x';
---
42501 must be owner of table t

COMMENT ON ROLE ann IS 'x';
---
42501 must have CREATEROLE privilege to comment on it

COMMENT ON DATABASE postgres IS 'x';
---
42501 must be owner of database postgres

RESET ROLE;
---
RESET

DROP ROLE ann;
---
DROP ROLE
