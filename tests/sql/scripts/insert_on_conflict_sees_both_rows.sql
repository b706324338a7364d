CREATE TABLE kv (k INT PRIMARY KEY, v TEXT, CHECK (v <> 'bad'));
---
CREATE TABLE

INSERT INTO kv VALUES (1, 'one'), (2, 'two');
---
INSERT 0 2

INSERT INTO kv VALUES (1, 'new'), (3, 'three') ON CONFLICT (k) DO UPDATE SET v = excluded.v || ' was ' || kv.v RETURNING *;
---
k | v
1 | new was one
3 | three
INSERT 0 2

INSERT INTO kv VALUES (1, 'x'), (4, 'four'), (4, 'again') ON CONFLICT DO NOTHING RETURNING *;
---
k | v
4 | four
INSERT 0 1

# One statement cannot change a row twice.

INSERT INTO kv VALUES (5, 'a'), (5, 'b') ON CONFLICT (k) DO UPDATE SET v = excluded.v;
---
21000 ON CONFLICT DO UPDATE command cannot affect row a second time
hint: Ensure that no rows proposed for insertion within the same command have duplicate constrained values.

# The column name is ambiguous, because both rows have it.

INSERT INTO kv VALUES (1, 'a') ON CONFLICT (k) DO UPDATE SET v = v || 'a';
---
42702 column reference "v" is ambiguous

INSERT INTO kv VALUES (1, 'a'), (2, 'a') ON CONFLICT (k) DO UPDATE SET v = 'z' WHERE kv.v = 'two' RETURNING *;
---
k | v
2 | z
INSERT 0 1

INSERT INTO kv VALUES (1, 'a') ON CONFLICT (k) DO UPDATE SET v = 'bad';
---
23514 new row for relation "kv" violates check constraint "kv_v_check"
detail: Failing row contains (1, bad).

INSERT INTO kv VALUES (2, 'a') ON CONFLICT (k) DO UPDATE SET k = 3;
---
23505 duplicate key value violates unique constraint "kv_pkey"
detail: Key (k)=(3) already exists.

INSERT INTO kv VALUES (2, 'a') ON CONFLICT (k) DO UPDATE SET k = 30;
---
INSERT 0 1

INSERT INTO kv VALUES (1, 'a') ON CONFLICT (v) DO NOTHING;
---
42P10 there is no unique or exclusion constraint matching the ON CONFLICT specification

INSERT INTO kv VALUES (1, 'a') ON CONFLICT DO UPDATE SET v = 'b';
---
42601 ON CONFLICT DO UPDATE requires inference specification or constraint name
hint: For example, ON CONFLICT (column_name).

INSERT INTO kv VALUES (1, 'a') ON CONFLICT ON CONSTRAINT nope DO NOTHING;
---
42704 constraint "nope" for table "kv" does not exist

SELECT * FROM kv ORDER BY k;
---
k | v
1 | new was one
3 | three
4 | four
30 | z
SELECT 4

# Sub-queries run before the statement.

CREATE TABLE counts (k INT PRIMARY KEY, v INT); INSERT INTO counts VALUES (1, 5), (2, 6);
---
CREATE TABLE
INSERT 0 2

INSERT INTO counts VALUES (1, 10) ON CONFLICT (k) DO UPDATE SET v = (SELECT sum(k) FROM counts) WHERE counts.k < (SELECT count(*) FROM counts) RETURNING *;
---
k | v
1 | 3
INSERT 0 1

INSERT INTO counts VALUES (3, 10) RETURNING k, v IN (SELECT v FROM counts), (SELECT count(*) FROM counts), EXISTS (SELECT 1 FROM counts WHERE k = 3);
---
k | ?column? | count | exists
3 | f | 2 | f
INSERT 0 1

UPDATE counts SET v = v + 1 WHERE k = 3 RETURNING v, (SELECT v FROM counts WHERE k = 3) AS before;
---
v | before
11 | 10
UPDATE 1

EXPLAIN INSERT INTO counts VALUES (3, 10) RETURNING (SELECT count(*) FROM counts);
---
QUERY PLAN
Insert on counts  (cost=1211.00..1211.10 rows=1)
  InitPlan 1
    ->  Aggregate  (cost=1208.00..1208.00 rows=1)
          Executor: rows on the gateway, or the engine beyond a cost of 2000
          ->  Seq Scan on counts  (cost=8.00..1008.00 rows=1000)
  ->  Result  (cost=0.00..0.10 rows=1)
EXPLAIN

DELETE FROM counts RETURNING (SELECT k FROM counts);
---
21000 more than one row returned by a subquery used as an expression

DELETE FROM counts RETURNING (SELECT max(x.v) FROM counts x WHERE x.k = counts.k);
---
max
3
6
11
DELETE 3

SELECT * FROM counts;
---
k | v
SELECT 0

CREATE TABLE excluded (a INT PRIMARY KEY, b INT); INSERT INTO excluded VALUES (1, 1) ON CONFLICT (a) DO UPDATE SET b = excluded.b;
---
42P09 table reference "excluded" is ambiguous
