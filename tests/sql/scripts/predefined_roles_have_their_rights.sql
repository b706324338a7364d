# Predefined roles exist without CREATE ROLE, and cannot be changed.

SELECT oid, rolname, rolcanlogin FROM pg_roles WHERE rolname ~ '^pg_' ORDER BY 1;
---
oid | rolname | rolcanlogin
3373 | pg_monitor | f
3374 | pg_read_all_settings | f
3375 | pg_read_all_stats | f
3377 | pg_stat_scan_tables | f
4200 | pg_signal_backend | f
4544 | pg_checkpoint | f
4569 | pg_read_server_files | f
4570 | pg_write_server_files | f
4571 | pg_execute_server_program | f
6171 | pg_database_owner | f
6181 | pg_read_all_data | f
6182 | pg_write_all_data | f
SELECT 12

SELECT roleid::regrole::text, member::regrole::text FROM pg_auth_members ORDER BY 1;
---
roleid | member
pg_read_all_settings | pg_monitor
pg_read_all_stats | pg_monitor
pg_stat_scan_tables | pg_monitor
SELECT 3

CREATE SCHEMA app; CREATE TABLE app.t (a INT PRIMARY KEY); CREATE TABLE app.watched (a INT); INSERT INTO app.t VALUES (1);
GRANT USAGE ON SCHEMA app TO pg_monitor, pg_database_owner; GRANT SELECT ON app.watched TO pg_monitor;
GRANT SELECT ON app.t TO pg_database_owner;
---
CREATE SCHEMA
CREATE TABLE
CREATE TABLE
INSERT 0 1
GRANT
GRANT
GRANT

DROP ROLE pg_monitor;
---
2BP01 cannot drop role pg_monitor because it is required by the database system

ALTER ROLE pg_monitor LOGIN;
---
42939 role name "pg_monitor" is reserved
detail: Predefined roles cannot be changed.

COMMENT ON ROLE pg_monitor IS 'mine';
---
42939 role name "pg_monitor" is reserved
detail: Predefined roles cannot be changed.

CREATE ROLE reader IN ROLE pg_read_all_data; CREATE ROLE writer IN ROLE pg_write_all_data;
CREATE ROLE watcher IN ROLE pg_monitor, pg_checkpoint; CREATE ROLE keeper CREATEROLE;
---
warning: 00000 this is the first role: from now on, users without a role cannot connect or run statements. Create one for each
CREATE ROLE
CREATE ROLE
CREATE ROLE
CREATE ROLE

GRANT reader TO pg_monitor;
---
42939 role name "pg_monitor" is reserved
detail: Predefined roles cannot be changed.

GRANT pg_database_owner TO reader;
---
0A000 role "pg_database_owner" cannot have explicit members

ALTER TABLE app.t OWNER TO pg_database_owner;
---
0A000 role "pg_database_owner" can own only schema public
hint: Name the owner of the database.

# Dumps name them.
SHOW CREATE DATABASE;
---
object_type | schema_name | object_name | create_statement
schema | app | app | CREATE SCHEMA app
table | app | t | CREATE TABLE app.t (
    a integer NOT NULL,
    CONSTRAINT t_pkey PRIMARY KEY (a)
)
table | app | watched | CREATE TABLE app.watched (
    a integer
)
rights | app | NULL | GRANT USAGE ON SCHEMA app TO pg_monitor
rights | app | NULL | GRANT USAGE ON SCHEMA app TO pg_database_owner
rights | app | NULL | GRANT SELECT ON TABLE app.t TO pg_database_owner
rights | app | NULL | GRANT SELECT ON TABLE app.watched TO pg_monitor
SHOW

SET ROLE reader; SELECT * FROM app.t; SELECT has_table_privilege('app.t', 'SELECT'), has_table_privilege('app.t', 'SELECT WITH GRANT OPTION');
---
SET
a
1
SELECT 1
has_table_privilege | has_table_privilege
t | f
SELECT 1

DELETE FROM app.t;
---
42501 permission denied for table t

CHECKPOINT;
---
42501 must be superuser or have privileges of pg_checkpoint to do CHECKPOINT

SET ROLE writer; INSERT INTO app.t VALUES (2);
---
SET
INSERT 0 1

SELECT * FROM app.t;
---
42501 permission denied for table t

SET ROLE watcher; CHECKPOINT; SELECT * FROM app.watched; SELECT usename, state FROM pg_stat_activity WHERE usename = 'root';
---
SET
CHECKPOINT
a
SELECT 0
usename | state
root | idle
SELECT 1

SELECT pg_has_role('pg_read_all_stats', 'USAGE') AS stats, pg_has_role('pg_signal_backend', 'USAGE') AS signals;
---
stats | signals
t | f
SELECT 1

# CREATEROLE does not lead to all data.
SET ROLE keeper; GRANT pg_read_all_data TO keeper;
---
42501 must have admin option on role "pg_read_all_data"

SELECT * FROM app.t;
---
42501 permission denied for schema app

# The owner of the database has the rights of pg_database_owner, also in policies.
RESET ROLE; ALTER DATABASE defaultdb OWNER TO keeper;
ALTER TABLE app.t ENABLE ROW LEVEL SECURITY; CREATE POLICY second ON app.t TO pg_database_owner USING (a = 2);
---
RESET
ALTER DATABASE
ALTER TABLE
CREATE POLICY

SET ROLE keeper; SELECT * FROM app.t; SET ROLE reader; SELECT * FROM app.t;
---
SET
a
2
SELECT 1
SET
a
SELECT 0
