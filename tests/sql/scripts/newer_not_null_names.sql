# The names of NOT NULL constraints, and their inheritance, as in PostgreSQL 18.

# PostgreSQL differs: it has one version.
SET postgres_version = 18;
---
SET

CREATE VIEW listed AS SELECT conrelid::regclass::text AS t, conname, pg_get_constraintdef(oid) AS def, conkey, conislocal, coninhcount, obj_description(oid, 'pg_constraint') AS comment FROM pg_constraint WHERE connamespace = 'public'::regnamespace AND contype = 'n';
---
CREATE VIEW

CREATE TABLE t (id serial PRIMARY KEY, a int NOT NULL, b int CONSTRAINT given NOT NULL NO INHERIT, c int, CONSTRAINT t_a_not_null CHECK (a > 0));
---
CREATE TABLE

ALTER TABLE t RENAME id TO k;
---
ALTER TABLE

ALTER TABLE t RENAME TO u;
---
ALTER TABLE

CREATE TABLE t (id int NOT NULL);
---
CREATE TABLE

INSERT INTO u SELECT n, 1, 1, NULL FROM generate_series(1, 2) n;
---
INSERT 0 2

ALTER TABLE u ADD CONSTRAINT given NOT NULL c NOT VALID;
---
42710 constraint "given" for relation "u" already exists

ALTER TABLE u ADD CONSTRAINT given CHECK (a > 0);
---
42710 constraint "given" for relation "u" already exists

ALTER TABLE u ADD NOT NULL c NOT VALID;
---
ALTER TABLE

COMMENT ON CONSTRAINT u_c_not_null ON u IS 'soon';
---
COMMENT

INSERT INTO u VALUES (3, 1, 1, NULL);
---
23502 null value in column "c" of relation "u" violates not-null constraint
detail: Failing row contains (3, 1, 1, null).

UPDATE u SET a = 2 WHERE k = 1;
---
23502 null value in column "c" of relation "u" violates not-null constraint
detail: Failing row contains (1, 2, 1, null).

ALTER TABLE u ALTER c TYPE text;
---
ALTER TABLE

ALTER TABLE u ADD r float DEFAULT random();
---
ALTER TABLE

SELECT count(*) FROM u WHERE c IS NULL;
---
count
2
SELECT 1

ALTER TABLE u VALIDATE CONSTRAINT u_c_not_null;
---
23502 column "c" of relation "u" contains null values

ALTER TABLE u ADD NOT NULL c;
---
55000 incompatible NOT VALID constraint "u_c_not_null" on relation "u"
hint: Use VALIDATE CONSTRAINT.

ALTER TABLE u ADD CONSTRAINT other NOT NULL a;
---
55000 cannot create not-null constraint "other": column "a" has constraint "t_a_not_null1" on relation "u"

CREATE TABLE copied (LIKE u INCLUDING COMMENTS);
---
CREATE TABLE

SELECT * FROM listed ORDER BY 1, 2;
---
t | conname | def | conkey | conislocal | coninhcount | comment
copied | given | NOT NULL b NO INHERIT | {3} | t | 0 | NULL
copied | t_a_not_null1 | NOT NULL a | {2} | t | 0 | NULL
copied | t_id_not_null | NOT NULL k | {1} | t | 0 | NULL
copied | u_c_not_null | NOT NULL c | {4} | t | 0 | soon
t | t_id_not_null1 | NOT NULL id | {1} | t | 0 | NULL
u | given | NOT NULL b NO INHERIT | {3} | t | 0 | NULL
u | t_a_not_null1 | NOT NULL a | {2} | t | 0 | NULL
u | t_id_not_null | NOT NULL k | {1} | t | 0 | NULL
u | u_c_not_null | NOT NULL c NOT VALID | {4} | t | 0 | soon
SELECT 9

SELECT table_name, constraint_type, column_name, check_clause FROM information_schema.table_constraints JOIN information_schema.check_constraints USING (constraint_name) JOIN information_schema.constraint_column_usage USING (table_name, constraint_name) WHERE table_name = 't';
---
table_name | constraint_type | column_name | check_clause
t | CHECK | id | id IS NOT NULL
SELECT 1

UPDATE u SET c = 'x';
---
UPDATE 2

ALTER TABLE u VALIDATE CONSTRAINT u_c_not_null;
---
ALTER TABLE

SELECT convalidated FROM pg_constraint WHERE conname = 'u_c_not_null';
---
convalidated
t
t
SELECT 2

ALTER TABLE u RENAME CONSTRAINT given TO u_c_not_null;
---
42710 constraint "u_c_not_null" for relation "u" already exists

ALTER TABLE u RENAME CONSTRAINT given TO renamed;
---
ALTER TABLE

