# USAGE on a schema is the right to name its objects.  Views, policies, defaults and foreign keys have named them already.
CREATE ROLE ann;
CREATE SCHEMA private;
CREATE SEQUENCE private.s;
CREATE TABLE t (id INT PRIMARY KEY DEFAULT nextval('private.s'));
CREATE TABLE private.members (id INT REFERENCES t);
CREATE VIEW members WITH (security_invoker) AS SELECT * FROM private.members;
CREATE POLICY p ON t USING (id NOT IN (SELECT id FROM private.members));
ALTER TABLE t ENABLE ROW LEVEL SECURITY;
CREATE TABLE own (id INT);
ALTER TABLE own OWNER TO ann;
GRANT CREATE ON SCHEMA public TO ann;
GRANT ALL ON t, members, private.members, private.s TO ann;
SET ROLE ann;
INSERT INTO t DEFAULT VALUES;
SELECT * FROM members;
TRUNCATE t CASCADE;
---
warning: 00000 this is the first role: from now on, users without a role cannot connect or run statements. Create one for each
CREATE ROLE
CREATE SCHEMA
CREATE SEQUENCE
CREATE TABLE
CREATE TABLE
CREATE VIEW
CREATE POLICY
ALTER TABLE
CREATE TABLE
ALTER TABLE
GRANT
GRANT
SET
INSERT 0 1
id
SELECT 0
notice: 00000 truncate cascades to table "members"
TRUNCATE TABLE

SELECT * FROM private.members;
---
42501 permission denied for schema private

CREATE VIEW mine AS SELECT * FROM private.members;
---
42501 permission denied for schema private

CREATE POLICY p ON own USING (id IN (SELECT id FROM private.members));
---
42501 permission denied for schema private

# Replacing a view takes its owner, even if nothing changes.
RESET ROLE;
CREATE VIEW one AS SELECT 1 AS n;
SET ROLE ann;
CREATE OR REPLACE VIEW one AS SELECT 1 AS n;
---
42501 must be owner of view one
