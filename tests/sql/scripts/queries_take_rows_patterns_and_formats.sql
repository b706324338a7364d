# ORDER BY compares rows column by column, without the numbers and names of output columns.

CREATE TABLE items (id INT PRIMARY KEY, place INT, took INTERVAL, name TEXT, pattern TEXT);
---
CREATE TABLE

INSERT INTO items VALUES (1, 2, '1 day', 'abc', 'a%'), (2, 1, '2 days 3 hours', 'a+b', 'a\+b'), (3, NULL, NULL, NULL, 'x'), (4, 2, '1 mon', 'foo', 'fo{2}');
---
INSERT 0 4

SELECT id FROM items ORDER BY (place, id) DESC;
---
id
3
4
1
2
SELECT 4

SELECT id AS place, place AS id FROM items ORDER BY (place, id);
---
place | id
2 | 1
1 | 2
4 | 2
3 | NULL
SELECT 4

# SIMILAR TO takes any pattern.

SELECT id, name SIMILAR TO pattern, name NOT SIMILAR TO 'a_c' FROM items ORDER BY id;
---
id | ?column? | ?column?
1 | t | f
2 | t | t
3 | NULL | NULL
4 | t | t
SELECT 4

SELECT name SIMILAR TO pattern FROM items WHERE id = 2;
---
?column?
t
SELECT 1

# Functions that format.

SELECT format('%s: %I = %L|%5s|%%', id, pattern, name, place) FROM items ORDER BY id;
---
format
1: "a%" = 'abc'|    2|%
2: "a\+b" = 'a+b'|    1|%
3: x = NULL|     |%
4: "fo{2}" = 'foo'|    2|%
SELECT 4

SELECT format('%I', NULL);
---
22004 null values cannot be formatted as an SQL identifier

SELECT to_date('5th Jan 2020', 'DDth Mon YYYY'), to_timestamp('2020-01-02 1:04:05.6 PM', 'YYYY-MM-DD HH12:MI:SS.MS AM');
---
to_date | to_timestamp
2020-01-05 | 2020-01-02 13:04:05.6+00
SELECT 1

SELECT to_date('year 2020, month 3', '"year "YYYY", month "MM'), to_date('20200131', 'YYYYMMDD'), to_date('0044-03-15 BC', 'YYYY-MM-DD BC');
---
to_date | to_date | to_date
2020-03-01 | 2020-01-31 | 0044-03-15 BC
SELECT 1

SELECT to_timestamp('1.5 2024-02', 'SS.MS YYYY-MM'), to_date('2020 200', 'YYYY DDD'), to_date('12', 'DD');
---
to_timestamp | to_date | to_date
2024-02-01 00:00:01.5+00 | 2020-07-18 | 0001-01-12 BC
SELECT 1

SELECT to_date('3 UTC', 'WW TZ');
---
22007 cannot calculate day of year without year information

SELECT to_date('2020-13-01', 'YYYY-MM-DD');
---
22008 date/time field value out of range: "2020-13-01"

SELECT * FROM (VALUES (1), (3)) a LEFT JOIN (VALUES (1) UNION VALUES (2)) b USING (column1); SELECT * FROM (VALUES (2), (1) ORDER BY 1 LIMIT 1) v;
---
column1
1
3
SELECT 2
column1
1
SELECT 1

SELECT * FROM lower('A') WITH ORDINALITY AS a (letter, n);
---
letter | n
a | 1
SELECT 1

SELECT (1).x;
---
42809 column notation .x applied to type integer, which is not a composite type

SELECT quote_ident('select'), quote_nullable(NULL), pg_size_pretty(123456789);
---
quote_ident | quote_nullable | pg_size_pretty
"select" | NULL | 118 MB
SELECT 1

# Intervals have an average, and moments fall into bins.

SELECT place, avg(took) FROM items GROUP BY place ORDER BY place;
---
place | avg
1 | 2 days 03:00:00
2 | 15 days 12:00:00
NULL | NULL
SELECT 3

SELECT date_bin('15 minutes', TIMESTAMP '2020-02-11 15:44:17', TIMESTAMP '2001-01-01'), clock_timestamp() >= now();
---
date_bin | ?column?
2020-02-11 15:30:00 | t
SELECT 1

