# A constraint trigger that is deferred fires at COMMIT, for the events that no rollback has dropped.
CREATE FUNCTION tell() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
  IF NEW.id < 0 THEN RAISE 'negative'; END IF;
  RAISE NOTICE '% %', TG_NAME, NEW; RETURN NULL;
END $$;
CREATE TABLE t (id int PRIMARY KEY);
CREATE CONSTRAINT TRIGGER late AFTER INSERT ON t INITIALLY DEFERRED FOR EACH ROW EXECUTE FUNCTION tell();
CREATE CONSTRAINT TRIGGER soon AFTER INSERT ON t DEFERRABLE FOR EACH ROW EXECUTE FUNCTION tell();
---
CREATE FUNCTION
CREATE TABLE
CREATE TRIGGER
CREATE TRIGGER

INSERT INTO t VALUES (1), (2);
---
notice: 00000 soon (1)
notice: 00000 soon (2)
notice: 00000 late (1)
notice: 00000 late (2)
INSERT 0 2

BEGIN; INSERT INTO t VALUES (3); SAVEPOINT s; INSERT INTO t VALUES (4); ROLLBACK TO s;
---
BEGIN
notice: 00000 soon (3)
INSERT 0 1
SAVEPOINT
notice: 00000 soon (4)
INSERT 0 1
ROLLBACK

# An event that has fired after the savepoint comes back with a rollback.
SET CONSTRAINTS late IMMEDIATE; ROLLBACK TO s;
---
notice: 00000 late (3)
SET CONSTRAINTS
ROLLBACK

SET CONSTRAINTS ALL DEFERRED; INSERT INTO t VALUES (5);
---
SET CONSTRAINTS
INSERT 0 1

ALTER TABLE t ADD c int;
---
55006 cannot ALTER TABLE "t" because it has pending trigger events
hint: Run them first, by SET CONSTRAINTS ALL IMMEDIATE.

ROLLBACK TO s; INSERT INTO t VALUES (6);
---
ROLLBACK
notice: 00000 soon (6)
INSERT 0 1

COMMIT;
---
notice: 00000 late (3)
notice: 00000 late (6)
COMMIT

BEGIN; SET CONSTRAINTS soon DEFERRED; INSERT INTO t VALUES (-1);
---
BEGIN
SET CONSTRAINTS
INSERT 0 1

COMMIT;
---
P0001 negative

DO $$ BEGIN INSERT INTO t VALUES (7); RAISE 'undo'; EXCEPTION WHEN OTHERS THEN INSERT INTO t VALUES (8); END $$;
---
notice: 00000 soon (7)
notice: 00000 soon (8)
notice: 00000 late (8)
DO

# A deferred foreign key waits for the AFTER triggers, also outside a block.
CREATE TABLE p (id int PRIMARY KEY); CREATE TABLE c (id int REFERENCES p INITIALLY DEFERRED);
CREATE FUNCTION add_parent() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN INSERT INTO p VALUES (NEW.id); RETURN NULL; END $$;
CREATE TRIGGER g AFTER INSERT ON c FOR EACH ROW EXECUTE FUNCTION add_parent();
---
CREATE TABLE
CREATE TABLE
CREATE FUNCTION
CREATE TRIGGER

INSERT INTO c VALUES (1);
---
INSERT 0 1

# UNIQUE … DEFERRABLE.
CREATE TABLE u (id int PRIMARY KEY, place int UNIQUE DEFERRABLE, code char(3), UNIQUE NULLS NOT DISTINCT (code) INITIALLY DEFERRED);
INSERT INTO u VALUES (1, 1, 'a'), (2, 2, 'b'), (3, NULL, 'c'), (4, NULL, NULL); UPDATE u SET place = 3 - place;
---
CREATE TABLE
INSERT 0 4
UPDATE 4

INSERT INTO u VALUES (5, 1, 'd');
---
23505 duplicate key value violates unique constraint "u_place_key"
detail: Key (place)=(1) already exists.

INSERT INTO u VALUES (5, 5, NULL);
---
23505 duplicate key value violates unique constraint "u_code_key"
detail: Key (code)=(null) already exists.

UPDATE u SET code = 'a ' WHERE id = 2;
---
23505 duplicate key value violates unique constraint "u_code_key"
detail: Key (code)=(a  ) already exists.

BEGIN; UPDATE u SET code = 'a' WHERE id = 2; SELECT id FROM u WHERE code = 'a' ORDER BY id; UPDATE u SET code = 'b' WHERE id = 1; COMMIT;
---
BEGIN
UPDATE 1
id
1
2
SELECT 2
UPDATE 1
COMMIT

