# The outputs are those of pgvector 0.8.1.
# The text form.
SELECT '[1,2,3]'::vector AS a, ' [ -1. , +.5,1e2 ] '::vector(3) AS b, '[1.23456789,1e-5,1.5e38,-0,1e-46,1000000,999999]'::vector AS c;
---
a | b | c
[1,2,3] | [-1,0.5,100] | [1.2345679,1e-05,1.5e+38,-0,0,1e+06,999999]
SELECT 1

SELECT '[0.1,-0,1e-4,9.9e-5,1e6,123456.7,3.4e38,1e-45,16777216,2.5]'::vector AS long, '[0.1,65504,1e-7]'::halfvec AS half;
---
long | half
[0.1,-0,0.0001,9.9e-05,1e+06,123456.7,3.4e+38,1e-45,1.6777216e+07,2.5] | [0.099975586,65504,1.1920929e-07]
SELECT 1

SELECT '[]'::vector;
---
22000 vector must have at least 1 dimension

SELECT '1,2'::vector;
---
22P02 invalid input syntax for type vector: "1,2"
detail: Vector contents must start with "[".

SELECT '[1,2'::vector;
---
22P02 invalid input syntax for type vector: "[1,2"

SELECT '[1,,2]'::vector;
---
22P02 invalid input syntax for type vector: "[1,,2]"

SELECT '[1,2]3'::vector;
---
22P02 invalid input syntax for type vector: "[1,2]3"
detail: Junk after closing right brace.

SELECT '[1_0]'::vector;
---
22P02 invalid input syntax for type vector: "[1_0]"

SELECT '[NaN,1]'::vector;
---
22000 NaN not allowed in vector

SELECT '[1,-Infinity]'::vector;
---
22000 infinite value not allowed in vector

SELECT '[4e38,1]'::vector;
---
22003 "4e38" is out of range for type vector

SELECT '[65520]'::halfvec;
---
22003 "65520" is out of range for type halfvec

SELECT '[1,2,3]'::vector(2);
---
22000 expected 2 dimensions, not 3

SELECT '[1]'::vector(0);
---
22023 dimensions for type vector must be at least 1

SELECT '[1]'::vector(16001);
---
22023 dimensions for type vector cannot exceed 16000

SELECT '[1]'::vector(1, 2);
---
22023 invalid type modifier

SELECT '{"[1,2]",NULL,[3]}'::vector[] AS a;
---
a
{"[1,2]",NULL,[3]}
SELECT 1

SELECT '{"[1,2]",[3]}'::vector(2)[];
---
22000 expected 2 dimensions, not 1

# Casts from and to arrays.
SELECT ARRAY[1,2]::vector AS a, ARRAY[1.5,2]::vector(2) AS b, '{0.1}'::float8[]::vector AS c, '[0.1,2]'::vector::real[] AS d, '[0.1]'::vector::halfvec::vector AS e;
---
a | b | c | d | e
[1,2] | [1.5,2] | [0.1] | {0.1,2} | [0.099975586]
SELECT 1

SELECT '{1,NULL}'::real[]::vector;
---
22004 array must not contain nulls

SELECT '{}'::real[]::vector;
---
22000 vector must have at least 1 dimension

SELECT '{4e38}'::float8[]::vector;
---
22000 infinite value not allowed in vector

SELECT ARRAY[1,2]::vector(3);
---
22000 expected 3 dimensions, not 2

SELECT array_agg(n)::vector FROM generate_series(1, 16001) AS n;
---
54000 vector cannot have more than 16000 dimensions

SELECT '{a}'::text[]::vector;
---
42846 cannot cast type text[] to vector

SELECT '[1]'::vector::int[];
---
42846 cannot cast type vector to integer[]

SELECT '[70000]'::vector::halfvec;
---
22003 "70000" is out of range for type halfvec

CREATE TABLE items (id int PRIMARY KEY, v vector(3), w vector, h halfvec(3), a real[]);
---
CREATE TABLE

