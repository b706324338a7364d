SET executor = engine;
---
SET

CREATE TABLE visits (id INT PRIMARY KEY, city TEXT, paid DECIMAL(8,2), day DATE);
---
CREATE TABLE

INSERT INTO visits SELECT i, CASE WHEN i % 4 = 0 THEN NULL WHEN i % 4 = 1 THEN 'oslo' ELSE 'rome' END, i / 4.0, DATE '2026-01-01' + i FROM generate_series(1, 100) AS g(i);
---
INSERT 0 100

# The number of rows is still unknown.
SHOW STATISTICS FOR TABLE visits;
---
column_name | row_count | distinct_count | null_share | average_bytes | least | greatest | most_common | made_at
SHOW

EXPLAIN SELECT id FROM visits WHERE city = 'oslo';
---
QUERY PLAN
Custom Scan (Engine)  (cost=8.00..1008.00 rows=5)
  gateway: rows as they come
  t1: leaf over visits on node 1 (1 range)
    keys: all
    SELECT c1 AS c5 FROM input WHERE (c2 = 'oslo')
    columns: c1 = id, c2 = city
EXPLAIN

ANALYZE visits;
---
ANALYZE

SELECT column_name, row_count, distinct_count, null_share, average_bytes, least, greatest, most_common FROM system.table_statistics;
---
column_name | row_count | distinct_count | null_share | average_bytes | least | greatest | most_common
id | 100 | 100 | 0 | 4 | 1 | 100 | NULL
city | 100 | 2 | 0.25 | 3 | oslo | rome | rome (50.0%), oslo (25.0%)
paid | 100 | 100 | 0 | 16 | 0.25 | 25.00 | NULL
day | 100 | 100 | 0 | 4 | 2026-01-02 | 2026-04-11 | NULL
SELECT 4

EXPLAIN SELECT id FROM visits WHERE city = 'oslo';
---
QUERY PLAN
Custom Scan (Engine)  (cost=8.00..1008.00 rows=25)
  gateway: rows as they come
  t1: leaf over visits on node 1 (1 range)
    keys: all
    SELECT c1 AS c5 FROM input WHERE (c2 = 'oslo')
    columns: c1 = id, c2 = city
    estimated: 100 rows read, 25 given
EXPLAIN

EXPLAIN SELECT city, count(*) FROM visits WHERE id <= 40 AND paid > 2 GROUP BY city;
---
QUERY PLAN
Custom Scan (Engine)  (cost=54.40..54.40 rows=2)
  gateway
    SELECT CAST(c2 AS VARCHAR) AS c5, CAST(CAST(coalesce(sum(p1), 0) AS BIGINT) AS BIGINT) AS c6 FROM t1 GROUP BY c2
    estimated: at most 3 rows gathered
  t1: leaf over visits on node 1 (1 range)
    keys: () to (41)
    SELECT CAST(c2 AS VARCHAR) AS c2, CAST(count(*) AS BIGINT) AS p1 FROM (SELECT * FROM input WHERE (c3 > CAST('2' AS INTEGER))) AS t1 GROUP BY c2
    columns: c2 = city, c3 = paid
    estimated: 40 rows read, 3 given
EXPLAIN

# The sample shows how columns depend on each other, because conditions on several are tested together.
EXPLAIN SELECT id FROM visits WHERE city = 'rome' AND id < 50 AND day < DATE '2026-02-20' LIMIT 3;
---
QUERY PLAN
Custom Scan (Engine)  (cost=8.00..14.12 rows=3)
  gateway: rows as they come, limit 3
  t1: leaf over visits on node 1 (1 range)
    keys: () to (50)
    SELECT c1 AS c5 FROM input WHERE ((c2 = 'rome') AND (c4 < (DATE '1970-01-01' + CAST(20504 AS INTEGER)))) LIMIT 3
    columns: c1 = id, c2 = city, c4 = day
    estimated: 49 rows read, 3 given
EXPLAIN

# ANALYZE with columns counts the distinct values of these columns only.
ANALYZE visits (city, day);
---
ANALYZE

ANALYZE visits (town);
---
42703 column "town" of relation "visits" does not exist

ANALYZE nowhere;
---
42P01 relation "nowhere" does not exist

ANALYZE;
---
ANALYZE

SHOW STATISTICS FOR TABLE nowhere;
---
42P01 relation "nowhere" does not exist

# Statistics cover the rows at the time of ANALYZE, but not later ones.
TRUNCATE visits;
---
TRUNCATE TABLE

SELECT count(*) FROM system.table_statistics;
---
count
0
SELECT 1

BEGIN;
---
BEGIN

CREATE TABLE draft (id INT PRIMARY KEY);
---
CREATE TABLE

ANALYZE draft;
---
ANALYZE

ROLLBACK;
---
ROLLBACK
