CREATE TABLE w (id int PRIMARY KEY, b numeric(20,8), big numeric(38,0), cube numeric GENERATED ALWAYS AS (b * b * b) STORED, CHECK (b * b * b > 0));
---
CREATE TABLE

INSERT INTO w VALUES (1, 2, 9e37), (2, 50000, 9e37);
---
INSERT 0 2

SELECT b * b * b AS product, cube, round(b * b * b, 2) FROM w ORDER BY id;
---
product | cube | round
8.000000000000000000000000 | 8.000000000000000000000000 | 8.00
125000000000000.000000000000000000000000 | 125000000000000.000000000000000000000000 | 125000000000000.00
SELECT 2

SELECT id FROM w WHERE b * b * b > 10;
---
id
2
SELECT 1

SELECT sum(big), avg(big), sum(CASE id WHEN 1 THEN big ELSE b END) AS mixed FROM w;
---
sum | avg | mixed
180000000000000000000000000000000000000 | 90000000000000000000000000000000000000 | 90000000000000000000000000000000050000.00000000
SELECT 1

SELECT big + big AS twice, count(*) FROM w WHERE big BETWEEN b AND big GROUP BY big + big;
---
twice | count
180000000000000000000000000000000000000 | 2
SELECT 1

SELECT id FROM w WHERE big NOT IN (SELECT b FROM w) ORDER BY id;
---
id
1
2
SELECT 2

# A write that runs again changes each row once, also in a block.
CREATE TABLE results (x numeric);
---
CREATE TABLE

BEGIN; INSERT INTO results SELECT b * b * b FROM w;
---
BEGIN
INSERT 0 2

DECLARE c CURSOR FOR SELECT b * b * b AS product FROM w WHERE id = 2; FETCH c;
---
DECLARE CURSOR
product
125000000000000.000000000000000000000000
FETCH 1

COMMIT;
---
COMMIT

DO 'BEGIN INSERT INTO results VALUES (0); INSERT INTO results SELECT b * b * b FROM w; END';
---
DO

UPDATE results SET x = x + b * b * b FROM w WHERE id = 2; SELECT count(*), sum(x) FROM results;
---
UPDATE 5
count | sum
5 | 875000000000016.000000000000000000000000
SELECT 1

# No handler sees the overflow of an expression or a query.
CREATE FUNCTION cubed() RETURNS numeric LANGUAGE plpgsql AS $$ DECLARE v numeric(20,8) := 50000; BEGIN
  v := v * v * v / v / v; RETURN v + (SELECT max(b * b * b) FROM w); EXCEPTION WHEN OTHERS THEN RETURN -1; END $$;
---
CREATE FUNCTION

SELECT cubed();
---
cubed
125000000050000.000000000000000000000000
SELECT 1

# The executors word their errors differently.
SET executor = rows;
---
SET

# A declared precision still limits its values.
SELECT (b * b * b)::numeric(38,24) FROM w;
---
22003 numeric field overflow
detail: A field with precision 38, scale 24 must round to an absolute value less than 10^14.

# The second run gets the numbers that the first has taken.
CREATE SEQUENCE taken;
---
CREATE SEQUENCE

SELECT nextval('taken') * b * b * b > 0 AS positive FROM w WHERE id = 2;
---
positive
t
SELECT 1

BEGIN; DO 'BEGIN PERFORM nextval(''taken'') * b * b * b FROM w WHERE id = 2; END'; COMMIT;
---
BEGIN
DO
COMMIT

SELECT nextval('taken');
---
nextval
3
SELECT 1

# A statement that has moved a cursor does not run again.
BEGIN; DECLARE d CURSOR FOR SELECT generate_series(1, 2);
---
BEGIN
DECLARE CURSOR

CREATE FUNCTION fetched(c refcursor) RETURNS int LANGUAGE plpgsql AS 'DECLARE n int; BEGIN FETCH c INTO n; RETURN n; END';
---
CREATE FUNCTION

SELECT fetched('d') * b * b * b FROM w WHERE id = 2;
---
22003 value out of range: more than 38 digits
hint: To compute with more than 38 digits, set wide_numerics, or cast an operand to numeric(100, s).

ROLLBACK;
---
ROLLBACK
