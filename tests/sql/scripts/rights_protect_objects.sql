# Rights as in PostgreSQL 15.  SET ROLE takes over the rights of another role.

CREATE ROLE ann LOGIN;
---
warning: 00000 this is the first role: from now on, users without a role cannot connect or run statements. Create one for each
CREATE ROLE

CREATE ROLE bob LOGIN;
---
CREATE ROLE

CREATE ROLE readers ROLE bob;
---
CREATE ROLE

CREATE SCHEMA app;
---
CREATE SCHEMA

CREATE TABLE app.people (id INT PRIMARY KEY, name TEXT, salary INT);
---
CREATE TABLE

INSERT INTO app.people VALUES (1, 'Ada', 10), (2, 'Bo', 20);
---
INSERT 0 2

CREATE VIEW app.names AS SELECT id, name FROM app.people;
---
CREATE VIEW

SET ROLE bob;
---
SET

SELECT current_user, session_user;
---
current_user | session_user
bob | root
SELECT 1

SELECT * FROM app.people;
---
42501 permission denied for schema app

CREATE TABLE mine (a INT);
---
42501 permission denied for schema public

RESET ROLE;
---
RESET

GRANT USAGE ON SCHEMA app TO readers;
---
GRANT

GRANT SELECT (id, name) ON app.people TO readers;
---
GRANT

GRANT SELECT ON app.names TO ann;
---
GRANT

SET ROLE bob;
---
SET

# One row by its key, and queries, with and without the column that bob may not read.

SELECT id, name FROM app.people WHERE id = 1;
---
id | name
1 | Ada
SELECT 1

SELECT salary FROM app.people WHERE id = 1;
---
42501 permission denied for table people

SELECT name FROM app.people WHERE salary > 15;
---
42501 permission denied for table people

SELECT count(*) FROM app.people;
---
count
2
SELECT 1

SELECT * FROM app.people;
---
42501 permission denied for table people

SELECT p.name FROM app.people p JOIN app.people q ON p.id = q.id WHERE q.salary = 10;
---
42501 permission denied for table people

SELECT * FROM app.names;
---
42501 permission denied for view names

INSERT INTO app.people VALUES (3, 'Cy', 30);
---
42501 permission denied for table people

UPDATE app.people SET name = 'x' WHERE id = 1;
---
42501 permission denied for table people

DELETE FROM app.people;
---
42501 permission denied for table people

TRUNCATE app.people;
---
42501 permission denied for table people

DROP TABLE app.people;
---
42501 must be owner of table people

ALTER TABLE app.people ADD COLUMN b INT;
---
42501 must be owner of table people

CREATE INDEX ON app.people (name);
---
42501 must be owner of table people

GRANT SELECT ON app.people TO bob;
---
42501 permission denied for table people

RESET ROLE;
---
RESET

GRANT UPDATE (name), DELETE ON app.people TO readers WITH GRANT OPTION;
---
GRANT

SET ROLE bob;
---
SET

UPDATE app.people SET name = 'Eve' WHERE id = 1 RETURNING id, name;
---
id | name
1 | Eve
UPDATE 1

UPDATE app.people SET salary = 1 WHERE id = 1;
---
42501 permission denied for table people

UPDATE app.people SET name = 'Eve' WHERE salary = 20;
---
42501 permission denied for table people

UPDATE app.people SET name = 'Eve' RETURNING *;
---
42501 permission denied for table people

DELETE FROM app.people WHERE id = 2;
---
DELETE 1

GRANT DELETE ON app.people TO ann;
---
GRANT

GRANT DELETE, TRUNCATE ON app.people TO ann;
---
warning: 01007 not all privileges were granted for "people"
GRANT

RESET ROLE;
---
RESET

# A view reads its tables with the rights of its owner.

SET ROLE ann;
---
SET

SELECT * FROM app.names;
---
42501 permission denied for schema app

RESET ROLE;
---
RESET

GRANT USAGE ON SCHEMA app TO ann;
---
GRANT

SET ROLE ann;
---
SET

SELECT * FROM app.names;
---
id | name
1 | Eve
SELECT 1

SELECT id FROM app.people;
---
42501 permission denied for table people

CREATE TABLE app.hers (a INT);
---
42501 permission denied for schema app

RESET ROLE;
---
RESET

GRANT CREATE ON SCHEMA app TO ann;
---
GRANT

SET ROLE ann;
---
SET

CREATE TABLE app.hers (a SERIAL PRIMARY KEY, b INT);
---
CREATE TABLE

INSERT INTO app.hers (b) VALUES (1);
---
INSERT 0 1

SELECT relname, relowner::regrole FROM pg_class WHERE relname LIKE 'hers%' ORDER BY 1;
---
relname | relowner
hers | ann
hers_a_seq | ann
hers_pkey | ann
SELECT 3

