# Any array column can hold any shape, whatever it was declared with.

CREATE TABLE t (id INT PRIMARY KEY, a INT[], w TEXT[][]);
---
CREATE TABLE

INSERT INTO t VALUES (1, '{1,2}', '{a,b}'), (2, '{{1,2}}', ARRAY[['a', 'b c'], [NULL, '']]), (3, '[0:1]={1,2}', '[-1:-1][2:3]={{x,y}}'),
  (4, ARRAY[[1, 2], [3, NULL]], '{{NULL}}'), (5, '{}', NULL), (6, NULL, '{}'), (7, '{1,2,0}', '{a}'), (8, '{{1,2}}', '{{{a}},{{b}}}');
---
INSERT 0 8

SELECT id, a, w, array_dims(a), array_ndims(w), cardinality(a), array_lower(w, 1), array_upper(w, 2), array_length(a, 2) FROM t ORDER BY id;
---
id | a | w | array_dims | array_ndims | cardinality | array_lower | array_upper | array_length
1 | {1,2} | {a,b} | [1:2] | 1 | 2 | 1 | NULL | NULL
2 | {{1,2}} | {{a,"b c"},{NULL,""}} | [1:1][1:2] | 2 | 2 | 1 | 2 | 2
3 | [0:1]={1,2} | [-1:-1][2:3]={{x,y}} | [0:1] | 2 | 2 | -1 | 3 | NULL
4 | {{1,2},{3,NULL}} | {{NULL}} | [1:2][1:2] | 2 | 4 | 1 | 1 | 2
5 | {} | NULL | NULL | NULL | 0 | NULL | NULL | NULL
6 | NULL | {} | NULL | NULL | NULL | NULL | NULL | NULL
7 | {1,2,0} | {a} | [1:3] | 1 | 3 | 1 | NULL | NULL
8 | {{1,2}} | {{{a}},{{b}}} | [1:1][1:2] | 3 | 2 | 1 | 1 | 2
SELECT 8

SELECT id, a[1], a[0], a[2][1], a[1:1], a[:][2:], a[2:2][1], (a[2:])[1], w[-1][3], trim_array(a || a, least(id - 1, cardinality(a), 1)) FROM t ORDER BY id;
---
id | a | a | a | a | a | a | a | w | trim_array
1 | 1 | NULL | NULL | {1} | {} | {} | 2 | NULL | {1,2,1,2}
2 | NULL | NULL | NULL | {{1,2}} | {{2}} | {} | NULL | NULL | {{1,2}}
3 | 2 | 1 | NULL | {2} | {} | {} | NULL | y | {1,2,1}
4 | NULL | NULL | 3 | {{1,2}} | {{2},{NULL}} | {{3}} | NULL | NULL | {{1,2},{3,NULL},{1,2}}
5 | NULL | NULL | NULL | {} | {} | {} | NULL | NULL | {}
6 | NULL | NULL | NULL | NULL | NULL | NULL | NULL | NULL | NULL
7 | 1 | NULL | NULL | {1} | {} | {} | 2 | NULL | {1,2,0,1,2}
8 | NULL | NULL | NULL | {{1,2}} | {{2}} | {} | NULL | NULL | {{1,2}}
SELECT 8

# Items decide the order, and then the shape.  Containment and ANY ignore the shape.

SELECT a, count(*), a < '{1,2}', a = '{{1,2}}', a @> '{2}', a <@ '{1,2}', 0 = ANY (a), 0 < ALL (a) FROM t GROUP BY a ORDER BY a;
---
a | count | ?column? | ?column? | ?column? | ?column? | ?column? | ?column?
{} | 1 | t | f | f | t | f | t
[0:1]={1,2} | 1 | t | f | t | t | f | t
{1,2} | 1 | f | f | t | t | f | t
{{1,2}} | 2 | f | t | t | t | f | t
{1,2,0} | 1 | f | f | t | f | t | f
{{1,2},{3,NULL}} | 1 | f | f | t | f | NULL | NULL
NULL | 1 | NULL | NULL | NULL | NULL | NULL | NULL
SELECT 7

SELECT min(a), max(w), count(DISTINCT a), mode() WITHIN GROUP (ORDER BY a), percentile_disc(0.3) WITHIN GROUP (ORDER BY a) FROM t;
---
min | max | count | mode | percentile_disc
{} | {{NULL}} | 6 | {{1,2}} | {1,2}
SELECT 1

