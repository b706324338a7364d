CREATE TABLE t (a INT, b TEXT);
INSERT INTO t VALUES (1, 'x'), (2, 'y'), (3, NULL);
---
CREATE TABLE
INSERT 0 3

ALTER TABLE t ADD CHECK (a < 3);
---
23514 check constraint "t_a_check" of relation "t" is violated by some row

ALTER TABLE t ADD CONSTRAINT c CHECK (a < 3) NOT VALID;
---
ALTER TABLE

INSERT INTO t VALUES (4, 'z');
---
23514 new row for relation "t" violates check constraint "c"
detail: Failing row contains (4, z).

ALTER TABLE t VALIDATE CONSTRAINT c;
---
23514 check constraint "c" of relation "t" is violated by some row

ALTER TABLE t RENAME CONSTRAINT c TO "C";
---
ALTER TABLE

INSERT INTO t VALUES (4, 'z');
---
23514 new row for relation "t" violates check constraint "C"
detail: Failing row contains (4, z).

ALTER TABLE t DROP CONSTRAINT "C", DROP CONSTRAINT IF EXISTS c;
---
notice: 00000 constraint "c" of relation "t" does not exist, skipping
ALTER TABLE

ALTER TABLE t DROP CONSTRAINT c;
---
42704 constraint "c" of relation "t" does not exist

ALTER TABLE t VALIDATE CONSTRAINT c;
---
42704 constraint "c" of relation "t" does not exist

ALTER TABLE t ADD UNIQUE (a), ADD CONSTRAINT u UNIQUE (b, a), ADD CONSTRAINT c CHECK (a > 0);
---
ALTER TABLE

ALTER TABLE t ADD CONSTRAINT c UNIQUE (a);
---
42710 constraint "c" for relation "t" already exists

ALTER TABLE t RENAME CONSTRAINT t_a_key TO c;
---
42710 constraint "c" for relation "t" already exists

ALTER TABLE t RENAME CONSTRAINT nothing TO d;
---
42704 constraint "nothing" for table "t" does not exist

ALTER TABLE t VALIDATE CONSTRAINT u;
---
42809 constraint "u" of relation "t" is not a foreign key or check constraint

INSERT INTO t VALUES (1, 'z');
---
23505 duplicate key value violates unique constraint "t_a_key"
detail: Key (a)=(1) already exists.

# A primary key changes the order in which rows are stored.
ALTER TABLE t ADD PRIMARY KEY (b);
---
23502 column "b" of relation "t" contains null values

ALTER TABLE t ADD CONSTRAINT "my key" PRIMARY KEY (a DESC);
---
ALTER TABLE

ALTER TABLE t ADD PRIMARY KEY (b);
---
42P16 multiple primary keys for table "t" are not allowed

SHOW CREATE TABLE t;
---
table_name | create_statement
t | CREATE TABLE t (
    a integer NOT NULL,
    b text,
    CONSTRAINT "my key" PRIMARY KEY (a DESC),
    CONSTRAINT t_a_key UNIQUE (a),
    CONSTRAINT u UNIQUE (b, a),
    CONSTRAINT c CHECK (a > 0)
)
SHOW

SELECT * FROM t;
---
a | b
3 | NULL
2 | y
1 | x
SELECT 3

INSERT INTO t VALUES (1, 'z');
---
23505 duplicate key value violates unique constraint "my key"
detail: Key (a)=(1) already exists.

UPDATE t SET b = 'new' WHERE a = 2;
---
UPDATE 1

ALTER TABLE t DROP CONSTRAINT "my key", DROP CONSTRAINT t_a_key;
---
ALTER TABLE

INSERT INTO t VALUES (1, 'z');
---
INSERT 0 1

INSERT INTO t VALUES (NULL, 'z');
---
23502 null value in column "a" of relation "t" violates not-null constraint
detail: Failing row contains (null, z).

ALTER TABLE t ADD PRIMARY KEY (a);
---
23505 could not create unique index "t_pkey"
detail: Key (a)=(1) is duplicated.

SELECT * FROM t ORDER BY a, b;
---
a | b
1 | x
1 | z
2 | new
3 | NULL
SELECT 4

# A column of the key takes the key with it.
ALTER TABLE t ADD id SERIAL PRIMARY KEY;
---
ALTER TABLE

SHOW CREATE TABLE t;
---
table_name | create_statement
t | CREATE TABLE t (
    a integer NOT NULL,
    b text,
    id serial NOT NULL,
    CONSTRAINT t_pkey PRIMARY KEY (id),
    CONSTRAINT u UNIQUE (b, a),
    CONSTRAINT c CHECK (a > 0)
)
SHOW

ALTER TABLE t DROP id, DROP CONSTRAINT u;
---
ALTER TABLE

SHOW SEQUENCES;
---
sequence_name | create_statement | last_value | is_called | owner_table | owner_column
SHOW

# A unique index becomes a constraint.
CREATE UNIQUE INDEX i ON t (b, a);
---
CREATE INDEX

CREATE INDEX j ON t (b);
---
CREATE INDEX

CREATE UNIQUE INDEX k ON t (lower(b), a);
---
CREATE INDEX

ALTER TABLE t ADD UNIQUE USING INDEX j;
---
42809 "j" is not a unique index
detail: Cannot create a primary key or unique constraint using such an index.

ALTER TABLE t ADD UNIQUE USING INDEX k;
---
42809 index "k" contains expressions
detail: Cannot create a primary key or unique constraint using such an index.

ALTER TABLE t ADD UNIQUE USING INDEX nothing;
---
42704 index "nothing" does not exist

ALTER TABLE t ADD CONSTRAINT both_columns UNIQUE USING INDEX i;
---
notice: 00000 ALTER TABLE / ADD CONSTRAINT USING INDEX will rename index "i" to "both_columns"
ALTER TABLE

ALTER TABLE t ADD PRIMARY KEY USING INDEX both_columns;
---
55000 index "both_columns" is already associated with a constraint

ALTER TABLE t DROP CONSTRAINT both_columns;
---
ALTER TABLE

UPDATE t SET b = 'null' WHERE b IS NULL;
---
UPDATE 1

CREATE UNIQUE INDEX i ON t (b, a);
---
CREATE INDEX

ALTER TABLE t ADD CONSTRAINT p PRIMARY KEY USING INDEX i;
---
notice: 00000 ALTER TABLE / ADD CONSTRAINT USING INDEX will rename index "i" to "p"
ALTER TABLE

SHOW CREATE TABLE t;
---
table_name | create_statement
t | CREATE TABLE t (
    a integer NOT NULL,
    b text NOT NULL,
    CONSTRAINT p PRIMARY KEY (b, a),
    CONSTRAINT c CHECK (a > 0)
);
CREATE INDEX j ON t (b);
CREATE UNIQUE INDEX k ON t ((lower(b)), a)
SHOW

ALTER TABLE t ALTER a SET NOT NULL, ALTER a DROP NOT NULL;
---
42P16 column "a" is in a primary key

# In a transaction block.
BEGIN;
---
BEGIN

DELETE FROM t;
---
DELETE 4

ALTER TABLE t DROP CONSTRAINT p;
---
ALTER TABLE

DROP INDEX k;
---
DROP INDEX

INSERT INTO t VALUES (1, 'x'), (1, 'x');
---
INSERT 0 2

ALTER TABLE t DROP b, ADD UNIQUE (a);
---
23505 could not create unique index "t_a_key"
detail: Key (a)=(1) is duplicated.

ROLLBACK;
---
ROLLBACK

SELECT * FROM t;
---
a | b
2 | new
3 | null
1 | x
1 | z
SELECT 4
