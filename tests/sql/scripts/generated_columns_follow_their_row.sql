CREATE TABLE t (id INT PRIMARY KEY, a INT, twice INT GENERATED ALWAYS AS (a * 2) STORED UNIQUE CHECK (twice <> 8), name TEXT NOT NULL GENERATED ALWAYS AS (lower('N' || id)) STORED);
---
CREATE TABLE

INSERT INTO t (id, a) VALUES (1, 1), (2, 2), (3, NULL);
---
INSERT 0 3

INSERT INTO t VALUES (4, 3, DEFAULT, DEFAULT) RETURNING *;
---
id | a | twice | name
4 | 3 | 6 | n4
INSERT 0 1

INSERT INTO t VALUES (5, 5, 10);
---
428C9 cannot insert a non-DEFAULT value into column "twice"
detail: Column "twice" is a generated column.

INSERT INTO t (id, a) VALUES (5, 1);
---
23505 duplicate key value violates unique constraint "t_twice_key"
detail: Key (twice)=(2) already exists.

INSERT INTO t (id, a) VALUES (5, 4);
---
23514 new row for relation "t" violates check constraint "t_twice_check"
detail: Failing row contains (5, 4, 8, n5).

INSERT INTO t (id, a) VALUES (5, 2000000000);
---
22003 integer out of range

INSERT INTO t (id, a) SELECT g, g FROM generate_series(100, 300) AS s(g);
---
INSERT 0 201

SELECT count(*) FROM t WHERE twice = 2 * a AND name = 'n' || id;
---
count
204
SELECT 1

DELETE FROM t WHERE id >= 100;
---
DELETE 201

UPDATE t SET a = a + 10, twice = DEFAULT RETURNING *;
---
id | a | twice | name
1 | 11 | 22 | n1
2 | 12 | 24 | n2
3 | NULL | NULL | n3
4 | 13 | 26 | n4
UPDATE 4

UPDATE t SET twice = 5;
---
428C9 column "twice" can only be updated to DEFAULT
detail: Column "twice" is a generated column.

UPDATE t SET id = id + 10;
---
UPDATE 4

INSERT INTO t (id, a) VALUES (11, 70) ON CONFLICT (id) DO UPDATE SET a = excluded.a;
---
INSERT 0 1

INSERT INTO t (id, a) VALUES (50, 70) ON CONFLICT (twice) DO UPDATE SET a = 71 RETURNING *;
---
id | a | twice | name
11 | 71 | 142 | n11
INSERT 0 1

SELECT * FROM t WHERE twice = 142;
---
id | a | twice | name
11 | 71 | 142 | n11
SELECT 1

SELECT * FROM t;
---
id | a | twice | name
11 | 71 | 142 | n11
12 | 12 | 24 | n12
13 | NULL | NULL | n13
14 | 13 | 26 | n14
SELECT 4

CREATE TABLE u (a INT, b INT GENERATED ALWAYS AS (a) STORED, c INT GENERATED ALWAYS AS (b) STORED);
---
42P17 cannot use generated column "b" in column generation expression
detail: A generated column cannot reference another generated column.

CREATE TABLE u (a INT, b DOUBLE PRECISION GENERATED ALWAYS AS (random()) STORED);
---
42P17 generation expression is not immutable

CREATE TABLE u (a INT, b TIMESTAMPTZ GENERATED ALWAYS AS (now()) STORED);
---
42P17 generation expression is not immutable

CREATE TABLE u (a INT, b INT DEFAULT 5 GENERATED ALWAYS AS (a) STORED);
---
42601 both default and generation expression specified for column "b" of table "u"

CREATE TABLE u (a INT, b INT GENERATED ALWAYS AS (a) KEPT);
---
42601 syntax error at or near "KEPT"

CREATE TABLE u (a INT, b INT GENERATED ALWAYS AS (x) STORED);
---
42703 column "x" does not exist

CREATE TABLE u (a INT, b INT GENERATED ALWAYS AS ('x') STORED);
---
22P02 invalid input syntax for type integer: "x"
