# NOT ENFORCED, and other additions of PostgreSQL 16 to 18 to the definitions of tables.

# PostgreSQL differs: it has one version.
SET postgres_version = 18;
---

CREATE VIEW listed AS SELECT conrelid::regclass::text AS t, conname, pg_get_constraintdef(oid) AS def, conenforced, convalidated FROM pg_constraint WHERE connamespace = 'public'::regnamespace AND contype <> 'n';
---

CREATE TABLE p (id int PRIMARY KEY);
---

CREATE TABLE t (a int CHECK (a > 0) NOT ENFORCED, b int REFERENCES p ON DELETE RESTRICT NOT ENFORCED);
---

INSERT INTO p VALUES (1), (2);
---

INSERT INTO t VALUES (-1, 1), (-1, 2), (-1, 3);
---

DELETE FROM p WHERE id = 2;
---

ALTER TABLE t ADD CONSTRAINT large CHECK (a > 9) NOT ENFORCED;
---

ALTER TABLE t ADD CHECK (a > 9) ENFORCED;
---

ALTER TABLE t ADD UNIQUE (a) NOT ENFORCED;
---

ALTER TABLE t ADD CHECK (a > 9) ENFORCED NOT ENFORCED;
---

ALTER TABLE t VALIDATE CONSTRAINT large;
---

ALTER TABLE t ALTER CONSTRAINT large ENFORCED;
---

ALTER TABLE t ALTER CONSTRAINT t_b_fkey ENFORCED;
---

CREATE TABLE child () INHERITS (t);
---

INSERT INTO child VALUES (-2, 1);
---

SELECT * FROM t WHERE a = -2;
---

SELECT * FROM listed ORDER BY 1, 2;
---

SELECT constraint_name, enforced FROM information_schema.table_constraints WHERE table_name = 't' ORDER BY 1;
---

DELETE FROM t WHERE b > 1;
---

ALTER TABLE t ALTER CONSTRAINT t_b_fkey ENFORCED;
---

INSERT INTO t VALUES (1, 2);
---

DELETE FROM p;
---

ALTER TABLE t ALTER CONSTRAINT t_b_fkey NOT ENFORCED;
---

DELETE FROM p;
---

DROP TABLE t, child;
---

CREATE TABLE whole (a int REFERENCES p NOT ENFORCED, k int4range, r int4range, EXCLUDE USING gist (k WITH =, r WITH &&)) PARTITION BY LIST (k);
---

CREATE TABLE part PARTITION OF whole DEFAULT;
---

ALTER TABLE whole ADD EXCLUDE USING gist (k WITH &&);
---

INSERT INTO whole VALUES (1, '[1,2)', '[1,5)'), (1, '[2,3)', '[1,5)');
---

INSERT INTO whole VALUES (1, '[1,2)', '[4,6)');
---

INSERT INTO whole VALUES (1, '[1,2)', '[4,6)') ON CONFLICT DO NOTHING;
---

UPDATE whole SET k = '[1,2)' WHERE k = '[2,3)';
---

CREATE TABLE other (LIKE whole);
---

INSERT INTO other VALUES (1, '[7,8)', '[1,5)'), (1, '[7,8)', '[2,5)');
---

ALTER TABLE whole ATTACH PARTITION other FOR VALUES IN ('[7,8)');
---

ALTER TABLE whole ALTER CONSTRAINT whole_a_fkey ENFORCED;
---

INSERT INTO p VALUES (1);
---

ALTER TABLE whole ALTER CONSTRAINT whole_a_fkey ENFORCED;
---

ALTER TABLE part ALTER CONSTRAINT whole_a_fkey NOT ENFORCED;
---

DELETE FROM p;
---

SELECT * FROM listed ORDER BY 1, 2;
---

CREATE TABLE s (a text STORAGE EXTERNAL, b text STORAGE MAIN COMPRESSION pglz);
---

ALTER TABLE s ADD c int STORAGE MAIN;
---

ALTER TABLE s ALTER a SET STATISTICS 5, ALTER a SET STATISTICS DEFAULT, ALTER b SET STORAGE DEFAULT, SET ACCESS METHOD DEFAULT;
---

SELECT attname, attstorage, attstattarget FROM pg_attribute WHERE attrelid = 's'::regclass AND attnum > 0 ORDER BY 1;
---
