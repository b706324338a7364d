CREATE ROLE ann;
CREATE TABLE t (who TEXT);
INSERT INTO t VALUES ('ann'), ('root');
GRANT SELECT ON t TO ann;
CREATE POLICY own ON t USING (who = current_user);
ALTER TABLE t ENABLE ROW LEVEL SECURITY;
CREATE MATERIALIZED VIEW m AS SELECT who, current_user AS reader FROM t;
ALTER MATERIALIZED VIEW m OWNER TO ann;
REFRESH MATERIALIZED VIEW m;
SELECT * FROM m;
---
warning: 00000 this is the first role: from now on, users without a role cannot connect or run statements. Create one for each
CREATE ROLE
CREATE TABLE
INSERT 0 2
GRANT
CREATE POLICY
ALTER TABLE
SELECT 2
ALTER MATERIALIZED VIEW
REFRESH MATERIALIZED VIEW
who | reader
ann | ann
SELECT 1
