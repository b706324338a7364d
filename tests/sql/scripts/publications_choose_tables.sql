# Publications name tables, schemas or all tables, with column lists and row filters.

CREATE TABLE a (id INT PRIMARY KEY, n INT, note TEXT, twice INT GENERATED ALWAYS AS (n * 2) STORED); CREATE TABLE keyless (n INT);
CREATE SCHEMA s; CREATE TABLE s.b (id INT PRIMARY KEY); CREATE UNLOGGED TABLE u (id INT); CREATE VIEW v AS SELECT 1 AS one;
CREATE PUBLICATION nothing; CREATE PUBLICATION everything FOR ALL TABLES WITH (publish = 'insert, TRUNCATE');
CREATE PUBLICATION few FOR TABLE a (note, id) WHERE (id > 5 AND id % 2 = 0), ONLY keyless WITH (publish_via_partition_root);
CREATE PUBLICATION of_schema FOR TABLES IN SCHEMA s, CURRENT_SCHEMA, TABLE a WHERE (id < 0) WITH (publish = '');
SELECT pubname, puballtables, pubinsert, pubupdate, pubdelete, pubtruncate, pubviaroot FROM pg_publication ORDER BY 1;
SELECT * FROM pg_publication_tables ORDER BY 1, 2, 3;
SELECT pubname, prrelid::regclass, pg_get_expr(prqual, prrelid), prattrs FROM pg_publication_rel JOIN pg_publication p ON p.oid = prpubid ORDER BY 1, 2;
SELECT pnnspid::regnamespace::text FROM pg_publication_namespace ORDER BY 1;
SELECT DISTINCT t.relid::regclass::text, t.attrs, array_length(t.attrs, 1), pg_get_expr(t.qual, t.relid) FROM pg_publication p, LATERAL pg_get_publication_tables(p.pubname) t WHERE p.pubname IN ('few') ORDER BY 1;
---
CREATE TABLE
CREATE TABLE
CREATE SCHEMA
CREATE TABLE
CREATE TABLE
CREATE VIEW
CREATE PUBLICATION
CREATE PUBLICATION
CREATE PUBLICATION
CREATE PUBLICATION
pubname | puballtables | pubinsert | pubupdate | pubdelete | pubtruncate | pubviaroot
everything | t | t | f | f | t | f
few | f | t | t | t | t | t
nothing | f | t | t | t | t | f
of_schema | f | f | f | f | f | f
SELECT 4
pubname | schemaname | tablename | attnames | rowfilter
everything | public | a | {id,n,note} | NULL
everything | public | keyless | {n} | NULL
everything | s | b | {id} | NULL
few | public | a | {id,note} | ((id > 5) AND ((id % 2) = 0))
few | public | keyless | {n} | NULL
of_schema | public | a | {id,n,note} | NULL
of_schema | public | keyless | {n} | NULL
of_schema | s | b | {id} | NULL
SELECT 8
pubname | prrelid | pg_get_expr | prattrs
few | a | ((id > 5) AND ((id % 2) = 0)) | 1 3
few | keyless | NULL | NULL
of_schema | a | (id < 0) | NULL
SELECT 3
pnnspid
public
s
SELECT 2
relid | attrs | array_length | pg_get_expr
a | 1 3 | 2 | ((id > 5) AND ((id % 2) = 0))
keyless | NULL | NULL | NULL
SELECT 2

# What cannot be published.

CREATE PUBLICATION few;
---
42710 publication "few" already exists

CREATE PUBLICATION p FOR TABLE v;
---
22023 cannot add relation "v" to publication
detail: It is not possible for views.

CREATE PUBLICATION p FOR TABLE u;
---
22023 cannot add relation "u" to publication
detail: It is not possible for unlogged tables.

CREATE PUBLICATION p FOR TABLE missing;
---
42P01 relation "missing" does not exist

CREATE PUBLICATION p FOR a;
---
42601 invalid publication object list
detail: The list must begin with TABLE or TABLES IN SCHEMA.

CREATE PUBLICATION p FOR TABLE a (id, id);
---
42710 duplicate column "id" in publication column list

CREATE PUBLICATION p FOR TABLE a (twice);
---
42P10 cannot use generated column "twice" in publication column list

CREATE PUBLICATION p FOR TABLE a (missing);
---
42703 column "missing" of relation "a" does not exist

CREATE PUBLICATION p FOR TABLE a WHERE (n > random());
---
0A000 invalid publication WHERE expression
detail: It can have only columns, constants, and built-in functions that are immutable.

CREATE PUBLICATION p FOR TABLE a WHERE (n);
---
42804 argument of WHERE must be type boolean, not type integer

CREATE PUBLICATION p FOR TABLE a WHERE (n > 1), a;
---
42710 conflicting or redundant WHERE clauses or column lists for table "a"

CREATE PUBLICATION p FOR TABLE a (id), TABLES IN SCHEMA s;
---
22023 publication "p" cannot have both a column list and TABLES IN SCHEMA

