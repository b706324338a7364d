# A new column has its default in older rows too.
CREATE TABLE t (id INT PRIMARY KEY, a TEXT, CHECK (a <> 'no'));
INSERT INTO t VALUES (1, 'x'), (2, 'y');
---
CREATE TABLE
INSERT 0 2

ALTER TABLE t ADD b INT NOT NULL DEFAULT 3 + 4, ADD COLUMN "C d" TIMESTAMP DEFAULT '2020-02-02', ADD COLUMN e CHAR(3) DEFAULT 'e';
---
ALTER TABLE

SELECT * FROM t ORDER BY id;
---
id | a | b | C d | e
1 | x | 7 | 2020-02-02 00:00:00 | e  
2 | y | 7 | 2020-02-02 00:00:00 | e  
SELECT 2

# now() is computed once for all of them.
ALTER TABLE t ADD n TIMESTAMPTZ DEFAULT now();
---
ALTER TABLE

SELECT count(*), count(DISTINCT n), max(n) <= now() AS is_past FROM t;
---
count | count | is_past
2 | 1 | t
SELECT 1

ALTER TABLE t DROP n;
---
ALTER TABLE

# Later defaults do not change older rows.
ALTER TABLE t ALTER COLUMN b SET DEFAULT 8;
---
ALTER TABLE

INSERT INTO t (id, a) VALUES (3, 'z');
---
INSERT 0 1

UPDATE t SET a = 'new' WHERE id = 1;
---
UPDATE 1

SELECT id, a, b FROM t ORDER BY id;
---
id | a | b
1 | new | 7
2 | y | 7
3 | z | 8
SELECT 3

ALTER TABLE t ALTER b DROP DEFAULT;
---
ALTER TABLE

INSERT INTO t (id) VALUES (4);
---
23502 null value in column "b" of relation "t" violates not-null constraint
detail: Failing row contains (4, null, null, 2020-02-02 00:00:00, e  ).

ALTER TABLE t ALTER b DROP NOT NULL;
---
ALTER TABLE

INSERT INTO t (id) VALUES (4);
---
INSERT 0 1

ALTER TABLE t ADD b INT;
---
42701 column "b" of relation "t" already exists

ALTER TABLE t ADD COLUMN IF NOT EXISTS b TEXT;
---
notice: 42701 column "b" of relation "t" already exists, skipping
ALTER TABLE

# Constraints and defaults are renamed with the column.
ALTER TABLE t RENAME a TO "A b";
---
ALTER TABLE

INSERT INTO t VALUES (5, 'no', 1);
---
23514 new row for relation "t" violates check constraint "t_a_check"
detail: Failing row contains (5, no, 1, 2020-02-02 00:00:00, e  ).

SHOW CREATE TABLE t;
---
table_name | create_statement
t | CREATE TABLE t (
    id integer NOT NULL,
    "A b" text,
    b integer,
    "C d" timestamp without time zone DEFAULT '2020-02-02 00:00:00'::timestamp without time zone,
    e character(3) DEFAULT 'e',
    CONSTRAINT t_pkey PRIMARY KEY (id),
    CONSTRAINT t_a_check CHECK ("A b" <> 'no'::text)
)
SHOW

ALTER TABLE t RENAME COLUMN "A b" TO b;
---
42701 column "b" of relation "t" already exists

ALTER TABLE t RENAME COLUMN nothing TO a;
---
42703 column "nothing" of relation "t" does not exist

# Indexes and constraints of a column go with it.
CREATE INDEX i ON t (b, "A b");
---
CREATE INDEX

ALTER TABLE t DROP "A b", DROP COLUMN IF EXISTS a;
---
notice: 00000 column "a" of relation "t" does not exist, skipping
ALTER TABLE

INSERT INTO t VALUES (5, 1);
---
INSERT 0 1

DROP INDEX i;
---
42704 index "i" does not exist

ALTER TABLE t DROP COLUMN a;
---
42703 column "a" of relation "t" does not exist

SELECT id, b, e FROM t ORDER BY id;
---
id | b | e
1 | 7 | e  
2 | 7 | e  
3 | 8 | e  
4 | NULL | e  
5 | 1 | e  
SELECT 5

ALTER TABLE t RENAME TO "T 2";
---
ALTER TABLE

ALTER TABLE t ADD a INT;
---
42P01 relation "t" does not exist

ALTER TABLE IF EXISTS t ADD a INT;
---
notice: 00000 relation "t" does not exist, skipping
ALTER TABLE

# An old column's value does not return with its name.
ALTER TABLE "T 2" ADD "A b" TEXT, DROP b, ADD b TEXT;
---
ALTER TABLE

SELECT * FROM "T 2" ORDER BY id LIMIT 1;
---
id | C d | e | A b | b
1 | 2020-02-02 00:00:00 | e   | NULL | NULL
SELECT 1

# All actions of a statement succeed, or none.
ALTER TABLE "T 2" ADD f INT DEFAULT 1, DROP nothing;
---
42703 column "nothing" of relation "T 2" does not exist