# FOR UPDATE has no effect on what is no table.

SELECT * FROM generate_series(1, 2) AS numbers FOR UPDATE;
---
numbers
1
2
SELECT 2

SELECT * FROM (VALUES (1)) AS one FOR SHARE OF two;
---
42P01 relation "two" in FOR SHARE clause not found in FROM clause

SELECT * FROM generate_series(1, 5) AS numbers FETCH FIRST (1 + 1) ROWS ONLY;
---
numbers
1
2
SELECT 2

# A row can be a value.

CREATE TABLE r (id INT PRIMARY KEY, a INT, t TEXT, f FLOAT, b BOOL);
---
CREATE TABLE

INSERT INTO r VALUES (1, 2, 'x y', 1.5, true), (2, 2, 'x y', 2.5, true), (3, NULL, '', 1, false), (4, 10, 'a"\b', 1, NULL);
---
INSERT 0 4

SELECT (a, t), ROW(a, b), ROW(id), ROW() FROM r ORDER BY id;
---
row | row | row | row
(2,"x y") | (2,t) | (1) | ()
(2,"x y") | (2,t) | (2) | ()
(,"") | (,f) | (3) | ()
(10,"a""\\b") | (10,) | (4) | ()
SELECT 4

SELECT DISTINCT (a, t) FROM r WHERE id < 3;
---
row
(2,"x y")
SELECT 1

SELECT count(DISTINCT (a, t)), count(DISTINCT ROW(a, b)), count((a, t)) FROM r;
---
count | count | count
3 | 3 | 4
SELECT 1

SELECT (a, t), count(*) FROM r GROUP BY (a, t) ORDER BY count(*) DESC, max(id);
---
row | count
(2,"x y") | 2
(,"") | 1
(10,"a""\\b") | 1
SELECT 3

SELECT (SELECT (1, 2)) IN ((1, 2)), (SELECT (1, 2)) IN (SELECT (1, 2)), NULL IN ((1, 1)), (1,2) IN ((1,2),(3,4));
---
?column? | ?column? | ?column? | ?column?
t | t | NULL | t
SELECT 1

SELECT avg((a, id)) FROM r;
---
42883 function avg(record) does not exist
hint: there is avg(interval), avg(int2), avg(int4), avg(int8)

SELECT max((a, id)) FROM r;
---
max
(,3)
SELECT 1

SELECT (a, id) AS x FROM r ORDER BY x;
---
x
(2,1)
(2,2)
(10,4)
(,3)
SELECT 4

SELECT (a, id) FROM r ORDER BY (a, id);
---
row
(2,1)
(2,2)
(10,4)
(,3)
SELECT 4

SELECT (id, f) FROM r;
---
row
(1,1.5)
(2,2.5)
(3,1)
(4,1)
SELECT 4

INSERT INTO r (id) VALUES ((SELECT (10, 11)));
---
42804 column "id" is of type integer but expression is of type record
hint: You will need to rewrite or cast the expression.

UPDATE r SET a = (SELECT (10, 11));
---
42804 column "a" is of type integer but expression is of type record
hint: You will need to rewrite or cast the expression.

INSERT INTO r (id, t) VALUES (5, (1, 2));
---
INSERT 0 1

CREATE TABLE q AS SELECT (1, 2);
---
42P16 column "row" has pseudo-type record

CREATE VIEW q AS SELECT (1, 2);
---
42P16 column "row" has pseudo-type record

SELECT (1, 2) = 3;
---
42883 operator does not exist: record = integer
hint: cast one of the operands

SELECT '(1,2)'::text = (1,2), pg_typeof((1,2));
---
42883 operator does not exist: text = record
hint: cast one of the operands

DROP INDEX r;
---
42809 "r" is not an index
hint: Use DROP TABLE to remove a table.

# A literal can be longer than the VARCHAR(n), and more exact than the TIMESTAMP(n), beside which it stands.

CREATE TABLE short (id INT PRIMARY KEY, x VARCHAR(3), t TIMESTAMP(0), d DECIMAL(4,1));
---
CREATE TABLE

