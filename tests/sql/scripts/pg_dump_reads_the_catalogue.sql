# What pg_dump asks.  tests/differential/test_pg_dump.py runs the program itself.

SELECT typname[0] AS first, typname[1] AS second, typname[9] AS beyond FROM pg_type WHERE typname = '_int4';
---
first | second | beyond
_ | i | 
SELECT 1

SELECT * FROM pg_options_to_table(ARRAY['fillfactor=70', 'a=b=c', 'bare']);
---
option_name | option_value
fillfactor | 70
a | b=c
bare | NULL
SELECT 3

SELECT extname, objid::regnamespace::text FROM pg_depend JOIN pg_extension e ON e.oid = refobjid WHERE classid = 'pg_namespace'::regclass;
---
extname | objid
plpgsql | system
SELECT 1

SELECT nspowner::regrole::text, nspacl, initprivs, obj_description(oid) FROM pg_namespace JOIN pg_init_privs ON objoid = oid WHERE nspname = 'public';
---
nspowner | nspacl | initprivs | obj_description
pg_database_owner | {pg_database_owner=UC/pg_database_owner,=U/pg_database_owner} | {pg_database_owner=UC/pg_database_owner,=U/pg_database_owner} | standard public schema
SELECT 1

# Definitions are those that PostgreSQL takes.

CREATE TABLE t (a int, b int, c text, PRIMARY KEY (a, b DESC) USING HASH) WITH (toast.autovacuum_enabled = off); CREATE INDEX one ON t USING HASH (c) WITH (buckets = 3); CREATE INDEX two ON t USING HASH (c, a); ALTER TABLE t SET (audit = 'read');
---
CREATE TABLE
CREATE INDEX
CREATE INDEX
ALTER TABLE

SELECT indexdef FROM pg_indexes WHERE tablename = 't' UNION ALL SELECT pg_get_constraintdef(oid) FROM pg_constraint ORDER BY 1;
---
indexdef
CREATE INDEX one ON public.t USING hash (c)
CREATE INDEX two ON public.t USING btree (c, a)
CREATE UNIQUE INDEX t_pkey ON public.t USING btree (a, b DESC)
PRIMARY KEY (a, b)
SELECT 4

SELECT c.reloptions, toast.reloptions FROM pg_class c JOIN pg_class toast ON toast.oid = c.reltoastrelid WHERE c.relname = 't';
---
reloptions | reloptions
NULL | {autovacuum_enabled=off}
SELECT 1

# A view must follow the primary key that its GROUP BY needs.

CREATE VIEW needs AS SELECT c FROM t GROUP BY a, b; CREATE VIEW free AS SELECT max(c) FROM t GROUP BY a, b;
---
CREATE VIEW
CREATE VIEW

SELECT ev_class::regclass::text, conname FROM pg_depend JOIN pg_rewrite r ON r.oid = objid JOIN pg_constraint k ON k.oid = refobjid WHERE refclassid = 'pg_constraint'::regclass;
---
ev_class | conname
needs | t_pkey
SELECT 1

# Default privileges are gone with their schema.

CREATE SCHEMA s; ALTER DEFAULT PRIVILEGES IN SCHEMA s GRANT SELECT ON TABLES TO PUBLIC; DROP SCHEMA s; SELECT count(*) FROM pg_default_acl;
---
CREATE SCHEMA
ALTER DEFAULT PRIVILEGES
DROP SCHEMA
count
0
SELECT 1

# Dumps name the options of a database, and the owner of public.

CREATE ROLE ann;
---
warning: 00000 this is the first role: from now on, users without a role cannot connect or run statements. Create one for each
CREATE ROLE

CREATE DATABASE shop WITH TEMPLATE = template0 ENCODING = 'UTF8' LOCALE_PROVIDER = libc LOCALE = 'C.UTF-8' OWNER ann CONNECTION LIMIT -1;
---
CREATE DATABASE

SELECT datdba::regrole::text FROM pg_database WHERE datname = 'shop';
---
datdba
ann
SELECT 1

CREATE DATABASE english LOCALE 'en_US.UTF-8';
---
notice: 00000 locale "en_US.UTF-8" orders text as "en-US" of ICU does, which may differ from the C library, above all for blanks and punctuation
CREATE DATABASE

CREATE DATABASE other TEMPLATE shop CONNECTION LIMIT -5;
---
22023 invalid connection limit: -5

CREATE DATABASE other COLOUR red;
---
42601 option "colour" not recognized

CREATE DATABASE other OWNER nobody;
---
42704 role "nobody" does not exist

ALTER SCHEMA public OWNER TO root; ALTER SCHEMA public OWNER TO pg_database_owner;
---
ALTER SCHEMA
ALTER SCHEMA

ALTER SCHEMA public OWNER TO ann; ALTER SCHEMA public OWNER TO pg_database_owner;
---
ALTER SCHEMA
ALTER SCHEMA

# pg_dumpall copies the verifier of a password.

