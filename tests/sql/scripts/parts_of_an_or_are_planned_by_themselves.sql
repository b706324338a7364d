# The planner derives conditions from the parts of an OR.  Each is another object than its part, because spans and estimates go by identity.
CREATE TABLE t (a INT, b INT, c INT, d INT, v TEXT, f REAL, PRIMARY KEY (a, b)); CREATE INDEX ON t (c); CREATE INDEX ON t (d);
---
CREATE TABLE
CREATE INDEX
CREATE INDEX

INSERT INTO t SELECT g / 20, g % 20, g, g % 100, 'a', 1 FROM generate_series(0, 399) g; ANALYZE t;
---
INSERT 0 400
ANALYZE

# One scan reads the spans that both branches have.
EXPLAIN (COSTS OFF) SELECT * FROM t WHERE ((a = 1 OR a > 18) AND v = 'x') OR ((a = 1 OR a > 18) AND f = 3);
---
QUERY PLAN
Index Scan using t_pkey on t
  Index Cond: ((a = 1) OR (a > 18))
  Filter: ((v = 'x'::text) OR ((f)::double precision = '3'::double precision))
Executor: rows on the gateway, or the engine if they are many
EXPLAIN

# The sample tells that the first scan of the union gives three rows, although its two conditions are correlated.
EXPLAIN SELECT * FROM t WHERE (c < 3 AND a = 0) OR (d = 30 AND f + 1 = 3);
---
QUERY PLAN
Append  (cost=8.00..44.00 rows=1)
  ->  Index Scan using t_c_idx on t  (cost=8.00..20.00 rows=3)
        Index Cond: (c < 3)
        Filter: (a = 0)
  ->  Index Scan using t_d_idx on t  (cost=8.00..24.00 rows=1)
        Index Cond: (d = 30)
        Filter: ((((c < 3) AND (a = 0)) IS DISTINCT FROM true) AND ((f + '1'::double precision) = '3'::double precision))
Executor: rows on the gateway, or the engine beyond a cost of 2000
EXPLAIN