SELECT id, a::text, a::text[]::numeric[], to_json(w), array_to_string(w, '|', '-'), array_replace(a, 2, 9), ROW(id, a) FROM t ORDER BY id;
---
id | a | a | to_json | array_to_string | array_replace | row
1 | {1,2} | {1,2} | ["a","b"] | a|b | {1,9} | (1,"{1,2}")
2 | {{1,2}} | {{1,2}} | [["a","b c"],[null,""]] | a|b c|-| | {{1,9}} | (2,"{{1,2}}")
3 | [0:1]={1,2} | [0:1]={1,2} | [["x","y"]] | x|y | [0:1]={1,9} | (3,"[0:1]={1,2}")
4 | {{1,2},{3,NULL}} | {{1,2},{3,NULL}} | [[null]] | - | {{1,9},{3,NULL}} | (4,"{{1,2},{3,NULL}}")
5 | {} | {} | NULL | NULL | {} | (5,{})
6 | NULL | NULL | [] |  | NULL | (6,)
7 | {1,2,0} | {1,2,0} | ["a"] | a | {1,9,0} | (7,"{1,2,0}")
8 | {{1,2}} | {{1,2}} | [[["a"]],[["b"]]] | a|b | {{1,9}} | (8,"{{1,2}}")
SELECT 8

SELECT id, array_agg(item ORDER BY n), ARRAY(SELECT generate_subscripts(a, 1)) FROM t, unnest(a) WITH ORDINALITY AS u(item, n) GROUP BY id ORDER BY id;
---
id | array_agg | array
1 | {1,2} | {1,2}
2 | {1,2} | {1}
3 | {1,2} | {0,1}
4 | {1,2,3,NULL} | {1,2}
7 | {1,2,0} | {1,2,3}
8 | {1,2} | {1}
SELECT 6

SELECT a::text::numeric(3,1)[] = '{{1,2}}', w::text::varchar(1)[] FROM t WHERE id = 2;
---
?column? | w
t | {{a,b},{NULL,""}}
SELECT 1

# Arrays of arrays.

SELECT array_agg(ARRAY[id, -id] ORDER BY id), ARRAY(SELECT a FROM t WHERE id IN (2, 8)), array_agg(DISTINCT ARRAY[id / 2]) FROM t WHERE id < 4;
---
array_agg | array | array_agg
{{1,-1},{2,-2},{3,-3}} | {{{1,2}},{{1,2}}} | {{0},{1}}
SELECT 1

SELECT ARRAY[a, a], a || a, array_fill(id, ARRAY[2, 1], ARRAY[0, 5]) FROM t WHERE id IN (3, 4, 5, 6) ORDER BY id;
---
array | ?column? | array_fill
[1:2][0:1]={{1,2},{1,2}} | [0:3]={1,2,1,2} | [0:1][5:5]={{3},{3}}
{{{1,2},{3,NULL}},{{1,2},{3,NULL}}} | {{1,2},{3,NULL},{1,2},{3,NULL}} | [0:1][5:5]={{4},{4}}
{} | {} | [0:1][5:5]={{5},{5}}
{} | NULL | [0:1][5:5]={{6},{6}}
SELECT 4

SELECT a || ARRAY[5, 6], ARRAY[5, 6] || a FROM t WHERE id = 4;
---
?column? | ?column?
{{1,2},{3,NULL},{5,6}} | {{5,6},{1,2},{3,NULL}}
SELECT 1

SELECT a || 3, 0 || a, array_remove(a, 1), array_position(a, 2), array_positions(a, 1) FROM t WHERE id = 3;
---
?column? | ?column? | array_remove | array_position | array_positions
[0:2]={1,2,3} | [0:2]={0,1,2} | [0:0]={2} | 1 | {0}
SELECT 1

SELECT array_agg(a) FROM t WHERE id < 3;
---
2202E cannot accumulate arrays of different dimensionality

SELECT ARRAY[a, '{1}'] FROM t WHERE id = 1;
---
2202E multidimensional arrays must have array expressions with matching dimensions

SELECT a || 1 FROM t WHERE id = 2;
---
22000 argument must be empty or one-dimensional array

