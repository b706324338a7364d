# Functions take arrays apart, in FROM and in the SELECT list.

CREATE TABLE t (id INT PRIMARY KEY, tags TEXT[]); INSERT INTO t VALUES (1, '{a,b}'), (2, '{}'), (3, NULL), (4, '{c,NULL}');
---
CREATE TABLE
INSERT 0 4

SELECT id, unnest(tags) FROM t ORDER BY id, 2;
---
id | unnest
1 | a
1 | b
4 | c
4 | NULL
SELECT 4

SELECT id, unnest(tags) AS tag, generate_subscripts(tags, 1) AS place, unnest(ARRAY[1.5, 2.5, 3.5]) AS n FROM t WHERE id < 3 ORDER BY id, n;
---
id | tag | place | n
1 | a | 1 | 1.5
1 | b | 2 | 2.5
1 | NULL | NULL | 3.5
2 | NULL | NULL | 1.5
2 | NULL | NULL | 2.5
2 | NULL | NULL | 3.5
SELECT 6

SELECT id, x, n FROM t, unnest(tags) WITH ORDINALITY AS u(x, n) ORDER BY id, n;
---
id | x | n
1 | a | 1
1 | b | 2
4 | c | 1
4 | NULL | 2
SELECT 4

SELECT id, x FROM t LEFT JOIN LATERAL unnest(tags) x ON true ORDER BY id, x;
---
id | x
1 | a
1 | b
2 | NULL
3 | NULL
4 | c
4 | NULL
SELECT 6

# The rows of a function keep their order, also where its arguments refer to other tables.
CREATE TABLE orders (id INT PRIMARY KEY, lines JSONB, codes TEXT); INSERT INTO orders VALUES (1, '["z", "a", "k"]', 'c,a,b'), (2, '[]', NULL);
SELECT id, line FROM orders, jsonb_array_elements_text(lines) line;
SELECT id, line, n FROM orders LEFT JOIN jsonb_array_elements_text(lines) WITH ORDINALITY AS l(line, n) ON true;
SELECT id, n, day FROM orders LEFT JOIN generate_series(2, id) n ON true LEFT JOIN generate_series('2024-01-03'::timestamp - id * '1 day'::interval, '2024-01-02', '1 day') day ON true;
SELECT code, n FROM orders JOIN unnest(string_to_array(codes, ',')) WITH ORDINALITY AS c(code, n) ON code <> 'a';
---
CREATE TABLE
INSERT 0 2
id | line
1 | z
1 | a
1 | k
SELECT 3
id | line | n
1 | z | 1
1 | a | 2
1 | k | 3
2 | NULL | NULL
SELECT 4
id | n | day
1 | NULL | 2024-01-02 00:00:00
2 | 2 | 2024-01-01 00:00:00
2 | 2 | 2024-01-02 00:00:00
SELECT 3
code | n
c | 1
b | 3
SELECT 2

SELECT tag, count(*) FROM (SELECT unnest(tags) AS tag FROM t) AS u GROUP BY tag ORDER BY tag;
---
tag | count
a | 1
b | 1
c | 1
NULL | 1
SELECT 4

SELECT id FROM t WHERE 'c' IN (SELECT unnest(tags)); SELECT * FROM generate_subscripts(ARRAY[7, 8], 1) s; SELECT generate_subscripts(ARRAY[7, 8], 2);
---
id
4
SELECT 1
s
1
2
SELECT 2
generate_subscripts
SELECT 0

SELECT ARRAY(SELECT unnest('{3,1,2}'::int[]) ORDER BY 1) AS sorted;
---
sorted
{1,2,3}
SELECT 1

SELECT (k).x, (k).n FROM (SELECT information_schema._pg_expandarray(ARRAY[7, 8]) AS k) AS q;
---
x | n
7 | 1
8 | 2
SELECT 2

SELECT (information_schema._pg_expandarray('{c,b}'::text[])).*; SELECT e.*, e.n + 1 AS next FROM information_schema._pg_expandarray('{c,b}'::text[]) AS e;
---
x | n
c | 1
b | 2
SELECT 2
x | n | next
c | 1 | 2
b | 2 | 3
SELECT 2

SELECT * FROM information_schema._pg_expandarray(NULL);
---
42804 could not determine polymorphic type because input has type unknown

SELECT unnest(ARRAY[]);
---
42P18 cannot determine type of empty array
hint: Explicitly cast to the desired type, for example ARRAY[]::integer[].

SELECT indkey, indkey[0], '1 2'::int2vector, (string_to_array('a,b', ','))[2], (current_schemas(false))[1] FROM pg_index WHERE indrelid = 't'::regclass;
---
indkey | indkey | int2vector | string_to_array | current_schemas
1 | 1 | 1 2 | b | public
SELECT 1

SELECT unnest(5);
---
42883 function unnest(integer) does not exist
hint: It takes an array.

# Subscripts are integers for the functions that take them.
SELECT make_date(2020, k, 1) AS a, make_date(2020, n, 1) AS b
FROM generate_subscripts(ARRAY[1], 1) k, information_schema._pg_expandarray(ARRAY[5]);
---
a | b
2020-01-01 | 2020-01-01
SELECT 1

SELECT make_date(2020, k + 1, 1) AS a, make_date(2020, g, 1) AS b, make_date(2020, u, 1) AS c
FROM (SELECT generate_subscripts(ARRAY[1], 1) AS k, generate_series(3, 3) AS g, unnest(ARRAY[4]) AS u) s;
---
a | b | c
2020-02-01 | 2020-03-01 | 2020-04-01
SELECT 1
