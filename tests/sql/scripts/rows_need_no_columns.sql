# Tables and queries without columns have rows.
CREATE TABLE hollow (a int); INSERT INTO hollow VALUES (1),(2); ALTER TABLE hollow DROP COLUMN a;
---
CREATE TABLE
INSERT 0 2
ALTER TABLE

SELECT * FROM hollow;
---
(a row without columns)
(a row without columns)
SELECT 2

SELECT EXISTS (SELECT * FROM hollow);
---
exists
t
SELECT 1

SELECT EXISTS (SELECT FROM hollow);
---
exists
t
SELECT 1

SELECT count(*) FROM (SELECT * FROM hollow) h;
---
count
2
SELECT 1

SELECT count(*) FROM (SELECT FROM hollow) h, hollow g;
---
count
4
SELECT 1

SELECT;
---
(a row without columns)
SELECT 1

SELECT FROM hollow LIMIT 1;
---
(a row without columns)
SELECT 1

SELECT FROM generate_series(1,3);
---
(a row without columns)
(a row without columns)
(a row without columns)
SELECT 3

SELECT DISTINCT * FROM hollow;
---
42601 SELECT DISTINCT must have at least one column

SELECT FROM hollow UNION SELECT FROM hollow;
---
(a row without columns)
SELECT 1

SELECT FROM hollow UNION ALL SELECT FROM hollow;
---
(a row without columns)
(a row without columns)
(a row without columns)
(a row without columns)
SELECT 4

SELECT FROM hollow EXCEPT SELECT;
---
SELECT 0

WITH w AS (SELECT FROM hollow) SELECT 1 FROM w;
---
?column?
1
1
SELECT 2

SELECT h.*, 1 AS x FROM hollow h;
---
x
1
1
SELECT 2

SELECT to_json(h) FROM hollow h;
---
to_json
{}
{}
SELECT 2

SELECT (SELECT FROM hollow LIMIT 1);
---
42601 subquery must return only one column

SELECT 1 IN (SELECT FROM hollow);
---
42601 subquery must return only one column

CREATE TABLE e ();
---
CREATE TABLE

INSERT INTO e DEFAULT VALUES;
---
INSERT 0 1

INSERT INTO e SELECT FROM hollow;
---
INSERT 0 2

INSERT INTO e SELECT;
---
INSERT 0 1

SELECT * FROM e;
---
(a row without columns)
(a row without columns)
(a row without columns)
(a row without columns)
SELECT 4

CREATE TABLE e2 AS SELECT FROM hollow;
---
SELECT 2

SELECT count(*) FROM e2;
---
count
2
SELECT 1

CREATE VIEW v AS SELECT FROM hollow;
---
CREATE VIEW

SELECT * FROM v;
---
(a row without columns)
(a row without columns)
SELECT 2

CREATE TABLE k (id int primary key, x int); INSERT INTO k VALUES (1,1),(2,1);
---
CREATE TABLE
INSERT 0 2

SELECT FROM k WHERE id = 1;
---
(a row without columns)
SELECT 1

SELECT FROM k WHERE id = 1 FOR UPDATE;
---
(a row without columns)
SELECT 1

SELECT FROM k ORDER BY x;
---
(a row without columns)
(a row without columns)
SELECT 2

SELECT FROM k GROUP BY x;
---
(a row without columns)
SELECT 1

SELECT FROM k HAVING count(*) > 1;
---
(a row without columns)
SELECT 1

BEGIN; DECLARE c CURSOR FOR SELECT FROM k; FETCH 1 FROM c; FETCH ALL FROM c; COMMIT;
---
BEGIN
DECLARE CURSOR
(a row without columns)
FETCH 1
(a row without columns)
FETCH 1
COMMIT

ALTER TABLE e ADD z int DEFAULT 3; SELECT * FROM e;
---
ALTER TABLE
z
3
3
3
3
SELECT 4
