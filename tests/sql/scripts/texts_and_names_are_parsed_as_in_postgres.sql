CREATE TABLE texts (id INT PRIMARY KEY, a TEXT);
---
CREATE TABLE

INSERT INTO texts VALUES (1, '2024-01-05 10:11 PM'), (2, 'Jan 5 2024'), (3, ' 2024-01-05 24:00 '), (4, '20240105T101112'), (5, NULL);
---
INSERT 0 5

CREATE TABLE moments (id INT PRIMARY KEY, b TIMESTAMP);
---
CREATE TABLE

# A cast of a column accepts the same texts as a cast of a literal.

INSERT INTO moments SELECT id, CAST(a AS TIMESTAMP) FROM texts WHERE id < 4;
---
INSERT 0 3

SELECT * FROM moments;
---
id | b
1 | 2024-01-05 22:11:00
2 | 2024-01-05 00:00:00
3 | 2024-01-06 00:00:00
SELECT 3

SELECT TIMESTAMP '2024-01-05 10:11 PM', CAST(a AS DATE) FROM texts WHERE a LIKE 'Jan%';
---
timestamp | a
2024-01-05 22:11:00 | 2024-01-05
SELECT 1

SELECT CAST(a AS TIMESTAMP) FROM (VALUES ('2024-02-30'), ('2024-02-29')) v(a);
---
22008 date/time field value out of range: "2024-02-30"

SELECT CAST(a AS INT), CAST(a AS NUMERIC(5,1)), CAST(a AS DOUBLE PRECISION) FROM (VALUES (' 12 '), ('+7')) v(a);
---
a | a | a
12 | 12.0 | 12
7 | 7.0 | 7
SELECT 2

SELECT CAST(a AS BOOLEAN) FROM (VALUES ('yes'), ('OFF'), ('t'), ('maybe')) v(a);
---
22P02 invalid input syntax for type boolean: "maybe"

SELECT CAST(a AS INTERVAL), CAST(a AS BYTEA) FROM (VALUES ('1 day 2:03')) v(a);
---
a | a
1 day 02:03:00 | \x312064617920323a3033
SELECT 1

# Digits may be grouped by underscores, and a name directly after a number is an error.

SELECT id * 1_000 FROM texts WHERE id = 2;
---
?column?
2000
SELECT 1

SELECT 123abc;
---
42601 trailing junk after numeric literal at or near "123abc"
hint: put a blank after the number

SELECT 0x1F, 0b101, 0o17, 1_000.5e0_1;
---
?column? | ?column? | ?column? | ?column?
31 | 5 | 15 | 10005
SELECT 1

SELECT 'a' 'b';
---
42601 syntax error at or near "'b'"

SELECT 'a'
  'b';
---
?column?
ab
SELECT 1

# Typed literals followed by a cast, and the fields of an INTERVAL.

SELECT DATE '2026-01-31'::text, TIMESTAMP '2026-01-31 10:00'::date, TIME '10:00'::text || '!';
---
text | date | ?column?
2026-01-31 | 2026-01-31 | 10:00:00!
SELECT 1

SELECT INTERVAL '1-2' YEAR, INTERVAL '1.5' YEAR, INTERVAL '1 2:03:04.567' DAY TO MINUTE, INTERVAL '1.999' SECOND(1), INTERVAL '1 month - 1 day';
---
interval | interval | interval | interval | interval
1 year | 1 year | 1 day 02:03:00 | 00:00:02 | 1 mon -1 days
SELECT 1

SELECT ~1 + 2, |/ 16 + 9, 'ab' ~ 'b' || 'c', 2 * ~1 + 3;
---
?column? | ?column? | ?column? | ?column?
-4 | 5 | truec | -10
SELECT 1

# A column merged by USING has the common type of both columns.

CREATE TABLE whole (i INT, x INT);
---
CREATE TABLE

CREATE TABLE parts (i DOUBLE PRECISION, y INT);
---
CREATE TABLE

INSERT INTO whole VALUES (1, 1), (3, 2);
---
INSERT 0 2

INSERT INTO parts VALUES (1, 1), (3, 2), (4, 3);
---
INSERT 0 3

SELECT i / 2 FROM whole JOIN parts USING (i) ORDER BY i;
---
?column?
0.5
1.5
SELECT 2

SELECT i / 2, pg_typeof(i) FROM whole RIGHT JOIN parts USING (i) ORDER BY i;
---
?column? | pg_typeof
0.5 | double precision
1.5 | double precision
2 | double precision
SELECT 3

SELECT i / 2 FROM whole NATURAL LEFT JOIN parts ORDER BY i;
---
?column?
0.5
1.5
SELECT 2

