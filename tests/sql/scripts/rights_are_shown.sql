# Rights as pg_catalog, information_schema and has_…_privilege() show them; expected values are those of PostgreSQL 15.

CREATE ROLE bob LOGIN;
---
warning: 00000 this is the first role: from now on, users without a role cannot connect or run statements. Create one for each
CREATE ROLE

CREATE ROLE "Ann B" ROLE bob;
---
CREATE ROLE

CREATE TABLE people (id INT PRIMARY KEY, name TEXT, salary INT);
---
CREATE TABLE

CREATE TABLE plain (id INT PRIMARY KEY);
---
CREATE TABLE

CREATE SEQUENCE sq;
---
CREATE SEQUENCE

GRANT SELECT(id,name), INSERT, UPDATE ON people TO bob;
---
GRANT

GRANT SELECT, DELETE ON people TO "Ann B" WITH GRANT OPTION;
---
GRANT

GRANT SELECT ON people TO PUBLIC;
---
GRANT

GRANT USAGE ON SEQUENCE sq TO bob;
---
GRANT

CREATE SCHEMA app;
---
CREATE SCHEMA

GRANT USAGE ON SCHEMA app TO bob;
---
GRANT

ALTER DEFAULT PRIVILEGES IN SCHEMA app GRANT SELECT ON TABLES TO bob;
---
ALTER DEFAULT PRIVILEGES

ALTER DEFAULT PRIVILEGES GRANT INSERT ON TABLES TO bob;
---
ALTER DEFAULT PRIVILEGES

SELECT relname, relacl::text[] FROM pg_class WHERE relname IN ('people','plain','sq') ORDER BY 1;
---
relname | relacl
people | {root=arwdDxt/root,=r/root,bob=aw/root,"\"Ann B\"=r*d*/root"}
plain | NULL
sq | {root=rwU/root,bob=U/root}
SELECT 3

SELECT attname, attacl::text[] FROM pg_attribute WHERE attrelid='people'::regclass AND attnum > 0 ORDER BY attnum;
---
attname | attacl
id | {bob=r/root}
name | {bob=r/root}
salary | NULL
SELECT 3

SELECT nspname, nspacl::text[] FROM pg_namespace WHERE nspname IN ('app') ORDER BY 1;
---
nspname | nspacl
app | {root=UC/root,bob=U/root}
SELECT 1

SELECT defaclobjtype, defaclacl::text[], defaclnamespace::regnamespace FROM pg_default_acl ORDER BY 2;
---
defaclobjtype | defaclacl | defaclnamespace
r | {bob=r/root} | app
r | {root=arwdDxt/root,bob=a/root} | -
SELECT 2

SELECT has_table_privilege('bob','people','SELECT'), has_table_privilege('bob','people','TRUNCATE'), has_table_privilege('people','INSERT'), has_table_privilege('bob','people','DELETE WITH GRANT OPTION'), has_table_privilege('bob','plain','SELECT, INSERT'), has_any_column_privilege('bob','plain','SELECT');
---
has_table_privilege | has_table_privilege | has_table_privilege | has_table_privilege | has_table_privilege | has_any_column_privilege
t | f | t | t | f | f
SELECT 1

SELECT has_column_privilege('bob','people','salary','UPDATE'), has_column_privilege('bob','plain','id','SELECT'),has_column_privilege('bob','plain',1::smallint,'SELECT');
---
has_column_privilege | has_column_privilege | has_column_privilege
t | f | f
SELECT 1

SELECT has_column_privilege('bob','people','nope','UPDATE');
---
42703 column "nope" of relation "people" does not exist

SELECT has_table_privilege('bob','people','FOO');
---
22023 unrecognized privilege type: "FOO"

SELECT has_table_privilege('nobody','people','SELECT');
---
42704 role "nobody" does not exist

SELECT has_table_privilege('bob','nope','SELECT');
---
42P01 relation "nope" does not exist

SELECT has_schema_privilege('bob','app','USAGE'), has_schema_privilege('bob','app','CREATE'), has_schema_privilege('bob','public','USAGE'), has_schema_privilege('bob','pg_catalog','USAGE');
---
has_schema_privilege | has_schema_privilege | has_schema_privilege | has_schema_privilege
t | f | t | t
SELECT 1

SELECT has_database_privilege('bob',current_database(),'CONNECT'), has_database_privilege('bob',current_database(),'CREATE'), has_database_privilege('bob',current_database(),'TEMP');
---
has_database_privilege | has_database_privilege | has_database_privilege
t | f | t
SELECT 1

SELECT has_sequence_privilege('bob','sq','USAGE'), has_sequence_privilege('bob','sq','SELECT');
---
has_sequence_privilege | has_sequence_privilege
t | f
SELECT 1

SELECT pg_has_role('bob','Ann B','MEMBER'), pg_has_role('Ann B','bob','USAGE'), pg_has_role('bob', 'USAGE');
---
pg_has_role | pg_has_role | pg_has_role
t | f | t
SELECT 1

SELECT has_table_privilege('public','people','SELECT'), has_table_privilege('public','people','INSERT');
---
has_table_privilege | has_table_privilege
t | f
SELECT 1

SELECT has_function_privilege('bob','lower(text)','EXECUTE'), has_table_privilege('bob','pg_class','SELECT'), has_table_privilege('bob','pg_class','INSERT');
---
has_function_privilege | has_table_privilege | has_table_privilege
t | t | f
SELECT 1