CREATE PUBLICATION p FOR TABLES IN SCHEMA pg_catalog;
---
22023 cannot add schema "pg_catalog" to publication
detail: It has no lasting tables of users.

CREATE PUBLICATION p WITH (publish = 'select');
---
42601 unrecognized value for publication option "publish": "select"

CREATE PUBLICATION p WITH (colour = 'red');
---
42601 unrecognized publication parameter: "colour"

ALTER PUBLICATION everything ADD TABLE a;
---
55000 publication "everything" is defined as FOR ALL TABLES
detail: It lists no tables or schemas.

ALTER PUBLICATION few ADD TABLE a;
---
42710 relation "a" is already member of publication "few"

ALTER PUBLICATION few DROP TABLE s.b;
---
42704 relation "b" is not part of the publication

ALTER PUBLICATION missing SET TABLE a;
---
42704 publication "missing" does not exist

# A subscriber must be able to find the rows of an UPDATE or DELETE.

INSERT INTO keyless VALUES (1); UPDATE a SET n = 1;
---
INSERT 0 1
UPDATE 0

UPDATE keyless SET n = 2;
---
55000 cannot update table "keyless" because it does not have a replica identity and publishes updates
hint: Give it a primary key, or run ALTER TABLE ... REPLICA IDENTITY FULL.

DELETE FROM keyless;
---
55000 cannot delete from table "keyless" because it does not have a replica identity and publishes deletes
hint: Give it a primary key, or run ALTER TABLE ... REPLICA IDENTITY FULL.

ALTER TABLE keyless REPLICA IDENTITY FULL; UPDATE keyless SET n = 2; ALTER PUBLICATION nothing SET TABLE a WHERE (n > 0);
---
ALTER TABLE
UPDATE 1
ALTER PUBLICATION

DELETE FROM a;
---
42P10 cannot delete from table "a"
detail: The row filter of publication "nothing" uses a column that is not in the replica identity.

ALTER PUBLICATION nothing SET TABLE a (n);
---
ALTER PUBLICATION

INSERT INTO a VALUES (1) ON CONFLICT (id) DO UPDATE SET n = 0;
---
42P10 cannot update table "a"
detail: The column list of publication "nothing" does not cover the replica identity.

# Publications follow renamed columns, and lose what is dropped.

DROP PUBLICATION nothing; ALTER TABLE a RENAME id TO code; ALTER PUBLICATION few RENAME TO some_rows; COMMENT ON PUBLICATION some_rows IS 'even';
SELECT attnames, rowfilter, obj_description(p.oid, 'pg_publication') FROM pg_publication_tables JOIN pg_publication p USING (pubname) WHERE pubname = 'some_rows' AND tablename = 'a';
---
DROP PUBLICATION
ALTER TABLE
ALTER PUBLICATION
COMMENT
attnames | rowfilter | obj_description
{code,note} | ((code > 5) AND ((code % 2) = 0)) | even
SELECT 1

ALTER TABLE a ALTER note TYPE VARCHAR(9);
---
0A000 cannot alter type of a column used by a publication
detail: publication of table a in publication some_rows depends on column "note"

ALTER TABLE a DROP note;
---
2BP01 cannot drop column note of table a because other objects depend on it
detail: publication of table a in publication some_rows depends on column note of table a
hint: Use DROP ... CASCADE to drop the dependent objects too.

SHOW CREATE DATABASE;
---
object_type | schema_name | object_name | create_statement
schema | s | s | CREATE SCHEMA s
publication | everything | everything | CREATE PUBLICATION everything FOR ALL TABLES WITH (publish = 'insert, truncate')
table | public | a | CREATE TABLE a (
    code integer NOT NULL,
    n integer,
    note text,
    twice integer GENERATED ALWAYS AS (n * 2) STORED,
    CONSTRAINT a_pkey PRIMARY KEY (code)
)
table | public | keyless | CREATE TABLE keyless (
    n integer
);
ALTER TABLE keyless REPLICA IDENTITY FULL
table | public | u | CREATE UNLOGGED TABLE u (
    id integer
)
table | s | b | CREATE TABLE s.b (
    id integer NOT NULL,
    CONSTRAINT b_pkey PRIMARY KEY (id)
)
view | public | v | CREATE VIEW v (one) AS SELECT 1 AS one
publication | some_rows | some_rows | CREATE PUBLICATION some_rows FOR TABLE public.a (code, note) WHERE (code > 5 AND (code % 2) = 0), TABLE public.keyless WITH (publish = 'insert, update, delete, truncate', publish_via_partition_root = true)
publication | of_schema | of_schema | CREATE PUBLICATION of_schema FOR TABLE public.a WHERE (code < 0), TABLES IN SCHEMA public, TABLES IN SCHEMA s WITH (publish = '')
comment | some_rows | some_rows | COMMENT ON PUBLICATION some_rows IS 'even'
SHOW

