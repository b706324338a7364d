# The actions of one ALTER TABLE run in PostgreSQL's order, and take effect together or not at all.
CREATE TABLE staff (code INT, boss INT); INSERT INTO staff VALUES (1, NULL), (2, 1);
---
CREATE TABLE
INSERT 0 2

ALTER TABLE staff ADD FOREIGN KEY (boss) REFERENCES staff (code), ADD UNIQUE (code);
---
ALTER TABLE

INSERT INTO staff VALUES (3, 9);
---
23503 insert or update on table "staff" violates foreign key constraint "staff_boss_fkey"
detail: Key (boss)=(9) is not present in table "staff".

ALTER TABLE staff DROP CONSTRAINT staff_code_key CASCADE;
---
notice: 00000 drop cascades to constraint staff_boss_fkey on table staff
ALTER TABLE

INSERT INTO staff VALUES (3, 9);
---
INSERT 0 1

ALTER TABLE staff ADD UNIQUE (code), ADD FOREIGN KEY (boss) REFERENCES staff (code);
---
23503 insert or update on table "staff" violates foreign key constraint "staff_boss_fkey"
detail: Key (boss)=(9) is not present in table "staff".

INSERT INTO staff VALUES (3, 9);
---
INSERT 0 1

# A constraint that replaces one of the same name is checked.
CREATE TABLE p (id INT PRIMARY KEY); INSERT INTO p VALUES (1), (2);
---
CREATE TABLE
INSERT 0 2

CREATE TABLE t (id INT PRIMARY KEY, a INT CONSTRAINT f REFERENCES p, b INT CONSTRAINT u UNIQUE, s TEXT DEFAULT 'x');
---
CREATE TABLE

INSERT INTO t VALUES (1, 1, 7, '5'), (2, 2, 8, '6');
---
INSERT 0 2

ALTER TABLE t DROP CONSTRAINT f, ADD CONSTRAINT f FOREIGN KEY (b) REFERENCES p;
---
23503 insert or update on table "t" violates foreign key constraint "f"
detail: Key (b)=(7) is not present in table "p".

BEGIN; ALTER TABLE t DROP CONSTRAINT f, ADD CONSTRAINT f FOREIGN KEY (b) REFERENCES p;
---
23503 insert or update on table "t" violates foreign key constraint "f"
detail: Key (b)=(7) is not present in table "p".

ROLLBACK;
---
ROLLBACK

DELETE FROM p;
---
23503 update or delete on table "p" violates foreign key constraint "f" on table "t"
detail: Key (id)=(1) is still referenced from table "t".

ALTER TABLE t DROP CONSTRAINT f, ADD CONSTRAINT f FOREIGN KEY (a) REFERENCES p ON DELETE SET NULL;
---
ALTER TABLE

DELETE FROM p WHERE id = 2;
---
DELETE 1

ALTER TABLE t ADD CONSTRAINT u UNIQUE (a, b), DROP CONSTRAINT u;
---
ALTER TABLE

# What is dropped comes back if another action fails.
CREATE VIEW v AS SELECT b FROM t;
---
CREATE VIEW

ALTER TABLE t DROP b CASCADE, DROP CONSTRAINT f, ADD n SERIAL, ADD CHECK (id > 1);
---
23514 check constraint "t_id_check" of relation "t" is violated by some row

SELECT * FROM v ORDER BY b;
---
b
7
8
SELECT 2

DELETE FROM p;
---
DELETE 1

DROP VIEW v;
---
DROP VIEW

# Drops come first, then types, new columns, and defaults.  Older rows get the default that a column is added with.
ALTER TABLE t ALTER s SET DEFAULT 0, ALTER s TYPE INT USING s::int, ALTER s DROP DEFAULT,
   ALTER n SET DEFAULT 2, ADD m INT CHECK (m < n), ADD n INT DEFAULT 1;
---
ALTER TABLE

ALTER TABLE t ALTER s TYPE BIGINT, ADD UNIQUE (s), ADD CHECK (s * 1000000000 > 0);
---
ALTER TABLE

ALTER TABLE t ALTER s TYPE INT, ALTER s TYPE SMALLINT;
---
0A000 cannot alter type of column "s" twice

INSERT INTO t (id, s) VALUES (3, 5);
---
23505 duplicate key value violates unique constraint "t_s_key"
detail: Key (s)=(5) already exists.

INSERT INTO t (id, s) VALUES (3, 9);
---
INSERT 0 1

# Rows that are written again need not satisfy constraints that are NOT VALID.
ALTER TABLE t ADD CHECK (id > 1) NOT VALID, DROP CONSTRAINT t_pkey, ADD PRIMARY KEY (s);
---
ALTER TABLE

SELECT * FROM t ORDER BY id;
---
id | a | b | s | m | n
1 | NULL | 7 | 5 | NULL | 1
2 | NULL | 8 | 6 | NULL | 1
3 | NULL | NULL | 9 | NULL | 2
SELECT 3

SELECT relname FROM pg_class WHERE relname LIKE 't\_%' ORDER BY 1;
---
relname
t_pkey
t_s_key
SELECT 2

# A foreign key needs the same enum on both sides.
CREATE TYPE heat AS ENUM ('cold', 'hot'); CREATE TYPE mood AS ENUM ('glad', 'sad'); CREATE TABLE oven (h heat PRIMARY KEY);
---
CREATE TYPE
CREATE TYPE
CREATE TABLE

CREATE TABLE cook (m mood REFERENCES oven);
---
42804 foreign key constraint "cook_m_fkey" cannot be implemented
detail: Key columns "m" and "h" are of incompatible types: mood and heat.

CREATE TABLE cook (h heat REFERENCES oven);
---
CREATE TABLE

ALTER TABLE cook ALTER h TYPE mood USING 'sad';
---
42804 foreign key constraint "cook_h_fkey" cannot be implemented
detail: Key columns "h" and "h" are of incompatible types: mood and heat.

# A view whose GROUP BY needs a primary key depends on it.
CREATE TABLE shelf (id int PRIMARY KEY, label text); CREATE VIEW shelves AS SELECT id, label FROM shelf GROUP BY id; CREATE VIEW labels AS SELECT label FROM shelf GROUP BY label;
---
CREATE TABLE
CREATE VIEW
CREATE VIEW

ALTER TABLE shelf DROP CONSTRAINT shelf_pkey;
---
2BP01 cannot drop constraint shelf_pkey on table shelf because other objects depend on it
detail: view shelves depends on constraint shelf_pkey on table shelf
hint: Use DROP ... CASCADE to drop the dependent objects too.

ALTER TABLE shelf DROP CONSTRAINT shelf_pkey CASCADE;
---
notice: 00000 drop cascades to view shelves
ALTER TABLE

SELECT viewname FROM pg_views WHERE viewname IN ('shelves', 'labels');
---
viewname
labels
SELECT 1

# A table with a deferred foreign key is written again.
CREATE TABLE maker (id INT PRIMARY KEY); CREATE TABLE part (id BIGINT PRIMARY KEY, maker INT REFERENCES maker INITIALLY DEFERRED);
   INSERT INTO maker VALUES (1); INSERT INTO part VALUES (1, 1);
---
CREATE TABLE
CREATE TABLE
INSERT 0 1
INSERT 0 1

ALTER TABLE part ALTER id TYPE INT;
---
ALTER TABLE

ALTER TABLE part ALTER maker TYPE INT USING maker + 1;
---
23503 insert or update on table "part" violates foreign key constraint "part_maker_fkey"
detail: Key (maker)=(2) is not present in table "maker".
