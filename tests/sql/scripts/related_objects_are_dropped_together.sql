# A member may come before its group.
CREATE ROLE team;
CREATE ROLE ann IN ROLE team;
CREATE ROLE bob IN ROLE ann, team;
DROP ROLE ann, team;
SELECT count(*) FROM pg_auth_members WHERE member = 'bob'::regrole;
---
warning: 00000 this is the first role: from now on, users without a role cannot connect or run statements. Create one for each
CREATE ROLE
CREATE ROLE
CREATE ROLE
DROP ROLE
count
0
SELECT 1

# The current user stays that after it has lost a group.
CREATE ROLE team;
CREATE ROLE ann CREATEROLE IN ROLE team;
SET ROLE ann;
DROP ROLE team, ann;
---
55006 current user cannot be dropped

# The index of a partition may come before its parent's, and an index may have two names.
RESET ROLE;
CREATE TABLE t (i int) PARTITION BY LIST (i);
CREATE TABLE middle PARTITION OF t DEFAULT PARTITION BY LIST (i);
CREATE TABLE leaf PARTITION OF middle DEFAULT;
CREATE INDEX ON t (i);
DROP INDEX leaf_i_idx, t_i_idx, public.t_i_idx;
SELECT count(*) FROM pg_indexes WHERE schemaname = 'public';
---
RESET
CREATE TABLE
CREATE TABLE
CREATE TABLE
CREATE INDEX
DROP INDEX
count
0
SELECT 1
