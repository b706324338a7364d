# The names of NOT NULL constraints, and their inheritance, as in PostgreSQL 18.

# PostgreSQL differs: it has one version.
SET postgres_version = 18;
---

CREATE VIEW listed AS SELECT conrelid::regclass::text AS t, conname, pg_get_constraintdef(oid) AS def, conkey, conislocal, coninhcount, obj_description(oid, 'pg_constraint') AS comment FROM pg_constraint WHERE connamespace = 'public'::regnamespace AND contype = 'n';
---

CREATE TABLE t (id serial PRIMARY KEY, a int NOT NULL, b int CONSTRAINT given NOT NULL NO INHERIT, c int, CONSTRAINT t_a_not_null CHECK (a > 0));
---

ALTER TABLE t RENAME id TO k;
---

ALTER TABLE t RENAME TO u;
---

CREATE TABLE t (id int NOT NULL);
---

INSERT INTO u SELECT n, 1, 1, NULL FROM generate_series(1, 2) n;
---

ALTER TABLE u ADD CONSTRAINT given NOT NULL c NOT VALID;
---

ALTER TABLE u ADD CONSTRAINT given CHECK (a > 0);
---

ALTER TABLE u ADD NOT NULL c NOT VALID;
---

COMMENT ON CONSTRAINT u_c_not_null ON u IS 'soon';
---

INSERT INTO u VALUES (3, 1, 1, NULL);
---

UPDATE u SET a = 2 WHERE k = 1;
---

ALTER TABLE u ALTER c TYPE text;
---

ALTER TABLE u ADD r float DEFAULT random();
---

SELECT count(*) FROM u WHERE c IS NULL;
---

ALTER TABLE u VALIDATE CONSTRAINT u_c_not_null;
---

ALTER TABLE u ADD NOT NULL c;
---

ALTER TABLE u ADD CONSTRAINT other NOT NULL a;
---

CREATE TABLE copied (LIKE u INCLUDING COMMENTS);
---

SELECT * FROM listed ORDER BY 1, 2;
---

SELECT table_name, constraint_type, column_name, check_clause FROM information_schema.table_constraints JOIN information_schema.check_constraints USING (constraint_name) JOIN information_schema.constraint_column_usage USING (table_name, constraint_name) WHERE table_name = 't';
---

UPDATE u SET c = 'x';
---

ALTER TABLE u VALIDATE CONSTRAINT u_c_not_null;
---

SELECT convalidated FROM pg_constraint WHERE conname = 'u_c_not_null';
---

ALTER TABLE u RENAME CONSTRAINT given TO u_c_not_null;
---

ALTER TABLE u RENAME CONSTRAINT given TO renamed;
---

ALTER TABLE u DROP CONSTRAINT t_id_not_null;
---

ALTER TABLE u DROP CONSTRAINT IF EXISTS renamed;
---

INSERT INTO u VALUES (3, 1, NULL, 'x');
---

DROP TABLE t, u, copied;
---

CREATE TABLE p (a int NOT NULL, b int NOT NULL NO INHERIT, c int, d int);
---

CREATE TABLE child (a int, NOT NULL c) INHERITS (p);
---

CREATE TABLE grandchild () INHERITS (child);
---

CREATE TABLE wrong (a int NOT NULL NO INHERIT) INHERITS (p);
---

ALTER TABLE p ALTER c SET NOT NULL, ADD CONSTRAINT later NOT NULL d NOT VALID, ADD e int NOT NULL;
---

ALTER TABLE p RENAME CONSTRAINT p_a_not_null TO first;
---

SELECT * FROM listed ORDER BY 1, 2;
---

ALTER TABLE child DROP CONSTRAINT first;
---

ALTER TABLE child ALTER c DROP NOT NULL;
---

ALTER TABLE child RENAME CONSTRAINT first TO other;
---

ALTER TABLE p DROP CONSTRAINT first, ALTER c DROP NOT NULL, VALIDATE CONSTRAINT later, ALTER CONSTRAINT p_b_not_null INHERIT;
---

ALTER TABLE p ALTER CONSTRAINT p_e_not_null NO INHERIT;
---

ALTER TABLE p RENAME d TO f;
---

SELECT * FROM listed ORDER BY 1, 2;
---

DROP TABLE p, child, grandchild;
---

CREATE TABLE whole (a int PRIMARY KEY, b int, c int NOT NULL) PARTITION BY LIST (a);
---

CREATE TABLE one PARTITION OF whole FOR VALUES IN (1);
---

CREATE TABLE two (c int NOT NULL, b int, a int NOT NULL);
---

ALTER TABLE whole ADD NOT NULL b NO INHERIT;
---

ALTER TABLE whole ADD NOT NULL b NOT VALID;
---

INSERT INTO whole VALUES (1, NULL, 1);
---

ALTER TABLE whole ATTACH PARTITION two DEFAULT;
---

ALTER TABLE two ALTER b SET NOT NULL;
---

ALTER TABLE whole ATTACH PARTITION two DEFAULT;
---

ALTER TABLE whole DROP CONSTRAINT whole_c_not_null;
---

SELECT * FROM listed ORDER BY 1, 2;
---

ALTER TABLE whole VALIDATE CONSTRAINT whole_b_not_null;
---

ALTER TABLE whole DETACH PARTITION one;
---

DROP TABLE whole;
---

CREATE DOMAIN d AS int NOT NULL;
---

ALTER DOMAIN d RENAME TO e;
---

COMMENT ON CONSTRAINT d_not_null ON DOMAIN e IS 'needed';
---

CREATE DOMAIN f AS int CONSTRAINT given NOT NULL;
---

ALTER DOMAIN f DROP CONSTRAINT given;
---

ALTER DOMAIN f ADD NOT NULL;
---

ALTER DOMAIN f RENAME CONSTRAINT f_not_null TO renamed;
---

SELECT * FROM listed ORDER BY 1, 2;
---
