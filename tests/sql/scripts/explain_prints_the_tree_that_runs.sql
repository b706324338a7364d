CREATE TABLE customers (id INT PRIMARY KEY, name TEXT UNIQUE, city TEXT);
CREATE TABLE orders (id INT PRIMARY KEY, customer INT, total NUMERIC(10,2), placed DATE, "Note" TEXT);
CREATE INDEX by_customer ON orders (customer, placed);
CREATE INDEX large ON orders (total) WHERE total > 90;
INSERT INTO customers SELECT g, 'n' || g, 'city ' || g % 3 FROM generate_series(1, 20) g;
INSERT INTO orders SELECT g, g % 20 + 1, g, DATE '2024-01-01' + g % 50, 'note' FROM generate_series(1, 100) g;
---
CREATE TABLE
CREATE TABLE
CREATE INDEX
CREATE INDEX
INSERT 0 20
INSERT 0 100

# A page of rows with their parents reads only these.
EXPLAIN SELECT * FROM orders o LEFT JOIN customers c ON c.id = o.customer ORDER BY o.id DESC LIMIT 3;
---
QUERY PLAN
Limit  (cost=11.00..31.99 rows=3)
  ->  Nested Loop Left Join  (cost=11.00..7008.00 rows=1000)
        ->  Index Scan Backward using orders_pkey on orders o  (cost=8.00..1008.00 rows=1000)
        ->  Index Scan using customers_pkey on customers c  (cost=3.00..3.00 rows=1)
              Index Cond: (id = o.customer)
Executor: rows on the gateway, or the engine beyond a cost of 3000
EXPLAIN

# A join may begin with any of its tables, or with the sub-query of IN.
EXPLAIN (COSTS OFF) SELECT o.* FROM orders o JOIN customers c ON o.customer = c.id WHERE c.name = 'n1';
---
QUERY PLAN
Nested Loop
  ->  Index Only Scan using customers_name_key on customers c
        Index Cond: (name = 'n1'::text)
  ->  Index Scan using by_customer on orders o
        Index Cond: (customer = c.id)
Executor: rows on the gateway, or the engine if they are many
EXPLAIN

EXPLAIN (COSTS OFF) SELECT * FROM customers WHERE id IN (SELECT customer FROM orders WHERE id IN (1, 2));
---
QUERY PLAN
Nested Loop
  ->  Unique
        Group Key: orders.customer
        ->  Index Scan using orders_pkey on orders
              Index Cond: (id = ANY (ARRAY[1, 2]))
  ->  Index Scan using customers_pkey on customers
        Index Cond: (id = orders.customer)
EXPLAIN

EXPLAIN (COSTS OFF) SELECT * FROM customers WHERE id = (SELECT customer FROM orders WHERE id = 1);
---
QUERY PLAN
Nested Loop
  ->  Result
        InitPlan 1
          ->  Index Scan using orders_pkey on orders
                Index Cond: (id = 1)
  ->  Index Scan using customers_pkey on customers
        Index Cond: (id = (InitPlan 1))
EXPLAIN

EXPLAIN (COSTS OFF) SELECT count(*) FROM orders WHERE customer = 3 AND placed BETWEEN '2024-01-01' AND now();
---
QUERY PLAN
Aggregate
  ->  Index Only Scan using by_customer on orders
        Index Cond: ((customer = 3) AND (placed >= '2024-01-01'::date) AND ((placed)::timestamp with time zone <= now()))
        Filter: ((placed)::timestamp with time zone <= now())
Executor: rows on the gateway, or the engine if they are many
EXPLAIN

EXPLAIN (COSTS OFF) SELECT * FROM orders WHERE "Note" LIKE 'it''s%' AND id NOT IN (1, 2) AND -total < 3 AND coalesce("Note", 'a') IS NOT NULL;
---
QUERY PLAN
Seq Scan on orders
  Filter: ((id <> ALL (ARRAY[1, 2])) AND ("Note" ~~ 'it''s%'::text) AND ((- total) < 3) AND (COALESCE("Note", 'a'::text) IS NOT NULL))
  Unused Index large: the query's conditions do not imply its own: total > 90
Executor: rows on the gateway, or the engine if they are many
EXPLAIN

EXPLAIN (COSTS OFF) SELECT * FROM (SELECT id, total * 2 AS twice FROM orders ORDER BY 2 DESC NULLS LAST LIMIT 4) s WHERE twice > 3;
---
QUERY PLAN
Subquery Scan
  Filter: (s.twice > 3)
  ->  Limit
        ->  Sort
              Sort Key: s.twice DESC NULLS LAST
              ->  Seq Scan on orders
Executor: rows on the gateway, or the engine if they are many
EXPLAIN