INSERT INTO short VALUES (1, 'abc', '2020-01-01', 1.5), (2, NULL, NULL, NULL);
---
INSERT 0 2

SELECT coalesce(x, 'longer'), CASE id WHEN 1 THEN x ELSE 'longer' END, coalesce(t, '2020-01-01 00:00:01.75') FROM short ORDER BY id;
---
coalesce | case | coalesce
abc | abc | 2020-01-01 00:00:00
longer | longer | 2020-01-01 00:00:01.75
SELECT 2

SELECT x, d FROM short WHERE id = 1 UNION ALL SELECT 'longer', '1.234';
---
x | d
abc | 1.5
longer | 1.234
SELECT 2

CREATE INDEX ON short (coalesce(x, 'longer'));
---
CREATE INDEX

# Numbers, intervals and texts are formatted and read as in PostgreSQL.

SELECT to_char(-1234.5, 'FM9,999,990.00'), to_char(x, 'S099.9'), to_char(x, '9.99EEEE'), to_char(12, 'RN'), to_char(485.5::real, '999.99PR'),
    to_char(interval '25 hours -3 minutes', 'HH24:MI') FROM (VALUES (0.5), (-12)) t (x);
---
to_char | to_char | to_char | to_char | to_char | to_char
-1,234.50 | +000.5 |  5.00e-01 |             XII |  485.50  | 24:57
-1,234.50 | -012.0 | -1.20e+01 |             XII |  485.50  | 24:57
SELECT 2

SELECT to_number('$1,234.50-', '$9,999.99S'), to_number('12th', '99th'), to_char(101, '999th');
---
to_number | to_number | to_char
-1234.50 | 12 |  101st
SELECT 1

SELECT to_number('abc', '99');
---
22P02 invalid input syntax for type numeric: "abc"

SELECT k[1], k[2] FROM regexp_matches('a=1, b=2', '(\w)=(\d)', 'g') AS k;
---
k | k
a | 1
b | 2
SELECT 2

SELECT regexp_matches('a', 'b'), 1;
---
regexp_matches | ?column?
SELECT 0

SELECT w FROM regexp_split_to_table('one  two', '\s+') AS w;
---
w
one
two
SELECT 2

# The words now, today, tomorrow and yesterday are literals of times.

SELECT 'tomorrow'::date - current_date, timestamp 'yesterday' = current_date - 1, 'now' = now(), 'today' || '';
---
?column? | ?column? | ?column? | ?column?
1 | t | t | today
SELECT 1

SELECT (date '2024-01-01', date '2024-02-01') OVERLAPS (date '2024-02-01', interval '1 day'),
    (time '10:00', time '12:00') OVERLAPS (time '11:00', NULL), (a, b) OVERLAPS ('2024-01-03'::timestamp, '2024-01-02'::timestamp)
    FROM (VALUES (timestamp '2024-01-02', timestamp '2024-01-02'), ('2024-01-03', '2024-01-04')) t (a, b);
---
overlaps | overlaps | overlaps
f | t | t
f | t | f
SELECT 2

SELECT mode() WITHIN GROUP (ORDER BY x), mode() WITHIN GROUP (ORDER BY x DESC) FROM (VALUES (3), (1), (3), (1), (2)) t (x);
---
mode | mode
1 | 3
SELECT 1

SELECT mode(1);
---
42809 WITHIN GROUP is required for ordered-set aggregate mode

SELECT pg_sleep(0.001), 1 AS a;
---
pg_sleep | a
 | 1
SELECT 1

# Syntax errors name the misspelt keyword.

SELECT * form t;
---
42601 syntax error at or near "form"
hint: did you mean FROM?

SELECT 1 FROM t wher a = 1;
---
42601 syntax error at or near "a"
hint: did you mean WHERE?

SELECT a, FROM t;
---
42601 syntax error at or near "FROM"

SELECT 1 +;
---
42601 syntax error at end of input

SELECT 'ab' LIKE ANY (SELECT 'a%');
---
?column?
t
SELECT 1

REINDEX INDEX r;
---
42809 "r" is not an index
hint: It is a table.

SELECT 1 FORM orders;
---
42601 syntax error at or near "orders"
hint: did you mean FROM?
