CREATE ROLE ann;
CREATE ROLE bob;
CREATE TABLE t (id INT);
CREATE TYPE mood AS ENUM ('calm');
GRANT SELECT ON t TO ann;
ALTER TABLE t OWNER TO ann;
---
warning: 00000 this is the first role: from now on, users without a role cannot connect or run statements. Create one for each
CREATE ROLE
CREATE ROLE
CREATE TABLE
CREATE TYPE
GRANT
ALTER TABLE

# The present owner cannot lose a right.
REVOKE ALL ON t FROM ann;
---
warning: 01006 the owner of "t" keeps all privileges on it
REVOKE

ALTER TABLE t OWNER TO root;
GRANT SELECT ON t TO ann;
ALTER TABLE t OWNER TO ann;
ALTER TABLE t OWNER TO root;
SELECT has_table_privilege('ann', 't', 'SELECT') AS ann;
---
ALTER TABLE
GRANT
ALTER TABLE
ALTER TABLE
ann
f
SELECT 1

# Anybody may give a type to its present owner.
SET ROLE bob;
ALTER TYPE mood OWNER TO root;
---
SET
ALTER TYPE

# A right on a column is enough to be warned, instead of refused.
RESET ROLE;
GRANT UPDATE (id) ON t TO bob;
SET ROLE bob;
GRANT UPDATE (id) ON t TO ann;
---
RESET
GRANT
SET
warning: 01007 no privileges were granted for "t"
GRANT

RESET ROLE;
CREATE TABLE only_deleted (id INT);
GRANT DELETE ON only_deleted TO bob;
SET ROLE bob;
---
RESET
CREATE TABLE
GRANT
SET

GRANT UPDATE (id) ON only_deleted TO ann;
---
42501 permission denied for table only_deleted
