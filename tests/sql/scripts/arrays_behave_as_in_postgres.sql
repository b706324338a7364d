# Flat arrays.  Their text form is PostgreSQL's.

CREATE TABLE t (id INT PRIMARY KEY, a INT[], b TEXT[] DEFAULT '{x}', n NUMERIC ARRAY, v VARCHAR(3)[4]);
---
CREATE TABLE

INSERT INTO t VALUES (1, '{1,2,3}', '{a,"b c",NULL,"NULL","q\"\\"}', '{1.50,10}', '{ab}'), (2, '{}', DEFAULT, '{1.5,10.0}', NULL),
    (3, NULL, ARRAY[]::text[], '{9}', '{}'), (4, ARRAY[1, NULL], NULL, ARRAY[10], NULL);
---
INSERT 0 4

INSERT INTO t (id, v) VALUES (9, '{abcd}');
---
22001 value too long for type character varying(3)

SELECT * FROM t ORDER BY id;
---
id | a | b | n | v
1 | {1,2,3} | {a,"b c",NULL,"NULL","q\"\\"} | {1.50,10} | {ab}
2 | {} | {x} | {1.5,10.0} | NULL
3 | NULL | {} | {9} | {}
4 | {1,NULL} | NULL | {10} | NULL
SELECT 4

SELECT a[1], a[0], a[9], a[2:], a[:1], a[2:1], (ARRAY['a', 'b'])[2] FROM t ORDER BY id;
---
a | a | a | a | a | a | array
1 | NULL | NULL | {2,3} | {1} | {} | b
NULL | NULL | NULL | {} | {} | {} | b
NULL | NULL | NULL | NULL | NULL | NULL | b
1 | NULL | NULL | {NULL} | {1} | {} | b
SELECT 4

SELECT '{1,2'::int[];
---
22P02 malformed array literal: "{1,2"
detail: Unexpected end of input.

SELECT '{{1,2},{3,4}}'::int[];
---
int4
{{1,2},{3,4}}
SELECT 1

SELECT '[0:1]={1,2}'::int[];
---
int4
[0:1]={1,2}
SELECT 1

SELECT ARRAY[ARRAY[1]];
---
array
{{1}}
SELECT 1

# Arrays are compared item by item.  NULL is the greatest item.

SELECT a, count(*) FROM t GROUP BY a ORDER BY a DESC;
---
a | count
NULL | 1
{1,NULL} | 1
{1,2,3} | 1
{} | 1
SELECT 4

SELECT n, count(*) FROM t GROUP BY n ORDER BY n;
---
n | count
{1.50,10} | 2
{9} | 1
{10} | 1
SELECT 3

SELECT id, a = '{1,2,3}', a > '{1,2}', 1 = ANY(a), 1 = ALL(a), 9 <> ALL(a), 2 > ANY(a) FROM t ORDER BY id;
---
id | ?column? | ?column? | ?column? | ?column? | ?column? | ?column?
1 | t | t | t | f | t | t
2 | f | f | f | t | t | f
3 | NULL | NULL | NULL | NULL | NULL | NULL
4 | f | t | t | NULL | NULL | t
SELECT 4

SELECT id, a || 4, 0 || a, a || '{7}', a @> '{1}', a <@ '{1,2,3}', a && '{2}', a @> '{NULL}', 1.5 = ANY(n) FROM t ORDER BY id;
---
id | ?column? | ?column? | ?column? | ?column? | ?column? | ?column? | ?column? | ?column?
1 | {1,2,3,4} | {0,1,2,3} | {1,2,3,7} | t | t | t | f | t
2 | {4} | {0} | {7} | f | t | f | f | t
3 | {4} | {0} | {7} | NULL | NULL | NULL | NULL | f
4 | {1,NULL,4} | {0,1,NULL} | {1,NULL,7} | t | f | f | f | f
SELECT 4

SELECT 'abc' LIKE ANY ('{b%,a%}'), 'abc' NOT LIKE ALL (ARRAY['b%']), 'abc' ~ ANY (ARRAY['x', 'c$']);
---
?column? | ?column? | ?column?
t | t | t
SELECT 1

SELECT array_length(a, 1), cardinality(a), array_remove(a, 1), array_replace(a, 1, 5), array_position(a, 2), array_to_string(a, ',', '*')
    FROM t ORDER BY id;
