# Statistics need USAGE on their table's schema, and pg_authid a superuser, also through views.

CREATE ROLE bob;
---
warning: 00000 this is the first role: from now on, users without a role cannot connect or run statements. Create one for each
CREATE ROLE

CREATE SCHEMA hr;
---
CREATE SCHEMA

CREATE TABLE hr.pay (amount INT PRIMARY KEY);
---
CREATE TABLE

INSERT INTO hr.pay VALUES (10), (20);
---
INSERT 0 2

GRANT SELECT ON hr.pay TO bob;
---
GRANT

ANALYZE hr.pay;
---
ANALYZE

CREATE VIEW role_names AS SELECT rolname FROM pg_authid;
---
CREATE VIEW

GRANT SELECT ON role_names TO bob;
---
GRANT

SET ROLE bob;
---
SET

SELECT column_name, least, greatest FROM system.table_statistics WHERE table_name = 'pay';
---
column_name | least | greatest
SELECT 0

SHOW STATISTICS FOR TABLE hr.pay;
---
42501 permission denied for schema hr

SELECT count(*) FROM pg_authid;
---
42501 permission denied for table pg_authid

SELECT (SELECT max(passwd) FROM pg_catalog.pg_shadow);
---
42501 permission denied for view pg_shadow

SELECT count(*) FROM pg_roles JOIN role_names USING (rolname);
---
count
14
SELECT 1

RESET ROLE;
---
RESET

GRANT USAGE ON SCHEMA hr TO bob;
---
GRANT

SET ROLE bob;
---
SET

SELECT column_name, least, greatest FROM system.table_statistics WHERE table_name = 'pay';
---
column_name | least | greatest
amount | 10 | 20
SELECT 1
