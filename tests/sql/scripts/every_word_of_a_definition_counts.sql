# Each word of a definition or command is either used or refused.

CREATE TABLE t (k INT PRIMARY KEY, v INT);
---
CREATE TABLE

CREATE TABLE u (a INT, b INT UNIQUE (a));
---
42601 syntax error at or near "("

CREATE TABLE u (a INT REFERENCES (k));
---
42601 syntax error at or near "("

CREATE TABLE u (a INT, REFERENCES t);
---
42601 syntax error at or near "REFERENCES"

CREATE TABLE u (a INT REFERENCES t ON DELETE CASCADE ON DELETE RESTRICT);
---
42601 syntax error at or near "ON"

CREATE TABLE u (a INT NOT NULL NULL);
---
42601 conflicting NULL/NOT NULL declarations for column "a" of table "u"

CREATE TABLE u (a INT DEFAULT NULL DEFAULT 1);
---
42601 multiple default values specified for column "a" of table "u"

CREATE TABLE u (a INT CONSTRAINT UNIQUE NOT NULL);
---
42601 syntax error at or near "UNIQUE"

CREATE TABLE u (a INT UNIQUE DEFERRABLE NOT DEFERRABLE);
---
42601 conflicting constraint properties

CREATE TABLE u (a TEXT PRIMARY KEY) AS SELECT 1;
---
42601 syntax error at or near "AS"

CREATE TABLE u (a INT, PRIMARY KEY (a DESC) DEFERRABLE);
---
0A000 a DEFERRABLE primary key supports neither DESC nor USING HASH

CREATE INDEX ON t;
---
42601 syntax error at end of input

CREATE INDEX ON t ('v');
---
42601 syntax error at or near "'v'"

CREATE INDEX ON t (other.v);
---
42P01 missing FROM-clause entry for table "other"

ALTER TABLE t ADD UNIQUE (v) NOT VALID;
---
0A000 UNIQUE constraints cannot be marked NOT VALID

ALTER TABLE t ADD w INT, SET SCHEMA public;
---
42601 syntax error at or near "SET"

CREATE VIEW past AS SELECT * FROM t AS OF SYSTEM TIME '-1s';
---
0A000 AS OF SYSTEM TIME is only supported in queries

CREATE POLICY p ON t USING (true, v > 0);
---
42601 syntax error at or near ","

CREATE POLICY p ON t USING (true WHERE v > 0);
---
42601 syntax error at or near "WHERE"

CREATE ROLE ann PASSWORD 'a' PASSWORD 'b';
---
42601 conflicting or redundant options

CREATE ROLE IN ROLE root;
---
42601 syntax error at or near "IN"

ALTER ROLE root IN ROLE other;
---
42601 syntax error at or near "IN"

SET search_path = one two;
---
42601 syntax error at or near "two"

EXPLAIN (COSTS OFF ANALYZE) SELECT 1;
---
42601 syntax error at or near "ANALYZE"

# Rare forms of PostgreSQL.

SET TIME ZONE INTERVAL '5' HOUR; SELECT TIMESTAMPTZ '2020-01-01 00:00Z'::text AS at; RESET TIME ZONE;
---
SET
at
2020-01-01 05:00:00+05
SELECT 1
RESET

CREATE ROLE ann; CREATE GROUP staff; ALTER GROUP staff ADD USER ann; SELECT pg_has_role('ann', 'staff', 'member');
---
warning: 00000 this is the first role: from now on, users without a role cannot connect or run statements. Create one for each
CREATE ROLE
CREATE ROLE
GRANT ROLE
pg_has_role
t
SELECT 1

ALTER GROUP staff DROP USER ann; SELECT pg_has_role('ann', 'staff', 'member');
---
REVOKE ROLE
pg_has_role
f
SELECT 1

CREATE TABLE language (exclude INT, if INT); GRANT SELECT ON language TO ann; TRUNCATE ONLY (language), t *; ANALYSE language;
---
CREATE TABLE
GRANT
TRUNCATE TABLE
ANALYZE

CREATE LOCAL TEMP VIEW w AS TABLE t; ALTER DEFAULT PRIVILEGES IN SCHEMA public FOR ROLE ann GRANT SELECT ON TABLES TO staff;
---
CREATE VIEW
ALTER DEFAULT PRIVILEGES

# Forms of other databases, which the manual lists.

CREATE TABLE 'u' (a INT GENERATED AS IDENTITY PRIMARY KEY DESC, 'b' INT AS (a + 1), when DATE, c INT REFERENCES t DEFERRABLE ON DELETE CASCADE);
---
CREATE TABLE

CREATE INDEX ON u (c + 1); CREATE INDEX ON u (b) USING HASH; SHOW CREATE TABLE u;
---
CREATE INDEX
CREATE INDEX
table_name | create_statement
u | CREATE TABLE u (
    a integer NOT NULL GENERATED ALWAYS AS IDENTITY,
    b integer GENERATED ALWAYS AS (a + 1) STORED,
    "when" date,
    c integer,
    CONSTRAINT u_pkey PRIMARY KEY (a DESC),
    CONSTRAINT u_c_fkey FOREIGN KEY (c) REFERENCES t(k) ON DELETE CASCADE DEFERRABLE
);
CREATE INDEX u_expr_idx ON u ((c + 1));
CREATE INDEX u_b_idx ON u USING HASH (b) WITH (buckets = 8)
SHOW

CREATE TABLE copied SELECT 1 AS one; ANALYZE TABLE copied; CREATE SEQUENCE s START '5'; SELECT nextval('s');
---
SELECT 1
ANALYZE
CREATE SEQUENCE
nextval
5
SELECT 1

SET timezone = Europe/Berlin; SET lock_timeout = 5 s; SET search_path = $user, public; SHOW timezone; SHOW lock_timeout; SHOW search_path;
---
SET
SET
SET
timezone
Europe/Berlin
SHOW
lock_timeout
5000
SHOW
search_path
"$user", public
SHOW
