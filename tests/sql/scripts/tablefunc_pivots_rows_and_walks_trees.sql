CREATE TABLE parts (id int PRIMARY KEY, parent int, kind text); INSERT INTO parts VALUES (1, NULL, 'a'), (2, 1, 'b'), (3, 1, 'a'), (4, 2, 'b');
---
CREATE TABLE
INSERT 0 4

SELECT * FROM crosstab2('SELECT parent::text, id, kind FROM parts ORDER BY 1, 2');
---
row_name | category_1 | category_2
1 | b | a
2 | b | NULL
NULL | a | NULL
SELECT 3

CREATE VIEW kinds AS SELECT * FROM public.crosstab('SELECT parent, kind, id FROM parts ORDER BY 1', $$VALUES ('a'), ('b')$$) AS c (parent int, a int, b money);
---
CREATE VIEW

SELECT * FROM kinds;
---
parent | a | b
1 | 3 | $2.00
2 | NULL | $4.00
NULL | 1 | NULL
SELECT 3

SELECT extname FROM pg_extension ORDER BY 1;
---
extname
plpgsql
tablefunc
SELECT 2

SELECT * FROM crosstab('SELECT 1, 2, 3') AS c (a int, b date);
---
42804 invalid return type
detail: Column 2 must be of type integer, not date.

SELECT * FROM connectby('parts', 'id', 'parent', 'kind', '1', 0, '/') AS t (id int, parent int, level int, branch text, place int);
---
id | parent | level | branch | place
1 | NULL | 0 | 1 | 1
3 | 1 | 1 | 1/3 | 2
2 | 1 | 1 | 1/2 | 3
4 | 2 | 2 | 1/2/4 | 4
SELECT 4

# The queries only read, and have the rights of the user, also within a view.
SELECT * FROM crosstab('DELETE FROM parts RETURNING 1, 2, 3') AS c (a int, b int);
---
0A000 DELETE is not allowed in a non-volatile function

CREATE USER ann; GRANT SELECT ON kinds TO ann;
---
warning: 00000 this is the first role: from now on, users without a role cannot connect or run statements. Create one for each
CREATE ROLE
GRANT

-- session ann
SELECT * FROM kinds;
---
42501 permission denied for table parts

UPDATE parts SET parent = 4 WHERE id = 1;
---
UPDATE 1

SELECT * FROM connectby('parts', 'id', 'parent', '1', 0) AS t (id int, parent int, level int);
---
42P19 infinite recursion detected

SELECT count(DISTINCT x), round(avg(x)) FROM normal_rand(100, 5, 0.1) x;
---
count | round
100 | 5
SELECT 1
