CREATE ROLE owners;
CREATE ROLE ann IN ROLE owners;
CREATE ROLE bob IN ROLE owners NOINHERIT;
CREATE TABLE t (id INT);
GRANT SELECT ON t TO ann, bob;
ALTER TABLE t OWNER TO owners;
SELECT grantee, is_grantable FROM information_schema.table_privileges WHERE privilege_type = 'SELECT' AND table_name = 't' ORDER BY 1;
---
warning: 00000 this is the first role: from now on, users without a role cannot connect or run statements. Create one for each
CREATE ROLE
CREATE ROLE
CREATE ROLE
CREATE TABLE
GRANT
ALTER TABLE
grantee | is_grantable
ann | YES
bob | NO
owners | YES
SELECT 3

# Others cannot analyze the table, but that is no error.
SET ROLE bob;
ANALYZE t;
---
SET
warning: 01000 skipping "t" --- only its owner can analyze it
ANALYZE