EXPLAIN (COSTS OFF) WITH RECURSIVE r(n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM r WHERE n < 5)
SELECT DISTINCT n FROM r x EXCEPT SELECT * FROM (VALUES (1), (2)) v(a) WHERE a > 1;
---
QUERY PLAN
HashSetOp Except
  CTE r
    ->  Recursive Union
          ->  Result
          ->  WorkTable Scan on r
                Filter: (r.n < 5)
  ->  Unique
        Group Key: x.n
        ->  CTE Scan on r x
  ->  Values Scan on "*VALUES*" v
        Filter: (v.a > 1)
Executor: rows on the gateway, or the engine if they are many
EXPLAIN

PREPARE named AS SELECT * FROM customers WHERE name = $1; EXPLAIN (COSTS OFF) EXECUTE named('n1');
---
PREPARE
QUERY PLAN
Index Scan using customers_name_key on customers
  Index Cond: (name = 'n1'::text)
EXPLAIN

# ANALYZE gives the mean of a node's runs.
EXPLAIN (ANALYZE, COSTS OFF, TIMING OFF, SUMMARY OFF)
SELECT city, count(DISTINCT name) FILTER (WHERE id > 2) AS n FROM customers WHERE name <> 'n1' GROUP BY city HAVING max(id) > 19 ORDER BY n DESC;
---
QUERY PLAN
Sort (actual rows=1 loops=1)
  Sort Key: count(DISTINCT name) FILTER (WHERE (id > 2)) DESC
  ->  HashAggregate (actual rows=1 loops=1)
        Group Key: city
        Filter: (max(id) > 19)
        Rows Removed by Filter: 2
        ->  Seq Scan on customers (actual rows=19 loops=1)
              Filter: (name <> 'n1'::text)
              Rows Removed by Filter: 1
              Rows Read: 20
Executor: rows on the gateway, or the engine if they are many
EXPLAIN

EXPLAIN (ANALYZE, COSTS OFF, TIMING OFF, SUMMARY OFF)
SELECT (SELECT sum(total) FROM orders WHERE customer = c.id) FROM customers c
WHERE id IN (1, 2) AND (EXISTS (SELECT FROM orders o WHERE o.id = c.id) OR id > ALL (SELECT id FROM orders WHERE id < 3));
---
QUERY PLAN
Index Scan using customers_pkey on customers c (actual rows=2 loops=1)
  Index Cond: (id = ANY (ARRAY[1, 2]))
  Rows Read: 2
  Filter: (EXISTS(SubPlan 1) OR (c.id > ALL (InitPlan 2)))
  Rows Removed by Filter: 0
  SubPlan 1
    ->  Index Scan using orders_pkey on orders o (actual rows=1 loops=2)
          Index Cond: (id = c.id)
          Rows Read: 1
  InitPlan 2
    ->  Index Scan using orders_pkey on orders (never executed)
          Index Cond: (id < 3)
  SubPlan 3
    ->  Aggregate (actual rows=1 loops=2)
          ->  Index Scan using by_customer on orders (actual rows=5 loops=2)
                Index Cond: (customer = c.id)
                Rows Read: 5
Executor: rows on the gateway, or the engine if they are many
EXPLAIN

EXPLAIN (ANALYZE, COSTS OFF, TIMING OFF, SUMMARY OFF) SELECT * FROM orders WHERE customer = 1 ORDER BY placed LIMIT 1 FOR UPDATE SKIP LOCKED;
---
QUERY PLAN
Limit (actual rows=1 loops=1)
  ->  LockRows (actual rows=1 loops=1)
        Wait Policy: SKIP LOCKED
        Candidates
          ->  Limit (actual rows=5 loops=1)
                Executor: rows on the gateway, or the engine if they are many
                ->  Index Scan using by_customer on orders (actual rows=5 loops=1)
                      Index Cond: (customer = 1)
                      Rows Read: 5
        For Each Locked Candidate
          ->  Index Scan using orders_pkey on orders (actual rows=1 loops=1)
                Index Cond: (id = $1)
                Filter: (customer = 1)
                Rows Removed by Filter: 0
                Rows Read: 1
EXPLAIN

# ANALYZE performs writes, and EXPLAIN alone does not.
EXPLAIN (COSTS OFF) DELETE FROM orders WHERE id = 1;
---
QUERY PLAN
Delete on orders
  ->  Index Scan using orders_pkey on orders
        Index Cond: (id = 1)
EXPLAIN

EXPLAIN (ANALYZE, COSTS OFF, TIMING OFF, SUMMARY OFF) UPDATE orders o SET total = (SELECT count(*) FROM customers WHERE id = o.customer) WHERE customer = 2;
---
QUERY PLAN
Update on orders o (actual rows=0 loops=1)
  ->  Index Scan using by_customer on orders o (actual rows=5 loops=1)
        Index Cond: (customer = 2)
        Rows Read: 5
        Executor: rows on the gateway, or the engine if they are many
        SubPlan 1
          ->  Aggregate (actual rows=1 loops=1)
                ->  Index Scan using customers_pkey on customers (actual rows=1 loops=1)
                      Index Cond: (id = o.customer)
                      Rows Read: 1
