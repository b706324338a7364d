CREATE ROLE ann;
CREATE ROLE bob;
CREATE TABLE t (id INT, a INT);
CREATE VIEW lists AS SELECT CAST(relacl AS TEXT) AS of_table, CAST(attacl AS TEXT) AS of_column
FROM pg_class JOIN pg_attribute ON attrelid = pg_class.oid WHERE relname = 't' AND attname = 'a';
GRANT UPDATE (a) ON t TO ann;
GRANT SELECT ON t TO ann WITH GRANT OPTION;
---
warning: 00000 this is the first role: from now on, users without a role cannot connect or run statements. Create one for each
CREATE ROLE
CREATE ROLE
CREATE TABLE
CREATE VIEW
GRANT
GRANT

# pg_dump reads these lists.
ALTER TABLE t OWNER TO ann;
SELECT * FROM lists;
---
ALTER TABLE
of_table | of_column
{ann=ar*wdDxt/ann} | {ann=w/ann}
SELECT 1

# The grants also pass on if the statement has other actions.
ALTER TABLE t ADD b INT, OWNER TO bob;
SELECT * FROM lists;
SELECT has_any_column_privilege('ann', 't', 'SELECT, UPDATE') AS former_owner;
---
ALTER TABLE
of_table | of_column
{bob=ar*wdDxt/bob} | {bob=w/bob}
SELECT 1
former_owner
f
SELECT 1
