# A foreign key that could not be added ties nothing together.  The outputs are PostgreSQL's.

CREATE TABLE parent (id INT PRIMARY KEY);
---
CREATE TABLE

CREATE TABLE child (id INT PRIMARY KEY, parent_id INT);
---
CREATE TABLE

INSERT INTO child VALUES (1, 7);
---
INSERT 0 1

ALTER TABLE child ADD FOREIGN KEY (parent_id) REFERENCES parent;
---
23503 insert or update on table "child" violates foreign key constraint "child_parent_id_fkey"
detail: Key (parent_id)=(7) is not present in table "parent".

TRUNCATE parent CASCADE;
---
TRUNCATE TABLE

SELECT * FROM child;
---
id | parent_id
1 | 7
SELECT 1

TRUNCATE parent;
---
TRUNCATE TABLE

DROP TABLE child;
---
DROP TABLE

INSERT INTO parent VALUES (1);
---
INSERT 0 1

DELETE FROM parent;
---
DELETE 1

# A foreign key goes with its own column, also if it refers to that column's key.

CREATE TABLE t (id INT, b INT UNIQUE REFERENCES t (b), c TEXT);
---
CREATE TABLE

ALTER TABLE t DROP b;
---
ALTER TABLE

# Default names of indexes have the names that a query gives the keys, and the included columns.

CREATE INDEX ON t (id) INCLUDE (c);
---
CREATE INDEX

CREATE INDEX ON t ((id::text), (id + 1), (id + 2), ((id * 2)::numeric), lower(upper(c)));
---
CREATE INDEX

SELECT indexname FROM pg_indexes WHERE tablename = 't' ORDER BY 1;
---
indexname
t_id_c_idx
t_id_expr_expr1_numeric_lower_idx
SELECT 2

# Temporary objects stay in their schema.

CREATE TEMP TABLE scratch (id INT);
---
CREATE TABLE

ALTER TABLE scratch SET SCHEMA public;
---
0A000 cannot move objects into or out of temporary schemas

ALTER TABLE t SET SCHEMA pg_temp;
---
0A000 cannot move objects into or out of temporary schemas
