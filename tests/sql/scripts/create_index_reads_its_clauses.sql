CREATE TABLE t (id INT PRIMARY KEY, a TEXT, b INT, c VARCHAR(10));
INSERT INTO t VALUES (1, 'x', 1, NULL), (2, 'Y', 2, NULL);
---
CREATE TABLE
INSERT 0 2

CREATE INDEX ON t (a varchar_pattern_ops, b int4_ops DESC, lower(c) text_pattern_ops, c COLLATE "C");
---
CREATE INDEX

CREATE INDEX ON t (a nothing_ops);
---
42704 operator class "nothing_ops" does not exist for access method "btree"

CREATE INDEX ON t (a COLLATE "de_DE");
---
CREATE INDEX

CREATE INDEX last ON t (b DESC NULLS LAST, a NULLS LAST);
---
notice: 00000 indexes have NULLs last in ascending columns, and first in descending ones
CREATE INDEX

CREATE UNIQUE INDEX one ON t (c) NULLS NOT DISTINCT;
---
23505 could not create unique index "one"
detail: Key (c)=(null) is duplicated.

CREATE UNIQUE INDEX one ON t (c) NULLS DISTINCT WHERE b > 0;
---
CREATE INDEX

UPDATE t SET c = id;
---
UPDATE 2

CREATE UNIQUE INDEX two ON t (c) INCLUDE (a) NULLS NOT DISTINCT;
---
CREATE INDEX

INSERT INTO t VALUES (3, 'z', 3, NULL), (4, 'z', 4, NULL);
---
23505 duplicate key value violates unique constraint "two"
detail: Key (c)=(null) already exists.

# What an index has must not change without its row.
CREATE INDEX ON t ((now()));
---
42P17 functions in index expression must be marked IMMUTABLE

CREATE INDEX ON t ((b + random()));
---
42P17 functions in index expression must be marked IMMUTABLE

CREATE INDEX ON t (b) WHERE a > now()::text;
---
42P17 functions in index predicate must be marked IMMUTABLE

CREATE INDEX ON t (b) WITH (buckets = 70);
---
22023 unrecognized parameter "buckets"
hint: Hash indexes have the parameter buckets.

CREATE INDEX ON t USING rum (b);
---
0A000 access method "rum" is not supported

CREATE INDEX ON t (nothing);
---
42703 column "nothing" does not exist

SHOW CREATE TABLE t;
---
table_name | create_statement
t | CREATE TABLE t (
    id integer NOT NULL,
    a text,
    b integer,
    c character varying(10),
    CONSTRAINT t_pkey PRIMARY KEY (id)
);
CREATE INDEX t_a_b_lower_c_idx ON t (a varchar_pattern_ops, b DESC, (lower(c)) text_pattern_ops, c COLLATE "C");
CREATE INDEX t_a_idx ON t (a COLLATE "de_DE");
CREATE INDEX last ON t (b DESC NULLS LAST, a);
CREATE UNIQUE INDEX one ON t (c) WHERE b > 0;
CREATE UNIQUE INDEX two ON t (c) INCLUDE (a) NULLS NOT DISTINCT
SHOW

# The place of NULLs is kept as declared, and ORDER BY does not rely on it.
CREATE TABLE n (a INT, b INT);
INSERT INTO n VALUES (1, 1), (NULL, 2), (3, 3);
CREATE INDEX n_nulls ON n (a DESC NULLS LAST, b NULLS FIRST, (a + b) DESC);
CREATE TABLE m (LIKE n INCLUDING INDEXES);
---
CREATE TABLE
INSERT 0 3
notice: 00000 indexes have NULLs last in ascending columns, and first in descending ones
CREATE INDEX
CREATE TABLE

SELECT pg_get_indexdef(indexrelid), indoption::text FROM pg_index WHERE indrelid IN ('n'::regclass, 'm'::regclass) ORDER BY 1;
---
pg_get_indexdef | indoption
CREATE INDEX m_a_b_expr_idx ON public.m USING btree (a DESC NULLS LAST, b NULLS FIRST, ((a + b)) DESC) | 1 2 3
CREATE INDEX n_nulls ON public.n USING btree (a DESC NULLS LAST, b NULLS FIRST, ((a + b)) DESC) | 1 2 3
SELECT 2

SELECT a FROM n ORDER BY a DESC NULLS LAST LIMIT 2;
---
a
3
1
SELECT 2
