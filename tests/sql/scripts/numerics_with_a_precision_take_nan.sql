SELECT 'NaN'::numeric(5,2) AS a, 'nan'::numeric(50,2) AS b, '{NaN,1}'::numeric(5,2)[] AS c;
---
a | b | c
NaN | NaN | {NaN,1.00}
SELECT 1

CREATE TABLE floats (id int, f float8); INSERT INTO floats VALUES (1, 'NaN'), (2, 1.005); SELECT f::numeric(5,2) + 1 AS n, f::text::numeric(5,2) AS m FROM floats ORDER BY id;
---
CREATE TABLE
INSERT 0 2
n | m
NaN | NaN
2.01 | 1.01
SELECT 2

CREATE TABLE t (id int PRIMARY KEY, a numeric(5,2), b numeric(5,2) UNIQUE, c numeric(5,2) CHECK (c < 10), d numeric(5,2)[], g numeric(6,2) GENERATED ALWAYS AS (a * 2) STORED);
---
CREATE TABLE

INSERT INTO t VALUES (1, 1.5, 2, 3); CREATE VIEW v AS SELECT sum(a) AS total, max(a) FROM t; CREATE MATERIALIZED VIEW kept AS SELECT a FROM t; ANALYZE t;
---
INSERT 0 1
CREATE VIEW
SELECT 1
ANALYZE

# A column changes its form with its first NaN, if its owner writes that and the statement succeeds.
CREATE ROLE reader; GRANT INSERT, SELECT ON t TO reader; SET ROLE reader;
---
warning: 00000 this is the first role: from now on, users without a role cannot connect or run statements. Create one for each
CREATE ROLE
GRANT
SET

INSERT INTO t VALUES (2, 'NaN');
---
0A000 column "a" of table "t" does not allow NaN
hint: The table's owner must run ALTER TABLE public.t ALTER a ALLOW NAN.

RESET ROLE; INSERT INTO t VALUES (2, 'NaN'), (3, 1.234) RETURNING a, g;
---
RESET
a | g
NaN | NaN
1.23 | 2.46
warning: 01000 column "a" now allows NaN, so it is slower, and a string in Arrow
INSERT 0 2

BEGIN; INSERT INTO t VALUES (4); UPDATE t SET b = f, d = ARRAY[f] FROM floats WHERE t.id = floats.id; COMMIT;
---
BEGIN
INSERT 0 1
warning: 01000 column "b" now allows NaN, so it is slower, and a string in Arrow
warning: 01000 column "d" now allows NaN, so it is slower, and a string in Arrow
UPDATE 2
COMMIT

UPDATE t SET c = 'NaN';
---
23514 new row for relation "t" violates check constraint "t_c_check"
detail: Failing row contains (1, 1.50, NaN, NaN, {NaN}, 3.00).

SHOW CREATE TABLE t; SHOW allow_nan;
---
table_name | create_statement
t | CREATE TABLE t (
    id integer NOT NULL,
    a numeric(5,2) ALLOW NAN,
    b numeric(5,2) ALLOW NAN,
    c numeric(5,2),
    d numeric(5,2)[] ALLOW NAN,
    g numeric(6,2) ALLOW NAN GENERATED ALWAYS AS (a * 2) STORED,
    CONSTRAINT t_pkey PRIMARY KEY (id),
    CONSTRAINT t_b_key UNIQUE (b),
    CONSTRAINT t_c_check CHECK (c < 10)
)
SHOW
allow_nan
off
SHOW

SELECT * FROM t ORDER BY a, id; SELECT * FROM v; SELECT id FROM t WHERE b = 'NaN' OR a > 100 ORDER BY id;
---
id | a | b | c | d | g
3 | 1.23 | NULL | NULL | NULL | 2.46
1 | 1.50 | NaN | 3.00 | {NaN} | 3.00
2 | NaN | 1.01 | NULL | {1.01} | NaN
4 | NULL | NULL | NULL | NULL | NULL
SELECT 4
total | max
NaN | NaN
SELECT 1
id
1
2
SELECT 2

SELECT format_type(atttypid, atttypmod) FROM pg_attribute WHERE attrelid = 't'::regclass AND attname = 'a';
---
format_type
numeric(5,2)
SELECT 1

INSERT INTO t VALUES (5, 1000);
---
22003 numeric field overflow
detail: A field with precision 5, scale 2 must round to an absolute value less than 10^3.

INSERT INTO t VALUES (5, 'Infinity');
---
22003 numeric field overflow
detail: A field of type numeric(5,2) cannot hold an infinite value.

INSERT INTO t VALUES (5, 1, 'NaN');
---
23505 duplicate key value violates unique constraint "t_b_key"
detail: Key (b)=(NaN) already exists.