BEGIN; SET CONSTRAINTS u_place_key DEFERRED; UPDATE u SET place = 1; SAVEPOINT s; UPDATE u SET place = id; SET CONSTRAINTS ALL IMMEDIATE;
ROLLBACK TO s;
---
BEGIN
SET CONSTRAINTS
UPDATE 4
SAVEPOINT
UPDATE 4
SET CONSTRAINTS
ROLLBACK

COMMIT;
---
23505 duplicate key value violates unique constraint "u_place_key"
detail: Key (place)=(1) already exists.

INSERT INTO u VALUES (9, 9, 'z') ON CONFLICT (place) DO NOTHING;
---
55000 ON CONFLICT does not support deferrable unique constraints/exclusion constraints as arbiters

CREATE TABLE r (place int REFERENCES u (place));
---
55000 cannot use a deferrable unique constraint for referenced table "u"

CREATE TABLE k (id int PRIMARY KEY DEFERRABLE INITIALLY DEFERRED, v int); INSERT INTO k VALUES (1, 1), (2, 1);
BEGIN; UPDATE k SET id = 2 WHERE id = 1; UPDATE k SET id = id + 1; DELETE FROM k; INSERT INTO k VALUES (1, 1), (2, 1); COMMIT;
---
CREATE TABLE
INSERT 0 2
BEGIN
UPDATE 1
UPDATE 2
DELETE 2
INSERT 0 2
COMMIT

INSERT INTO k VALUES (1, 2);
---
23505 duplicate key value violates unique constraint "k_pkey"
detail: Key (id)=(1) already exists.

INSERT INTO k VALUES (NULL, 2);
---
23502 null value in column "id" of relation "k" violates not-null constraint
detail: Failing row contains (null, 2).

ALTER TABLE k ADD PRIMARY KEY (v);
---
42P16 multiple primary keys for table "k" are not allowed

ALTER TABLE k ALTER id DROP NOT NULL;
---
42P16 column "id" is in a primary key

ALTER TABLE k ADD UNIQUE (v) DEFERRABLE;
---
23505 could not create unique index "k_v_key"
detail: Key (v)=(1) is duplicated.

BEGIN; ALTER TABLE k ADD UNIQUE (v) INITIALLY DEFERRED;
---
23505 could not create unique index "k_v_key"
detail: Key (v)=(1) is duplicated.

ROLLBACK; UPDATE k SET v = id; ALTER TABLE k ADD UNIQUE (v) DEFERRABLE;
---
ROLLBACK
UPDATE 2
ALTER TABLE

ALTER TABLE k ALTER v TYPE bool USING v > 0;
---
23505 duplicate key value violates unique constraint "k_v_key"
detail: Key (v)=(t) already exists.

CREATE TABLE l (LIKE k INCLUDING ALL); ALTER TABLE k DROP CONSTRAINT k_pkey, ADD PRIMARY KEY (v, id) DEFERRABLE;
SELECT conname, contype, condeferrable, condeferred, pg_get_constraintdef(oid) FROM pg_constraint
WHERE conrelid::regclass::text IN ('k', 'l', 't', 'u') ORDER BY 1;
---
CREATE TABLE
ALTER TABLE
conname | contype | condeferrable | condeferred | pg_get_constraintdef
k_pkey | p | t | f | PRIMARY KEY (v, id) DEFERRABLE
k_v_key | u | t | f | UNIQUE (v) DEFERRABLE
l_pkey | p | t | t | PRIMARY KEY (id) DEFERRABLE INITIALLY DEFERRED
l_v_key | u | t | f | UNIQUE (v) DEFERRABLE
late | t | t | t | TRIGGER DEFERRABLE INITIALLY DEFERRED
soon | t | t | f | TRIGGER DEFERRABLE
t_pkey | p | f | f | PRIMARY KEY (id)
u_code_key | u | t | t | UNIQUE NULLS NOT DISTINCT (code) DEFERRABLE INITIALLY DEFERRED
u_pkey | p | f | f | PRIMARY KEY (id)
u_place_key | u | t | f | UNIQUE (place) DEFERRABLE
SELECT 10

SELECT indisunique, indisprimary, indimmediate, pg_get_indexdef(indexrelid) FROM pg_index WHERE indrelid = 'k'::regclass ORDER BY 4;
---
indisunique | indisprimary | indimmediate | pg_get_indexdef
t | t | f | CREATE UNIQUE INDEX k_pkey ON public.k USING btree (v, id)
t | f | f | CREATE UNIQUE INDEX k_v_key ON public.k USING btree (v)
SELECT 2

CREATE UNIQUE INDEX i ON p (id); ALTER TABLE p ADD UNIQUE USING INDEX i DEFERRABLE;
---
CREATE INDEX
ALTER TABLE