EXPLAIN

EXPLAIN (ANALYZE, COSTS OFF, TIMING OFF, SUMMARY OFF) INSERT INTO customers VALUES (1, 'n1', 'Rome'), (21, 'n21', 'Rome')
ON CONFLICT (id) DO UPDATE SET city = excluded.city RETURNING id;
---
QUERY PLAN
Insert on customers (actual rows=2 loops=1)
  Conflict Resolution: UPDATE
  Conflict Arbiter Indexes: customers_pkey
  ->  Values Scan on "*VALUES*" (actual rows=2 loops=1)
EXPLAIN

EXPLAIN (ANALYZE, COSTS OFF, TIMING OFF, SUMMARY OFF) WITH gone AS (DELETE FROM orders WHERE id = 100 RETURNING id)
MERGE INTO customers c USING gone ON c.id = gone.id WHEN NOT MATCHED THEN INSERT VALUES (gone.id, 'n100', 'Rome');
---
QUERY PLAN
Merge on customers c (actual rows=0 loops=1)
  CTE gone
    ->  Delete on orders (actual rows=1 loops=1)
          ->  Index Scan using orders_pkey on orders (actual rows=1 loops=1)
                Index Cond: (id = 100)
                Rows Read: 1
  ->  Nested Loop Left Join (actual rows=1 loops=1)
        ->  CTE Scan on gone (actual rows=1 loops=1)
        ->  Index Scan using customers_pkey on customers c (actual rows=0 loops=1)
              Index Cond: (id = gone.id)
              Rows Read: 0
EXPLAIN

SELECT (SELECT total FROM orders WHERE id = 1), (SELECT count(*) FROM orders), (SELECT count(*) FROM customers WHERE city = 'Rome');
---
total | count | count
1.00 | 99 | 3
SELECT 1

BEGIN READ ONLY; EXPLAIN (COSTS OFF) DELETE FROM orders WHERE id = 1;
---
BEGIN
QUERY PLAN
Delete on orders
  ->  Index Scan using orders_pkey on orders
        Index Cond: (id = 1)
EXPLAIN

EXPLAIN ANALYZE DELETE FROM orders;
---
25006 cannot execute DELETE in a read-only transaction

ROLLBACK; BEGIN READ ONLY; EXPLAIN ANALYZE SELECT * FROM orders FOR UPDATE;
---
25006 cannot execute SELECT FOR UPDATE in a read-only transaction

ROLLBACK; DELETE FROM customers WHERE id > 20;
---
ROLLBACK
DELETE 2

# This join is expected to be large, so DuckDB has it first.
CREATE TABLE many AS SELECT g AS id, g % 3 AS city FROM generate_series(1, 1000) g; ANALYZE many;
EXPLAIN (COSTS OFF) SELECT count(*) FROM many a FULL JOIN many b ON a.city = b.city AND a.id < b.id;
---
SELECT 1000
ANALYZE
QUERY PLAN
Custom Scan (Engine)
  gateway
    SELECT CAST(count(*) AS BIGINT) AS c7 FROM t1 FULL JOIN t2 ON ((c2 = c5) AND (c1 < c4))
    estimated: at most 2000 rows gathered
  t1: leaf over many on node 1 (1 range)
    keys: all
    SELECT c1, c2 FROM input
    columns: c1 = id, c2 = city
    estimated: 1000 rows read, 1000 given
  t2: leaf over many on node 1 (1 range)
    keys: all
    SELECT c4, c5 FROM input
    columns: c4 = id, c5 = city
    estimated: 1000 rows read, 1000 given
Executor: the engine at first; later runs also try rows
EXPLAIN

SET executor = rows;
EXPLAIN (ANALYZE, COSTS OFF, TIMING OFF, SUMMARY OFF) SELECT count(*) FROM customers a FULL JOIN customers b ON a.city = b.city AND a.id < b.id;
---
SET
QUERY PLAN
Aggregate (actual rows=1 loops=1)
  ->  Hash Full Join (actual rows=59 loops=1)
        Hash Cond: (a.city = b.city)
        Join Filter: (a.id < b.id)
        ->  Seq Scan on customers a (actual rows=20 loops=1)
              Rows Read: 20
        ->  Hash (actual rows=20 loops=1)
              ->  Seq Scan on customers b (actual rows=20 loops=1)
                    Rows Read: 20
EXPLAIN

EXPLAIN SHOW TABLES;
---
QUERY PLAN
Utility Statement
EXPLAIN

EXPLAIN ANALYZE SHOW TABLES;
---
0A000 EXPLAIN ANALYZE is supported of queries and writes of rows only
hint: Of CREATE TABLE AS, explain the query alone.
