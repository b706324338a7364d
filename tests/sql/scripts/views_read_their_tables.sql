# A view is a stored query.  It can be used like a table in queries.

CREATE TABLE t (id INT PRIMARY KEY, name TEXT, n INT); INSERT INTO t VALUES (1, 'a', 10), (2, 'b', 20), (3, NULL, 30);
---
CREATE TABLE
INSERT 0 3

CREATE VIEW large AS SELECT id, upper(name) AS name FROM t WHERE n > 10; CREATE VIEW named (key, "Name") AS SELECT * FROM large;
---
CREATE VIEW
CREATE VIEW

SELECT * FROM large; SELECT "Name" FROM named WHERE key = 2; SELECT l.id, t.n FROM large l JOIN t USING (id) WHERE public.t.n > 20;
---
id | name
2 | B
3 | NULL
SELECT 2
Name
B
SELECT 1
id | n
3 | 30
SELECT 1

SELECT count(*) FROM t WHERE EXISTS (SELECT 1 FROM named WHERE named.key = t.id); SELECT public.large.id FROM large ORDER BY id DESC;
---
count
2
SELECT 1
id
3
2
SELECT 2

# Conditions on a view or sub-query limit what is read from its tables.

EXPLAIN SELECT * FROM named WHERE key = 2;
---
QUERY PLAN
Index Scan using t_pkey on t  (cost=3.00..3.00 rows=1)
  Index Cond: (id = 2)
  Filter: (n > 10)
EXPLAIN

EXPLAIN SELECT s.n FROM (SELECT id AS key, n FROM t) s JOIN named USING (key) WHERE s.key > 1 AND s.n < 30;
---
QUERY PLAN
Nested Loop  (cost=11.00..1008.00 rows=111)
  ->  Index Scan using t_pkey on t  (cost=8.00..341.33 rows=111)
        Index Cond: (id > 1)
        Filter: (n < 30)
  ->  Index Scan using t_pkey on t  (cost=3.00..3.00 rows=1)
        Index Cond: (t.id = id)
        Filter: (n > 10)
Executor: rows on the gateway, or the engine beyond a cost of 3000
EXPLAIN

SELECT * FROM (SELECT id, n FROM t ORDER BY id LIMIT 1) s WHERE id > 1; SELECT * FROM (SELECT id, sum(n) OVER (ORDER BY id) FROM t) s WHERE id = 2;
---
id | n
SELECT 0
id | sum
2 | 30
SELECT 1

CREATE VIEW large AS SELECT 1;
---
42P07 relation "large" already exists

CREATE VIEW twice AS SELECT id, id FROM t;
---
42701 column "id" specified more than once

CREATE VIEW one (a, b) AS SELECT 1;
---
42601 CREATE VIEW specifies more column names than columns

CREATE VIEW one AS SELECT $1;
---
42P02 there is no parameter $1

CREATE VIEW one AS SELECT 1 AS a WITH CHECK OPTION;
---
0A000 WITH CHECK OPTION is supported only on automatically updatable views
hint: Views that do not select from a single table or view are not automatically updatable.

# Its names keep the meaning that they had when it was created.

CREATE SCHEMA other; CREATE TABLE other.t (id INT, name TEXT, n INT); SET search_path = other, public; SELECT * FROM large; RESET search_path;
---
CREATE SCHEMA
CREATE TABLE
SET
id | name
2 | B
3 | NULL
SELECT 2
RESET

CREATE VIEW everything AS SELECT * FROM t; ALTER TABLE t ADD COLUMN more INT DEFAULT 5; SELECT * FROM everything WHERE id = 1;
---
CREATE VIEW
ALTER TABLE
id | name | n
1 | a | 10
SELECT 1

ALTER TABLE t RENAME TO u; ALTER TABLE u RENAME COLUMN name TO title; SELECT * FROM everything WHERE name = 'b'; SELECT * FROM large;
---
ALTER TABLE
ALTER TABLE
id | name | n
2 | b | 20
SELECT 1
id | name
2 | B
3 | NULL
SELECT 2

SHOW CREATE TABLE everything; SHOW CREATE TABLE large; SHOW COLUMNS FROM named; SHOW TABLES;
---
table_name | create_statement
everything | CREATE VIEW everything (id, name, n) AS SELECT u.id, u.title AS "name", u.n FROM public.u
SHOW
table_name | create_statement
large | CREATE VIEW large (id, name) AS SELECT u.id, upper(u.title) AS name FROM public.u WHERE u.n > 10
SHOW
column_name | data_type | is_nullable | column_default | is_primary_key
key | integer | t | NULL | f
Name | text | t | NULL | f
SHOW
schema_name | table_name
public | u
other | t
SHOW

# Views cannot be truncated or altered like tables.

TRUNCATE large;
---
42809 "large" is not a table

CREATE INDEX ON large (id);
---
42809 "large" is not a table

# OR REPLACE keeps the columns, because others may use them.

CREATE OR REPLACE VIEW large AS SELECT id, title AS name, n FROM u WHERE n > 20; SELECT * FROM large; SELECT * FROM named;
---
CREATE VIEW
id | name | n
3 | NULL | 30
SELECT 1
key | Name
3 | NULL
SELECT 1

CREATE OR REPLACE VIEW large AS SELECT id FROM u;
---
42P16 cannot drop columns from view

CREATE OR REPLACE VIEW large AS SELECT id, n AS name, n FROM u;
---
42P16 cannot change data type of view column "name" from text to integer

CREATE OR REPLACE VIEW large AS SELECT id, title, n FROM u;
---
42P16 cannot change name of view column "name" to "title"
hint: Use ALTER VIEW ... RENAME COLUMN ... to change name of view column instead.