ALTER TABLE a DROP note CASCADE; DROP TABLE keyless; DROP SCHEMA s CASCADE;
SELECT pubname, tablename FROM pg_publication_tables ORDER BY 1, 2;
SELECT (SELECT count(*) FROM pg_publication_rel) AS tables, (SELECT count(*) FROM pg_publication_namespace) AS schemas;
---
notice: 00000 drop cascades to publication of table a in publication some_rows
ALTER TABLE
DROP TABLE
notice: 00000 drop cascades to table s.b
DROP SCHEMA
pubname | tablename
everything | a
of_schema | a
SELECT 2
tables | schemas
1 | 1
SELECT 1

BEGIN; CREATE TABLE c (id INT PRIMARY KEY); ALTER PUBLICATION some_rows ADD TABLE c; DROP PUBLICATION everything; ROLLBACK;
DROP SCHEMA public CASCADE; CREATE SCHEMA public; DROP PUBLICATION IF EXISTS missing; SELECT pubname FROM pg_publication ORDER BY 1;
---
BEGIN
CREATE TABLE
ALTER PUBLICATION
DROP PUBLICATION
ROLLBACK
notice: 00000 drop cascades to 3 other objects
DETAIL:  drop cascades to table a
drop cascades to table u
drop cascades to view v
DROP SCHEMA
CREATE SCHEMA
notice: 00000 publication "missing" does not exist, skipping
DROP PUBLICATION
pubname
everything
of_schema
some_rows
SELECT 3

# Users publish their own tables.

CREATE ROLE ann; CREATE SCHEMA hers AUTHORIZATION ann; CREATE TABLE hers.of_other (id INT); SET ROLE ann; CREATE TABLE hers.own (id INT);
---
warning: 00000 this is the first role: from now on, users without a role cannot connect or run statements. Create one for each
CREATE ROLE
CREATE SCHEMA
CREATE TABLE
SET
CREATE TABLE

CREATE PUBLICATION p;
---
42501 permission denied for database defaultdb

RESET ROLE; GRANT CREATE ON DATABASE defaultdb TO ann; SET ROLE ann; CREATE PUBLICATION p FOR TABLE hers.own;
---
RESET
GRANT
SET
CREATE PUBLICATION

ALTER PUBLICATION p ADD TABLE hers.of_other;
---
42501 must be owner of table of_other

ALTER PUBLICATION p ADD TABLES IN SCHEMA hers;
---
42501 must be superuser to publish the tables in a schema

CREATE PUBLICATION q FOR ALL TABLES;
---
42501 must be superuser to create FOR ALL TABLES publication

DROP PUBLICATION everything;
---
42501 must be owner of publication everything

RESET ROLE; DROP OWNED BY ann CASCADE; DROP ROLE ann; SELECT pubname FROM pg_publication ORDER BY 1;
---
RESET
notice: 00000 drop cascades to table hers.of_other
DROP OWNED
DROP ROLE
pubname
everything
of_schema
some_rows
SELECT 3

# Partitions.

CREATE TABLE root (id INT, n INT) PARTITION BY LIST (id); CREATE TABLE middle PARTITION OF root FOR VALUES IN (1) PARTITION BY LIST (n);
CREATE TABLE leaf PARTITION OF middle DEFAULT; CREATE TABLE other_leaf PARTITION OF root FOR VALUES IN (2); INSERT INTO root VALUES (1, 1), (2, 2);
CREATE PUBLICATION by_leaves FOR TABLE root, leaf WHERE (n > 0); CREATE PUBLICATION by_root FOR TABLE middle (id, n), leaf WITH (publish_via_partition_root, publish = insert);
SELECT * FROM pg_publication_tables WHERE pubname LIKE 'by%' ORDER BY 1, 3;
---
CREATE TABLE
CREATE TABLE
CREATE TABLE
CREATE TABLE
INSERT 0 2
CREATE PUBLICATION
CREATE PUBLICATION
pubname | schemaname | tablename | attnames | rowfilter
by_leaves | public | leaf | {id,n} | (n > 0)
by_leaves | public | other_leaf | {id,n} | NULL
by_root | public | middle | {id,n} | NULL
SELECT 3

ALTER PUBLICATION by_leaves SET TABLE root WHERE (id = 1);
---
22023 cannot use a column list or WHERE for partitioned table "root" in publication "by_leaves"
hint: Set publish_via_partition_root, or give them to its partitions.

ALTER PUBLICATION by_root SET (publish_via_partition_root = false);
---
22023 cannot use a column list or WHERE for partitioned table "middle" in publication "by_root"
hint: Set publish_via_partition_root, or give them to its partitions.

ALTER TABLE root REPLICA IDENTITY FULL;
---
ALTER TABLE

DELETE FROM root WHERE id = 2;
---
55000 cannot delete from table "other_leaf" because it does not have a replica identity and publishes deletes
hint: Give it a primary key, or run ALTER TABLE ... REPLICA IDENTITY FULL.

ALTER TABLE other_leaf REPLICA IDENTITY FULL; DELETE FROM root WHERE id = 2;
---
ALTER TABLE
DELETE 1

DROP TABLE root; SELECT count(*) FROM pg_publication_rel JOIN pg_publication p ON p.oid = prpubid WHERE pubname LIKE 'by%';
---
DROP TABLE
count
0
SELECT 1