SELECT has_table_privilege(0::oid, 'SELECT');
---
has_table_privilege
NULL
SELECT 1

SELECT grantee, privilege_type, is_grantable FROM information_schema.table_privileges WHERE table_name = 'people' ORDER BY 1,2;
---
grantee | privilege_type | is_grantable
Ann B | DELETE | YES
Ann B | SELECT | YES
PUBLIC | SELECT | NO
bob | INSERT | NO
bob | UPDATE | NO
root | DELETE | YES
root | INSERT | YES
root | REFERENCES | YES
root | SELECT | YES
root | TRIGGER | YES
root | TRUNCATE | YES
root | UPDATE | YES
SELECT 12

SELECT grantee, column_name, privilege_type, is_grantable FROM information_schema.column_privileges WHERE table_name = 'people' and grantee in ('bob', 'PUBLIC') ORDER BY 1,2,3;
---
grantee | column_name | privilege_type | is_grantable
PUBLIC | id | SELECT | NO
PUBLIC | name | SELECT | NO
PUBLIC | salary | SELECT | NO
bob | id | INSERT | NO
bob | id | SELECT | NO
bob | id | UPDATE | NO
bob | name | INSERT | NO
bob | name | SELECT | NO
bob | name | UPDATE | NO
bob | salary | INSERT | NO
bob | salary | UPDATE | NO
SELECT 11

SELECT grantee, privilege_type FROM information_schema.role_table_grants WHERE table_name = 'people' ORDER BY 1,2;
---
grantee | privilege_type
Ann B | DELETE
Ann B | SELECT
PUBLIC | SELECT
bob | INSERT
bob | UPDATE
root | DELETE
root | INSERT
root | REFERENCES
root | SELECT
root | TRIGGER
root | TRUNCATE
root | UPDATE
SELECT 12

SELECT grantee, role_name, is_grantable FROM information_schema.applicable_roles ORDER BY 1, 2;
---
grantee | role_name | is_grantable
bob | Ann B | NO
pg_monitor | pg_read_all_settings | NO
pg_monitor | pg_read_all_stats | NO
pg_monitor | pg_stat_scan_tables | NO
SELECT 4

SET ROLE bob;
---
SET

SELECT table_name FROM information_schema.tables WHERE table_schema NOT IN ('pg_catalog','information_schema') ORDER BY 1;
---
table_name
people
SELECT 1

SELECT grantee, privilege_type, is_grantable FROM information_schema.table_privileges WHERE table_name = 'people' ORDER BY 1,2;
---
grantee | privilege_type | is_grantable
Ann B | DELETE | YES
Ann B | SELECT | YES
PUBLIC | SELECT | NO
bob | INSERT | NO
bob | UPDATE | NO
SELECT 5

SELECT grantee, privilege_type FROM information_schema.role_table_grants WHERE table_name = 'people' ORDER BY 1,2;
---
grantee | privilege_type
Ann B | DELETE
Ann B | SELECT
bob | INSERT
bob | UPDATE
SELECT 4

SELECT role_name FROM information_schema.enabled_roles ORDER BY 1;
---
role_name
Ann B
bob
SELECT 2

SELECT grantee, role_name, is_grantable FROM information_schema.applicable_roles ORDER BY 1, 2;
---
grantee | role_name | is_grantable
bob | Ann B | NO
SELECT 1

RESET ROLE;
---
RESET

SELECT a.privilege_type, a.grantee::regrole::text, a.is_grantable FROM pg_class, aclexplode(relacl) a WHERE relname = 'people' ORDER BY 1, 2;
---
privilege_type | grantee | is_grantable
DELETE | "Ann B" | t
DELETE | root | f
INSERT | bob | f
INSERT | root | f
REFERENCES | root | f
SELECT | "Ann B" | t
SELECT | - | f
SELECT | root | f
TRIGGER | root | f
TRUNCATE | root | f
UPDATE | bob | f
UPDATE | root | f
SELECT 12

SHOW CREATE DATABASE;
---
object_type | schema_name | object_name | create_statement
schema | app | app | CREATE SCHEMA app
sequence | public | sq | CREATE SEQUENCE sq
table | public | people | CREATE TABLE people (
    id integer NOT NULL,
    name text,
    salary integer,
    CONSTRAINT people_pkey PRIMARY KEY (id)
)
table | public | plain | CREATE TABLE plain (
    id integer NOT NULL,
    CONSTRAINT plain_pkey PRIMARY KEY (id)
)
position | public | sq | SELECT setval('sq', 1, false)
rights | app | NULL | GRANT USAGE ON SCHEMA app TO bob
rights | public | NULL | GRANT SELECT ON TABLE people TO PUBLIC
rights | public | NULL | GRANT INSERT, UPDATE ON TABLE people TO bob
rights | public | NULL | GRANT SELECT, DELETE ON TABLE people TO "Ann B" WITH GRANT OPTION
rights | public | NULL | GRANT SELECT (id) ON TABLE people TO bob
rights | public | NULL | GRANT SELECT (name) ON TABLE people TO bob
rights | public | NULL | GRANT USAGE ON SEQUENCE sq TO bob
rights | app | NULL | ALTER DEFAULT PRIVILEGES FOR ROLE root IN SCHEMA app GRANT SELECT ON TABLES TO bob
rights | public | NULL | ALTER DEFAULT PRIVILEGES FOR ROLE root GRANT INSERT ON TABLES TO bob
SHOW
