# Set-returning functions in a SELECT list follow aggregates, windows, ORDER BY and DISTINCT ON.  The results are PostgreSQL's.

CREATE TABLE sale (id INT PRIMARY KEY, shop INT, qty INT, tags INT[], doc JSONB);
---
CREATE TABLE

INSERT INTO sale VALUES (1, 1, 2, '{1,2}', '[1, {"a": 2}]'), (2, 1, 3, '{4,3,2}', '[1]'), (3, 2, 4, '{7,6,5}', '[]'), (4, 3, 0, NULL, NULL);
---
INSERT 0 4

SELECT id, sum(qty) OVER (), unnest(ARRAY['a', 'b']) FROM sale WHERE id < 3 ORDER BY id;
---
id | sum | unnest
1 | 5 | a
1 | 5 | b
2 | 5 | a
2 | 5 | b
SELECT 4

SELECT row_number() OVER (ORDER BY id), unnest(tags) FROM sale ORDER BY 1;
---
row_number | unnest
1 | 1
1 | 2
2 | 4
2 | 3
2 | 2
3 | 7
3 | 6
3 | 5
SELECT 8

SELECT DISTINCT ON (shop) shop, unnest(tags) FROM sale ORDER BY shop, id;
---
shop | unnest
1 | 1
1 | 2
2 | 7
2 | 6
2 | 5
SELECT 5

SELECT unnest(tags) FROM sale ORDER BY id DESC LIMIT 4 OFFSET 1;
---
unnest
6
5
4
3
SELECT 4

SELECT shop, generate_series(1, count(*)) FROM sale GROUP BY shop HAVING shop < 3 ORDER BY shop DESC;
---
shop | generate_series
2 | 1
1 | 1
1 | 2
SELECT 3

SELECT unnest(array_agg(qty ORDER BY id)), max(id) FROM sale;
---
unnest | max
2 | 4
3 | 4
4 | 4
0 | 4
SELECT 4

SELECT shop + 1, unnest(ARRAY[min(qty), shop + 1]), rank() OVER (ORDER BY sum(qty)) FROM sale GROUP BY shop + 1 ORDER BY 1;
---
?column? | unnest | rank
2 | 2 | 3
2 | 2 | 3
3 | 4 | 2
3 | 3 | 2
4 | 0 | 1
4 | 4 | 1
SELECT 6

SELECT shop, generate_series(1, 2), grouping(shop) FROM sale WHERE shop = 1 GROUP BY ROLLUP (shop) ORDER BY shop;
---
shop | generate_series | grouping
1 | 1 | 0
1 | 2 | 0
NULL | 1 | 1
NULL | 2 | 1
SELECT 4

# They come first if other clauses need their values.

SELECT unnest(tags) AS tag, id FROM sale ORDER BY tag DESC, id LIMIT 3;
---
tag | id
7 | 3
6 | 3
5 | 3
SELECT 3

SELECT id FROM sale ORDER BY unnest(tags), id;
---
id
1
1
2
2
2
3
3
3
SELECT 8

SELECT DISTINCT unnest(tags) % 3 FROM sale ORDER BY 1;
---
?column?
0
1
2
SELECT 3

SELECT DISTINCT ON (unnest(tags)) unnest(tags), id FROM sale ORDER BY 1, id DESC LIMIT 3;
---
unnest | id
1 | 1
2 | 2
3 | 2
SELECT 3

SELECT unnest(tags) AS tag, count(*) FROM sale GROUP BY 1 ORDER BY 2 DESC, 1 LIMIT 2;
---
tag | count
2 | 2
1 | 1
SELECT 2

SELECT jsonb_array_elements(doc), count(*) FROM sale GROUP BY 1 ORDER BY 2;
---
jsonb_array_elements | count
{"a": 2} | 1
1 | 2
SELECT 2

SELECT unnest(tags), generate_series(1, count(*)) FROM sale WHERE id < 3 GROUP BY unnest(tags) ORDER BY 1, 2;
---
unnest | generate_series
1 | 1
2 | 1
2 | 2
3 | 1
4 | 1
SELECT 5

# Several advance together, and one in the arguments of another comes before it.

SELECT generate_series(1, 3), unnest(ARRAY['a', 'b']), jsonb_object_keys('{"k": 1}');
---
generate_series | unnest | jsonb_object_keys
1 | a | k
2 | b | NULL
3 | NULL | NULL
SELECT 3

SELECT generate_series(1, generate_series(1, 3)), generate_series(10, 11);
---
generate_series | generate_series
1 | 10
1 | 11
2 | 11
1 | NULL
2 | NULL
3 | NULL
SELECT 6

SELECT regexp_split_to_table(unnest(ARRAY['a b', 'c']), ' ') || '!';
---
?column?
a!
b!
c!
SELECT 3

SELECT generate_subscripts(tags, 1, id = 2), generate_subscripts(tags, 2) FROM sale WHERE id < 3 ORDER BY id;
---
generate_subscripts | generate_subscripts
1 | NULL
2 | NULL
3 | NULL
2 | NULL
1 | NULL
SELECT 5

SELECT generate_series(1, 2) WHERE false;
---
generate_series
SELECT 0

SELECT id, ARRAY(SELECT unnest(tags) ORDER BY 1), EXISTS (SELECT unnest(tags)) FROM sale ORDER BY id;
---
id | array | exists
1 | {1,2} | t
2 | {2,3,4} | t
3 | {5,6,7} | t
4 | {} | f
SELECT 4