---
array_length | cardinality | array_remove | array_replace | array_position | array_to_string
3 | 3 | {2,3} | {5,2,3} | 2 | 1,2,3
NULL | 0 | {} | {} | NULL | 
NULL | NULL | NULL | NULL | NULL | NULL
2 | 2 | {NULL} | {5,NULL} | NULL | 1,*
SELECT 4

SELECT string_to_array('a,b,', ','), string_to_array('ab', NULL), regexp_split_to_array('a1b22c', '\d+'), regexp_match('ab', '(a)(b)');
---
string_to_array | string_to_array | regexp_split_to_array | regexp_match
{a,b,""} | {a,b} | {a,b,c} | {a,b}
SELECT 1

SELECT '{abc}'::text::varchar(2)[], ARRAY(VALUES (2), (1));
---
varchar | array
{ab} | {2,1}
SELECT 1

# Rows become arrays, and arrays rows.

SELECT array_agg(id ORDER BY id DESC), array_agg(DISTINCT a[1]), array_agg(id) FILTER (WHERE id > 9), ARRAY(SELECT id FROM t ORDER BY id) FROM t;
---
array_agg | array_agg | array_agg | array
{4,3,2,1} | {1,NULL} | NULL | {1,2,3,4}
SELECT 1

SELECT * FROM unnest(ARRAY[1, 2], ARRAY['x']) WITH ORDINALITY AS u (a, b, n);
---
a | b | n
1 | x | 1
2 | NULL | 2
SELECT 2

SELECT id, unnest(a), generate_subscripts(a, 1) FROM t ORDER BY 1, 3;
---
id | unnest | generate_subscripts
1 | 1 | 1
1 | 2 | 2
1 | 3 | 3
4 | 1 | 1
4 | NULL | 2
SELECT 5

SELECT t.id, u.x FROM t LEFT JOIN LATERAL unnest(t.a) AS u (x) ON u.x > 1 ORDER BY 1, 2;
---
id | x
1 | 2
1 | 3
2 | NULL
3 | NULL
4 | NULL
SELECT 5

# ANY of a key gives key spans, as IN does.

EXPLAIN SELECT * FROM t WHERE id = ANY ('{1,3}'::int[]);
---
QUERY PLAN
Index Scan using t_pkey on t  (cost=6.00..6.00 rows=2)
  Index Cond: (id = ANY (ARRAY[1, 3]))
EXPLAIN

SELECT id FROM t WHERE id = ANY ('{3,1,3,NULL}');
---
id
1
3
SELECT 2

PREPARE found (int[]) AS SELECT id FROM t WHERE id = ANY ($1);
---
PREPARE

EXECUTE found ('{4,2}');
---
id
2
4
SELECT 2

EXECUTE found ('{}');
---
id
SELECT 0

# SET changes single items.

UPDATE t SET a[2] = 20, a[5] = 50, b[1:2] = '{p,q}' WHERE id = 1 RETURNING a, b;
---
a | b
{1,20,3,NULL,50} | {p,q,NULL,"NULL","q\"\\"}
UPDATE 1

UPDATE t x SET a[1] = y.id FROM t y WHERE y.id = x.id + 1 AND x.id = 3 RETURNING x.a;
---
a
{4}
UPDATE 1

UPDATE t SET a[2] = 1 WHERE id = 2;
---
UPDATE 1

CREATE INDEX ON t (a);
---
CREATE INDEX

CREATE TABLE k (a INT[] PRIMARY KEY);
---
CREATE TABLE

ALTER TABLE t ALTER COLUMN a TYPE TEXT[], ADD CHECK (cardinality(b) < 9);
---
ALTER TABLE

SELECT a, to_json(a), pg_typeof(v) FROM t WHERE id = 1;
---
a | to_json | pg_typeof
{1,20,3,NULL,50} | ["1","20","3",null,"50"] | character varying[]
SELECT 1

SELECT percentile_cont(ARRAY[0.5, 1]) WITHIN GROUP (ORDER BY n), percentile_disc(ARRAY[0.5, 1]) WITHIN GROUP (ORDER BY n::text DESC) FROM generate_series(1, 4) AS n;
---
percentile_cont | percentile_disc
{2.5,4} | {3,1}
SELECT 1

SELECT percentile_cont(ARRAY[1.5]) WITHIN GROUP (ORDER BY n) FROM generate_series(1, 4) AS n;
---
22003 percentile value is not between 0 and 1
