# LOCK TABLE lasts until the end of its transaction.  `tests/sql/locks/test_table_locks.py` shows how other statements wait for it.

CREATE ROLE ann LOGIN; CREATE TABLE t (id INT PRIMARY KEY); CREATE TABLE u (id INT); CREATE VIEW v AS SELECT * FROM t; CREATE SEQUENCE s;
---
warning: 00000 this is the first role: from now on, users without a role cannot connect or run statements. Create one for each
CREATE ROLE
CREATE TABLE
CREATE TABLE
CREATE VIEW
CREATE SEQUENCE

LOCK t;
---
25P01 LOCK TABLE can only be used in transaction blocks

BEGIN; LOCK TABLE ONLY t, public.u * IN SHARE ROW EXCLUSIVE MODE NOWAIT; SAVEPOINT a; LOCK v;
---
BEGIN
LOCK TABLE
SAVEPOINT
LOCK TABLE

SELECT locktype, relation::regclass::text AS name, mode, granted FROM pg_locks ORDER BY name, mode;
---
locktype | name | mode | granted
relation | t | AccessExclusiveLock | t
relation | t | ShareRowExclusiveLock | t
relation | u | ShareRowExclusiveLock | t
relation | v | AccessExclusiveLock | t
SELECT 4

ROLLBACK TO a; SELECT count(*) FROM pg_locks; COMMIT; SELECT count(*) FROM pg_locks;
---
ROLLBACK
count
2
SELECT 1
COMMIT
count
0
SELECT 1

# Nobody else sees temporary and new tables.

BEGIN; CREATE TEMP TABLE own (a INT); CREATE TABLE new (a INT); LOCK own, new; SELECT count(*) FROM pg_locks; ROLLBACK;
---
BEGIN
CREATE TABLE
CREATE TABLE
LOCK TABLE
count
0
SELECT 1
ROLLBACK

LOCK t IN SHARE ROW MODE;
---
42601 syntax error at or near "MODE"

LOCK t IN SHARE;
---
42601 syntax error at end of input

BEGIN; LOCK nope;
---
42P01 relation "nope" does not exist

ROLLBACK; BEGIN; LOCK pg_class;
---
0A000 LOCK TABLE is not supported for the virtual table "pg_class"

ROLLBACK; BEGIN; LOCK s;
---
42809 cannot lock relation "s"
detail: This operation is not supported for sequences.

# ACCESS SHARE needs SELECT, ROW EXCLUSIVE any right to change rows, the other modes more than INSERT.  Rights on columns do not count.

ROLLBACK; GRANT SELECT, INSERT, UPDATE (id) ON t TO ann; GRANT DELETE ON v TO ann;
---
ROLLBACK
GRANT
GRANT

-- session ann
BEGIN; LOCK t IN ACCESS SHARE MODE; LOCK t IN ROW EXCLUSIVE MODE; LOCK v IN SHARE MODE;
---
BEGIN
LOCK TABLE
LOCK TABLE
LOCK TABLE

BEGIN READ ONLY; LOCK t IN SHARE MODE NOWAIT;
---
55P03 could not obtain lock on relation "t"

ROLLBACK; SET lock_timeout = 5; BEGIN; LOCK t;
---
55P03 canceling statement due to lock timeout

-- session ann
LOCK t IN ROW SHARE MODE;
---
42501 permission denied for table t
