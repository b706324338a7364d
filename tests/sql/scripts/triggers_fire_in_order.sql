# `tell` says why it was called.
CREATE FUNCTION tell() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
  RAISE NOTICE '% % % % on %: % %', TG_NAME, TG_WHEN, TG_LEVEL, TG_OP, TG_TABLE_NAME, OLD, NEW;
  RETURN CASE WHEN TG_LEVEL = 'STATEMENT' THEN NULL WHEN TG_OP = 'DELETE' THEN OLD ELSE NEW END;
END $$;
CREATE TABLE t (id int PRIMARY KEY, v text);
CREATE TRIGGER bs BEFORE INSERT OR UPDATE OR DELETE OR TRUNCATE ON t EXECUTE FUNCTION tell();
CREATE TRIGGER br2 BEFORE INSERT ON t FOR EACH ROW EXECUTE FUNCTION tell();
CREATE TRIGGER br BEFORE INSERT OR UPDATE OR DELETE ON t FOR EACH ROW EXECUTE PROCEDURE tell();
CREATE TRIGGER ar AFTER INSERT OR UPDATE OR DELETE ON t FOR EACH ROW EXECUTE FUNCTION tell();
CREATE TRIGGER "as" AFTER INSERT OR UPDATE OR DELETE OR TRUNCATE ON t FOR STATEMENT EXECUTE FUNCTION tell();
---
CREATE FUNCTION
CREATE TABLE
CREATE TRIGGER
CREATE TRIGGER
CREATE TRIGGER
CREATE TRIGGER
CREATE TRIGGER

INSERT INTO t VALUES (1, 'a'), (2, 'b');
---
notice: 00000 bs BEFORE STATEMENT INSERT on t: <NULL> <NULL>
notice: 00000 br BEFORE ROW INSERT on t: <NULL> (1,a)
notice: 00000 br2 BEFORE ROW INSERT on t: <NULL> (1,a)
notice: 00000 br BEFORE ROW INSERT on t: <NULL> (2,b)
notice: 00000 br2 BEFORE ROW INSERT on t: <NULL> (2,b)
notice: 00000 ar AFTER ROW INSERT on t: <NULL> (1,a)
notice: 00000 ar AFTER ROW INSERT on t: <NULL> (2,b)
notice: 00000 as AFTER STATEMENT INSERT on t: <NULL> <NULL>
INSERT 0 2

UPDATE t SET v = 'c' WHERE id = 1 RETURNING *;
---
id | v
1 | c
notice: 00000 bs BEFORE STATEMENT UPDATE on t: <NULL> <NULL>
notice: 00000 br BEFORE ROW UPDATE on t: (1,a) (1,c)
notice: 00000 ar AFTER ROW UPDATE on t: (1,a) (1,c)
notice: 00000 as AFTER STATEMENT UPDATE on t: <NULL> <NULL>
UPDATE 1

# Triggers for the statement fire without rows too.
DELETE FROM t WHERE id = 9;
---
notice: 00000 bs BEFORE STATEMENT DELETE on t: <NULL> <NULL>
notice: 00000 as AFTER STATEMENT DELETE on t: <NULL> <NULL>
DELETE 0

INSERT INTO t VALUES (2, 'd'), (3, 'e') ON CONFLICT (id) DO UPDATE SET v = excluded.v;
---
notice: 00000 bs BEFORE STATEMENT INSERT on t: <NULL> <NULL>
notice: 00000 bs BEFORE STATEMENT UPDATE on t: <NULL> <NULL>
notice: 00000 br BEFORE ROW INSERT on t: <NULL> (2,d)
notice: 00000 br2 BEFORE ROW INSERT on t: <NULL> (2,d)
notice: 00000 br BEFORE ROW UPDATE on t: (2,b) (2,d)
notice: 00000 br BEFORE ROW INSERT on t: <NULL> (3,e)
notice: 00000 br2 BEFORE ROW INSERT on t: <NULL> (3,e)
notice: 00000 ar AFTER ROW UPDATE on t: (2,b) (2,d)
notice: 00000 ar AFTER ROW INSERT on t: <NULL> (3,e)
notice: 00000 as AFTER STATEMENT UPDATE on t: <NULL> <NULL>
notice: 00000 as AFTER STATEMENT INSERT on t: <NULL> <NULL>
INSERT 0 2

MERGE INTO t USING (VALUES (1), (2), (4)) s (id) ON t.id = s.id
  WHEN MATCHED AND t.id = 1 THEN DELETE WHEN MATCHED THEN UPDATE SET v = 'f' WHEN NOT MATCHED THEN INSERT VALUES (s.id, 'g');