CREATE VIEW app.spying AS SELECT salary FROM app.people;
---
42501 permission denied for table people

CREATE TABLE app.child (id INT REFERENCES app.people (id));
---
42501 permission denied for table people

SET ROLE bob;
---
SET

RESET ROLE;
---
RESET

SET ROLE bob;
---
SET

DROP TABLE app.hers;
---
42501 must be owner of table hers

RESET ROLE;
---
RESET

REVOKE DELETE, UPDATE (name) ON app.people FROM readers CASCADE;
---
REVOKE

SET ROLE bob;
---
SET

DELETE FROM app.people;
---
42501 permission denied for table people

RESET ROLE;
---
RESET

DROP ROLE ann;
---
2BP01 role "ann" cannot be dropped because some objects depend on it
detail: privileges for schema app in database defaultdb
owner of table app.hers in database defaultdb
privileges for view app.names in database defaultdb
owner of sequence app.hers_a_seq in database defaultdb
hint: REASSIGN OWNED BY and DROP OWNED BY "ann" remove the dependencies, in each database.

ALTER TABLE app.hers OWNER TO bob;
---
ALTER TABLE

REASSIGN OWNED BY ann TO bob;
---
REASSIGN OWNED

DROP OWNED BY ann;
---
DROP OWNED

DROP ROLE ann;
---
DROP ROLE

DROP OWNED BY readers, bob;
---
DROP OWNED

DROP ROLE readers, bob;
---
DROP ROLE

# Rights on objects that will be created.

CREATE ROLE cy;
---
CREATE ROLE

ALTER DEFAULT PRIVILEGES IN SCHEMA public GRANT SELECT, INSERT ON TABLES TO cy;
---
ALTER DEFAULT PRIVILEGES

CREATE TABLE later (a INT);
---
CREATE TABLE

CREATE VIEW later_view AS SELECT * FROM later;
---
CREATE VIEW

CREATE MATERIALIZED VIEW later_rows AS SELECT * FROM later;
---
SELECT 0

SET ROLE cy;
---
SET

INSERT INTO later VALUES (1);
---
INSERT 0 1

SELECT (SELECT count(*) FROM later_view), (SELECT count(*) FROM later_rows);
---
count | count
1 | 0
SELECT 1

DELETE FROM later;
---
42501 permission denied for table later

RESET ROLE;
---
RESET

REVOKE USAGE ON SCHEMA public FROM PUBLIC;
---
REVOKE

SET ROLE cy;
---
SET

SELECT * FROM public.later;
---
42501 permission denied for schema public

SELECT 1;
---
?column?
1
SELECT 1

ALTER CLUSTER CONFIGURE PLACEMENT DEFAULT;
---
42501 permission denied to configure the cluster
hint: It takes a superuser.

SET CLUSTER SETTING version_age = '1h';
---
42501 permission denied to administer the cluster
hint: It takes a superuser.

CREATE ROLE mine;
---
42501 permission denied to create role
hint: It needs the attribute CREATEROLE.

CREATE DATABASE mine;
---
42501 permission denied to create database

RESET ROLE;
---
RESET

GRANT USAGE ON SCHEMA public TO PUBLIC;
---
GRANT

REVOKE CONNECT ON DATABASE defaultdb FROM PUBLIC;
---
REVOKE

SET ROLE cy;
---
SET

SELECT 1;
---
?column?
1
SELECT 1

RESET ROLE;
---
RESET

# Every role may use all functions and types.  Only what is true already can be granted or revoked.

GRANT EXECUTE ON FUNCTION lower(text), pg_catalog.upper TO cy;
---
GRANT

GRANT ALL ON ALL FUNCTIONS IN SCHEMA public TO cy;
---
GRANT

REVOKE EXECUTE ON ALL FUNCTIONS IN SCHEMA public FROM PUBLIC;
---
REVOKE

ALTER DEFAULT PRIVILEGES IN SCHEMA public GRANT EXECUTE ON FUNCTIONS TO cy;
---
ALTER DEFAULT PRIVILEGES

ALTER DEFAULT PRIVILEGES REVOKE EXECUTE ON FUNCTIONS FROM PUBLIC;
---
ALTER DEFAULT PRIVILEGES

REVOKE ALL ON FUNCTION lower(text) FROM PUBLIC;
---
0A000 rights on built-in functions cannot be revoked from PUBLIC
hint: Every role may use all of them.

GRANT EXECUTE ON FUNCTION missing(int) TO cy;
---
42883 function missing(integer) does not exist

GRANT EXECUTE ON FUNCTION lower TO nobody;
---
42704 role "nobody" does not exist

GRANT SELECT ON FUNCTION lower TO cy;
---
0LP01 invalid privilege type SELECT for function