ALTER ROLE ann LOGIN PASSWORD 'correct horse';
---
ALTER ROLE

SELECT rolname, left(rolpassword, 14) AS verifier, rolpassword = passwd AS same FROM pg_authid JOIN pg_shadow ON usename = rolname ORDER BY 1;
---
rolname | verifier | same
ann | SCRAM-SHA-256$ | t
root | NULL | NULL
SELECT 2

# Snapshots.

BEGIN; SET TRANSACTION SNAPSHOT '00000001-00000002-1';
---
22023 invalid snapshot identifier: "00000001-00000002-1"

ROLLBACK; BEGIN; SELECT pg_export_snapshot() = pg_export_snapshot() AS same;
---
ROLLBACK
BEGIN
same
t
SELECT 1

SET TRANSACTION SNAPSHOT 'x';
---
25001 SET TRANSACTION SNAPSHOT must be called before any query

ROLLBACK; BEGIN; SAVEPOINT s; SELECT pg_export_snapshot();
---
25001 cannot export a snapshot from a subtransaction

ROLLBACK; SET isolation_mode = postgres; BEGIN; SET TRANSACTION SNAPSHOT 'x';
---
0A000 a snapshot-importing transaction must have isolation level SERIALIZABLE or REPEATABLE READ

ROLLBACK;
---
ROLLBACK

# Dumps and migrations name the extensions that dsdb is made of.

CREATE EXTENSION IF NOT EXISTS plpgsql WITH SCHEMA pg_catalog; COMMENT ON EXTENSION plpgsql IS 'PL/pgSQL procedural language'; CREATE EXTENSION plpython3u; DROP EXTENSION IF EXISTS hstore;
---
notice: 42710 extension "plpgsql" already exists, skipping
CREATE EXTENSION
COMMENT
CREATE EXTENSION
notice: 00000 extension "hstore" does not exist, skipping
DROP EXTENSION

CREATE EXTENSION dsdb;
---
42710 extension "dsdb" already exists

DROP EXTENSION plpgsql;
---
0A000 extension "plpgsql" cannot be dropped: each database has it

CREATE EXTENSION IF NOT EXISTS postgis;
---
0A000 extension "postgis" is not available
hint: dsdb has bloom, btree_gin, btree_gist, citext, fuzzystrmatch, hstore, intarray, ltree, pg_cron, pg_stat_statements, pg_trgm, pgcrypto, plpyarrow, plpython3u, tablefunc, unaccent, uuid-ossp, vector.

# PostgreSQL prints joins in parentheses, also those that begin with VALUES.

SELECT * FROM ((VALUES (1)) v (n) LEFT JOIN t ON t.a = v.n);
---
n | a | b | c
1 | NULL | NULL | NULL
SELECT 1

# Comments on the parts of types are listed, and a view can have the rows of a table with a domain.

CREATE TYPE pair AS (n int); CREATE DOMAIN small AS int CONSTRAINT low CHECK (VALUE < 9); COMMENT ON COLUMN pair.n IS 'a field'; COMMENT ON CONSTRAINT low ON DOMAIN small IS 'a bound'; CREATE TABLE u (n small); CREATE VIEW whole AS SELECT u FROM u;
---
CREATE TYPE
CREATE DOMAIN
COMMENT
COMMENT
CREATE TABLE
CREATE VIEW

SELECT classoid::regclass::text, objsubid, description FROM pg_description WHERE description LIKE 'a %' ORDER BY 3;
---
classoid | objsubid | description
pg_constraint | 0 | a bound
pg_class | 1 | a field
SELECT 2

# Views come in PostgreSQL's spelling, and leave in one that it takes.

CREATE FUNCTION total(VARIADIC parts int[]) RETURNS int LANGUAGE sql RETURN parts[1]; CREATE VIEW spelt AS SELECT 'a_' ~~ like_escape('a#_', '#') AS a, 'ab' ~ similar_to_escape('a%') AS b, json_build_array(NULL::unknown) AS c, '{}'::jsonb @? '$.a' AS d, total(VARIADIC parts => '{4}'), n FROM (VALUES (ARRAY[7])) v (items), LATERAL unnest(items) WITH ORDINALITY p (item, n);
---
CREATE FUNCTION
CREATE VIEW

SELECT *, pg_get_viewdef('spelt') FROM spelt;
---
a | b | c | d | total | n | pg_get_viewdef
t | t | [null] | f | 4 | 1 |  SELECT ('a_'::text ~~ like_escape('a#_'::text, '#'::text)) AS a,
    ('ab'::text ~ similar_to_escape('a%'::text)) AS b,
    json_build_array(NULL) AS c,
    ('{}'::jsonb @? '$.a'::jsonpath) AS d,
    total(VARIADIC parts => '{4}'::integer[]) AS total,
    p.n
   FROM ( VALUES (ARRAY[7])) v(items),
    LATERAL unnest(v.items) WITH ORDINALITY p(item, n);
SELECT 1
