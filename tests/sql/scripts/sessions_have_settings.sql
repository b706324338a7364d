# Values are checked, and shown in PostgreSQL's form.
SET work_mem = 2048; SHOW work_mem; SET temp_buffers = '1.5GB'; SHOW temp_buffers; SHOW hash_mem_multiplier; SET jit = tr; SHOW jit;
---
notice: 00000 parameter "work_mem" has no effect in dsdb
SET
work_mem
2MB
SHOW
notice: 00000 parameter "temp_buffers" has no effect in dsdb
SET
temp_buffers
1536MB
SHOW
hash_mem_multiplier
2
SHOW
notice: 00000 parameter "jit" has no effect in dsdb
SET
jit
on
SHOW

SET DateStyle = ISO,MDY; SET datestyle = 'us, iso'; SELECT current_setting('DateStyle'); SET app.word = Plain; SHOW app.word;
---
SET
SET
current_setting
ISO, MDY
SELECT 1
SET
app.word
plain
SHOW

SET work_mem = '1kB';
---
22023 1 kB is outside the valid range for parameter "work_mem" (64 .. 2147483647)

SET random_page_cost = 'fast';
---
22023 invalid value for parameter "random_page_cost": "fast"

SET lock_timeout = 1, 2;
---
22023 SET lock_timeout takes only one argument

SET lock_timeout = '1.5s'; SELECT name, setting, unit, vartype, source, min_val, reset_val FROM pg_settings WHERE name IN ('lock_timeout', 'DateStyle') ORDER BY name DESC;
---
SET
name | setting | unit | vartype | source | min_val | reset_val
lock_timeout | 1500 | ms | integer | session | 0 | 0
DateStyle | ISO, MDY | NULL | string | default | NULL | ISO, MDY
SELECT 2

SELECT set_config('app.once', 'x', true), current_setting('app.once');
---
set_config | current_setting
x | x
SELECT 1

BEGIN; SET transaction_read_only = on; SHOW transaction_read_only;
---
BEGIN
SET
transaction_read_only
on
SHOW

CREATE TABLE never (a INT);
---
25006 cannot execute CREATE TABLE in a read-only transaction

ROLLBACK;
---
ROLLBACK

# RESET ALL keeps the role, and DISCARD ALL ends it.
CREATE ROLE wire_staff; CREATE ROLE wire_ann LOGIN IN ROLE wire_staff; CREATE ROLE wire_bob;
---
warning: 00000 this is the first role: from now on, users without a role cannot connect or run statements. Create one for each
CREATE ROLE
CREATE ROLE
CREATE ROLE

SET ROLE Wire_Staff; RESET ALL; SELECT session_user, current_user, current_setting('is_superuser'), current_setting('work_mem');
---
SET
RESET
session_user | current_user | current_setting | current_setting
root | wire_staff | off | 4MB
SELECT 1

DISCARD ALL;
---
DISCARD ALL

SELECT current_user, current_setting('is_superuser'), current_setting('role');
---
current_user | current_setting | current_setting
root | on | none
SELECT 1

SET ROLE nobody;
---
22023 role "nobody" does not exist

SET SESSION AUTHORIZATION wire_ann; SELECT set_config('role', 'wire_staff', false); SELECT session_user, current_user; SHOW SESSION AUTHORIZATION;
---
SET
set_config
wire_staff
SELECT 1
session_user | current_user
wire_ann | wire_staff
SELECT 1
session_authorization
wire_ann
SHOW

SET ROLE wire_bob;
---
42501 permission denied to set role "wire_bob"

BEGIN; SET LOCAL SESSION AUTHORIZATION 'wire_bob'; SELECT session_user, current_user; COMMIT; SELECT session_user, current_user;
---
BEGIN
SET
session_user | current_user
wire_bob | wire_bob
SELECT 1
COMMIT
session_user | current_user
wire_ann | wire_staff
SELECT 1

BEGIN; RESET SESSION AUTHORIZATION; ROLLBACK; SELECT session_user; SET SESSION AUTHORIZATION DEFAULT; SELECT session_user, current_user;
---
BEGIN
RESET
ROLLBACK
session_user
wire_ann
SELECT 1
SET
session_user | current_user
root | root
SELECT 1

-- session wire_ann
SET SESSION AUTHORIZATION root;
---
42501 permission denied to set session authorization "root"
hint: It takes a superuser.

-- session wire_ann
SELECT set_config('role', 'root', false);
---
42501 permission denied to set role "root"

# Databases and roles store settings for new sessions.
BEGIN; ALTER DATABASE defaultdb SET TIME ZONE 'Asia/Tokyo'; ALTER DATABASE defaultdb SET search_path TO "Shop", public; COMMIT;
---
BEGIN
ALTER DATABASE
ALTER DATABASE
COMMIT

SET app.tenant = '7'; ALTER ROLE wire_ann SET app.tenant FROM CURRENT; ALTER ROLE wire_ann IN DATABASE defaultdb SET role = wire_staff;
---
SET
ALTER ROLE
ALTER ROLE

SELECT datname, rolname, setconfig FROM pg_db_role_setting LEFT JOIN pg_database d ON d.oid = setdatabase LEFT JOIN pg_roles r ON r.oid = setrole WHERE datname = 'defaultdb' OR rolname = 'wire_ann' ORDER BY 1, 2;
---
datname | rolname | setconfig
defaultdb | wire_ann | {role=wire_staff}
defaultdb | NULL | {TimeZone=Asia/Tokyo,"search_path=\"Shop\", public"}
NULL | wire_ann | {app.tenant=7}
SELECT 3

ALTER DATABASE defaultdb SET work_mem = 'much';
---
22023 invalid value for parameter "work_mem": "much"
hint: Valid units for this parameter are TB, GB, MB, kB, B.

ALTER DATABASE nowhere SET work_mem = '1MB';
---
3D000 database "nowhere" does not exist

-- session wire_ann
ALTER DATABASE defaultdb RESET ALL;
---
42501 must be owner of database defaultdb

ALTER ROLE ALL IN DATABASE defaultdb RESET ALL; ALTER ROLE wire_ann IN DATABASE defaultdb RESET role; SELECT rolconfig FROM pg_roles WHERE rolname = 'wire_ann';
---
ALTER DATABASE
ALTER ROLE
rolconfig
{app.tenant=7}
SELECT 1

# Every setting without effect says so, unless it gets its default.
SET synchronous_commit = off; SET jit = on; SET hnsw.iterative_scan = strict_order; SET quote_all_identifiers = on; SET xmloption = content; SET jit = false
---
notice: 00000 parameter "synchronous_commit" has no effect in dsdb
SET
notice: 00000 parameter "jit" has no effect in dsdb
SET
notice: 00000 parameter "hnsw.iterative_scan" has no effect in dsdb
SET
notice: 00000 parameter "quote_all_identifiers" has no effect in dsdb
SET
SET
SET
