CREATE TABLE sale (id INT PRIMARY KEY, shop INT, qty INT, price DECIMAL);
---
CREATE TABLE

INSERT INTO sale VALUES (1, 1, 0, 1.2), (2, 1, 4, 1.4), (3, 2, 5, 1.4);
---
INSERT 0 3

# DISTINCT removes equal grouping sets.  Two outputs of one column are two keys, and so are two casts of it.

SELECT shop, count(*), grouping(shop) FROM sale GROUP BY DISTINCT ROLLUP (shop), CUBE (shop) ORDER BY 1;
---
shop | count | grouping
1 | 2 | 0
2 | 1 | 0
NULL | 3 | 1
SELECT 3

SELECT shop AS a, shop AS b FROM sale WHERE id = 3 GROUP BY a, ROLLUP (b) ORDER BY b;
---
a | b
2 | 2
2 | NULL
SELECT 2

SELECT price::int, price::text, count(*) FROM sale GROUP BY price::int, price::text ORDER BY 2;
---
price | price | count
1 | 1.2 | 1
1 | 1.4 | 2
SELECT 2

SELECT price, shop + 1, grouping(price, shop + 1), sum(price) FROM sale GROUP BY GROUPING SETS (price, shop + 1) HAVING grouping(price) = 0 OR shop + 1 > 2 ORDER BY 1, 2;
---
price | ?column? | grouping | sum
1.2 | NULL | 1 | 1.2
1.4 | NULL | 1 | 2.8
NULL | 3 | 2 | 1.4
SELECT 3

SELECT price, grouping(price), (SELECT grouping(price)) FROM sale GROUP BY price ORDER BY 1;
---
price | grouping | grouping
1.2 | 0 | 0
1.4 | 0 | 0
SELECT 2

SELECT grouping(qty) FROM sale GROUP BY shop;
---
42803 arguments to GROUPING must be grouping expressions of the associated query level

# An aggregate belongs to the innermost query whose columns it uses.

SELECT (SELECT max((SELECT s.qty))) FROM sale s;
---
max
5
SELECT 1

SELECT shop, count(*), (SELECT max(s.qty) + i.id FROM sale i WHERE i.id = 1), rank() OVER (ORDER BY sum(qty) DESC) FROM sale s GROUP BY shop ORDER BY min(id) DESC;
---
shop | count | ?column? | rank
2 | 1 | 6 | 1
1 | 2 | 5 | 2
SELECT 2

SELECT shop FROM sale s GROUP BY shop HAVING EXISTS (SELECT FROM sale i WHERE i.qty = sum(s.qty) FILTER (WHERE s.id > 2));
---
shop
2
SELECT 1

SELECT price, (SELECT price + count(s.id)) FROM sale s GROUP BY price ORDER BY 1;
---
price | ?column?
1.2 | 2.2
1.4 | 3.4
SELECT 2

SELECT (SELECT sum(s.qty + i.qty) FROM sale i) FROM sale s ORDER BY 1;
---
sum
9
21
24
SELECT 3

SELECT id, (SELECT max(s.qty)) FROM sale s;
---
42803 column "s.id" must appear in the GROUP BY clause or be used in an aggregate function

SELECT id FROM sale s WHERE (SELECT max(s.qty)) > 0;
---
42803 aggregate functions are not allowed in WHERE

SELECT avg((SELECT avg(s.qty))) FROM sale s;
---
42803 aggregate function calls cannot be nested

SELECT (SELECT 1 FROM sale i WHERE sum(i.qty) > s.qty) FROM sale s;
---
42803 aggregate functions are not allowed in WHERE

SELECT array_agg(DISTINCT shop ORDER BY qty) FROM sale;
---
42P10 in an aggregate with DISTINCT, ORDER BY expressions must appear in argument list

# An offset of RANGE is not rounded to its key, and their sum does not overflow.

SELECT sum(qty) OVER (ORDER BY id RANGE 1::bigint PRECEDING), sum(qty) OVER (ORDER BY id RANGE BETWEEN CURRENT ROW AND 2147483647 FOLLOWING), sum(qty) OVER (ORDER BY id::numeric(5,0) RANGE 0.6 PRECEDING), sum(qty) OVER (ORDER BY id::real RANGE 1.5::float8 PRECEDING), sum(qty) OVER (ORDER BY price RANGE 0.2 PRECEDING), sum(qty) OVER (ORDER BY make_time(id * 7, 0, 0) RANGE BETWEEN CURRENT ROW AND '8 hours' FOLLOWING) FROM sale ORDER BY id;
---
sum | sum | sum | sum | sum | sum
0 | 9 | 0 | 0 | 0 | 4
4 | 9 | 4 | 4 | 9 | 9
9 | 5 | 5 | 9 | 9 | 5
SELECT 3