CREATE SEQUENCE plain; CREATE TABLE rows_too (id INT);
---
CREATE SEQUENCE
CREATE TABLE

GRANT USAGE ON plain TO cy;
---
GRANT

GRANT ALL ON plain, rows_too TO cy;
---
GRANT

SELECT relname, relacl FROM pg_class WHERE relname IN ('plain', 'rows_too') ORDER BY 1;
---
relname | relacl
plain | {root=rwU/root,cy=rwU/root}
rows_too | {root=arwdDxt/root,cy=arwdDxt/root}
SELECT 2

GRANT INSERT ON plain TO cy;
---
0LP01 invalid privilege type INSERT for sequence

GRANT USAGE ON rows_too TO cy;
---
0LP01 invalid privilege type USAGE for table

REVOKE ALL ON plain, rows_too FROM cy;
---
REVOKE

DROP SEQUENCE plain; DROP TABLE rows_too;
---
DROP SEQUENCE
DROP TABLE

GRANT EXECUTE ON TABLE people TO cy;
---
0LP01 invalid privilege type EXECUTE for relation

GRANT DELETE (id) ON people TO cy;
---
0LP01 invalid privilege type DELETE for column

GRANT SELCT ON people TO cy;
---
42601 unrecognized privilege type "selct"

REVOKE EXECUTE ON FUNCTION lower(text) FROM cy;
---
REVOKE

SET ROLE cy;
---
SET

GRANT EXECUTE ON FUNCTION lower TO cy;
---
warning: 01007 no privileges were granted for "lower"
GRANT

REVOKE ALL ON FUNCTION lower FROM PUBLIC;
---
warning: 01006 no privileges could be revoked for "lower"
REVOKE

RESET ROLE;
---
RESET

REVOKE ALL ON TYPE int FROM PUBLIC;
---
0A000 rights on built-in types cannot be revoked from PUBLIC
hint: Every role may use all of them.

GRANT USAGE ON TYPE int TO cy;
---
GRANT

SELECT has_function_privilege('cy', 'lower(text)', 'EXECUTE');
---
has_function_privilege
t
SELECT 1

# DROP OWNED also takes the rights on objects that will be created.

ALTER DEFAULT PRIVILEGES GRANT SELECT ON TABLES TO cy;
---
ALTER DEFAULT PRIVILEGES

DROP OWNED BY cy;
---
DROP OWNED

CREATE TABLE much_later (a INT);
---
CREATE TABLE

GRANT USAGE ON SCHEMA public TO cy;
---
GRANT

SET ROLE cy;
---
SET

SELECT * FROM much_later;
---
42501 permission denied for table much_later

# Rights that a role has passed on.

RESET ROLE;
---
RESET

CREATE ROLE ann;
---
CREATE ROLE

CREATE ROLE bob;
---
CREATE ROLE

CREATE TABLE passed (a INT, b INT);
---
CREATE TABLE

GRANT SELECT, UPDATE (b) ON passed TO ann WITH GRANT OPTION;
---
GRANT

SET ROLE ann;
---
SET

GRANT SELECT, UPDATE (b) ON passed TO bob WITH GRANT OPTION;
---
GRANT

GRANT INSERT ON passed TO cy;
---
warning: 01007 no privileges were granted for "passed"
GRANT

GRANT SELECT ON passed TO cy GRANTED BY bob;
---
0A000 grantor must be current user

SET ROLE bob;
---
SET

GRANT SELECT ON passed TO cy, ann WITH GRANT OPTION;
---
GRANT

REVOKE UPDATE (b) ON passed FROM ann;
---
REVOKE

RESET ROLE;
---
RESET

SELECT relacl::text[], (SELECT attacl::text[] FROM pg_attribute WHERE attrelid = c.oid AND attname = 'b') FROM pg_class c WHERE relname = 'passed';
---
relacl | attacl
{root=arwdDxt/root,ann=r*/root,bob=r*/ann,cy=r*/bob,ann=r*/bob} | {ann=w*/root,bob=w*/ann}
SELECT 1

REVOKE SELECT ON passed FROM ann;
---
2BP01 dependent privileges exist
hint: Use CASCADE to revoke them too.

REVOKE GRANT OPTION FOR SELECT ON passed FROM ann CASCADE;
---
REVOKE

SELECT grantor, grantee, privilege_type FROM information_schema.table_privileges WHERE table_name = 'passed' AND grantee <> 'root';
---
grantor | grantee | privilege_type
root | ann | SELECT
SELECT 1

DROP OWNED BY ann;
---
DROP OWNED

SELECT relacl::text[], (SELECT attacl::text[] FROM pg_attribute WHERE attrelid = c.oid AND attname = 'b') FROM pg_class c WHERE relname = 'passed';
---
relacl | attacl
NULL | NULL
SELECT 1

DROP ROLE ann, bob;
---
DROP ROLE