---
notice: 00000 bs BEFORE STATEMENT INSERT on t: <NULL> <NULL>
notice: 00000 bs BEFORE STATEMENT UPDATE on t: <NULL> <NULL>
notice: 00000 bs BEFORE STATEMENT DELETE on t: <NULL> <NULL>
notice: 00000 br BEFORE ROW DELETE on t: (1,c) <NULL>
notice: 00000 br BEFORE ROW UPDATE on t: (2,d) (2,f)
notice: 00000 br BEFORE ROW INSERT on t: <NULL> (4,g)
notice: 00000 br2 BEFORE ROW INSERT on t: <NULL> (4,g)
notice: 00000 ar AFTER ROW DELETE on t: (1,c) <NULL>
notice: 00000 ar AFTER ROW UPDATE on t: (2,d) (2,f)
notice: 00000 ar AFTER ROW INSERT on t: <NULL> (4,g)
notice: 00000 as AFTER STATEMENT DELETE on t: <NULL> <NULL>
notice: 00000 as AFTER STATEMENT UPDATE on t: <NULL> <NULL>
notice: 00000 as AFTER STATEMENT INSERT on t: <NULL> <NULL>
MERGE 3

# A write in WITH ends before its reader begins.  PostgreSQL interleaves their AFTER triggers.
WITH gone AS (DELETE FROM t WHERE id = 2 RETURNING *) INSERT INTO t SELECT id + 10, v FROM gone;
---
notice: 00000 bs BEFORE STATEMENT INSERT on t: <NULL> <NULL>
notice: 00000 bs BEFORE STATEMENT DELETE on t: <NULL> <NULL>
notice: 00000 br BEFORE ROW DELETE on t: (2,f) <NULL>
notice: 00000 br BEFORE ROW INSERT on t: <NULL> (12,f)
notice: 00000 br2 BEFORE ROW INSERT on t: <NULL> (12,f)
notice: 00000 ar AFTER ROW DELETE on t: (2,f) <NULL>
notice: 00000 as AFTER STATEMENT DELETE on t: <NULL> <NULL>
notice: 00000 ar AFTER ROW INSERT on t: <NULL> (12,f)
notice: 00000 as AFTER STATEMENT INSERT on t: <NULL> <NULL>
INSERT 0 1

TRUNCATE t;
---
notice: 00000 bs BEFORE STATEMENT TRUNCATE on t: <NULL> <NULL>
notice: 00000 as AFTER STATEMENT TRUNCATE on t: <NULL> <NULL>
TRUNCATE TABLE

# A write through a view fires the triggers of its table.
CREATE VIEW plain AS SELECT id FROM t; INSERT INTO plain VALUES (5);
---
CREATE VIEW
notice: 00000 bs BEFORE STATEMENT INSERT on t: <NULL> <NULL>
notice: 00000 br BEFORE ROW INSERT on t: <NULL> (5,)
notice: 00000 br2 BEFORE ROW INSERT on t: <NULL> (5,)
notice: 00000 ar AFTER ROW INSERT on t: <NULL> (5,)
notice: 00000 as AFTER STATEMENT INSERT on t: <NULL> <NULL>
INSERT 0 1

# DISABLE, and session_replication_role.
ALTER TABLE t DISABLE TRIGGER USER, ENABLE REPLICA TRIGGER br, ENABLE ALWAYS TRIGGER ar, ENABLE TRIGGER br2;
INSERT INTO t VALUES (6); SET session_replication_role = replica; INSERT INTO t VALUES (7); RESET session_replication_role;
---
ALTER TABLE
notice: 00000 br2 BEFORE ROW INSERT on t: <NULL> (6,)
notice: 00000 ar AFTER ROW INSERT on t: <NULL> (6,)
INSERT 0 1
SET
notice: 00000 br BEFORE ROW INSERT on t: <NULL> (7,)
notice: 00000 ar AFTER ROW INSERT on t: <NULL> (7,)
INSERT 0 1
RESET

ALTER TABLE t DISABLE TRIGGER missing;
---
42704 trigger "missing" for table "t" does not exist

# WHEN and UPDATE OF, which counts the columns in SET and the generated ones that follow from them.
CREATE TABLE w (a int, b int, c int GENERATED ALWAYS AS (a * 2) STORED);
CREATE FUNCTION is_big(n int) RETURNS bool LANGUAGE plpgsql AS $$ BEGIN RETURN n > 10; END $$;
CREATE TRIGGER changed AFTER UPDATE ON w FOR EACH ROW WHEN (OLD.* IS DISTINCT FROM NEW.*) EXECUTE FUNCTION tell();
CREATE TRIGGER of_b AFTER UPDATE OF b ON w EXECUTE FUNCTION tell();
CREATE TRIGGER of_c AFTER UPDATE OF c ON w EXECUTE FUNCTION tell();
CREATE TRIGGER big BEFORE INSERT ON w FOR EACH ROW WHEN (is_big(NEW.a) AND now() > '2000-01-01') EXECUTE FUNCTION tell();
INSERT INTO w VALUES (1, 1), (11, NULL);
---
CREATE TABLE
CREATE FUNCTION
CREATE TRIGGER
CREATE TRIGGER
CREATE TRIGGER
CREATE TRIGGER
notice: 00000 big BEFORE ROW INSERT on w: <NULL> (11,,)
INSERT 0 2

