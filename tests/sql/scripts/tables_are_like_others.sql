# LIKE copies the columns of a table, and with INCLUDING more of its definition.

CREATE TABLE u (id serial primary key, "A b" varchar(10) DEFAULT 'x' NOT NULL, n int CHECK (n > 0), g int GENERATED ALWAYS AS (n + 1) STORED, UNIQUE (n, "A b"));
---
CREATE TABLE

CREATE INDEX ON u (lower("A b"), n DESC) INCLUDE (g) WHERE n > 5;
---
CREATE INDEX

COMMENT ON COLUMN u.n IS 'number';
---
COMMENT

CREATE TABLE a (LIKE u);
---
CREATE TABLE

SHOW CREATE TABLE a;
---
table_name | create_statement
a | CREATE TABLE a (
    id integer NOT NULL,
    "A b" character varying(10) NOT NULL,
    n integer,
    g integer
)
SHOW

CREATE TABLE b (LIKE u INCLUDING ALL, more int);
---
CREATE TABLE

SHOW CREATE TABLE b;
---
table_name | create_statement
b | CREATE TABLE b (
    id integer NOT NULL DEFAULT nextval('u_id_seq'),
    "A b" character varying(10) NOT NULL DEFAULT 'x'::character varying,
    n integer,
    g integer GENERATED ALWAYS AS (n + 1) STORED,
    more integer,
    CONSTRAINT b_pkey PRIMARY KEY (id),
    CONSTRAINT "b_n_A b_key" UNIQUE (n, "A b"),
    CONSTRAINT u_n_check CHECK (n > 0)
);
CREATE INDEX b_lower_n_g_idx ON b ((lower("A b")), n DESC) INCLUDE (g) WHERE n > 5;
COMMENT ON COLUMN b.n IS 'number'
SHOW

CREATE TABLE c (x int, LIKE u INCLUDING DEFAULTS EXCLUDING CONSTRAINTS);
---
CREATE TABLE

SHOW CREATE TABLE c;
---
table_name | create_statement
c | CREATE TABLE c (
    x integer,
    id integer NOT NULL DEFAULT nextval('u_id_seq'),
    "A b" character varying(10) NOT NULL DEFAULT 'x'::character varying,
    n integer,
    g integer
)
SHOW

CREATE TABLE d (LIKE u INCLUDING ALL EXCLUDING INDEXES EXCLUDING IDENTITY EXCLUDING DEFAULTS);
---
CREATE TABLE

SHOW CREATE TABLE d;
---
table_name | create_statement
d | CREATE TABLE d (
    id integer NOT NULL,
    "A b" character varying(10) NOT NULL,
    n integer,
    g integer GENERATED ALWAYS AS (n + 1) STORED,
    CONSTRAINT u_n_check CHECK (n > 0)
);
COMMENT ON COLUMN d.n IS 'number'
SHOW

INSERT INTO b ("A b", n) VALUES ('Q', 7);
---
INSERT 0 1

SELECT * FROM b WHERE lower("A b") = 'q' AND n > 5;
---
id | A b | n | g | more
1 | Q | 7 | 8 | NULL
SELECT 1

INSERT INTO b ("A b", n) VALUES ('Q', 7);
---
23505 duplicate key value violates unique constraint "b_n_A b_key"
detail: Key (n, A b)=(7, Q) already exists.

INSERT INTO b ("A b", n) VALUES ('Q', -7);
---
23514 new row for relation "b" violates check constraint "u_n_check"
detail: Failing row contains (3, Q, -7, -6, null).

CREATE TABLE e (LIKE nosuch);
---
42P01 relation "nosuch" does not exist

CREATE TABLE e (LIKE u, id int);
---
42701 column "id" specified more than once

CREATE VIEW v AS SELECT id, n FROM u;
---
CREATE VIEW

CREATE TABLE f (LIKE v INCLUDING ALL);
---
CREATE TABLE

SHOW CREATE TABLE f;
---
table_name | create_statement
f | CREATE TABLE f (
    id integer,
    n integer
)
SHOW

CREATE TEMP TABLE u (LIKE u INCLUDING ALL);
---
CREATE TABLE

SELECT count(*) FROM u;
---
count
0
SELECT 1

CREATE TABLE h AS TABLE public.u WITH NO DATA;
---
CREATE TABLE AS

CREATE TABLE h (p, q) AS VALUES (1, 'x');
---
42P07 relation "h" already exists

CREATE TABLE IF NOT EXISTS h AS SELECT 1;
---
notice: 42P07 relation "h" already exists, skipping
CREATE TABLE AS

CREATE TABLE i (a, b, c) AS SELECT 1, 2;
---
42601 too many column names were specified
