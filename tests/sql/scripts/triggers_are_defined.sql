CREATE FUNCTION f() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN RETURN NEW; END $$;
CREATE FUNCTION one() RETURNS int LANGUAGE sql AS 'SELECT 1';
CREATE TABLE t (id int PRIMARY KEY, a text, b int); CREATE VIEW v AS SELECT id FROM t;
CREATE TRIGGER g1 BEFORE UPDATE OF b, a OR INSERT ON t FOR EACH ROW WHEN (NEW.a <> 'x' AND NEW.b > 0) EXECUTE FUNCTION f('it''s', 02, x);
CREATE TRIGGER g2 AFTER UPDATE ON t REFERENCING NEW TABLE n OLD TABLE o EXECUTE FUNCTION f();
CREATE CONSTRAINT TRIGGER g3 AFTER UPDATE ON t INITIALLY DEFERRED FOR EACH ROW WHEN (OLD.* IS DISTINCT FROM NEW.*) EXECUTE FUNCTION f();
CREATE TRIGGER g4 INSTEAD OF DELETE ON v FOR EACH ROW EXECUTE FUNCTION f();
ALTER TABLE t RENAME a TO "A"; ALTER TABLE t ENABLE ALWAYS TRIGGER g2;
---
CREATE FUNCTION
CREATE FUNCTION
CREATE TABLE
CREATE VIEW
CREATE TRIGGER
CREATE TRIGGER
CREATE TRIGGER
CREATE TRIGGER
ALTER TABLE
ALTER TABLE

SELECT tgname, tgtype, tgenabled, tgnargs, tgargs, tgattr, tgconstraint > 0, tginitdeferred, tgnewtable FROM pg_trigger ORDER BY 1;
---
tgname | tgtype | tgenabled | tgnargs | tgargs | tgattr | ?column? | tginitdeferred | tgnewtable
g1 | 23 | O | 3 | \x697427730032007800 | 3 2 | f | f | NULL
g2 | 16 | A | 0 | \x |  | f | f | n
g3 | 17 | O | 0 | \x |  | t | t | NULL
g4 | 73 | O | 0 | \x |  | f | f | NULL
SELECT 4

SELECT pg_get_triggerdef(oid), pg_get_triggerdef(oid, true) FROM pg_trigger ORDER BY tgname;
---
pg_get_triggerdef | pg_get_triggerdef
CREATE TRIGGER g1 BEFORE INSERT OR UPDATE OF b, "A" ON public.t FOR EACH ROW WHEN (((new."A" <> 'x'::text) AND (new.b > 0))) EXECUTE FUNCTION f('it''s', '2', 'x') | CREATE TRIGGER g1 BEFORE INSERT OR UPDATE OF b, "A" ON t FOR EACH ROW WHEN (new."A" <> 'x'::text AND new.b > 0) EXECUTE FUNCTION f('it''s', '2', 'x')
CREATE TRIGGER g2 AFTER UPDATE ON public.t REFERENCING OLD TABLE AS o NEW TABLE AS n FOR EACH STATEMENT EXECUTE FUNCTION f() | CREATE TRIGGER g2 AFTER UPDATE ON t REFERENCING OLD TABLE AS o NEW TABLE AS n FOR EACH STATEMENT EXECUTE FUNCTION f()
CREATE CONSTRAINT TRIGGER g3 AFTER UPDATE ON public.t DEFERRABLE INITIALLY DEFERRED FOR EACH ROW WHEN ((old.* IS DISTINCT FROM new.*)) EXECUTE FUNCTION f() | CREATE CONSTRAINT TRIGGER g3 AFTER UPDATE ON t DEFERRABLE INITIALLY DEFERRED FOR EACH ROW WHEN (old.* IS DISTINCT FROM new.*) EXECUTE FUNCTION f()
CREATE TRIGGER g4 INSTEAD OF DELETE ON public.v FOR EACH ROW EXECUTE FUNCTION f() | CREATE TRIGGER g4 INSTEAD OF DELETE ON v FOR EACH ROW EXECUTE FUNCTION f()
SELECT 4

SELECT trigger_name, event_manipulation, action_order, action_condition, action_statement, action_orientation, action_timing
FROM information_schema.triggers ORDER BY 1, 2;
---
trigger_name | event_manipulation | action_order | action_condition | action_statement | action_orientation | action_timing
g1 | INSERT | 1 | ((new."A" <> 'x'::text) AND (new.b > 0)) | EXECUTE FUNCTION f('it''s', '2', 'x') | ROW | BEFORE
g1 | UPDATE | 1 | ((new."A" <> 'x'::text) AND (new.b > 0)) | EXECUTE FUNCTION f('it''s', '2', 'x') | ROW | BEFORE
g2 | UPDATE | 1 | NULL | EXECUTE FUNCTION f() | STATEMENT | AFTER
g3 | UPDATE | 1 | (old.* IS DISTINCT FROM new.*) | EXECUTE FUNCTION f() | ROW | AFTER
g4 | DELETE | 1 | NULL | EXECUTE FUNCTION f() | ROW | INSTEAD OF
SELECT 5

SELECT relhastriggers, is_trigger_deletable, is_trigger_updatable FROM pg_class, information_schema.views WHERE relname = 'v' AND table_name = 'v';
---
relhastriggers | is_trigger_deletable | is_trigger_updatable
t | YES | NO
SELECT 1

CREATE TRIGGER g1 AFTER INSERT ON t EXECUTE FUNCTION f();
---
42710 trigger "g1" for relation "t" already exists

