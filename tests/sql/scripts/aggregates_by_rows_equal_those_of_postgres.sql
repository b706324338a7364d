CREATE TABLE t (id INT PRIMARY KEY, g INT, s TEXT, n DECIMAL);
---
CREATE TABLE

INSERT INTO t VALUES (1, 1, 'b"', 1.0), (2, 1, 'a', 1.00), (3, 2, NULL, NULL);
---
INSERT 0 3

SET executor = rows;
---
SET

SELECT g, json_agg(s ORDER BY id DESC), jsonb_agg(n ORDER BY id), json_agg(id) FILTER (WHERE id > 2) AS late FROM t GROUP BY g ORDER BY g;
---
g | json_agg | jsonb_agg | late
1 | ["a", "b\""] | [1.0, 1.00] | NULL
2 | [null] | [null] | [3]
SELECT 2

SELECT json_object_agg(id, s ORDER BY id), jsonb_object_agg(g, id ORDER BY id) FROM t;
---
json_object_agg | jsonb_object_agg
{ "1" : "b\"", "2" : "a", "3" : null } | {"1": 2, "2": 3}
SELECT 1

SELECT json_agg(s), jsonb_object_agg(s, id) FROM t WHERE id > 3;
---
json_agg | jsonb_object_agg
NULL | NULL
SELECT 1

SELECT json_object_agg(s, id) FROM t;
---
22023 field name must not be null

EXPLAIN (COSTS OFF) SELECT jsonb_agg(s) FROM t;
---
QUERY PLAN
Aggregate
  ->  Seq Scan on t
EXPLAIN

# Of equal values, min() and max() give the last.
SELECT min(n), max(n) FROM t;
---
min | max
1.00 | 1.00
SELECT 1
