CREATE ROLE ann LOGIN; GRANT CREATE ON SCHEMA public TO ann;
   CREATE VIEW placed AS SELECT relname, spcname FROM pg_class JOIN pg_tablespace s ON s.oid = reltablespace
   WHERE relnamespace = 'public'::regnamespace ORDER BY 1;
---
warning: 00000 this is the first role: from now on, users without a role cannot connect or run statements. Create one for each
CREATE ROLE
GRANT
CREATE VIEW

CREATE TABLESPACE fast LOCATION '/mnt/a' WITH (seq_page_cost = 0.5);
---
notice: 00000 a tablespace has no effect in dsdb: all rows stay in the stores of the nodes
CREATE TABLESPACE

CREATE TABLE t (a int PRIMARY KEY USING INDEX TABLESPACE fast, b int UNIQUE, EXCLUDE (b WITH =) USING INDEX TABLESPACE fast) TABLESPACE fast;
   CREATE INDEX i ON t (b) TABLESPACE fast WHERE b > 0; CREATE MATERIALIZED VIEW m TABLESPACE fast AS TABLE t;
   CREATE TABLE p (a int) PARTITION BY LIST (a) TABLESPACE fast; CREATE TABLE p1 PARTITION OF p DEFAULT;
---
CREATE TABLE
CREATE INDEX
SELECT 0
CREATE TABLE
CREATE TABLE

SET default_tablespace = fast; CREATE TABLE d (a int UNIQUE, b int); ALTER TABLE d ADD PRIMARY KEY (b); RESET default_tablespace; TABLE placed;
---
SET
CREATE TABLE
ALTER TABLE
RESET
relname | spcname
d | fast
d_a_key | fast
d_pkey | fast
i | fast
m | fast
p | fast
p1 | fast
t | fast
t_b_excl | fast
t_pkey | fast
SELECT 10

ALTER TABLE t SET TABLESPACE pg_default;
---
ALTER TABLE

ALTER INDEX ALL IN TABLESPACE fast SET TABLESPACE pg_default;
---
ALTER INDEX

ALTER INDEX t_pkey SET TABLESPACE fast;
---
ALTER INDEX

ALTER MATERIALIZED VIEW m SET TABLESPACE pg_default; ALTER TABLESPACE fast RENAME TO slow; TABLE placed;
---
ALTER MATERIALIZED VIEW
ALTER TABLESPACE
relname | spcname
d | slow
p | slow
p1 | slow
t_pkey | slow
SELECT 4

-- session ann
CREATE TABLE own (a int) TABLESPACE slow;
---
42501 permission denied for tablespace slow

-- session ann
CREATE TABLESPACE fast LOCATION '/mnt/b';
---
42501 permission denied to create a tablespace
hint: It takes a superuser.

-- session ann
ALTER TABLESPACE slow RESET (seq_page_cost);
---
42501 must be owner of tablespace slow

GRANT CREATE ON TABLESPACE slow TO ann; COMMENT ON TABLESPACE slow IS 'disks'; ALTER TABLESPACE slow SET (random_page_cost = 9);
---
GRANT
COMMENT
ALTER TABLESPACE

-- session ann
CREATE TABLE own (a int) TABLESPACE slow; SELECT tablespace FROM pg_tables WHERE tablename = 'own';
---
CREATE TABLE
tablespace
slow
SELECT 1

SELECT spcacl, spcoptions, shobj_description(oid, 'pg_tablespace'), pg_tablespace_location(oid) FROM pg_tablespace WHERE spcname = 'slow';
---
spcacl | spcoptions | shobj_description | pg_tablespace_location
{root=C/root,ann=C/root} | {seq_page_cost=0.5,random_page_cost=9} | disks | /mnt/a
SELECT 1

SET default_tablespace = nowhere;
---
22023 invalid value for parameter "default_tablespace": "nowhere"
detail: Tablespace "nowhere" does not exist.

CREATE TABLESPACE fast LOCATION 'here';
---
42P17 tablespace location must be an absolute path

CREATE TABLESPACE slow LOCATION '/mnt/b';
---
42710 tablespace "slow" already exists

CREATE TABLESPACE pg_mine LOCATION '/mnt/b';
---
42939 unacceptable tablespace name "pg_mine"
detail: The prefix "pg_" is reserved for system tablespaces.

ALTER TABLESPACE slow SET (fillfactor = 50);
---
22023 unrecognized parameter "fillfactor"

DROP TABLESPACE slow;
---
55000 tablespace "slow" is not empty
detail: Database "defaultdb" uses it.

DROP TABLE t, d, p CASCADE; DROP OWNED BY ann; ALTER TABLESPACE slow OWNER TO ann;
---
notice: 00000 drop cascades to materialized view m
DROP TABLE
DROP OWNED
ALTER TABLESPACE

DROP ROLE ann;
---
2BP01 role "ann" cannot be dropped because some objects depend on it
detail: owner of tablespace slow
hint: REASSIGN OWNED BY and DROP OWNED BY "ann" remove the dependencies, in each database.

CREATE DATABASE shop TABLESPACE slow;
---
CREATE DATABASE

DROP TABLESPACE slow;
---
55000 tablespace "slow" is not empty
detail: Database "shop" uses it.

ALTER DATABASE shop SET TABLESPACE pg_default;
---
ALTER DATABASE

-- session ann
DROP TABLESPACE slow;
---
DROP TABLESPACE

DROP TABLESPACE IF EXISTS slow;
---
notice: 00000 tablespace "slow" does not exist, skipping
DROP TABLESPACE