SELECT i / 2 FROM whole FULL JOIN parts USING (i) ORDER BY i;
---
?column?
0.5
1.5
2
SELECT 3

# Clauses after a parenthesised query belong to that query, and see its names.

(WITH whole(x) AS (SELECT 1) SELECT 123) LIMIT (SELECT x FROM whole);
---
?column?
123
SELECT 1

(SELECT i FROM whole) ORDER BY x DESC LIMIT 1;
---
i
3
SELECT 1

(SELECT i FROM whole LIMIT 2) LIMIT 1;
---
42601 multiple LIMIT clauses not allowed

SELECT pg_typeof(count(*)) FROM whole;
---
pg_typeof
bigint
SELECT 1

# A window may be defined as a copy of another.

SELECT sum(x) OVER (w) FROM whole WINDOW w AS (ORDER BY i ROWS 1 PRECEDING);
---
42P20 cannot copy window "w" because it has a frame clause
hint: Omit the parentheses in this OVER clause.

SELECT sum(x) OVER w FROM whole WINDOW w AS (ORDER BY i ROWS 1 PRECEDING) ORDER BY 1;
---
sum
1
3
SELECT 2

SELECT sum(x) OVER (w ORDER BY i) FROM whole WINDOW w AS (PARTITION BY x) ORDER BY 1;
---
sum
1
2
SELECT 2

SELECT sum(x) OVER (ORDER BY i ROWS BETWEEN CURRENT ROW AND 1 PRECEDING) FROM whole;
---
42P20 frame starting from current row cannot end with preceding

SET server_encoding = 'UTF8';
---
55P02 parameter "server_encoding" cannot be changed

CREATE TABLE codes (k CHAR(3), v INT);
---
CREATE TABLE

INSERT INTO codes VALUES ('a', 1), ('abc', 2);
---
INSERT 0 2

SELECT v FROM codes WHERE k = 'a  ' OR k = 'abcd';
---
v
1
SELECT 1

SELECT v FROM codes WHERE k = 'a  '::text;
---
v
SELECT 0

SELECT v FROM codes WHERE k = CAST('a ' AS VARCHAR);
---
v
1
SELECT 1

SELECT v FROM codes WHERE k LIKE 'a' OR k LIKE 'abc';
---
v
2
SELECT 1

SELECT v COLLATE "C" FROM codes;
---
42804 collations are not supported by type integer

-- bpchar without a length keeps the whole text, CHAR keeps one character.
SELECT 'abc'::bpchar AS b, 'abc'::char AS c, 'abcd'::bpchar(3) AS d;
---
b | c | d
abc | a | abc
SELECT 1

# A literal may be longer than the CHAR(n) and BIT(n) beside it.

CREATE TABLE fixed (c CHAR(3), b BIT(2), n NUMERIC(5,2));
---
CREATE TABLE

INSERT INTO fixed VALUES ('ab', '10', 1);
---
INSERT 0 1

SELECT coalesce(c, 'longer'), greatest(c, 'a longer one'), c IN ('longer', 'ab'), coalesce(b, '111') FROM fixed;
---
coalesce | greatest | ?column? | coalesce
ab  | ab  | t | 10
SELECT 1

SELECT c, b FROM fixed UNION SELECT 'longer', '111' ORDER BY 1;
---
c | b
ab  | 10
longer | 111
SELECT 2

# A cast of ARRAY[…] is one of each item.

SELECT ARRAY[1.5, '-Infinity']::real[], ARRAY[1, '2']::text[], ARRAY['abcd', 'e']::varchar(2)[], ARRAY['fixed']::regclass[] = ARRAY['fixed'::regclass];
---
array | array | array | ?column?
{1.5,-Infinity} | {1,2} | {ab,e} | t
SELECT 1

SELECT '{fixed}'::regclass[], array_to_string(ARRAY['int4'::regtype], ','), to_json('fixed'::regclass), array_agg(oid::regclass)
FROM pg_class WHERE relname = 'fixed';
---
regclass | array_to_string | to_json | array_agg
{fixed} | integer | "fixed" | {fixed}
SELECT 1

INSERT INTO fixed (n) VALUES ('NaN');
---
warning: 01000 column "n" now allows NaN, so it is slower, and a string in Arrow
INSERT 0 1

# A bound of a frame needs its side, and a dot its name.
SELECT sum(g) OVER (ORDER BY g ROWS UNBOUNDED) FROM generate_series(1, 2) g;
---
42601 syntax error at or near ")"

SELECT g.(1, 2) FROM generate_series(1, 2) g;
---
42601 syntax error at or near "("
