# SET LOCAL lasts until the end of the transaction, SET beyond its COMMIT.

SET lock_timeout = 100;
---
SET

BEGIN;
---
BEGIN

SET LOCAL lock_timeout = 200;
---
SET

SHOW lock_timeout;
---
lock_timeout
200
SHOW

SAVEPOINT before;
---
SAVEPOINT

SET LOCAL lock_timeout = 300;
---
SET

ROLLBACK TO before;
---
ROLLBACK

SHOW lock_timeout;
---
lock_timeout
200
SHOW

SET statement_timeout = 5000;
---
SET

COMMIT;
---
COMMIT

SHOW lock_timeout;
---
lock_timeout
100
SHOW

SHOW statement_timeout;
---
statement_timeout
5000
SHOW

# A later SET replaces a SET LOCAL.

BEGIN;
---
BEGIN

SET LOCAL lock_timeout = 400;
---
SET

SET lock_timeout = 500;
---
SET

COMMIT;
---
COMMIT

SHOW lock_timeout;
---
lock_timeout
500
SHOW

BEGIN;
---
BEGIN

SELECT set_config('lock_timeout', '600', true);
---
set_config
600
SELECT 1

ROLLBACK;
---
ROLLBACK

SHOW lock_timeout;
---
lock_timeout
500
SHOW

# Outside of a transaction it has no effect.

SET LOCAL lock_timeout = 700;
---
warning: 25P01 SET LOCAL can only be used in transaction blocks
SET

SHOW lock_timeout;
---
lock_timeout
500
SHOW

SET LOCAL TRANSACTION READ ONLY;
---
warning: 25P01 SET TRANSACTION can only be used in transaction blocks
SET

# RESET ALL and DISCARD ALL, which pools of connections send, leave nothing of the session.

SET lock_timeout = 100; PREPARE p AS SELECT 1; RESET ALL; SHOW lock_timeout; EXECUTE p;
---
SET
PREPARE
RESET
lock_timeout
0
SHOW
?column?
1
SELECT 1

BEGIN; DISCARD ALL;
---
25001 DISCARD ALL cannot run inside a transaction block
hint: Send it before BEGIN or after COMMIT.

ROLLBACK; CREATE TEMP TABLE mine (a INT); SET TIME ZONE 'Asia/Tokyo'; DISCARD ALL; SHOW timezone; UNLISTEN *; DISCARD PLANS;
---
ROLLBACK
CREATE TABLE
SET
DISCARD ALL
timezone
UTC
SHOW
UNLISTEN
DISCARD PLANS

EXECUTE p;
---
26000 prepared statement "p" does not exist

SELECT * FROM mine;
---
42P01 relation "mine" does not exist

# Functions read and change settings too.  A name with a dot is a setting of the application.

SELECT current_setting('jit') AS cur, set_config('jit', 'off', false) AS new;
---
cur | new
off | off
SELECT 1

SELECT set_config('TimeZone', 'Europe/Berlin', false), current_setting('timezone'); SHOW timezone; RESET timezone;
---
set_config | current_setting
Europe/Berlin | Europe/Berlin
SELECT 1
timezone
Europe/Berlin
SHOW
RESET

SET app.user_id = '7'; SELECT t.a FROM (VALUES (7), (8)) AS t(a) WHERE t.a = current_setting('app.user_id')::int;
---
SET
a
7
SELECT 1

SELECT current_setting('app.other');
---
42704 unrecognized configuration parameter "app.other"

SELECT current_setting('app.other', true), pg_advisory_unlock_all();
---
current_setting | pg_advisory_unlock_all
NULL | 
SELECT 1

BEGIN; SELECT set_config('app.user_id', '8', true); COMMIT; SHOW app.user_id;
---
BEGIN
set_config
8
SELECT 1
COMMIT
app.user_id
7
SHOW

PREPARE get AS SELECT current_setting($1, $2); EXECUTE get('lock_timeout', false);
---
PREPARE
current_setting
0
SELECT 1

# Scripts for PostgreSQL tune what dsdb does not have.

SET work_mem = '64MB';
---
notice: 00000 parameter "work_mem" has no effect in dsdb
SET

SHOW work_mem;
---
work_mem
64MB
SHOW

RESET work_mem;
---
RESET

SELECT 1 WHERE EXISTS (SELECT FROM pg_roles WHERE rolname = 'root');
---
?column?
1
SELECT 1
