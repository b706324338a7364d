CREATE TABLE t (id INT PRIMARY KEY CONSTRAINT positive CHECK (id > 0), at TIMESTAMP UNIQUE, a INT[], n DECIMAL);
CREATE INDEX ON t ((at::date), id) INCLUDE (id);
CREATE INDEX ON t ((a[1]));
CREATE INDEX ON t (((n + 1)::DECIMAL(9, 2)));
CREATE TABLE u (LIKE t INCLUDING INDEXES);
SELECT indexname FROM pg_indexes WHERE tablename = 'u' ORDER BY 1;
---
CREATE TABLE
CREATE INDEX
CREATE INDEX
CREATE INDEX
CREATE TABLE
indexname
u_a_idx
u_at_id_id1_idx
u_at_key
u_numeric_idx
u_pkey
SELECT 5

# The index of a key cannot take the name of another constraint.
ALTER INDEX t_pkey RENAME TO positive;
---
42710 constraint "positive" for relation "t" already exists

# PostgreSQL has foreign keys between all types of dates.
CREATE TABLE child (at TIMESTAMPTZ REFERENCES t (at));
---
0A000 a foreign key from timestamp with time zone to timestamp without time zone is not supported
hint: Use the same type.

# A column in parentheses is no expression, nor is a cast that a new type has made needless.
CREATE TABLE plain (a INT, b INT);
INSERT INTO plain VALUES (1, 2);
CREATE UNIQUE INDEX ON plain (((a)), (b::text));
ALTER TABLE plain ALTER b TYPE TEXT;
SELECT pg_get_indexdef(indexrelid), indkey FROM pg_index WHERE indrelid = 'plain'::regclass;
---
CREATE TABLE
INSERT 0 1
CREATE INDEX
ALTER TABLE
pg_get_indexdef | indkey
CREATE UNIQUE INDEX plain_a_b_idx ON public.plain USING btree (a, b) | 1 2
SELECT 1

INSERT INTO plain VALUES (1, '2');
---
23505 duplicate key value violates unique constraint "plain_a_b_idx"
detail: Key (a, b)=(1, 2) already exists.