CREATE OR REPLACE TRIGGER g3 AFTER INSERT ON t EXECUTE FUNCTION f();
---
42710 trigger "g3" for relation "t" is a constraint trigger

CREATE TRIGGER g AFTER INSERT ON t EXECUTE FUNCTION one();
---
42P17 function one must return type trigger

CREATE TRIGGER g AFTER INSERT ON t EXECUTE FUNCTION missing();
---
42883 function missing() does not exist

CREATE TRIGGER g AFTER INSERT ON v FOR EACH ROW EXECUTE FUNCTION f();
---
42809 "v" is a view
detail: Views cannot have row-level BEFORE or AFTER triggers.

CREATE TRIGGER g AFTER UPDATE OF b, b ON t EXECUTE FUNCTION f();
---
42701 column "b" specified more than once

CREATE TRIGGER g AFTER INSERT ON t FOR EACH ROW WHEN (OLD.b > 0) EXECUTE FUNCTION f();
---
42P17 INSERT trigger's WHEN condition cannot reference OLD values

CREATE TRIGGER g AFTER UPDATE ON t FOR EACH ROW WHEN (b > 0) EXECUTE FUNCTION f();
---
42702 column reference "b" is ambiguous

CREATE TRIGGER g AFTER UPDATE ON t FOR EACH ROW WHEN (NEW.b IN (SELECT 1)) EXECUTE FUNCTION f();
---
0A000 cannot use subquery in trigger WHEN condition

CREATE TRIGGER g AFTER INSERT ON t REFERENCING OLD TABLE o EXECUTE FUNCTION f();
---
42P17 OLD TABLE can only be specified for a DELETE or UPDATE trigger

# A trigger depends on its function and on the columns that it names.
ALTER TABLE t ALTER b TYPE bigint;
---
0A000 cannot alter type of a column used in a trigger definition
detail: trigger g1 on table t depends on column "b"
hint: Drop the trigger and create it again, in one transaction with this statement.

ALTER TABLE t DROP b;
---
2BP01 cannot drop column b of table t because other objects depend on it
detail: trigger g1 on table t depends on column b of table t
hint: Use DROP ... CASCADE to drop the dependent objects too.

DROP FUNCTION f;
---
2BP01 cannot drop function f() because other objects depend on it
detail: trigger g1 on table t depends on function f()
trigger g2 on table t depends on function f()
trigger g3 on table t depends on function f()
trigger g4 on view v depends on function f()
hint: Use DROP ... CASCADE to drop the dependent objects too.

ALTER TABLE t DROP CONSTRAINT g3;
---
2BP01 cannot drop constraint g3 on table t because trigger g3 on table t requires it
hint: You can drop trigger g3 on table t instead.

ALTER TABLE t DROP b CASCADE; DROP TRIGGER g3 ON t; CREATE OR REPLACE VIEW v AS SELECT id, 1 AS more FROM t;
SELECT tgname FROM pg_trigger ORDER BY 1;
---
notice: 00000 drop cascades to trigger g1 on table t
ALTER TABLE
DROP TRIGGER
CREATE VIEW
tgname
g2
g4
SELECT 2

# It takes the right TRIGGER, and a superuser to switch off foreign keys.
CREATE ROLE triggers_ann; CREATE TABLE c (id int REFERENCES t); ALTER TABLE c OWNER TO triggers_ann; SET ROLE triggers_ann;
---
warning: 00000 this is the first role: from now on, users without a role cannot connect or run statements. Create one for each
CREATE ROLE
CREATE TABLE
ALTER TABLE
SET

CREATE TRIGGER g AFTER INSERT ON t EXECUTE FUNCTION f();
---
42501 permission denied for table t

ALTER TABLE c DISABLE TRIGGER ALL;
---
42501 permission denied: the foreign keys of table "c" are system triggers
hint: Say USER instead of ALL.

SET session_replication_role = replica;
---
42501 permission denied to set parameter "session_replication_role"
hint: It takes a superuser.

CREATE FUNCTION pg_temp.unchecked() RETURNS int SET session_replication_role = replica RETURN 1;
---
42501 permission denied to set parameter "session_replication_role"
hint: It takes a superuser.

RESET ROLE; GRANT TRIGGER ON t TO triggers_ann; SET ROLE triggers_ann; CREATE TRIGGER g AFTER INSERT ON t EXECUTE FUNCTION f();
---
RESET
GRANT
SET
CREATE TRIGGER

ALTER TABLE t DISABLE TRIGGER g;
---
42501 must be owner of table t

# For the action of a foreign key, BEFORE triggers run as the owner of their table.
RESET ROLE; CREATE TABLE k (id int REFERENCES t ON DELETE CASCADE); INSERT INTO t VALUES (1); INSERT INTO k VALUES (1);
CREATE FUNCTION who() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN RAISE NOTICE '% %', TG_WHEN, current_user; RETURN OLD; END $$;
CREATE TRIGGER a AFTER DELETE ON k FOR EACH ROW EXECUTE FUNCTION who(); CREATE TRIGGER b BEFORE DELETE ON k FOR EACH ROW EXECUTE FUNCTION who();
GRANT DELETE ON t TO triggers_ann; SET ROLE triggers_ann; DELETE FROM t;
---
RESET
CREATE TABLE
INSERT 0 1
INSERT 0 1
CREATE FUNCTION
CREATE TRIGGER
CREATE TRIGGER
GRANT
SET
notice: 00000 BEFORE root
notice: 00000 AFTER triggers_ann
DELETE 1