ALTER TABLE "T 2" ADD g INT DEFAULT 1 CHECK (g > 1), ADD h INT;
---
23514 check constraint "T 2_g_check" of relation "T 2" is violated by some row

SELECT g FROM "T 2";
---
42703 column "g" does not exist

# A hidden key does not take the name of a column.
CREATE TABLE keyless (a INT);
INSERT INTO keyless VALUES (1);
---
CREATE TABLE
INSERT 0 1

ALTER TABLE keyless ADD rowid INT DEFAULT 2;
---
ALTER TABLE

SELECT * FROM keyless;
---
a | rowid
1 | 2
SELECT 1

ALTER TABLE "T 2" INHERIT t;
---
0A000 ALTER TABLE ... INHERIT is not supported
hint: Create a table of its own, perhaps with LIKE, and a view with UNION ALL that reads them together.

ALTER TABLE "T 2" ADD;
---
42601 syntax error at end of input

ALTER TABLE "T 2" RENAME TO t, ADD a INT;
---
42601 syntax error at or near ","

# A column may replace one of the same name.
CREATE TABLE n (id INT PRIMARY KEY, b INT);
INSERT INTO n VALUES (1, 1), (2, 2);
CREATE INDEX n_b ON n (b);
---
CREATE TABLE
INSERT 0 2
CREATE INDEX

ALTER TABLE n DROP b, ADD b INT DEFAULT 5 CHECK (b > 3), ADD UNIQUE (b, id);
---
ALTER TABLE

SELECT * FROM n WHERE b = 5 ORDER BY id;
---
id | b
1 | 5
2 | 5
SELECT 2

ALTER TABLE n DROP b, ADD b INT DEFAULT 6 UNIQUE;
---
23505 could not create unique index "n_b_key"
detail: Key (b)=(6) is duplicated.

# Each row gets a value of its own from a sequence or a volatile function.
ALTER TABLE n ADD s SERIAL, ADD u UUID NOT NULL DEFAULT gen_random_uuid(), ADD i INT GENERATED BY DEFAULT AS IDENTITY (START WITH 10);
---
ALTER TABLE

SELECT count(DISTINCT s), count(DISTINCT u), min(i), max(i) FROM n;
---
count | count | min | max
2 | 2 | 10 | 11
SELECT 1

ALTER TABLE n ALTER i SET GENERATED ALWAYS, ALTER s DROP DEFAULT;
---
ALTER TABLE

INSERT INTO n (id, i) VALUES (3, 3);
---
428C9 cannot insert a non-DEFAULT value into column "i"
detail: Column "i" is an identity column defined as GENERATED ALWAYS.

INSERT INTO n (id, b, s) VALUES (3, 7, 1);
---
INSERT 0 1

ALTER TABLE n ALTER b ADD GENERATED ALWAYS AS IDENTITY;
---
55000 column "b" of relation "n" must be declared NOT NULL before identity can be added

ALTER TABLE n ALTER i ADD GENERATED ALWAYS AS IDENTITY;
---
55000 column "i" of relation "n" is already an identity column

ALTER TABLE n ALTER i DROP IDENTITY, ALTER i DROP IDENTITY IF EXISTS;
---
notice: 00000 column "i" of relation "n" is not an identity column, skipping
ALTER TABLE

ALTER TABLE n ALTER i DROP IDENTITY;
---
55000 column "i" of relation "n" is not an identity column

ALTER TABLE n ALTER i DROP EXPRESSION;
---
55000 column "i" of relation "n" is not a stored generated column

# The form that dumps have.
ALTER TABLE public.n ALTER COLUMN i ADD GENERATED ALWAYS AS IDENTITY (
    SEQUENCE NAME public.numbers
    START WITH 1
    INCREMENT BY 5
    NO MINVALUE
    NO MAXVALUE
    CACHE 1
);
---
ALTER TABLE

SHOW CREATE TABLE n;
---
table_name | create_statement
n | CREATE SEQUENCE n_s_seq AS integer MINVALUE 1 MAXVALUE 2147483647;
CREATE TABLE n (
    id integer NOT NULL,
    b integer DEFAULT 5,
    s integer NOT NULL,
    u uuid NOT NULL DEFAULT gen_random_uuid(),
    i integer NOT NULL GENERATED ALWAYS AS IDENTITY (SEQUENCE NAME numbers INCREMENT BY 5),
    CONSTRAINT n_pkey PRIMARY KEY (id),
    CONSTRAINT n_b_id_key UNIQUE (b, id),
    CONSTRAINT n_b_check CHECK (b > 3)
);
ALTER SEQUENCE n_s_seq OWNED BY n.s
SHOW

CREATE SCHEMA other;
---
CREATE SCHEMA

ALTER TABLE n SET SCHEMA nothing;
---
3F000 schema "nothing" does not exist

ALTER TABLE n SET SCHEMA other;
---
ALTER TABLE

CREATE TABLE n (a INT);
---
CREATE TABLE

SELECT id FROM other.n ORDER BY id;
---
id
1
2
3
SELECT 3

ALTER TABLE other.n SET SCHEMA public;
---
42P07 relation "n" already exists in schema "public"
