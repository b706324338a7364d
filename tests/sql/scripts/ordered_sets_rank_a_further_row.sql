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
