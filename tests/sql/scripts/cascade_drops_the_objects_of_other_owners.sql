CREATE ROLE ann;
CREATE TABLE t (id SERIAL PRIMARY KEY, a INT);
CREATE TABLE child (id INT REFERENCES t, n INT DEFAULT nextval('t_id_seq'));
CREATE VIEW v AS SELECT a FROM t;
CREATE POLICY p ON child USING (id IN (SELECT a FROM t));
ALTER TABLE t OWNER TO ann;
SET ROLE ann;
ALTER TABLE t DROP a CASCADE;
---
warning: 00000 this is the first role: from now on, users without a role cannot connect or run statements. Create one for each
CREATE ROLE
CREATE TABLE
CREATE TABLE
CREATE VIEW
CREATE POLICY
ALTER TABLE
SET
notice: 00000 drop cascades to policy p on table child
notice: 00000 drop cascades to view v
ALTER TABLE

ALTER TABLE t DROP id CASCADE;
---
notice: 00000 drop cascades to default value for column n of table child
notice: 00000 drop cascades to constraint child_id_fkey on table child
ALTER TABLE
