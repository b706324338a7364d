# Test suites reset a database by dropping schema public.  What is in it goes, and so does what depends on that.
CREATE ROLE ann; CREATE ROLE bob; CREATE SCHEMA app; CREATE EXTENSION citext; CREATE EXTENSION pgcrypto SCHEMA pg_catalog;
CREATE TYPE mood AS ENUM ('sad'); CREATE TYPE pair AS (a int); CREATE DOMAIN age AS int; CREATE SEQUENCE numbers;
CREATE TABLE t (id serial PRIMARY KEY, m mood, c citext); CREATE VIEW app.v AS TABLE t; CREATE TABLE app.kept (id int, m mood);
CREATE FUNCTION f() RETURNS int RETURN 1; ALTER DEFAULT PRIVILEGES IN SCHEMA public GRANT SELECT ON TABLES TO bob;
---
warning: 00000 this is the first role: from now on, users without a role cannot connect or run statements. Create one for each
CREATE ROLE
CREATE ROLE
CREATE SCHEMA
CREATE EXTENSION
CREATE EXTENSION
CREATE TYPE
CREATE TYPE
CREATE DOMAIN
CREATE SEQUENCE
CREATE TABLE
CREATE VIEW
CREATE TABLE
CREATE FUNCTION
ALTER DEFAULT PRIVILEGES

SELECT current_schema, count(*) FROM t;
---
current_schema | count
public | 0
SELECT 1

DROP SCHEMA public;
---
2BP01 cannot drop schema public because other objects depend on it
detail: extension citext depends on schema public
type mood depends on schema public
column m of table app.kept depends on type mood
type pair depends on schema public
type age depends on schema public
sequence numbers depends on schema public
table t depends on schema public
view app.v depends on table t
function f() depends on schema public
hint: Use DROP ... CASCADE to drop the dependent objects too.

SET ROLE ann; DROP SCHEMA public CASCADE;
---
42501 must be owner of schema public

RESET ROLE; BEGIN; DROP SCHEMA public CASCADE; CREATE SCHEMA public; CREATE TABLE t (other text); ROLLBACK; TABLE t;
---
RESET
BEGIN
notice: 00000 drop cascades to 9 other objects
DETAIL:  drop cascades to extension citext
drop cascades to type mood
drop cascades to column m of table app.kept
drop cascades to type pair
drop cascades to type age
drop cascades to sequence numbers
drop cascades to table t
drop cascades to view app.v
drop cascades to function f()
DROP SCHEMA
CREATE SCHEMA
CREATE TABLE
ROLLBACK
id | m | c
SELECT 0

DROP SCHEMA public CASCADE;
---
notice: 00000 drop cascades to 9 other objects
DETAIL:  drop cascades to extension citext
drop cascades to type mood
drop cascades to column m of table app.kept
drop cascades to type pair
drop cascades to type age
drop cascades to sequence numbers
drop cascades to table t
drop cascades to view app.v
drop cascades to function f()
DROP SCHEMA

# It is absent.
SELECT current_schema, count(*) FROM t;
---
42P01 relation "t" does not exist

SELECT current_schema, current_schemas(false), to_regnamespace('public'), has_schema_privilege(2200::oid, 'usage'), (SELECT count(*) FROM pg_namespace WHERE nspname = 'public') + (SELECT count(*) FROM information_schema.schemata WHERE schema_name = 'public') + (SELECT count(*) FROM pg_default_acl) + (SELECT count(*) FROM pg_description WHERE objoid = 2200) AS rows;
---
current_schema | current_schemas | to_regnamespace | has_schema_privilege | rows
NULL | {} | NULL | NULL | 0
SELECT 1

SHOW SCHEMAS; SHOW CREATE DATABASE;
---
schema_name
app
system
SHOW
object_type | schema_name | object_name | create_statement
schema | app | app | CREATE SCHEMA app
extension | public | pgcrypto | CREATE EXTENSION IF NOT EXISTS pgcrypto SCHEMA pg_catalog
table | app | kept | CREATE TABLE app.kept (
    id integer
)
SHOW

CREATE TABLE t (id int);
---
3F000 no schema has been selected to create in
hint: Set search_path, or name a schema.

CREATE TABLE public.t AS SELECT 1 AS id;
---
3F000 schema "public" does not exist

