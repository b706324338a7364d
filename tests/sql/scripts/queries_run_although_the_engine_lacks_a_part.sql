# The planner gives the row executor what DuckDB lacks, whatever the size of a table.  `small` and `large` have the same groups.
CREATE EXTENSION IF NOT EXISTS citext;
---
CREATE EXTENSION

CREATE TABLE small AS SELECT n AS k, n % 3 AS v, (ARRAY['a', 'A', 'b'])[n % 3 + 1]::citext AS name, ARRAY[1, n] AS items FROM generate_series(1, 6) n;
---
SELECT 6

CREATE TABLE large AS SELECT n AS k, n % 3 AS v, (ARRAY['a', 'A', 'b'])[n % 3 + 1]::citext AS name, ARRAY[1, n] AS items FROM generate_series(1, 6000) n;
---
SELECT 6000

ANALYZE;
---
ANALYZE

# DuckDB would compare the texts of a recursive UNION, not their keys.
WITH RECURSIVE r(name) AS (SELECT name FROM small UNION SELECT upper(name)::citext FROM r) SELECT count(*), stddev(length(name)) FROM r;
---
count | stddev
2 | 0
SELECT 1

WITH RECURSIVE r(name) AS (SELECT name FROM large UNION SELECT upper(name)::citext FROM r) SELECT count(*), stddev(length(name)) FROM r;
---
count | stddev
2 | 0
SELECT 1

EXPLAIN (COSTS OFF) WITH RECURSIVE r(name) AS (SELECT 'a'::citext UNION SELECT upper(name)::citext FROM r) SELECT * FROM r;
---
QUERY PLAN
CTE Scan on r
  CTE r
    ->  Recursive Union
          ->  Result
          ->  WorkTable Scan on r
EXPLAIN

# It takes no sub-query in the LIMIT or OFFSET of a correlated query.
SELECT s.k, (SELECT t.k FROM small t WHERE t.v = s.v ORDER BY t.k DESC LIMIT (SELECT 1) OFFSET (SELECT min(k) FROM small))
FROM small s WHERE s.k <= 3 ORDER BY 1;
---
k | k
1 | 1
2 | 2
3 | 3
SELECT 3

SELECT s.k, (SELECT t.k FROM large t WHERE t.v = s.v ORDER BY t.k DESC LIMIT (SELECT 1) OFFSET (SELECT min(k) FROM small))
FROM small s WHERE s.k <= 3 ORDER BY 1;
---
k | k
1 | 5995
2 | 5996
3 | 5997
SELECT 3

SELECT sum(l.k) FROM small s, LATERAL (SELECT k FROM large WHERE v = s.v ORDER BY k LIMIT (SELECT 2)) l;
---
sum
42
SELECT 1

# It takes no sub-query in a lambda, so such an operand is computed before the lambda that visits an array.
SELECT sum(cardinality(array_remove(items, (SELECT min(k) FROM small)))), sum(array_position(items, (SELECT max(k) FROM small))),
    count(*) FILTER (WHERE (SELECT max(k) FROM small) > ALL (items)), count(*) FILTER (WHERE (SELECT 2) = ANY (items)) FROM small;
---
sum | sum | count | count
5 | 2 | 5 | 1
SELECT 1

SELECT sum(cardinality(array_remove(items, (SELECT min(k) FROM small)))), sum(array_position(items, (SELECT max(k) FROM small))),
    count(*) FILTER (WHERE (SELECT max(k) FROM small) > ALL (items)), count(*) FILTER (WHERE (SELECT 2) = ANY (items)) FROM large;
---
sum | sum | count | count
5999 | 2 | 5 | 1
SELECT 1

# Its percentiles take only constant fractions.  Python takes the others.
SELECT v, percentile_cont(v / 4.0) WITHIN GROUP (ORDER BY k), percentile_disc(v / 2.0) WITHIN GROUP (ORDER BY k / 2.0 DESC),
    percentile_disc(ARRAY[v / 2.0, NULL, 1]) WITHIN GROUP (ORDER BY nullif(k, 3)) FILTER (WHERE k > 1),
    percentile_cont(v / 4.0) WITHIN GROUP (ORDER BY k * interval '1 day')
FROM small GROUP BY v ORDER BY v;
---
v | percentile_cont | percentile_disc | percentile_disc | percentile_cont
0 | 3 | 3.0000000000000000 | {6,NULL,6} | 3 days
1 | 1.75 | 2.0000000000000000 | {4,NULL,4} | 1 day 18:00:00
2 | 3.5 | 1.00000000000000000000 | {5,NULL,5} | 3 days 12:00:00
SELECT 3

SELECT v, percentile_cont(v / 4.0) WITHIN GROUP (ORDER BY k), percentile_disc(v / 2.0) WITHIN GROUP (ORDER BY k / 2.0 DESC),
    percentile_disc(ARRAY[v / 2.0, NULL, 1]) WITHIN GROUP (ORDER BY nullif(k, 3)) FILTER (WHERE k > 1),
    percentile_cont(v / 4.0) WITHIN GROUP (ORDER BY k * interval '1 day')
FROM large GROUP BY v ORDER BY v;
---
v | percentile_cont | percentile_disc | percentile_disc | percentile_cont
0 | 3 | 3000.0000000000000000 | {6,NULL,6000} | 3 days
1 | 1500.25 | 1500.5000000000000000 | {3001,NULL,5998} | 1500 days 06:00:00
2 | 3000.5 | 1.00000000000000000000 | {5999,NULL,5999} | 3000 days 12:00:00
SELECT 3

SELECT v, percentile_disc(v / 2.0) WITHIN GROUP (ORDER BY ARRAY[k, v] DESC),
    percentile_disc(nullif(v, 1) / 2.0) WITHIN GROUP (ORDER BY CASE WHEN k <> 5 THEN ARRAY[[k], [v]] END) FILTER (WHERE v > 0),
    percentile_disc(ARRAY[v / 2.0, 1]) WITHIN GROUP (ORDER BY ARRAY[k::text])
FROM small GROUP BY v ORDER BY v;
---
v | percentile_disc | percentile_disc | percentile_disc
0 | {6,0} | NULL | {{3},{6}}
1 | {4,1} | NULL | {{1},{4}}
2 | {2,2} | {{2},{2}} | {{5},{5}}
SELECT 3

SELECT percentile_disc(v) WITHIN GROUP (ORDER BY ARRAY[k]) FROM small GROUP BY v;
---
22003 percentile value 2 is not between 0 and 1

SELECT percentile_disc((SELECT 0.5)) WITHIN GROUP (ORDER BY name::text), percentile_cont((SELECT NULL::float8)) WITHIN GROUP (ORDER BY k),
    percentile_cont((SELECT 0.5)) WITHIN GROUP (ORDER BY k) FILTER (WHERE k < 0) FROM small;
---
percentile_disc | percentile_cont | percentile_cont
a | NULL | NULL
SELECT 1

SELECT percentile_cont(v) WITHIN GROUP (ORDER BY k) FROM small GROUP BY v;
---
22003 percentile value 2 is not between 0 and 1