SELECT a || ARRAY[1] FROM t WHERE id = 2;
---
2202E cannot concatenate incompatible arrays
detail: Arrays with differing dimensions are not compatible for concatenation.

SELECT array_position(a, 1) FROM t WHERE id = 2;
---
0A000 searching for elements in multidimensional arrays is not supported

# An assignment extends an array of one dimension at either end.

UPDATE t SET a[-1] = 7, w[3:4] = '{c,d}' WHERE id IN (1, 6) RETURNING a, w;
---
a | w
[-1:2]={7,NULL,1,2} | {a,b,c,d}
[-1:-1]={7} | [3:4]={c,d}
UPDATE 2

UPDATE t SET a[2][2] = 4, w[:][2:2] = '{p,q}' WHERE id = 4 AND a[2][1] = 3 AND w[1][1] IS NULL RETURNING a, w;
---
2202E array subscript out of range

UPDATE t SET a[1][2] = 4, w[:][2:2] = '{p,q}' WHERE id = 2 RETURNING a, w;
---
a | w
{{1,4}} | {{a,p},{NULL,q}}
UPDATE 1

UPDATE t SET a[1] = 0 WHERE id = 2;
---
2202E wrong number of array subscripts

UPDATE t SET a[:] = '{1}' WHERE id = 5;
---
2202E array slice subscript must provide both boundaries
detail: When assigning to a slice of an empty array value, slice boundaries must be fully specified.

UPDATE t SET a[1:2] = 1 WHERE id = 5;
---
42804 subscripted assignment requires type integer[] but expression is of type integer

# The sizes in the type of a cast mean nothing either.

SELECT '{{1}}'::integer[2][2], CAST(w AS varchar(3)[4][]), a::double precision[1], a::pg_catalog.int8 ARRAY[4], id::bool AND a[1][1] = 1,
  '{2020-01-01}'::timestamp(0) with time zone[3], (a::text[])[1][2] FROM t WHERE id = 2;
---
int4 | w | a | a | ?column? | timestamptz | a
{{1}} | {{a,p},{NULL,q}} | {{1,4}} | {{1,4}} | t | {"2020-01-01 00:00:00+00"} | 4
SELECT 1

# Text.

SELECT ' [2] = { 1 , 2 } '::int[], '{ {"{"} , {NULL} }'::text[], ARRAY[[1.5], ['NaN']]::real[], concat_ws('-', VARIADIC '[0:0][1:2]={{a,b}}'::text[]);
---
int4 | text | array | concat_ws
{1,2} | {{"{"},{NULL}} | {{1.5},{NaN}} | a-b
SELECT 1

SELECT '{{1},{2,3}}'::int[];
---
22P02 malformed array literal: "{{1},{2,3}}"
detail: Multidimensional arrays must have sub-arrays with matching dimensions.

SELECT '{{1},2}'::int[];
---
22P02 malformed array literal: "{{1},2}"
detail: Multidimensional arrays must have sub-arrays with matching dimensions.

SELECT '[1:2]={{1},{2}}'::int[];
---
22P02 malformed array literal: "[1:2]={{1},{2}}"
detail: Specified array dimensions do not match array contents.

SELECT '{{{{{{{1}}}}}}}'::int[];
---
54000 number of array dimensions (7) exceeds the maximum allowed (6)

SELECT '[2147483647:2147483647]={1}'::int[];
---
54000 array lower bound is too large: 2147483647

SELECT json_object('{{a,1},{b,2}}'), r.* FROM json_to_record('{"a": [[1, 2], [3, null]]}') AS r(a INT[]);
---
json_object | a
{"a" : "1", "b" : "2"} | {{1,2},{3,NULL}}
SELECT 1

# PL/pgSQL.

CREATE FUNCTION row_sums(m INT[]) RETURNS INT[] LANGUAGE plpgsql AS $$
DECLARE r INT[]; sums INT[]; n INT := 0;
BEGIN
  m[2][1] := 10;
  FOREACH r SLICE 1 IN ARRAY m LOOP sums[n] := r[1] + r[2]; n := n + 1; END LOOP;
  RETURN sums;
END $$;
---
CREATE FUNCTION

SELECT row_sums('{{1,2},{3,4}}');
---
row_sums
[0:1]={3,14}
SELECT 1