REFRESH MATERIALIZED VIEW kept; SELECT * FROM kept ORDER BY a;
---
warning: 01000 column "a" now allows NaN, so it is slower, and a string in Arrow
REFRESH MATERIALIZED VIEW
a
1.23
1.50
NaN
NULL
SELECT 4

CREATE OR REPLACE VIEW v AS SELECT sum(a) AS total, max(a) FROM t WHERE id > 2;
---
CREATE VIEW

ALTER TABLE floats ALTER f TYPE numeric(4,1); ALTER TABLE floats ADD n numeric(3) DEFAULT 'NaN'; SELECT * FROM floats ORDER BY id;
---
ALTER TABLE
ALTER TABLE
id | f | n
1 | NaN | NaN
2 | 1.0 | NaN
SELECT 2

CREATE TABLE parts (n numeric(5,2) REFERENCES t (b), k numeric(3) DEFAULT 1) PARTITION BY RANGE (k); CREATE TABLE high PARTITION OF parts FOR VALUES FROM (1) TO (MAXVALUE); INSERT INTO high SELECT b FROM t WHERE b > 0; SELECT * FROM parts WHERE n > 1 ORDER BY n;
---
CREATE TABLE
CREATE TABLE
warning: 01000 column "n" now allows NaN, so it is slower, and a string in Arrow
INSERT 0 2
n | k
1.01 | 1
NaN | 1
SELECT 2

CREATE TEMPORARY TABLE own (n numeric(3) PRIMARY KEY); CREATE FUNCTION put(numeric) RETURNS void LANGUAGE plpgsql AS $$ BEGIN INSERT INTO own VALUES ($1); END $$; SELECT count(put(b)) FROM t WHERE b > 0; SELECT * FROM own ORDER BY n;
---
CREATE TABLE
CREATE FUNCTION
count
2
warning: 01000 column "n" now allows NaN, so it is slower, and a string in Arrow
SELECT 1
n
1
NaN
SELECT 2

INSERT INTO parts VALUES (NULL, 'NaN');
---
42P16 cannot alter column "k" because it is part of the partition key of relation "parts"

ALTER TABLE t ALTER id ALLOW NAN;
---
42804 ALLOW NAN needs a column of type numeric, not integer

CREATE DOMAIN amount AS numeric(5,2); SELECT 'NaN'::amount;
---
0A000 NaN is not allowed in this numeric with a precision
hint: For a column, run ALTER TABLE ... ALTER COLUMN ... ALLOW NAN. For a cast, set allow_nan. Elsewhere, use plain numeric.

CREATE TABLE elder (a numeric(5,2)); CREATE TABLE heir () INHERITS (elder); INSERT INTO elder VALUES (1); INSERT INTO heir VALUES (2);
---
CREATE TABLE
CREATE TABLE
INSERT 0 1
INSERT 0 1

INSERT INTO heir VALUES ('NaN'); SELECT * FROM elder ORDER BY 1;
---
warning: 01000 column "a" now allows NaN, so it is slower, and a string in Arrow
INSERT 0 1
a
1.00
2.00
NaN
SELECT 3

CREATE TABLE mother (a numeric(5,2)); CREATE TABLE father (a numeric(5,2)); CREATE TABLE of_both () INHERITS (mother, father);
---
CREATE TABLE
CREATE TABLE
notice: 00000 merging multiple inherited definitions of column "a"
CREATE TABLE

# Unlike PostgreSQL.
INSERT INTO of_both VALUES ('NaN');
---
0A000 column "a" cannot allow NaN: "of_both" has it from several parents

# A new child may repeat the column as its parent was declared.
CREATE TABLE above (n numeric(6,2) ALLOW NAN); CREATE TABLE below (n numeric(6,2)) INHERITS (above); INSERT INTO below VALUES ('NaN'); TABLE above;
---
CREATE TABLE
notice: 00000 merging column "n" with inherited definition
CREATE TABLE
INSERT 0 1
n
NaN
SELECT 1

# A rewrite changes every xmin, so a comparison with an earlier one is refused.  It keeps every ctid.
CREATE TABLE versioned (id int, n numeric(8,2) UNIQUE, m numeric(8,2)); INSERT INTO versioned VALUES (1, 1), (2, 2); CREATE TABLE seen AS SELECT id, xmin AS version, ctid::text AS place FROM versioned;
---
CREATE TABLE
INSERT 0 2
SELECT 2

