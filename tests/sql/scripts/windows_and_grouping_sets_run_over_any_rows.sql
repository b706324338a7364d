CREATE TABLE t (id INT PRIMARY KEY, g INT, x INT, d DECIMAL);
---
CREATE TABLE

INSERT INTO t VALUES (1, 1, 10, 1.5), (2, 1, 10, 1.50), (3, 1, 30, 2), (4, 2, NULL, 2), (5, 2, 50, NULL), (6, NULL, 60, 3);
---
INSERT 0 6

# The row executor runs window functions.  A condition or a LIMIT outside does not change their rows.

EXPLAIN (COSTS OFF) SELECT * FROM (SELECT id, row_number() OVER (PARTITION BY g ORDER BY x) AS n FROM t WHERE id < 9) q WHERE n = 1;
---
QUERY PLAN
Subquery Scan
  Filter: (q.n = 1)
  ->  WindowAgg
        Partition Key: t.g
        Sort Key: t.x
        ->  Index Scan using t_pkey on t
              Index Cond: (id < 9)
Executor: rows on the gateway, or the engine if they are many
EXPLAIN

SELECT * FROM (SELECT id, count(*) OVER () AS total, row_number() OVER (PARTITION BY g ORDER BY id) AS n FROM t) q WHERE id > 1 ORDER BY id LIMIT 3;
---
id | total | n
2 | 6 | 2
3 | 6 | 3
4 | 6 | 1
SELECT 3

SELECT id, rank() OVER w, dense_rank() OVER w, percent_rank() OVER w, cume_dist() OVER w, sum(x) OVER w FROM t WINDOW w AS (PARTITION BY g ORDER BY x DESC) ORDER BY id;
---
id | rank | dense_rank | percent_rank | cume_dist | sum
1 | 2 | 2 | 0.5 | 1 | 50
2 | 2 | 2 | 0.5 | 1 | 50
3 | 1 | 1 | 0 | 0.3333333333333333 | 30
4 | 1 | 1 | 0 | 0.5 | NULL
5 | 2 | 2 | 1 | 1 | 50
6 | 1 | 1 | 0 | 1 | 60
SELECT 6

SELECT id, ntile(4) OVER w, lag(x) OVER w, lead(id, g, -1) OVER w, nth_value(x, 3) OVER w, count(*) FILTER (WHERE x > 10) OVER w FROM t WINDOW w AS (ORDER BY id) ORDER BY id;
---
id | ntile | lag | lead | nth_value | count
1 | 1 | NULL | 2 | NULL | 0
2 | 1 | 10 | 3 | NULL | 0
3 | 2 | 10 | 4 | 30 | 1
4 | 2 | 30 | 6 | 30 | 1
5 | 3 | NULL | -1 | 30 | 2
6 | 4 | 50 | NULL | 30 | 3
SELECT 6

SELECT id, array_agg(id) OVER (ORDER BY id ROWS BETWEEN 1 PRECEDING AND 1 FOLLOWING EXCLUDE CURRENT ROW), sum(id) OVER (ORDER BY d GROUPS 1 PRECEDING EXCLUDE TIES), last_value(id) OVER (ORDER BY id ROWS BETWEEN 2 FOLLOWING AND 3 FOLLOWING) FROM t ORDER BY id;
---
id | array_agg | sum | last_value
1 | {2} | 1 | 4
2 | {1,3} | 2 | 5
3 | {2,4} | 6 | 6
4 | {3,5} | 7 | 6
5 | {4,6} | 11 | NULL
6 | {5} | 13 | NULL
SELECT 6

SELECT ntile(0) OVER () FROM t;
---
22014 argument of ntile must be greater than zero

# An aggregate in PARTITION BY groups the query.

SELECT count(*) OVER (PARTITION BY sum(x)) FROM t;
---
count
1
SELECT 1

# A condition on a key does not reach the rows below grouping sets.

SELECT * FROM (SELECT g, grouping(g) AS is_total, sum(x) FROM t GROUP BY ROLLUP (g)) q WHERE g IS NULL ORDER BY is_total;
---
g | is_total | sum
NULL | 0 | 60
NULL | 1 | 160
SELECT 2

# DuckDB computes the aggregates and frames that only it has, also over written rows and calls with effects.

CREATE SEQUENCE s;
---
CREATE SEQUENCE

SELECT var_pop(nextval('s'))::FLOAT8 FROM t WHERE id < 3;
---
var_pop
0.25
SELECT 1

SELECT sum(nextval('s')) FROM t WHERE id < 3 GROUP BY GROUPING SETS ((), ());
---
sum
7
7
SELECT 2

WITH w AS (UPDATE t SET x = x + 1 RETURNING *) SELECT id, sum(id) OVER (ORDER BY x RANGE 20 PRECEDING), row_number() OVER (ORDER BY id DESC) FROM w ORDER BY id;
---
id | sum | row_number
1 | 3 | 6
2 | 3 | 5
3 | 6 | 4
4 | 4 | 3
5 | 8 | 2
6 | 11 | 1
SELECT 6

WITH w AS (UPDATE t SET x = x - 1 WHERE id > 2 RETURNING *) SELECT d, (SELECT count(*) FROM w u WHERE u.d = w.d) FROM w GROUP BY d ORDER BY d;
---
d | count
2 | 2
3 | 1
NULL | 0
SELECT 3

EXPLAIN (COSTS OFF) WITH w AS (DELETE FROM t WHERE id = 1 RETURNING *) SELECT corr(x, id) FROM w;
---
QUERY PLAN
Custom Scan (Engine)
  CTE w
    ->  Delete on t
          ->  Index Scan using t_pkey on t
                Index Cond: (id = 1)
  ->  CTE Scan on w
EXPLAIN

WITH w AS (DELETE FROM t RETURNING *) SELECT g, percentile_cont(0.5) WITHIN GROUP (ORDER BY x), count(*) FROM w GROUP BY ROLLUP (g) HAVING count(*) > 1 ORDER BY g;
---
g | percentile_cont | count
1 | 11 | 3
2 | 50 | 2
NULL | 30 | 6
SELECT 3