CREATE TYPE mood AS ENUM ();
---
3F000 no schema has been selected to create in
hint: Set search_path, or name a schema.

CREATE FUNCTION public.f() RETURNS int RETURN 1;
---
3F000 schema "public" does not exist

CREATE EXTENSION hstore;
---
3F000 no schema has been selected to create in
hint: Set search_path, or name a schema.

ALTER TABLE app.kept SET SCHEMA public;
---
3F000 schema "public" does not exist

GRANT ALL ON SCHEMA public TO ann;
---
3F000 schema "public" does not exist

ALTER SCHEMA app RENAME TO public;
---
0A000 a schema cannot be renamed to "public"
hint: Create the other schema, and move the objects with ALTER ... SET SCHEMA.

DROP SCHEMA IF EXISTS public CASCADE;
---
notice: 00000 schema "public" does not exist, skipping
DROP SCHEMA

# The new one belongs to its creator, and has neither grants nor a comment.
SET ROLE ann; CREATE SCHEMA public;
---
42501 permission denied for database defaultdb

RESET ROLE; GRANT CREATE ON DATABASE defaultdb TO ann; SET ROLE ann; CREATE SCHEMA public; CREATE TABLE t (id int); RESET ROLE;
---
RESET
GRANT
SET
CREATE SCHEMA
CREATE TABLE
RESET

SELECT nspowner::regrole, nspacl, obj_description(oid, 'pg_namespace'), has_schema_privilege('bob', 'public', 'usage'), current_schema FROM pg_namespace WHERE nspname = 'public';
---
nspowner | nspacl | obj_description | has_schema_privilege | current_schema
ann | NULL | NULL | f | public
SELECT 1

SET ROLE ann; GRANT ALL ON SCHEMA public TO bob; COMMENT ON SCHEMA public IS 'again'; SET ROLE bob; CREATE TABLE u (id int); CREATE TYPE mood AS ENUM (); SET ROLE ann; DROP TABLE u; DROP TYPE mood;
---
SET
GRANT
COMMENT
SET
CREATE TABLE
CREATE TYPE
SET
DROP TABLE
DROP TYPE

ALTER SCHEMA public OWNER TO pg_database_owner;
---
42501 must be owner of database defaultdb

RESET ROLE; DROP TABLE t; DROP SCHEMA app CASCADE; SHOW CREATE DATABASE;
---
RESET
DROP TABLE
notice: 00000 drop cascades to table app.kept
DROP SCHEMA
object_type | schema_name | object_name | create_statement
extension | public | pgcrypto | CREATE EXTENSION IF NOT EXISTS pgcrypto SCHEMA pg_catalog
comment | public | public | COMMENT ON SCHEMA public IS 'again'
rights | public | NULL | ALTER SCHEMA public OWNER TO ann
rights | public | NULL | REVOKE ALL ON SCHEMA public FROM PUBLIC
rights | public | NULL | GRANT USAGE, CREATE ON SCHEMA public TO bob
SHOW

DROP ROLE ann;
---
2BP01 role "ann" cannot be dropped because some objects depend on it
detail: privileges for database defaultdb
owner of schema public in database defaultdb
hint: REASSIGN OWNED BY and DROP OWNED BY "ann" remove the dependencies, in each database.

REASSIGN OWNED BY ann TO bob; SELECT schema_owner FROM information_schema.schemata WHERE schema_name = 'public';
---
REASSIGN OWNED
schema_owner
bob
SELECT 1

ALTER SCHEMA public OWNER TO pg_database_owner; SELECT schema_owner FROM information_schema.schemata WHERE schema_name = 'public';
---
ALTER SCHEMA
schema_owner
pg_database_owner
SELECT 1

BEGIN; DROP SCHEMA public CASCADE; CREATE SCHEMA public AUTHORIZATION pg_database_owner; GRANT USAGE ON SCHEMA public TO PUBLIC; CREATE TABLE t (id int); INSERT INTO t VALUES (1); COMMIT; TABLE t;
---
BEGIN
DROP SCHEMA
CREATE SCHEMA
GRANT
CREATE TABLE
INSERT 0 1
COMMIT
id
1
SELECT 1

SELECT nspowner::regrole, nspacl FROM pg_namespace WHERE nspname = 'public';
---
nspowner | nspacl
pg_database_owner | {pg_database_owner=UC/pg_database_owner,=U/pg_database_owner}
SELECT 1
