# IN, ANY and ALL convert their operands as = does.

CREATE TABLE gauge (exact NUMERIC, near FLOAT8, price NUMERIC(10,2), rough REAL, code CHAR(3), word TEXT, at TIMESTAMPTZ);
---
CREATE TABLE

INSERT INTO gauge VALUES (0.33333333333333333333, 1.0 / 3, 0.1, 0.1, 'a', 'a', '2020-01-01 00:00+09');
---
INSERT 0 1

SELECT exact = near, exact IN (SELECT near FROM gauge), near <= ALL (SELECT exact FROM gauge), price IN (SELECT rough FROM gauge), rough = ANY (SELECT price FROM gauge), word IN (SELECT code FROM gauge), code NOT IN (SELECT word FROM gauge) FROM gauge;
---
?column? | ?column? | ?column? | ?column? | ?column? | ?column? | ?column?
t | t | t | f | f | t | f
SELECT 1

SELECT price IN (rough), price IN (0.1::real, 1::real), rough IN (0.1), rough IN (0.1, 0.2), rough = ANY (ARRAY[0.1]), price = ANY (ARRAY[rough]), ARRAY[1.0] IN (SELECT ARRAY[1.00]) FROM gauge;
---
?column? | ?column? | ?column? | ?column? | ?column? | ?column? | ?column?
f | f | f | t | f | f | t
SELECT 1

SET TIME ZONE 'Asia/Tokyo';
---
SET

SELECT at IN (SELECT date '2020-01-01'), date '2020-01-01' IN (SELECT at FROM gauge) FROM gauge;
---
?column? | ?column?
t | t
SELECT 1

RESET TIME ZONE;
---
RESET

SELECT 1 IN (SELECT word FROM gauge);
---
42883 operator does not exist: integer = text
hint: cast one of the operands

# Rows.

SELECT ROW(ROW(ROW(2))) = ANY (SELECT ROW(ROW(2))), ROW(1, 2) IN (SELECT 1, 2), (1, 2) < (SELECT 1, 3), (1, 2) >= ALL (SELECT 1, NULL::int), (1, NULL) IS DISTINCT FROM (1, NULL);
---
?column? | ?column? | ?column? | ?column? | ?column?
t | t | t | NULL | f
SELECT 1

SELECT ROW() = ROW();
---
0A000 cannot compare rows of zero length

# A type's name is a function that casts.

CREATE TYPE colour AS ENUM ('red');
---
CREATE TYPE

SELECT date(at), date('2021-03-04'), int8(price * 35), float8(price), text(price), bool(1), colour('red'), timestamptz(date(at), time '10:00') FROM gauge;
---
date | date | int8 | float8 | text | bool | colour | timestamptz
2019-12-31 | 2021-03-04 | 4 | 0.1 | 0.10 | t | red | 2019-12-31 10:00:00+00
SELECT 1

SELECT date(true);
---
42883 function date(boolean) does not exist

CREATE VIEW days AS SELECT date(at), count(*) FROM gauge GROUP BY DISTINCT ROLLUP (date(at)), ROLLUP (date(at));
---
CREATE VIEW

SELECT * FROM days ORDER BY 1;
---
date | count
2019-12-31 | 1
NULL | 1
SELECT 2