UPDATE w SET b = 1;
---
notice: 00000 changed AFTER ROW UPDATE on w: (11,,22) (11,1,22)
notice: 00000 of_b AFTER STATEMENT UPDATE on w: <NULL> <NULL>
UPDATE 2

UPDATE w SET a = 2 WHERE a = 1;
---
notice: 00000 changed AFTER ROW UPDATE on w: (1,1,2) (2,1,4)
notice: 00000 of_c AFTER STATEMENT UPDATE on w: <NULL> <NULL>
UPDATE 1

ALTER TABLE w RENAME a TO z; INSERT INTO w VALUES (12);
---
ALTER TABLE
notice: 00000 big BEFORE ROW INSERT on w: <NULL> (12,,)
INSERT 0 1

# A BEFORE trigger changes or skips the row.  Generated columns, checks and indexes follow it.
CREATE TABLE b (id int PRIMARY KEY, name text NOT NULL UNIQUE CHECK (name <> 'BAD'), size int GENERATED ALWAYS AS (length(name)) STORED);
CREATE FUNCTION mend() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
  IF TG_OP = 'DELETE' THEN RETURN CASE WHEN OLD.id > 1 THEN OLD END; END IF;
  NEW.name := upper(coalesce(NEW.name, 'n' || NEW.id)); NEW.size := 99;
  RETURN CASE WHEN NEW.id > 0 THEN NEW END;
END $$;
CREATE TRIGGER mend BEFORE INSERT OR UPDATE OR DELETE ON b FOR EACH ROW EXECUTE FUNCTION mend();
INSERT INTO b VALUES (1, 'a'), (0, 'b'), (2, NULL) RETURNING *; INSERT INTO b VALUES (-1) RETURNING *;
---
CREATE TABLE
CREATE FUNCTION
CREATE TRIGGER
id | name | size
1 | A | 1
2 | N2 | 2
INSERT 0 2
id | name | size
INSERT 0 0

INSERT INTO b VALUES (3, 'bad');
---
23514 new row for relation "b" violates check constraint "b_name_check"
detail: Failing row contains (3, BAD, 3).

UPDATE b SET name = 'a' WHERE id = 2;
---
23505 duplicate key value violates unique constraint "b_name_key"
detail: Key (name)=(A) already exists.

UPDATE b SET name = NULL WHERE id = 1 RETURNING *; SELECT id FROM b WHERE name = 'N1'; DELETE FROM b RETURNING id;
---
id | name | size
1 | N1 | 2
UPDATE 1
id
1
SELECT 1
id
2
DELETE 1

CREATE TABLE same (n numeric); INSERT INTO same VALUES (1.0);
CREATE TRIGGER z BEFORE UPDATE ON same FOR EACH ROW EXECUTE FUNCTION suppress_redundant_updates_trigger();
UPDATE same SET n = 1.0; UPDATE same SET n = 1.00;
---
CREATE TABLE
INSERT 0 1
CREATE TRIGGER
UPDATE 0
UPDATE 1

# Actions of foreign keys fire the triggers of the children.
CREATE TABLE p (id int PRIMARY KEY);
CREATE TABLE c (id int PRIMARY KEY, p int REFERENCES p ON DELETE CASCADE ON UPDATE SET NULL);
INSERT INTO p VALUES (1), (2); INSERT INTO c VALUES (10, 1), (20, 2);
CREATE TRIGGER ar AFTER UPDATE OR DELETE ON p FOR EACH ROW EXECUTE FUNCTION tell();
CREATE TRIGGER bs BEFORE UPDATE OF p OR DELETE ON c EXECUTE FUNCTION tell();
CREATE TRIGGER br BEFORE UPDATE OR DELETE ON c FOR EACH ROW EXECUTE FUNCTION tell();
CREATE TRIGGER ar AFTER UPDATE OR DELETE ON c FOR EACH ROW EXECUTE FUNCTION tell();
CREATE TRIGGER "as" AFTER UPDATE OR DELETE ON c EXECUTE FUNCTION tell();
---
CREATE TABLE
CREATE TABLE
INSERT 0 2
INSERT 0 2
CREATE TRIGGER
CREATE TRIGGER
CREATE TRIGGER
CREATE TRIGGER
CREATE TRIGGER

