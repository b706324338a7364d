CREATE ROLE staff; CREATE ROLE ann LOGIN; CREATE ROLE bob LOGIN NOINHERIT; CREATE TABLE t (a int); ALTER TABLE t OWNER TO staff;
---
warning: 00000 this is the first role: from now on, users without a role cannot connect or run statements. Create one for each
CREATE ROLE
CREATE ROLE
CREATE ROLE
CREATE TABLE
ALTER TABLE

GRANT staff TO ann WITH INHERIT FALSE; GRANT staff TO bob WITH INHERIT TRUE, SET FALSE, ADMIN OPTION;
---
GRANT ROLE
GRANT ROLE

-- session ann
TABLE t;
---
42501 permission denied for table t

-- session ann
SET ROLE staff; TABLE t; RESET ROLE;
---
SET
a
SELECT 0
RESET

-- session bob
TABLE t;
---
a
SELECT 0

-- session bob
SET ROLE staff;
---
42501 permission denied to set role "staff"

-- session bob
CREATE TEMP TABLE own (a int); ALTER TABLE own OWNER TO staff;
---
42501 must be member of role "staff"

# A statement changes only the options that it names.
REVOKE SET OPTION FOR staff FROM ann; GRANT staff TO bob WITH ADMIN FALSE; GRANT staff TO ann;
---
REVOKE ROLE
GRANT ROLE
GRANT ROLE

SELECT member::regrole, admin_option, inherit_option, set_option, pg_has_role(member, roleid, 'MEMBER') AS m,
   pg_has_role(member, roleid, 'USAGE') AS u, pg_has_role(member, roleid, 'SET') AS s
   FROM pg_auth_members WHERE roleid = 'staff'::regrole ORDER BY member::regrole::text;
---
member | admin_option | inherit_option | set_option | m | u | s
ann | f | f | f | t | f | f
bob | f | t | f | t | t | f
SELECT 2

-- session ann
DROP OWNED BY staff;
---
42501 permission denied to reassign or drop objects of other roles

GRANT staff TO ann WITH LOGIN TRUE;
---
42601 unrecognized role option "login"
