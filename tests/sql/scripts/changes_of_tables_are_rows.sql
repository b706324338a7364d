# diff() and changes() compare a table at two moments.  Here the first one is before the table existed.

CREATE TABLE t (id INT PRIMARY KEY, name TEXT);
---
CREATE TABLE

INSERT INTO t VALUES (1, 'one'), (2, 'two'), (3, 'three');
---
INSERT 0 3

UPDATE t SET name = 'due' WHERE id = 2;
---
UPDATE 1

DELETE FROM t WHERE id = 3;
---
DELETE 1

SELECT id, name, _change FROM diff(t, '-1h');
---
id | name | _change
1 | one | insert
2 | due | insert
SELECT 2

SELECT id, name, _change FROM changes(public.t, '-1h');
---
id | name | _change
1 | one | insert
2 | two | insert
2 | due | update
3 | three | insert
3 | three | delete
SELECT 5

# NULL stands for the time before all versions: the rows as they are at the second moment.

SELECT id, name, _change FROM changes(t, NULL, system_timestamp()) AS c;
---
id | name | _change
1 | one | insert
2 | due | insert
SELECT 2

SELECT a, _timestamp > 0 AS is_known FROM changes(t, NULL) AS c(a, b) JOIN t ON t.id = c.a WHERE b <> 'one';
---
a | is_known
2 | t
SELECT 1

EXPLAIN SELECT count(*) FROM changes(t, '-1h') WHERE _change = 'insert';
---
QUERY PLAN
Custom Scan (Engine)  (cost=5000.00..5000.00 rows=1000)
  gateway
    SELECT CAST(count(*) AS BIGINT) AS c5 FROM t1 WHERE (c3 = 'insert')
  t1: changes of t
    columns: c3 = _change
EXPLAIN

SELECT id FROM diff(t, '-1s', '-1h');
---
22023 the second moment must not come before the first

SELECT id FROM diff(t, 'yesterday-ish');
---
22023 AS OF SYSTEM TIME 'yesterday-ish' is not a time
hint: Write '-10s', '2026-01-31 12:00:00', or a timestamp as a number.

SELECT id FROM diff(t);
---
42883 diff takes a table and one or two moments

SELECT id FROM diff(t, (SELECT max(_timestamp) FROM changes(t, NULL)));
---
0A000 a moment cannot come from a sub-query or a call with an effect

CREATE VIEW v AS SELECT * FROM t;
---
CREATE VIEW

SELECT id FROM diff(v, '-1h');
---
42809 "v" is not a table

CREATE VIEW w AS SELECT id FROM diff(t, '-1h');
---
0A000 a view cannot call diff() or changes()

# A table that was emptied has a new index.  What happened to the old rows is not known any more.

TRUNCATE t;
---
TRUNCATE TABLE

SELECT id FROM diff(t, '-1h');
---
55000 table "t" was emptied by TRUNCATE or written anew since then, so its earlier changes are not known
hint: Read the whole table again.

# They need the right to read the columns that the query uses.

CREATE ROLE ann LOGIN;
---
warning: 00000 this is the first role: from now on, users without a role cannot connect or run statements. Create one for each
CREATE ROLE

GRANT SELECT (id) ON t TO ann;
---
GRANT

SET ROLE ann;
---
SET

SELECT id FROM changes(t, NULL);
---
id
SELECT 0

SELECT * FROM changes(t, NULL);
---
42501 permission denied for table t

# Changes can be grouped without a primary key.  A key identifies a row of diff(), but not of changes().
RESET ROLE; CREATE TABLE keyless (i int); CREATE TABLE keyed (k int PRIMARY KEY, v int);
---
RESET
CREATE TABLE
CREATE TABLE

PREPARE counted AS SELECT count(*) FROM changes(keyless, '-1s') UNION ALL SELECT count(*) FROM diff(keyless, '-1s');
---
PREPARE

PREPARE net AS SELECT v FROM diff(keyed, '-1s') GROUP BY k;
---
PREPARE

SELECT v FROM changes(keyed, '-1s') GROUP BY k;
---
42803 column "changes.v" must appear in the GROUP BY clause or be used in an aggregate function