ALTER TABLE u DROP CONSTRAINT t_id_not_null;
---
42P16 column "k" is in a primary key

ALTER TABLE u DROP CONSTRAINT IF EXISTS renamed;
---
ALTER TABLE

INSERT INTO u VALUES (3, 1, NULL, 'x');
---
INSERT 0 1

DROP TABLE t, u, copied;
---
DROP TABLE

CREATE TABLE p (a int NOT NULL, b int NOT NULL NO INHERIT, c int, d int);
---
CREATE TABLE

CREATE TABLE child (a int, NOT NULL c) INHERITS (p);
---
notice: 00000 merging column "a" with inherited definition
CREATE TABLE

CREATE TABLE grandchild () INHERITS (child);
---
CREATE TABLE

CREATE TABLE wrong (a int NOT NULL NO INHERIT) INHERITS (p);
---
42804 cannot define not-null constraint with NO INHERIT on inherited column "a"

ALTER TABLE p ALTER c SET NOT NULL, ADD CONSTRAINT later NOT NULL d NOT VALID, ADD e int NOT NULL;
---
ALTER TABLE

ALTER TABLE p RENAME CONSTRAINT p_a_not_null TO first;
---
ALTER TABLE

SELECT * FROM listed ORDER BY 1, 2;
---
t | conname | def | conkey | conislocal | coninhcount | comment
child | child_c_not_null | NOT NULL c | {3} | t | 1 | NULL
child | first | NOT NULL a | {1} | f | 1 | NULL
child | later | NOT NULL d NOT VALID | {4} | f | 1 | NULL
child | p_e_not_null | NOT NULL e | {5} | f | 1 | NULL
grandchild | child_c_not_null | NOT NULL c | {3} | f | 1 | NULL
grandchild | first | NOT NULL a | {1} | f | 1 | NULL
grandchild | later | NOT NULL d NOT VALID | {4} | f | 1 | NULL
grandchild | p_e_not_null | NOT NULL e | {5} | f | 1 | NULL
p | first | NOT NULL a | {1} | t | 0 | NULL
p | later | NOT NULL d NOT VALID | {4} | t | 0 | NULL
p | p_b_not_null | NOT NULL b NO INHERIT | {2} | t | 0 | NULL
p | p_c_not_null | NOT NULL c | {3} | t | 0 | NULL
p | p_e_not_null | NOT NULL e | {5} | t | 0 | NULL
SELECT 13

ALTER TABLE child DROP CONSTRAINT first;
---
42P16 cannot drop inherited constraint "first" of relation "child"

ALTER TABLE child ALTER c DROP NOT NULL;
---
42P16 cannot drop inherited constraint "child_c_not_null" of relation "child"

ALTER TABLE child RENAME CONSTRAINT first TO other;
---
42P16 cannot rename inherited constraint "first" of relation "child"

ALTER TABLE p DROP CONSTRAINT first, ALTER c DROP NOT NULL, VALIDATE CONSTRAINT later, ALTER CONSTRAINT p_b_not_null INHERIT;
---
ALTER TABLE

ALTER TABLE p ALTER CONSTRAINT p_e_not_null NO INHERIT;
---
ALTER TABLE

ALTER TABLE p RENAME d TO f;
---
ALTER TABLE

SELECT * FROM listed ORDER BY 1, 2;
---
t | conname | def | conkey | conislocal | coninhcount | comment
child | child_c_not_null | NOT NULL c | {3} | t | 0 | NULL
child | later | NOT NULL f | {4} | f | 1 | NULL
child | p_b_not_null | NOT NULL b | {2} | f | 1 | NULL
child | p_e_not_null | NOT NULL e | {5} | t | 0 | NULL
grandchild | child_c_not_null | NOT NULL c | {3} | f | 1 | NULL
grandchild | later | NOT NULL f | {4} | f | 1 | NULL
grandchild | p_b_not_null | NOT NULL b | {2} | f | 1 | NULL
grandchild | p_e_not_null | NOT NULL e | {5} | f | 1 | NULL
p | later | NOT NULL f | {4} | t | 0 | NULL
p | p_b_not_null | NOT NULL b | {2} | t | 0 | NULL
p | p_e_not_null | NOT NULL e NO INHERIT | {5} | t | 0 | NULL
SELECT 11

DROP TABLE p, child, grandchild;
---
DROP TABLE

CREATE TABLE whole (a int PRIMARY KEY, b int, c int NOT NULL) PARTITION BY LIST (a);
---
CREATE TABLE

CREATE TABLE one PARTITION OF whole FOR VALUES IN (1);
---
CREATE TABLE

CREATE TABLE two (c int NOT NULL, b int, a int NOT NULL);
---
CREATE TABLE

