CREATE TABLE t (g INT, x INT, w TEXT);
---
CREATE TABLE

INSERT INTO t VALUES (1, 1, 'a'), (1, 1, 'b'), (1, 3, NULL), (1, NULL, 'c'), (2, 2, 'a');
---
INSERT 0 5

SELECT g, rank(3) WITHIN GROUP (ORDER BY x), dense_rank(3) WITHIN GROUP (ORDER BY x), percent_rank(g) WITHIN GROUP (ORDER BY x DESC),
  cume_dist(1, 'a') WITHIN GROUP (ORDER BY x NULLS FIRST, w DESC), rank(NULL) WITHIN GROUP (ORDER BY w) FILTER (WHERE x < 3)
FROM t GROUP BY g ORDER BY g;
---
g | rank | dense_rank | percent_rank | cume_dist | rank
1 | 3 | 2 | 0.5 | 0.8 | 3
2 | 2 | 2 | 0 | 0.5 | 2
SELECT 2

SELECT rank(1) WITHIN GROUP (ORDER BY x), percent_rank(1) WITHIN GROUP (ORDER BY x) FROM t WHERE g = 9;
---
rank | percent_rank
1 | 0
SELECT 1

SELECT rank(x) WITHIN GROUP (ORDER BY x) FROM t;
---
42803 column "t.x" must appear in the GROUP BY clause or be used in an aggregate function

SELECT rank(1) WITHIN GROUP (ORDER BY x, w) FROM t;
---
42883 function rank does not exist with these arguments
hint: The number of its arguments (here 1) must match the number of ordering columns (here 2).

# The result of a percentile has the shape of the fractions.

SELECT percentile_disc(ARRAY[[NULL, 1], [0.5, 0]]) WITHIN GROUP (ORDER BY x::numeric), percentile_cont(ARRAY[0.5, NULL]) WITHIN GROUP (ORDER BY x) FROM t;
---
percentile_disc | percentile_cont
{{NULL,3},{1,1}} | {1.5,NULL}
SELECT 1

SELECT rank(2) WITHIN GROUP (ORDER BY x) FROM t WHERE x <> ALL (VALUES (2), (3));
---
rank
3
SELECT 1

# A key in a sub-query of a direct argument is NULL in a grouping set that lacks it.
SELECT a, rank((SELECT a)) WITHIN GROUP (ORDER BY b) FROM generate_series(1, 2) a, generate_series(0, 2) b GROUP BY ROLLUP (a) ORDER BY a;
---
a | rank
1 | 2
2 | 3
NULL | 7
SELECT 3

# Intervals in arrays and rows are ordered by their lengths.
CREATE TYPE period AS (length interval);
---
CREATE TYPE

CREATE TABLE periods AS SELECT ARRAY[i] AS a, ROW(i)::period AS r, i FROM unnest('{720 hours,1 day,2 days,2 months,NULL}'::interval[]) i;
---
SELECT 5

SELECT percentile_disc(0.5) WITHIN GROUP (ORDER BY a) AS a, percentile_disc(0.5) WITHIN GROUP (ORDER BY r) AS r,
  percentile_disc(0.25) WITHIN GROUP (ORDER BY i) AS i, percentile_disc(0.5) WITHIN GROUP (ORDER BY a DESC) FILTER (WHERE i > '1 day') AS down
FROM periods;
---
a | r | i | down
{720:00:00} | (720:00:00) | 1 day | {720:00:00}
SELECT 1

# PostgreSQL differs: it refuses an array of fractions for arrays.
SELECT percentile_disc(ARRAY[0, 0.5, NULL]) WITHIN GROUP (ORDER BY r) AS r, percentile_disc(NULL::float8) WITHIN GROUP (ORDER BY a) AS a,
  percentile_disc(ARRAY[0, 0.5]) WITHIN GROUP (ORDER BY a) AS arrays, percentile_disc(0) WITHIN GROUP (ORDER BY r) FILTER (WHERE false) AS none,
  percentile_disc(0) WITHIN GROUP (ORDER BY (i, 1)) AS anonymous
FROM periods;
---
r | a | arrays | none | anonymous
{"(\"1 day\")",(720:00:00),NULL} | NULL | {{"1 day"},{720:00:00}} | NULL | ("1 day",1)
SELECT 1
