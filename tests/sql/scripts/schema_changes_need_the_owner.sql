# Only owners alter relations and types, also by statements that would change nothing.  The outputs are PostgreSQL's.

CREATE ROLE ann;
---
warning: 00000 this is the first role: from now on, users without a role cannot connect or run statements. Create one for each
CREATE ROLE

CREATE SCHEMA hidden;
---
CREATE SCHEMA

GRANT CREATE ON SCHEMA public TO ann;
---
GRANT

CREATE TYPE mood AS ENUM ('sad', 'well');
---
CREATE TYPE

CREATE TABLE t (id INT PRIMARY KEY, m mood, secret INT);
---
CREATE TABLE

CREATE TABLE hidden.mine (id INT CONSTRAINT t_pkey PRIMARY KEY);
---
CREATE TABLE

ALTER TABLE hidden.mine OWNER TO ann;
---
ALTER TABLE

SELECT 'hidden.t_pkey'::regclass::text AS hidden, 'public.t_pkey'::regclass::text AS visible;
---
hidden | visible
hidden.t_pkey | t_pkey
SELECT 1

SET ROLE ann;
---
SET

ALTER TABLE t ALTER secret DROP DEFAULT;
---
42501 must be owner of table t

ALTER TABLE t DROP no_such_column;
---
42501 must be owner of table t

COMMENT ON TABLE t IS NULL;
---
42501 must be owner of table t

DROP INDEX t_pkey;
---
42501 must be owner of table t

ALTER TYPE mood RENAME VALUE 'sad' TO 'great';
---
42501 must be owner of type mood

DROP TYPE mood;
---
42501 must be owner of type mood

# Without USAGE on its schema even the owner cannot name a table, and the search path skips the schema.

DROP TABLE hidden.mine;
---
42501 permission denied for schema hidden

SET search_path = hidden, public;
---
SET

CREATE TABLE mine (id INT);
---
CREATE TABLE

SELECT current_schemas(false)::text AS schemas, count(*) FROM mine;
---
schemas | count
{public} | 0
SELECT 1

# Nothing moves into a schema without CREATE.

ALTER TABLE mine SET SCHEMA hidden;
---
42501 permission denied for schema hidden

CREATE TYPE level AS ENUM ('low');
---
CREATE TYPE

ALTER TYPE level ADD VALUE 'high';
---
ALTER TYPE

ALTER TYPE level SET SCHEMA hidden;
---
42501 permission denied for schema hidden

ALTER TYPE level RENAME TO level;
---
42710 type "level" already exists

RESET ROLE;
---
RESET

SELECT typname, pg_get_userbyid(typowner) AS owner FROM pg_type WHERE typtype = 'e' ORDER BY 1;
---
typname | owner
level | ann
mood | root
SELECT 2

ALTER TYPE level SET SCHEMA hidden;
---
ALTER TYPE

REASSIGN OWNED BY ann TO root;
---
REASSIGN OWNED

ALTER TYPE public.mood OWNER TO ann;
---
ALTER TYPE

REVOKE ALL ON SCHEMA public FROM ann;
---
REVOKE

DROP ROLE ann;
---
2BP01 role "ann" cannot be dropped because some objects depend on it
detail: owner of type mood in database defaultdb
hint: REASSIGN OWNED BY and DROP OWNED BY "ann" remove the dependencies, in each database.

# A sequence has the owner of its table.

CREATE SEQUENCE public.s OWNED BY t.id;
---
CREATE SEQUENCE

ALTER SEQUENCE s OWNER TO ann;
---
0A000 cannot change owner of sequence "s"
hint: It has the owner of its table.

# A policy depends on its columns.

CREATE POLICY p ON t USING (secret > 0);
---
CREATE POLICY

ALTER TABLE t DROP secret;
---
2BP01 cannot drop column secret of table t because other objects depend on it
detail: policy p on table t depends on column secret of table t
hint: Use DROP ... CASCADE to drop the dependent objects too.

ALTER TABLE t DROP secret CASCADE;
---
notice: 00000 drop cascades to policy p on table t
ALTER TABLE

SELECT count(*) FROM pg_policies;
---
count
0
SELECT 1

ALTER TABLE t DROP m;
---
ALTER TABLE

DROP OWNED BY ann;
---
DROP OWNED

SELECT typname, pg_get_userbyid(typowner) AS owner FROM pg_type WHERE typtype = 'e' ORDER BY 1;
---
typname | owner
level | root
SELECT 1

SET default_transaction_read_only = on;
---
SET

ALTER TYPE level ADD VALUE 'middle';
---
25006 cannot execute ALTER TYPE in a read-only transaction