ALTER TABLE whole ADD NOT NULL b NO INHERIT;
---
0A000 not-null constraints on partitioned tables cannot be NO INHERIT

ALTER TABLE whole ADD NOT NULL b NOT VALID;
---
ALTER TABLE

INSERT INTO whole VALUES (1, NULL, 1);
---
23502 null value in column "b" of relation "one" violates not-null constraint
detail: Failing row contains (1, null, 1).

ALTER TABLE whole ATTACH PARTITION two DEFAULT;
---
42804 column "b" in child table must be marked NOT NULL

ALTER TABLE two ALTER b SET NOT NULL;
---
ALTER TABLE

ALTER TABLE whole ATTACH PARTITION two DEFAULT;
---
ALTER TABLE

ALTER TABLE whole DROP CONSTRAINT whole_c_not_null;
---
ALTER TABLE

SELECT * FROM listed ORDER BY 1, 2;
---
t | conname | def | conkey | conislocal | coninhcount | comment
one | whole_a_not_null | NOT NULL a | {1} | f | 1 | NULL
one | whole_b_not_null | NOT NULL b NOT VALID | {2} | f | 1 | NULL
two | two_a_not_null | NOT NULL a | {3} | f | 1 | NULL
two | two_b_not_null | NOT NULL b | {2} | f | 1 | NULL
whole | whole_a_not_null | NOT NULL a | {1} | t | 0 | NULL
whole | whole_b_not_null | NOT NULL b NOT VALID | {2} | t | 0 | NULL
SELECT 6

ALTER TABLE whole VALIDATE CONSTRAINT whole_b_not_null;
---
ALTER TABLE

ALTER TABLE whole DETACH PARTITION one;
---
ALTER TABLE

DROP TABLE whole;
---
DROP TABLE

CREATE DOMAIN d AS int NOT NULL;
---
CREATE DOMAIN

ALTER DOMAIN d RENAME TO e;
---
ALTER DOMAIN

COMMENT ON CONSTRAINT d_not_null ON DOMAIN e IS 'needed';
---
COMMENT

CREATE DOMAIN f AS int CONSTRAINT given NOT NULL;
---
CREATE DOMAIN

ALTER DOMAIN f DROP CONSTRAINT given;
---
ALTER DOMAIN

ALTER DOMAIN f ADD NOT NULL;
---
ALTER DOMAIN

ALTER DOMAIN f RENAME CONSTRAINT f_not_null TO renamed;
---
ALTER DOMAIN

SELECT * FROM listed ORDER BY 1, 2;
---
t | conname | def | conkey | conislocal | coninhcount | comment
- | d_not_null | NOT NULL | NULL | t | 0 | needed
- | renamed | NOT NULL | NULL | t | 0 | NULL
one | whole_a_not_null | NOT NULL a | {1} | t | 0 | NULL
one | whole_b_not_null | NOT NULL b | {2} | t | 0 | NULL
SELECT 4

# A generated name gets a number if another table of the schema has it by default.
CREATE TABLE team (member_id int NOT NULL, member_role int NOT NULL);
---
CREATE TABLE

CREATE TABLE team_member (id int NOT NULL, role int);
---
CREATE TABLE

ALTER TABLE team_member ALTER role SET NOT NULL;
---
ALTER TABLE

CREATE TABLE readings_of_the_sensors_in_the_northern_warehouse_by_hour_00 (id int NOT NULL);
---
CREATE TABLE

CREATE TABLE readings_of_the_sensors_in_the_northern_warehouse_by_hour_01 (id int NOT NULL);
---
CREATE TABLE

CREATE TABLE readings_of_the_sensors_in_the_northern_warehouse_by_hour_02 (id int NOT NULL);
---
CREATE TABLE

# The name of a dropped table's constraint is free again.
DROP TABLE readings_of_the_sensors_in_the_northern_warehouse_by_hour_00;
---
DROP TABLE

CREATE TABLE readings_of_the_sensors_in_the_northern_warehouse_by_hour_03 (id int NOT NULL);
---
CREATE TABLE

SELECT right(t, 11) AS t, conname FROM listed WHERE t ~ '^(team|readings)' ORDER BY 1, 2;
---
t | conname
_by_hour_01 | readings_of_the_sensors_in_the_northern_warehouse__id_not_null1
_by_hour_02 | readings_of_the_sensors_in_the_northern_warehouse__id_not_null2
_by_hour_03 | readings_of_the_sensors_in_the_northern_warehouse_b_id_not_null
team | team_member_id_not_null
team | team_member_role_not_null
team_member | team_member_id_not_null1
team_member | team_member_role_not_null1
SELECT 7
