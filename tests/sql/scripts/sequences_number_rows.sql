# nextval and setval run once for each row of a query or an UPDATE

CREATE TABLE t (id SERIAL PRIMARY KEY, name TEXT, n BIGINT);
---
CREATE TABLE

INSERT INTO t VALUES (10, 'a'), (20, 'b'), (30, 'c');
---
INSERT 0 3

# what Django and Rails run after a load

SELECT setval(pg_get_serial_sequence('"t"','id'), coalesce(max("id"), 1), max("id") IS NOT null) FROM "t";
---
setval
30
SELECT 1

SELECT setval('t_id_seq', (SELECT max(id) FROM t));
---
setval
30
SELECT 1

INSERT INTO t (name) VALUES ('d') RETURNING *;
---
id | name | n
31 | d | NULL
INSERT 0 1

SELECT pg_get_serial_sequence('t', 'id'), pg_get_serial_sequence('t', 'name');
---
pg_get_serial_sequence | pg_get_serial_sequence
public.t_id_seq | NULL
SELECT 1

SELECT pg_get_serial_sequence('t', 'nam');
---
42703 column "nam" of relation "t" does not exist

CREATE SEQUENCE s;
---
CREATE SEQUENCE

UPDATE t SET n = nextval('s');
---
UPDATE 4

SELECT * FROM t ORDER BY id;
---
id | name | n
10 | a | 1
20 | b | 2
30 | c | 3
31 | d | 4
SELECT 4

UPDATE t SET n = nextval('s'), name = (SELECT 'x') WHERE id > 20 RETURNING *;
---
id | name | n
30 | x | 5
31 | x | 6
UPDATE 2

UPDATE t SET id = DEFAULT WHERE id = 10 RETURNING *;
---
id | name | n
32 | a | 1
UPDATE 1

CREATE TABLE u (id INT, name TEXT);
---
CREATE TABLE

INSERT INTO u SELECT nextval('s'), name FROM t ORDER BY id RETURNING *;
---
id | name
7 | b
8 | x
9 | x
10 | a
INSERT 0 4

SELECT *, nextval('s') AS k FROM t ORDER BY id LIMIT 2;
---
id | name | n | k
20 | b | 2 | 11
30 | x | 5 | 12
SELECT 2

SELECT name FROM u WHERE id = currval('s') - 2;
---
name
a
SELECT 1

SELECT setval('s', max(id)) FROM u WHERE id < 0;
---
setval
NULL
SELECT 1