UPDATE versioned SET n = 'NaN' WHERE id = 1 AND xmin = (SELECT version FROM seen WHERE id = 1);
---
0A000 cannot read xmin in the transaction that writes the first NaN to column "n" of table "versioned"
detail: That NaN rewrites the table, which changes the xmin of all rows.
hint: First run ALTER TABLE ... ALTER COLUMN ... ALLOW NAN, and then read xmin again.

BEGIN; SAVEPOINT s; UPDATE versioned SET n = 'NaN' WHERE id = 2; DELETE FROM versioned WHERE xmin = (SELECT version FROM seen WHERE id = 1);
---
0A000 cannot read xmin in the transaction that writes the first NaN to column "n" of table "versioned"
detail: That NaN rewrites the table, which changes the xmin of all rows.
hint: First run ALTER TABLE ... ALTER COLUMN ... ALLOW NAN, and then read xmin again.

ROLLBACK TO s; UPDATE versioned SET m = 'NaN' WHERE id = 1 AND xmin = (SELECT version FROM seen WHERE id = 1); COMMIT;
---
ROLLBACK
warning: 01000 column "m" now allows NaN, so it is slower, and a string in Arrow
UPDATE 1
COMMIT

UPDATE versioned SET n = 'NaN' WHERE ctid = (SELECT place::tid FROM seen WHERE id = 2) RETURNING id, xmin > 0 AS has_version;
---
id | has_version
2 | t
warning: 01000 column "n" now allows NaN, so it is slower, and a string in Arrow
UPDATE 1

# A table and its new parent get the same form.
CREATE TABLE low (n numeric(5,2), k numeric(3)); INSERT INTO low VALUES (1.01, 0); ALTER TABLE parts ATTACH PARTITION low FOR VALUES FROM (0) TO (1); SELECT * FROM parts ORDER BY k, n;
---
CREATE TABLE
INSERT 0 1
warning: 01000 column "n" now allows NaN, so it is slower, and a string in Arrow
ALTER TABLE
n | k
1.01 | 0
1.01 | 1
NaN | 1
SELECT 3

CREATE TABLE whole (k int, n numeric(5,2)) PARTITION BY LIST (k); CREATE INDEX ON whole (n); CREATE TABLE one PARTITION OF whole FOR VALUES IN (1); CREATE TABLE two (LIKE whole); INSERT INTO one VALUES (1, 1); INSERT INTO two VALUES (2, 'NaN');
---
CREATE TABLE
CREATE INDEX
CREATE TABLE
CREATE TABLE
INSERT 0 1
warning: 01000 column "n" now allows NaN, so it is slower, and a string in Arrow
INSERT 0 1

ALTER TABLE whole ATTACH PARTITION two FOR VALUES IN (3);
---
23514 partition constraint of relation "two" is violated by some row

ALTER TABLE whole ATTACH PARTITION two FOR VALUES IN (2); SELECT * FROM whole ORDER BY n;
---
warning: 01000 column "n" now allows NaN, so it is slower, and a string in Arrow
ALTER TABLE
k | n
1 | 1.00
2 | NaN
SELECT 2

CREATE TABLE late (n numeric(6,2)); CREATE TABLE top (n numeric(6,2)); INSERT INTO late VALUES (1); ALTER TABLE late INHERIT above; BEGIN; ALTER TABLE above INHERIT top; COMMIT; SELECT * FROM top ORDER BY n;
---
CREATE TABLE
CREATE TABLE
INSERT 0 1
warning: 01000 column "n" now allows NaN, so it is slower, and a string in Arrow
ALTER TABLE
BEGIN
warning: 01000 column "n" now allows NaN, so it is slower, and a string in Arrow
ALTER TABLE
COMMIT
n
1.00
NaN
SELECT 2

# Another precision keeps the form, and plain numeric ends it.
CREATE TABLE wider (a numeric(8,2) ALLOW NAN, b numeric(8,2) ALLOW NAN, c numeric(8,2) ALLOW NAN); INSERT INTO wider VALUES (1, 'NaN', 1); ALTER TABLE wider ALTER a TYPE numeric(12,3); ALTER TABLE wider ALTER b TYPE numeric(12,3) USING b::numeric(12,3); ALTER TABLE wider ALTER c TYPE numeric; ALTER TABLE wider ALTER c TYPE numeric(8,2); SHOW CREATE TABLE wider; TABLE wider;
---
CREATE TABLE
INSERT 0 1
ALTER TABLE
ALTER TABLE
ALTER TABLE
ALTER TABLE
table_name | create_statement
wider | CREATE TABLE wider (
    a numeric(12,3) ALLOW NAN,
    b numeric(12,3) ALLOW NAN,
    c numeric(8,2)
)
SHOW
a | b | c
1.000 | NaN | 1.00
SELECT 1
