# A session lock is held until it is unlocked as often as it was taken.

CREATE ROLE ann LOGIN;
---
warning: 00000 this is the first role: from now on, users without a role cannot connect or run statements. Create one for each
CREATE ROLE

SELECT pg_advisory_lock(1), pg_try_advisory_lock(1);
---
pg_advisory_lock | pg_try_advisory_lock
 | t
SELECT 1

SELECT pg_advisory_unlock(1);
---
pg_advisory_unlock
t
SELECT 1

-- session ann
SELECT pg_try_advisory_lock(1), pg_try_advisory_lock_shared(1), pg_advisory_unlock(1);
---
pg_try_advisory_lock | pg_try_advisory_lock_shared | pg_advisory_unlock
f | f | f
warning: 01000 you don't own a lock of type ExclusiveLock
SELECT 1

SELECT pg_advisory_unlock(1), pg_advisory_unlock(1), pg_advisory_unlock_shared(1);
---
pg_advisory_unlock | pg_advisory_unlock | pg_advisory_unlock_shared
t | f | f
warning: 01000 you don't own a lock of type ExclusiveLock
warning: 01000 you don't own a lock of type ShareLock
SELECT 1

-- session ann
SELECT pg_try_advisory_lock(1), pg_advisory_unlock_all();
---
pg_try_advisory_lock | pg_advisory_unlock_all
t | 
SELECT 1

# The two forms of keys do not conflict.  NULL takes no lock.

SELECT pg_advisory_lock(-2), pg_advisory_lock_shared(0, 3), pg_advisory_lock(-1, -2), pg_advisory_lock(NULL), pg_try_advisory_lock(1, NULL);
---
pg_advisory_lock | pg_advisory_lock_shared | pg_advisory_lock | pg_advisory_lock | pg_try_advisory_lock
 |  |  | NULL | NULL
SELECT 1

SELECT locktype, classid, objid, objsubid, mode, granted FROM pg_locks ORDER BY objsubid, objid;
---
locktype | classid | objid | objsubid | mode | granted
advisory | 4294967295 | 4294967294 | 1 | ExclusiveLock | t
advisory | 0 | 3 | 2 | ShareLock | t
advisory | 4294967295 | 4294967294 | 2 | ExclusiveLock | t
SELECT 3

-- session ann
SELECT pg_try_advisory_xact_lock(3), pg_try_advisory_xact_lock(0, 3), pg_try_advisory_xact_lock_shared(0, 3), pg_try_advisory_lock(-2);
---
pg_try_advisory_xact_lock | pg_try_advisory_xact_lock | pg_try_advisory_xact_lock_shared | pg_try_advisory_lock
t | f | t | f
SELECT 1

-- session ann
SET lock_timeout = 5; SELECT pg_advisory_lock(-2);
---
55P03 canceling statement due to lock timeout

SELECT pg_advisory_lock(1, 5000000000);
---
42883 function pg_advisory_lock(integer, bigint) does not exist
hint: there is pg_advisory_lock(int8), pg_advisory_lock(int4, int4)

DISCARD ALL;
---
DISCARD ALL

SELECT count(*) FROM pg_locks;
---
count
0
SELECT 1

# A lock of the transaction ends with it, or with a rollback to an earlier savepoint, and cannot be unlocked.  A session lock stays.

BEGIN READ ONLY; SELECT pg_try_advisory_xact_lock(1); SAVEPOINT a; SELECT pg_advisory_xact_lock(1), pg_advisory_xact_lock(2), pg_advisory_lock(3);
---
BEGIN
pg_try_advisory_xact_lock
t
SELECT 1
SAVEPOINT
pg_advisory_xact_lock | pg_advisory_xact_lock | pg_advisory_lock
 |  | 
SELECT 1

SELECT pg_advisory_unlock(2); ROLLBACK TO a; SELECT objid FROM pg_locks ORDER BY objid;
---
pg_advisory_unlock
f
warning: 01000 you don't own a lock of type ExclusiveLock
SELECT 1
ROLLBACK
objid
1
3
SELECT 2

SELECT pg_advisory_xact_lock(4), pg_advisory_unlock_all(), pg_advisory_lock(5); SELECT 1 / 0;
---
22012 division by zero

-- session ann
SELECT objid FROM pg_locks ORDER BY objid;
---
objid
1
5
SELECT 2

ROLLBACK; SELECT objid FROM pg_locks ORDER BY objid;
---
ROLLBACK
objid
5
SELECT 1

SELECT pg_advisory_unlock(5);
---
pg_advisory_unlock
t
SELECT 1

# Workers take the first rows that nobody has locked.

CREATE TABLE jobs (id INT PRIMARY KEY, n INT); INSERT INTO jobs VALUES (1, 0), (2, 0), (3, 0);
---
CREATE TABLE
INSERT 0 3

SELECT id FROM jobs WHERE pg_try_advisory_lock(id) LIMIT 1;
---
id
1
SELECT 1

-- session ann
SELECT objid FROM pg_locks;
---
objid
1
SELECT 1

GRANT ALL ON jobs TO ann; SELECT pg_advisory_unlock(1);
---
GRANT
pg_advisory_unlock
t
SELECT 1

# Reads after a lock see the last holder's writes, although the transaction has read before.

BEGIN; SELECT n FROM jobs WHERE id = 1;
---
BEGIN
n
0
SELECT 1

-- session ann
UPDATE jobs SET n = 7 WHERE id = 2;
---
UPDATE 1

SELECT pg_advisory_xact_lock(hashtext('jobs')), true; SELECT n FROM jobs WHERE id = 2; COMMIT;
---
pg_advisory_xact_lock | bool
 | t
SELECT 1
n
7
SELECT 1
COMMIT

# The hashes are those of PostgreSQL.

SELECT t, hashtext(t), hashtextextended(t, 0), hashtextextended(t, -5000000000) FROM (VALUES (''), ('a'), ('eleven char'), ('twelve chars'), ('größer als vierundzwanzig')) v (t) ORDER BY t;
---
t | hashtext | hashtextextended | hashtextextended
 | -1477818771 | -6939563903564495251 | -75021989419856627
a | 1075015857 | 3591986179850072241 | 4738473911264538960
eleven char | 2061687923 | 275857496556625011 | -2894585546024681248
größer als vierundzwanzig | -2126899925 | 7822941696680400171 | 7817422180997693881
twelve chars | 1788333767 | 3775680797941944007 | 4640990380908665158
SELECT 5