SELECT sum(qty) OVER (ORDER BY id RANGE 1.5 PRECEDING) FROM sale;
---
0A000 RANGE with offset PRECEDING/FOLLOWING is not supported for column type integer and offset type numeric

SELECT sum(qty) OVER (ORDER BY id ROWS -1 PRECEDING) FROM sale;
---
22013 frame starting offset must not be negative or NaN

SELECT sum(qty) OVER (ORDER BY id ROWS id PRECEDING) FROM sale;
---
42P10 argument of ROWS must not contain variables

SELECT nth_value(id, 0) OVER () FROM sale;
---
22016 argument of nth_value must be greater than zero

SELECT nth_value(id, shop) OVER (ORDER BY id) FROM sale ORDER BY id;
---
nth_value
1
1
2
SELECT 3

# A function's column keeps its own name, and the alias stands for it too.

SELECT to_json(x) FROM (SELECT * FROM jsonb_array_elements('[1]') e) x;
---
to_json
{"value":1}
SELECT 1

SELECT e, e.value, to_json(e), g, k FROM jsonb_array_elements('[1]') e, generate_series(2, 2) g(n), jsonb_object_keys('{"a": 1}') k;
---
e | value | to_json | g | k
1 | 1 | 1 | 2 | a
SELECT 1

SELECT *, d IS NULL FROM jsonb_to_record('{"d": null}') r(d jsonb);
---
d | ?column?
NULL | t
SELECT 1

SELECT * FROM jsonb_to_recordset('[1]') r(a int);
---
22023 argument of jsonb_to_recordset must be an array of objects

SELECT json_build_object(ARRAY[1], 2);
---
22023 key value must be scalar, not array, composite, or json

SELECT coalesce(generate_series(1, 2), 0);
---
0A000 set-returning functions are not allowed in COALESCE
hint: Move the set-returning function into FROM.

# A primary key in all grouping sets determines the other columns, also after an outer join.  A sub-query can be a key.

SELECT s.id, s.qty, count(*) FROM (VALUES (2), (9)) v(n) LEFT JOIN sale s ON s.id = n GROUP BY s.id ORDER BY 1;
---
id | qty | count
2 | 4 | 1
NULL | NULL | 1
SELECT 2

SELECT id, qty, grouping(shop) FROM sale WHERE id = 2 GROUP BY id, ROLLUP (shop) ORDER BY 3;
---
id | qty | grouping
2 | 4 | 0
2 | 4 | 1
SELECT 2

SELECT id, qty FROM sale GROUP BY ROLLUP (id);
---
42803 column "sale.qty" must appear in the GROUP BY clause or be used in an aggregate function

SELECT (SELECT s.shop + 1), count(*) FROM sale s GROUP BY (SELECT s.shop + 1) ORDER BY 1;
---
?column? | count
2 | 2
3 | 1
SELECT 2

# DISTINCT and ORDER BY may repeat a sub-query too.

SELECT DISTINCT (SELECT s.shop + 1) AS later FROM sale s ORDER BY (SELECT s.shop + 1) DESC;
---
later
3
2
SELECT 2

SELECT DISTINCT ON ((SELECT s.shop + 1)) id FROM sale s ORDER BY (SELECT s.shop + 1), id DESC;
---
id
2
3
SELECT 2

SELECT DISTINCT ON ((SELECT s.shop + 1)) id FROM sale s ORDER BY (SELECT s.shop + 2), id DESC;
---
42P10 SELECT DISTINCT ON expressions must match initial ORDER BY expressions

# Arguments are not computed for the rows that FILTER drops, also in DuckDB.

CREATE TABLE tens AS SELECT n, n % 10 AS ten FROM generate_series(1, 3000) AS g(n);
---
SELECT 3000

SELECT sum(10 / ten) FILTER (WHERE ten > 0), array_agg(DISTINCT 9 / ten ORDER BY 9 / ten) FILTER (WHERE ten > 2), percentile_disc(0.5) WITHIN GROUP (ORDER BY 9 / ten) FILTER (WHERE ten > 0) FROM tens;
---
sum | array_agg | percentile_disc
7800 | {1,2,3} | 1
SELECT 1

SELECT max(s) FROM (SELECT sum(10 / ten) FILTER (WHERE ten > 0) OVER (ORDER BY n) AS s FROM tens) AS sums;
---
max
7800
SELECT 1