INSERT INTO items VALUES (1, '[1,2,3]', '[1]', '[1,2,3]', '{1,1,1}'), (2, ARRAY[0,0,0], '[1,2]', '[0,0,0]', '{2,2}'), (3, NULL, NULL, NULL, NULL), (4, '[-1,0.5,4]', '[-1,5]', '[-1,0.5,4]', '{1,NULL}'), (5, '[-0,0,0]', '[1,2]', '[2,0,0]', '{}');
---
INSERT 0 5

INSERT INTO items (id, v) VALUES (6, '[1,2]');
---
22000 expected 3 dimensions, not 2

UPDATE items SET v = w;
---
22000 expected 3 dimensions, not 1

SELECT id, v <-> '[1,1,1]' AS l2, v <#> '[1,1,1]' AS product, v <=> '[1,1,1]' AS cosine, v <+> '[1,1,1]' AS l1, h <-> v AS half FROM items ORDER BY id;
---
id | l2 | product | cosine | l1 | half
1 | 2.23606797749979 | -6 | 0.07417990022744858 | 3 | 0
2 | 1.7320508075688772 | -0 | NaN | 3 | 0
3 | NULL | NULL | NULL | NULL | NULL
4 | 3.640054944640259 | -3.5 | 0.5134663672001589 | 5.5 | 0
5 | 1.7320508075688772 | -0 | NaN | 3 | 2
SELECT 5

SELECT id, l2_distance(v, '[1,1,1]'), inner_product(v, v), cosine_distance('[1,2,3]', v), l1_distance(h, '[1,1,1]'), vector_dims(w), vector_norm(v), l2_norm(h) FROM items ORDER BY id;
---
id | l2_distance | inner_product | cosine_distance | l1_distance | vector_dims | vector_norm | l2_norm
1 | 2.23606797749979 | 14 | 0 | 3 | 1 | 3.7416573867739413 | 3.7416573867739413
2 | 1.7320508075688772 | 0 | NaN | 3 | 2 | 0 | 0
3 | NULL | NULL | NULL | NULL | NULL | NULL | NULL
4 | 3.640054944640259 | 17.25 | 0.22781265749465573 | 5.5 | 2 | 4.153311931459037 | 4.153311931459037
5 | 1.7320508075688772 | 0 | NaN | 3 | 2 | 0 | 2
SELECT 5

SELECT id, v + v AS sum, v - '[1,1,1]' AS difference, h * h AS product, v || w AS joined, v || '[9]' AS longer, l2_normalize(v), subvector(v, 2, 5), binary_quantize(v) FROM items ORDER BY id;
---
id | sum | difference | product | joined | longer | l2_normalize | subvector | binary_quantize
1 | [2,4,6] | [0,1,2] | [1,4,9] | [1,2,3,1] | [1,2,3,9] | [0.26726124,0.5345225,0.80178374] | [2,3] | 111
2 | [0,0,0] | [-1,-1,-1] | [0,0,0] | [0,0,0,1,2] | [0,0,0,9] | [0,0,0] | [0,0] | 000
3 | NULL | NULL | NULL | NULL | NULL | NULL | NULL | NULL
4 | [-2,1,8] | [-2,-0.5,3] | [1,0.25,16] | [-1,0.5,4,-1,5] | [-1,0.5,4,9] | [-0.24077171,0.120385855,0.96308684] | [0.5,4] | 011
5 | [-0,0,0] | [-1,-1,-1] | [4,0,0] | [-0,0,0,1,2] | [-0,0,0,9] | [0,0,0] | [0,0] | 000
SELECT 5

