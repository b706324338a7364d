CREATE TABLE t (id INT PRIMARY KEY, a INT UNIQUE, b TEXT);
CREATE TABLE u (id INT PRIMARY KEY, b TEXT);
CREATE SEQUENCE s;
INSERT INTO t VALUES (1, 10, 'x'), (2, 20, 'y');
CREATE INDEX i ON t (b);
CREATE INDEX "J" ON u (b);
---
CREATE TABLE
CREATE TABLE
CREATE SEQUENCE
INSERT 0 2
CREATE INDEX
CREATE INDEX

ALTER INDEX i RENAME TO "I";
---
ALTER INDEX

ALTER INDEX "I" RENAME TO t;
---
42P07 relation "t" already exists

ALTER INDEX i RENAME TO j;
---
42P01 relation "i" does not exist

ALTER INDEX IF EXISTS i RENAME TO j;
---
notice: 00000 relation "i" does not exist, skipping
ALTER INDEX

ALTER INDEX t_a_key RENAME TO t_a_unique;
---
ALTER INDEX

INSERT INTO t VALUES (3, 10, 'z');
---
23505 duplicate key value violates unique constraint "t_a_unique"
detail: Key (a)=(10) already exists.

ALTER TABLE "I" RENAME TO i;
---
ALTER TABLE

ALTER INDEX i ATTACH PARTITION j;
---
42P01 relation "j" does not exist

REINDEX INDEX i;
---
REINDEX

REINDEX TABLE t;
---
REINDEX

REINDEX INDEX t_pkey;
---
REINDEX

REINDEX INDEX nothing;
---
42P01 relation "nothing" does not exist

REINDEX TABLE nothing;
---
42P01 relation "nothing" does not exist

REINDEX DATABASE defaultdb;
---
REINDEX

SHOW CREATE TABLE t;
---
table_name | create_statement
t | CREATE TABLE t (
    id integer NOT NULL,
    a integer,
    b text,
    CONSTRAINT t_pkey PRIMARY KEY (id),
    CONSTRAINT t_a_unique UNIQUE (a)
);
CREATE INDEX i ON t (b)
SHOW

INSERT INTO t VALUES (3, 10, 'z');
---
23505 duplicate key value violates unique constraint "t_a_unique"
detail: Key (a)=(10) already exists.

SELECT id FROM t WHERE b = 'y';
---
id
2
SELECT 1

# Comments are part of the definition.
COMMENT ON TABLE t IS 'It''s a table';
---
COMMENT

COMMENT ON COLUMN t.a IS 'A column';
---
COMMENT

COMMENT ON COLUMN public.t.b IS 'Another';
---
COMMENT

COMMENT ON INDEX i IS 'An index';
---
COMMENT

COMMENT ON CONSTRAINT t_pkey ON t IS 'A key';
---
COMMENT

COMMENT ON COLUMN t.b IS NULL;
---
COMMENT

COMMENT ON COLUMN t.c IS 'x';
---
42703 column "c" of relation "t" does not exist

COMMENT ON CONSTRAINT c ON t IS 'x';
---
42704 constraint "c" for table "t" does not exist

COMMENT ON TABLE nothing IS 'x';
---
42P01 relation "nothing" does not exist

COMMENT ON VIEW t IS 'x';
---
42809 "t" is not a view

COMMENT ON EXTENSION plpgsql IS 'x';
---
0A000 extension "plpgsql" cannot be changed

SHOW CREATE TABLE t;
---
table_name | create_statement
t | CREATE TABLE t (
    id integer NOT NULL,
    a integer,
    b text,
    CONSTRAINT t_pkey PRIMARY KEY (id),
    CONSTRAINT t_a_unique UNIQUE (a)
);
CREATE INDEX i ON t (b);
COMMENT ON TABLE t IS 'It''s a table';
COMMENT ON COLUMN t.a IS 'A column';
COMMENT ON CONSTRAINT t_pkey ON t IS 'A key';
COMMENT ON INDEX i IS 'An index'
SHOW

# DROP INDEX drops all that it names, or none.
DROP INDEX i, nothing;
---
42704 index "nothing" does not exist

DROP INDEX i, t_a_unique;
---
2BP01 cannot drop index t_a_unique because constraint t_a_unique on table t requires it
hint: You can drop constraint t_a_unique on table t instead.

DROP INDEX t;
---
42809 "t" is not an index
hint: Use DROP TABLE to remove a table.

DROP INDEX s;
---
42809 "s" is not an index
hint: Use DROP SEQUENCE to remove a sequence.

DROP INDEX IF EXISTS i, nothing, "J" CASCADE;
---
notice: 00000 index "nothing" does not exist, skipping
DROP INDEX

DROP INDEX i;
---
42704 index "i" does not exist

SHOW CREATE TABLE u;
---
table_name | create_statement
u | CREATE TABLE u (
    id integer NOT NULL,
    b text,
    CONSTRAINT u_pkey PRIMARY KEY (id)
)
SHOW

# Dumps name the owner.
ALTER TABLE ONLY public.t OWNER TO CURRENT_USER;
---
ALTER TABLE

ALTER TABLE t OWNER TO nobody;
---
42704 role "nobody" does not exist
hint: There are no roles yet. CREATE ROLE makes one; for dumps of PostgreSQL, there is pg_dump --no-owner --no-privileges.
