# IF NOT EXISTS skips an object only for a user who could create it.  The errors are PostgreSQL's.

CREATE ROLE ann;
CREATE SCHEMA s;
CREATE TABLE t (a INT, b INT) PARTITION BY LIST (a);
CREATE TABLE part PARTITION OF t DEFAULT;
CREATE SEQUENCE q;
CREATE COLLATION c FROM "C";
CREATE STATISTICS st ON a, b FROM t;
ALTER TABLE t OWNER TO ann;
SET ROLE ann;
---
warning: 00000 this is the first role: from now on, users without a role cannot connect or run statements. Create one for each
CREATE ROLE
CREATE SCHEMA
CREATE TABLE
CREATE TABLE
CREATE SEQUENCE
CREATE COLLATION
CREATE STATISTICS
ALTER TABLE
SET

CREATE SCHEMA IF NOT EXISTS s;
---
42501 permission denied for database defaultdb

CREATE TABLE IF NOT EXISTS t (a INT);
---
42501 permission denied for schema public

CREATE TABLE IF NOT EXISTS t (a no_such_type);
---
42501 permission denied for schema public

CREATE TABLE IF NOT EXISTS part PARTITION OF t DEFAULT;
---
42501 permission denied for schema public

CREATE SEQUENCE IF NOT EXISTS q;
---
42501 permission denied for schema public

CREATE COLLATION IF NOT EXISTS c FROM "C";
---
42501 permission denied for schema public

CREATE STATISTICS IF NOT EXISTS st ON a, b FROM t;
---
42501 permission denied for schema public

# CREATE TABLE AS looks for the name first.  Temporary tables need no privilege on a schema.
CREATE TABLE IF NOT EXISTS t AS SELECT 1;
CREATE TEMP TABLE scratch (a INT);
CREATE TEMP TABLE IF NOT EXISTS scratch (a INT);
---
notice: 42P07 relation "t" already exists, skipping
CREATE TABLE AS
CREATE TABLE
notice: 42P07 relation "scratch" already exists, skipping
CREATE TABLE

RESET ROLE;
GRANT CREATE ON SCHEMA public TO ann;
SET ROLE ann;
CREATE TABLE IF NOT EXISTS t (a INT);
CREATE COLLATION IF NOT EXISTS c FROM "C";
---
RESET
GRANT
SET
notice: 42P07 relation "t" already exists, skipping
CREATE TABLE
notice: 42710 collation "c" already exists, skipping
CREATE COLLATION
