# NOT NULL as a constraint of the table, as in PostgreSQL 18.

CREATE TABLE p (NOT NULL a, a int, b int, c int, d int);
---
CREATE TABLE

CREATE TABLE child (CONSTRAINT required NOT NULL b, e int, NOT NULL e) INHERITS (p);
---
CREATE TABLE

CREATE TABLE whole (LIKE p, NOT NULL c) PARTITION BY LIST (a);
---
CREATE TABLE

CREATE TABLE part PARTITION OF whole (NOT NULL d) DEFAULT;
---
CREATE TABLE

INSERT INTO child VALUES (1, NULL, 1, 1, 1);
---
23502 null value in column "b" of relation "child" violates not-null constraint
detail: Failing row contains (1, null, 1, 1, 1).

INSERT INTO child VALUES (1, 1, 1, NULL, 1);
---
INSERT 0 1

ALTER TABLE p ADD NOT NULL d;
---
23502 column "d" of relation "child" contains null values

ALTER TABLE p ADD CONSTRAINT c_required NOT NULL c;
---
ALTER TABLE

SELECT relname, string_agg(attname, '' ORDER BY attname) AS required FROM pg_attribute JOIN pg_class c ON c.oid = attrelid
WHERE attnotnull AND attnum > 0 AND relname IN ('p', 'child', 'whole', 'part') GROUP BY 1 ORDER BY 1;
---
relname | required
child | abce
p | ac
part | acd
whole | ac
SELECT 4

CREATE TABLE wrong (a int, NOT NULL b);
---
42703 column "b" of relation "wrong" does not exist

CREATE TABLE wrong (a int, NOT NULL);
---
42601 syntax error at or near ")"

ALTER TABLE p ADD NOT NULL missing;
---
42703 column "missing" of relation "p" does not exist

ALTER TABLE p ADD NOT NULL b DEFERRABLE;
---
0A000 NOT NULL constraints cannot be marked DEFERRABLE

ALTER TABLE p ADD NOT NULL d NOT VALID;
---
ALTER TABLE

CREATE TABLE alone (a int, NOT NULL a NO INHERIT);
---
CREATE TABLE