DELETE FROM p WHERE id = 1;
---
notice: 00000 bs BEFORE STATEMENT DELETE on c: <NULL> <NULL>
notice: 00000 br BEFORE ROW DELETE on c: (10,1) <NULL>
notice: 00000 ar AFTER ROW DELETE on p: (1) <NULL>
notice: 00000 ar AFTER ROW DELETE on c: (10,1) <NULL>
notice: 00000 as AFTER STATEMENT DELETE on c: <NULL> <NULL>
DELETE 1

UPDATE p SET id = 3;
---
notice: 00000 bs BEFORE STATEMENT UPDATE on c: <NULL> <NULL>
notice: 00000 br BEFORE ROW UPDATE on c: (20,2) (20,)
notice: 00000 ar AFTER ROW UPDATE on p: (2) (3)
notice: 00000 ar AFTER ROW UPDATE on c: (20,2) (20,)
notice: 00000 as AFTER STATEMENT UPDATE on c: <NULL> <NULL>
UPDATE 1

# ALL, and the role `replica`, also switch off foreign keys.
ALTER TABLE c DISABLE TRIGGER ALL; INSERT INTO c VALUES (30, 9); ALTER TABLE c ENABLE TRIGGER ALL;
SET session_replication_role = replica; INSERT INTO c VALUES (40, 9); RESET session_replication_role;
---
ALTER TABLE
INSERT 0 1
ALTER TABLE
SET
INSERT 0 1
RESET

INSERT INTO c VALUES (50, 9);
---
23503 insert or update on table "c" violates foreign key constraint "c_p_fkey"
detail: Key (p)=(9) is not present in table "p".

# INSTEAD OF.
CREATE TABLE people (id int PRIMARY KEY, first text, last text);
CREATE VIEW names AS SELECT DISTINCT id, first || ' ' || last AS name FROM people;
CREATE FUNCTION split_name() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
  DELETE FROM people WHERE id = OLD.id;
  IF TG_OP = 'DELETE' THEN RETURN OLD; ELSIF NEW.name IS NULL THEN RETURN NULL; END IF;
  NEW.name := initcap(NEW.name);
  INSERT INTO people VALUES (NEW.id, split_part(NEW.name, ' ', 1), split_part(NEW.name, ' ', 2));
  RETURN NEW;
END $$;
CREATE TRIGGER split INSTEAD OF INSERT OR UPDATE OR DELETE ON names FOR EACH ROW EXECUTE FUNCTION split_name();
CREATE TRIGGER "as" AFTER UPDATE ON names EXECUTE FUNCTION tell();
INSERT INTO names VALUES (1, 'ada lovelace'), (2, NULL), (3, 'alan turing') RETURNING *;
---
CREATE TABLE
CREATE VIEW
CREATE FUNCTION
CREATE TRIGGER
CREATE TRIGGER
id | name
1 | Ada Lovelace
3 | Alan Turing
INSERT 0 2

UPDATE names n SET name = s.name FROM (VALUES (1, 'ada king')) s (id, name) WHERE n.id = s.id RETURNING n.*;
---
id | name
1 | Ada King
notice: 00000 as AFTER STATEMENT UPDATE on names: <NULL> <NULL>
UPDATE 1

CREATE VIEW late AS SELECT * FROM names WHERE id > 2 WITH CHECK OPTION; DELETE FROM late RETURNING name; SELECT * FROM people;
---
CREATE VIEW
name
Alan Turing
DELETE 1
id | first | last
1 | Ada | King
SELECT 1

INSERT INTO late VALUES (2, 'too early');
---
44000 new row violates check option for view "late"

# Transition tables have all rows of the statement, and hide a table of their name.
CREATE FUNCTION count_rows() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
  RAISE NOTICE '% of %', (SELECT string_agg(t.v || '>' || n.v, ' ' ORDER BY k) FROM t JOIN n USING (k)), (SELECT count(*) FROM n);
  RETURN NULL;
END $$;
CREATE TABLE keyless (k int, v numeric); INSERT INTO keyless VALUES (1, 1.5), (2, 2.50);
CREATE TRIGGER changes AFTER UPDATE ON keyless REFERENCING OLD TABLE t NEW TABLE AS n EXECUTE FUNCTION count_rows();
UPDATE keyless SET v = v + 1; UPDATE keyless SET v = 0 WHERE false;
---
CREATE FUNCTION
CREATE TABLE
INSERT 0 2
CREATE TRIGGER
notice: 00000 1.5>2.5 2.50>3.50 of 2
UPDATE 2
notice: 00000 <NULL> of 0
UPDATE 0