SELECT id, 1 - (v <=> '[1,2,3]') AS similarity, v + v <-> v AS after_sum, v<+>v<1 AS compared, v OPERATOR(public.<#>) v AS named FROM items WHERE id = 1;
---
id | similarity | after_sum | compared | named
1 | 1 | 3.7416573867739413 | t | -14
SELECT 1

SELECT id FROM items ORDER BY v <=> '[1,2,3]', id LIMIT 4;
---
id
1
4
2
5
SELECT 4

SELECT id FROM items WHERE v <-> (SELECT v FROM items WHERE id = 1) < 3 ORDER BY id;
---
id
1
4
SELECT 2

SELECT id FROM items WHERE vector_dims(w) = 2 ORDER BY w <-> '[0,5]', id LIMIT 2;
---
id
4
2
SELECT 2

SELECT id, w::vector(2) <-> '[0,0]' AS distance FROM items WHERE id > 1 ORDER BY id;
---
id | distance
2 | 2.23606797749979
3 | NULL
4 | 5.0990195135927845
5 | 2.23606797749979
SELECT 4

SELECT w <-> '[1,2]' FROM items;
---
22000 different vector dimensions 1 and 2

SELECT v <-> '[1,2]' FROM items;
---
22000 different vector dimensions 3 and 2

SELECT v <-> '[1,2]' FROM items WHERE id + 0 > 9;
---
?column?
SELECT 0

SELECT v + w FROM items;
---
22000 different vector dimensions 3 and 1

SELECT v <-> a FROM items;
---
42883 operator does not exist: vector(3) <-> real[]
hint: cast the operands to types that the operator takes

SELECT v * '[3e38,3e38,3e38]' FROM items;
---
22003 value out of range: overflow

SELECT '[1e-37]'::vector * '[1e-37]';
---
22003 value out of range: underflow

SELECT subvector(v, 4, 1) FROM items;
---
22000 vector must have at least 1 dimension

SELECT subvector(v, -1, 3), subvector(v, 3, 2147483647) FROM items WHERE id = 1;
---
subvector | subvector
[1] | [3]
SELECT 1

SELECT '[3e38]'::vector <-> '[-3e38]' AS l2, '[3e38]'::vector <=> '[3e38]' AS cosine, '[3e38]'::vector <#> '[3e38]' AS product, l2_normalize('[3e38]'::vector);
---
l2 | cosine | product | l2_normalize
Infinity | NaN | -Infinity | [1]
SELECT 1

SELECT id, v::real[] AS reals, v::text AS text, v::text::vector(3) AS again, v::halfvec AS half, coalesce(v, w, '[7]') AS first FROM items ORDER BY id;
---
id | reals | text | again | half | first
1 | {1,2,3} | [1,2,3] | [1,2,3] | [1,2,3] | [1,2,3]
2 | {0,0,0} | [0,0,0] | [0,0,0] | [0,0,0] | [0,0,0]
3 | NULL | NULL | NULL | NULL | [7]
4 | {-1,0.5,4} | [-1,0.5,4] | [-1,0.5,4] | [-1,0.5,4] | [-1,0.5,4]
5 | {-0,0,0} | [-0,0,0] | [-0,0,0] | [-0,0,0] | [-0,0,0]
SELECT 5

SELECT a::vector FROM items WHERE id < 4 ORDER BY id;
---
a
[1,1,1]
[2,2]
NULL
SELECT 3

SELECT a::vector FROM items;
---
22004 array must not contain nulls

SELECT a::vector(3) FROM items WHERE id < 4;
---
22000 expected 3 dimensions, not 2

# Vectors compare item by item, then by their dimensions.
SELECT id, w, w < '[1,2]' AS less, v = '[0,0,0]' AS zero, v = '[1]' AS shorter, v > w AS greater FROM items ORDER BY w, id;
---
id | w | less | zero | shorter | greater
4 | [-1,5] | t | f | f | f
1 | [1] | t | f | f | t
2 | [1,2] | f | t | f | f
5 | [1,2] | f | t | f | f
3 | NULL | NULL | NULL | NULL | NULL
SELECT 5

SELECT count(DISTINCT v) AS vectors, count(DISTINCT w) AS others FROM items;
---
vectors | others
3 | 3
SELECT 1

SELECT w, count(*) FROM items GROUP BY w ORDER BY w DESC;
---
w | count
NULL | 1
[1,2] | 2
[1] | 1
[-1,5] | 1
SELECT 4

SELECT w FROM items UNION SELECT v FROM items WHERE id < 3 ORDER BY 1;
---
w
[-1,5]
[0,0,0]
[1]
[1,2]
[1,2,3]
NULL
SELECT 6

SELECT avg(v), sum(v), avg(h) AS half, sum(v) FILTER (WHERE id > 9) AS none FROM items;
---
avg | sum | half | none
[0,0.625,1.75] | [0,2.5,7] | [0.5,0.625,1.75] | NULL
SELECT 1

SELECT id % 2 AS odd, avg(v) FROM items GROUP BY 1 ORDER BY 1;
---
odd | avg
0 | [-0.5,0.25,2]
1 | [0.5,1,1.5]
SELECT 2

SELECT id, sum(v) OVER (ORDER BY id) FROM items ORDER BY id;
---
id | sum
1 | [1,2,3]
2 | [1,2,3]
3 | [1,2,3]
4 | [0,2.5,7]
5 | [0,2.5,7]
SELECT 5

SELECT avg(w) FROM items WHERE id < 3;
---
22000 expected 1 dimensions, not 2

SELECT sum(w) FROM items WHERE id < 3;
---
22000 different vector dimensions 1 and 2

SELECT to_json(v) AS json, ARRAY[v, w] AS listed, ROW(id, v) AS row, pg_typeof(v) FROM items WHERE id = 1;
---
json | listed | row | pg_typeof
"[1,2,3]" | {"[1,2,3]",[1]} | (1,"[1,2,3]") | vector
SELECT 1

SELECT attname, format_type(atttypid, atttypmod), atttypmod FROM pg_attribute WHERE attrelid = 'items'::regclass AND attnum BETWEEN 2 AND 4 ORDER BY attnum;
---
attname | format_type | atttypmod
v | vector(3) | 3
w | vector | -1
h | halfvec(3) | 3
SELECT 3

SELECT data_type, udt_name, character_maximum_length FROM information_schema.columns WHERE table_name = 'items' AND column_name = 'v';
---
data_type | udt_name | character_maximum_length
USER-DEFINED | vector | NULL
SELECT 1

# Distances of bit strings.
SELECT B'101' <~> B'111' AS hamming, B'101' <%> '111' AS jaccard, jaccard_distance('00', '00'), hamming_distance(binary_quantize(v)::bit(3), '100') FROM items WHERE id = 1;
---
hamming | jaccard | jaccard_distance | hamming_distance
1 | 0.33333333333333337 | 1 | 2
SELECT 1

SELECT B'101' <~> B'11';
---
22000 different bit lengths 3 and 2

# Schema changes, stored expressions and keys.
CREATE VIEW near AS SELECT id, v <-> '[1,2,3]' AS l2, v <#> v AS product, v <=> v AS cosine, v <+> '[0,0,0]' AS l1 FROM items WHERE id = 1;
---
CREATE VIEW

TABLE near;
---
id | l2 | product | cosine | l1
1 | 0 | -14 | 0 | 6
SELECT 1

DROP VIEW near;
---
DROP VIEW

ALTER TABLE items ALTER w TYPE vector(2);
---
22000 expected 2 dimensions, not 1

ALTER TABLE items ALTER v TYPE halfvec(3), ALTER h TYPE vector, ADD d vector(2) DEFAULT '[1,2]' CHECK (d <+> '[0,0]' < 5);
---
ALTER TABLE

SELECT v, h, d FROM items WHERE id = 4;
---
v | h | d
[-1,0.5,4] | [-1,0.5,4] | [1,2]
SELECT 1

UPDATE items SET d = d + d;
---
23514 new row for relation "items" violates check constraint "items_d_check"
detail: Failing row contains (1, [1,2,3], [1], [1,2,3], {1,1,1}, [2,4]).

CREATE TABLE places (v vector PRIMARY KEY);
---
CREATE TABLE

INSERT INTO places VALUES ('[1,2]'), ('[-1]'), ('[1]'), ('[0,3]'), ('[-2,1]'), ('[256]');
---
INSERT 0 6

INSERT INTO places VALUES ('[-0,3]');
---
23505 duplicate key value violates unique constraint "places_pkey"
detail: Key (v)=([-0,3]) already exists.

SELECT v FROM places WHERE v > '[-2]' ORDER BY v LIMIT 4;
---
v
[-2,1]
[-1]
[0,3]
[1]
SELECT 4
