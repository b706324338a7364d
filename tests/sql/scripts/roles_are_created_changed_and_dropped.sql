# Roles are users and groups.  Until somebody creates one, every user acts as root.

SELECT rolname, rolsuper, rolcanlogin FROM pg_roles WHERE rolname !~ '^pg_';
---
rolname | rolsuper | rolcanlogin
root | t | t
SELECT 1

CREATE ROLE readers;
---
warning: 00000 this is the first role: from now on, users without a role cannot connect or run statements. Create one for each
CREATE ROLE

CREATE USER ann WITH PASSWORD 'correct horse' CONNECTION LIMIT 3 VALID UNTIL '2030-01-01 00:00+00' IN ROLE readers;
---
CREATE ROLE

CREATE ROLE IF NOT EXISTS ann;
---
notice: 42710 role "ann" already exists, skipping
CREATE ROLE

CREATE ROLE ann;
---
42710 role "ann" already exists

CREATE ROLE short PASSWORD 'abc';
---
22023 a password has 8 to 1024 characters

CREATE ROLE likename PASSWORD 'LIKENAME';
---
22023 the password must not be the name of the role

CREATE ROLE pg_mine;
---
42939 role name "pg_mine" is reserved

CREATE ROLE twice LOGIN NOLOGIN;
---
42601 conflicting or redundant options

SELECT rolname, rolsuper, rolcanlogin, rolconnlimit, rolpassword, rolvaliduntil FROM pg_roles WHERE rolname !~ '^pg_' ORDER BY rolname;
---
rolname | rolsuper | rolcanlogin | rolconnlimit | rolpassword | rolvaliduntil
ann | f | t | 3 | ******** | 2030-01-01 00:00:00+00
readers | f | f | -1 | ******** | NULL
root | t | t | -1 | ******** | NULL
SELECT 3

SELECT usename, usesuper, passwd FROM pg_user ORDER BY 1;
---
usename | usesuper | passwd
ann | f | ********
root | t | ********
SELECT 2

SELECT g.rolname, m.rolname, a.admin_option FROM pg_auth_members a JOIN pg_roles g ON g.oid = a.roleid JOIN pg_roles m ON m.oid = a.member AND m.rolname !~ '^pg_';
---
rolname | rolname | admin_option
readers | ann | f
SELECT 1

-- A role never becomes a member of itself.
GRANT ann TO readers;
---
0LP01 role "ann" is a member of role "readers"

CREATE ROLE team ROLE ann, readers ADMIN root;
---
CREATE ROLE

GRANT team TO ann WITH ADMIN OPTION;
---
GRANT ROLE

REVOKE ADMIN OPTION FOR team FROM ann;
---
REVOKE ROLE

REVOKE team FROM readers;
---
REVOKE ROLE

REVOKE team FROM readers;
---
warning: 00000 role "readers" is not a member of role "team"
REVOKE ROLE

SELECT g.rolname, m.rolname, a.admin_option FROM pg_auth_members a JOIN pg_roles g ON g.oid = a.roleid JOIN pg_roles m ON m.oid = a.member AND m.rolname !~ '^pg_' ORDER BY 1, 2;
---
rolname | rolname | admin_option
readers | ann | f
team | ann | f
team | root | t
SELECT 3

ALTER ROLE ann NOLOGIN CREATEDB CONNECTION LIMIT -1 VALID UNTIL 'infinity';
---
ALTER ROLE

ALTER ROLE ann SET statement_timeout = '5s';
---
ALTER ROLE

ALTER ROLE ann SET nothing_like_this = 1;
---
42704 unrecognized configuration parameter "nothing_like_this"

ALTER ROLE readers RENAME TO analysts;
---
ALTER ROLE

ALTER USER nobody PASSWORD 'long enough';
---
42704 role "nobody" does not exist

SELECT rolname, rolcanlogin, rolcreatedb, rolconnlimit, rolvaliduntil, rolconfig FROM pg_roles WHERE rolname !~ '^pg_' ORDER BY 1;
---
rolname | rolcanlogin | rolcreatedb | rolconnlimit | rolvaliduntil | rolconfig
analysts | f | f | -1 | NULL | NULL
ann | f | t | -1 | NULL | {statement_timeout=5s}
root | t | t | -1 | NULL | NULL
team | f | f | -1 | NULL | NULL
SELECT 4

ALTER ROLE ann RESET ALL;
---
ALTER ROLE

ALTER ROLE root NOSUPERUSER;
---
0A000 role "root" stays a superuser who may log in

DROP ROLE root;
---
55006 role "root" cannot be dropped

DROP ROLE IF EXISTS nobody, team;
---
notice: 00000 role "nobody" does not exist, skipping
DROP ROLE

DROP USER analysts, ann;
---
DROP ROLE

SELECT rolname FROM pg_roles WHERE rolname !~ '^pg_';
---
rolname
root
SELECT 1

BEGIN;
CREATE ROLE soon;
ROLLBACK;
DROP ROLE soon;
---
42704 role "soon" does not exist