CREATE OR REPLACE VIEW large AS SELECT key AS id, "Name" AS name, 1 AS n FROM named;
---
42P17 infinite recursion detected in rules for relation "large"

CREATE OR REPLACE VIEW u AS SELECT 1;
---
42809 "u" is not a view

ALTER VIEW named RENAME TO "Named"; ALTER VIEW "Named" RENAME COLUMN key TO id; ALTER VIEW "Named" SET SCHEMA other; SELECT * FROM other."Named";
---
ALTER VIEW
ALTER VIEW
ALTER VIEW
id | Name
3 | NULL
SELECT 1

ALTER VIEW u RENAME TO v;
---
42809 "u" is not a view

ALTER VIEW large RENAME TO u;
---
42P07 relation "u" already exists

# What a view depends on is dropped with CASCADE only.

DROP TABLE u;
---
2BP01 cannot drop table u because other objects depend on it
detail: view large depends on table u
view other."Named" depends on view large
view everything depends on table u
hint: Use DROP ... CASCADE to drop the dependent objects too.

DROP VIEW large;
---
2BP01 cannot drop view large because other objects depend on it
detail: view other."Named" depends on view large
hint: Use DROP ... CASCADE to drop the dependent objects too.

DROP TABLE large;
---
42809 "large" is not a table
hint: Use DROP VIEW to remove a view.

DROP MATERIALIZED VIEW large;
---
42809 "large" is not a materialized view
hint: Use DROP VIEW to remove a view.

DROP VIEW u;
---
42809 "u" is not a view
hint: Use DROP TABLE to remove a table.

DROP VIEW IF EXISTS nosuch, everything;
---
notice: 00000 view "nosuch" does not exist, skipping
DROP VIEW

BEGIN; DROP VIEW large CASCADE; CREATE VIEW large AS SELECT 1 AS one; SELECT * FROM large; ROLLBACK; SELECT * FROM large;
---
BEGIN
notice: 00000 drop cascades to view other."Named"
DROP VIEW
CREATE VIEW
one
1
SELECT 1
ROLLBACK
id | name | n
3 | NULL | 30
SELECT 1

# A materialised view stores the rows of its last REFRESH.

CREATE MATERIALIZED VIEW sums (n, ids) AS SELECT n / 20, sum(id) FROM u GROUP BY 1; CREATE UNIQUE INDEX ON sums (n); SELECT * FROM sums ORDER BY n;
---
SELECT 2
CREATE INDEX
n | ids
0 | 1
1 | 5
SELECT 2

INSERT INTO u VALUES (4, 'd', 40, 0); SELECT * FROM sums ORDER BY n; REFRESH MATERIALIZED VIEW sums; SELECT * FROM sums WHERE n = 2;
---
INSERT 0 1
n | ids
0 | 1
1 | 5
SELECT 2
REFRESH MATERIALIZED VIEW
n | ids
2 | 4
SELECT 1

REFRESH MATERIALIZED VIEW CONCURRENTLY sums; SELECT count(*) FROM sums; SHOW TABLES; SHOW CREATE TABLE sums;
---
REFRESH MATERIALIZED VIEW
count
3
SELECT 1
schema_name | table_name
public | sums
public | u
other | t
SHOW
table_name | create_statement
sums | CREATE MATERIALIZED VIEW sums (n, ids) AS SELECT u.n / 20, sum(u.id) FROM public.u GROUP BY 1;
CREATE UNIQUE INDEX sums_n_idx ON sums (n)
SHOW

BEGIN; DELETE FROM u; REFRESH MATERIALIZED VIEW sums; SELECT * FROM sums; ROLLBACK; SELECT count(*) FROM sums;
---
BEGIN
DELETE 4
REFRESH MATERIALIZED VIEW
n | ids
SELECT 0
ROLLBACK
count
3
SELECT 1

INSERT INTO sums VALUES (1, 1);
---
42809 cannot change materialized view "sums"

CREATE MATERIALIZED VIEW IF NOT EXISTS sums AS SELECT 1; CREATE MATERIALIZED VIEW later AS SELECT id FROM sums, u WITH NO DATA; SELECT * FROM later;
---
55000 materialized view "later" has not been populated
hint: Use the REFRESH MATERIALIZED VIEW command.

REFRESH MATERIALIZED VIEW CONCURRENTLY later;
---
0A000 CONCURRENTLY cannot be used when the materialized view is not populated

REFRESH MATERIALIZED VIEW later; SELECT count(*) FROM later; REFRESH MATERIALIZED VIEW later WITH NO DATA; SELECT count(*) FROM later;
---
55000 materialized view "later" has not been populated
hint: Use the REFRESH MATERIALIZED VIEW command.

REFRESH MATERIALIZED VIEW large;
---
42809 "large" is not a materialized view

DROP TABLE u CASCADE; SHOW TABLES;
---
notice: 00000 drop cascades to 4 other objects
DETAIL:  drop cascades to view large
drop cascades to view other."Named"
drop cascades to materialized view sums
drop cascades to materialized view later
DROP TABLE
schema_name | table_name
other | t
SHOW

# Only REFRESH changes a materialized view, so no foreign key can refer to it.

CREATE MATERIALIZED VIEW fixed AS SELECT 1 AS a;
---
SELECT 1

TRUNCATE fixed;
---
42809 "fixed" is not a table

CREATE UNIQUE INDEX ON fixed (a);
---
CREATE INDEX

CREATE TABLE referring (a INT REFERENCES fixed (a));
---
42809 referenced relation "fixed" is not a table