SELECT id, (SELECT max(tag) FROM unnest(tags) AS tag), unnest(ARRAY[(SELECT qty + 1)]) FROM sale WHERE id IN (SELECT unnest('{1,4}'::int[])) ORDER BY id;
---
id | max | unnest
1 | 2 | 3
4 | NULL | 1
SELECT 2

SELECT * FROM (SELECT id, unnest(tags) AS tag FROM sale) AS tagged WHERE id = 2 AND tag < 4;
---
id | tag
2 | 3
2 | 2
SELECT 2

# In FROM.

SELECT id, tag, n FROM sale LEFT JOIN unnest(tags) WITH ORDINALITY AS t (tag, n) ON true WHERE id > 2 ORDER BY id, n;
---
id | tag | n
3 | 7 | 1
3 | 6 | 2
3 | 5 | 3
4 | NULL | NULL
SELECT 4

SELECT id, g, n FROM sale LEFT JOIN generate_series(3, qty) WITH ORDINALITY AS t (g, n) ON true ORDER BY id, n;
---
id | g | n
1 | NULL | NULL
2 | 3 | 1
3 | 3 | 1
3 | 4 | 2
4 | NULL | NULL
SELECT 5

SELECT id, tag FROM sale LEFT JOIN unnest(tags) AS tag ON tag > 5 ORDER BY id, tag;
---
id | tag
1 | NULL
2 | NULL
3 | 6
3 | 7
4 | NULL
SELECT 5

SELECT * FROM unnest(ARRAY[1, 2], ARRAY['a']) WITH ORDINALITY;
---
unnest | unnest | ordinality
1 | a | 1
2 | NULL | 2
SELECT 2

SELECT id, key, value FROM sale, jsonb_array_elements(doc) AS e (item), jsonb_each(CASE WHEN item = '1' THEN '{}' ELSE item END);
---
id | key | value
1 | a | 2
SELECT 1

SELECT * FROM generate_series('2024-01-31'::timestamp, '2024-04-01', '1 month') WITH ORDINALITY;
---
generate_series | ordinality
2024-01-31 00:00:00 | 1
2024-02-29 00:00:00 | 2
2024-03-29 00:00:00 | 3
SELECT 3

SELECT * FROM generate_series('2024-01-02'::timestamp, '2024-01-01', '-12 hours');
---
generate_series
2024-01-02 00:00:00
2024-01-01 12:00:00
2024-01-01 00:00:00
SELECT 3

SELECT generate_series(9223372036854775806, 9223372036854775807), generate_series(1, 10000000) LIMIT 3;
---
generate_series | generate_series
9223372036854775806 | 1
9223372036854775807 | 2
NULL | 3
SELECT 3

INSERT INTO sale (id, shop, qty) VALUES (generate_series(5, 6), '9', 1) RETURNING id, shop;
---
id | shop
5 | 9
6 | 9
INSERT 0 2

# With calls that have effects.

CREATE SEQUENCE s;
---
CREATE SEQUENCE

SELECT id, generate_series(1, nextval('s')) FROM sale WHERE id < 3 ORDER BY id;
---
id | generate_series
1 | 1
2 | 1
2 | 2
SELECT 3

SELECT * FROM unnest(ARRAY[nextval('s'), nextval('s')]);
---
unnest
3
4
SELECT 2

SELECT nextval('s'), generate_series(1, 2);
---
nextval | generate_series
5 | 1
6 | 2
SELECT 2

# Errors.

SELECT generate_series(1, 3, 0);
---
22023 step size cannot equal zero

SELECT generate_series(1, 3, qty) FROM sale;
---
22023 step size cannot equal zero

SELECT id FROM sale WHERE unnest(tags) = 1;
---
0A000 set-returning functions are not allowed in WHERE
hint: Move the set-returning function into FROM.

SELECT sum(unnest(tags)) FROM sale;
---
0A000 set-returning functions are not allowed in the arguments of sum
hint: Move the set-returning function into FROM.

SELECT CASE WHEN id = 1 THEN unnest(tags) END FROM sale;
---
0A000 set-returning functions are not allowed in CASE
hint: Move the set-returning function into FROM.

SELECT unnest(tags) FROM sale GROUP BY shop;
---
42803 column "sale.tags" must appear in the GROUP BY clause or be used in an aggregate function

SELECT * FROM generate_series(1, generate_series(1, 2));
---
0A000 set-returning functions are not allowed in functions in FROM
hint: Move the set-returning function into FROM.

SELECT unnest(tags) FROM sale FOR UPDATE;
---
0A000 FOR UPDATE is not allowed with set-returning functions in the target list

SELECT generate_series(1, 2) OVER ();
---
42809 OVER specified, but the function is neither a window function nor an aggregate

# The members of an object are selected field by field.

CREATE VIEW members AS SELECT id, (jsonb_each(jsonb_build_object('a', id, 'b', 'x'))).* FROM sale WHERE id = 1; SELECT * FROM members ORDER BY key;
---
CREATE VIEW
id | key | value
1 | a | 1
1 | b | "x"
SELECT 2

SELECT (json_each_text('{"a": "x"}')).value || '!' AS v, (json_each_text('{"a": "x"}')).key;
---
v | key
x! | a
SELECT 1

SELECT (jsonb_each('{}')).name;
---
42703 could not identify column "name" in record data type

SELECT jsonb_each('{}');
---
jsonb_each
SELECT 0

SELECT 1 WHERE (jsonb_each('{}')).key = 'a';
---
0A000 set-returning functions are not allowed in WHERE
hint: Move the set-returning function into FROM.
