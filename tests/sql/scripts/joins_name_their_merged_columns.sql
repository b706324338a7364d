# USING (…) AS j names the merged columns, and hides no table.

CREATE TABLE a (id int PRIMARY KEY, x int); CREATE TABLE b (id bigint PRIMARY KEY, y int);
---
CREATE TABLE
CREATE TABLE

INSERT INTO a VALUES (1, 30), (2, 20), (3, 10); INSERT INTO b VALUES (2, 5), (3, 5), (4, 6);
---
INSERT 0 3
INSERT 0 3

SELECT j.*, j::text, a.id, * FROM a FULL JOIN b USING (id) AS j ORDER BY j.id;
---
id | j | id | id | x | y
1 | (1) | 1 | 1 | 30 | NULL
2 | (2) | 2 | 2 | 20 | 5
3 | (3) | 3 | 3 | 10 | 5
4 | (4) | NULL | 4 | NULL | 6
SELECT 4

SELECT c.id, j.id, j IS NULL AS missing FROM a c LEFT JOIN (a JOIN b USING (id) AS j) ON j.id = c.id ORDER BY 1;
---
id | id | missing
1 | NULL | t
2 | 2 | f
3 | 3 | f
SELECT 3

SELECT j.x FROM a JOIN b USING (id) AS j;
---
42703 column j.x does not exist

SELECT * FROM a JOIN b USING (id) AS a;
---
42712 table name "a" specified more than once

SELECT j.id FROM (a JOIN b USING (id) AS j) AS k;
---
42P01 missing FROM-clause entry for table "j"

SELECT * FROM a JOIN b USING (id) AS j FOR UPDATE OF j;
---
0A000 FOR UPDATE cannot be applied to a join

CREATE VIEW v AS SELECT j.id, y FROM a FULL JOIN b USING (id) AS j WHERE j.id > 2;
---
CREATE VIEW

ALTER TABLE a RENAME TO j;
---
ALTER TABLE

SELECT * FROM v ORDER BY id;
---
id | y
3 | 5
4 | 6
SELECT 2

SELECT pg_get_viewdef('v');
---
pg_get_viewdef
 SELECT j.id,
    b.y
   FROM (j a
     FULL JOIN b USING (id) AS j)
  WHERE (j.id > 2);
SELECT 1
