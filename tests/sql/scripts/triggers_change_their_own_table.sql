# `run` runs its argument, with the old and the new row as $1 and $2.
CREATE FUNCTION run() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
  IF pg_trigger_depth() = 1 THEN EXECUTE TG_ARGV[0] USING OLD.id, NEW.id; END IF;
  RETURN coalesce(NEW, OLD);
END $$;
CREATE FUNCTION count_up() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN NEW.n := (SELECT count(*) FROM t); RETURN NEW; END $$;
CREATE TABLE t (id int PRIMARY KEY, n int UNIQUE);
---
CREATE FUNCTION
CREATE FUNCTION
CREATE TABLE

# A trigger sees the rows that its statement has written so far.
CREATE TRIGGER g BEFORE INSERT ON t FOR EACH ROW EXECUTE FUNCTION count_up();
INSERT INTO t SELECT generate_series(1, 3) RETURNING *; SELECT pg_trigger_depth();
---
CREATE TRIGGER
id | n
1 | 0
2 | 1
3 | 2
INSERT 0 3
pg_trigger_depth
0
SELECT 1

# A handler of the trigger neither catches the error of an earlier row, nor undoes that row.
CREATE FUNCTION careful() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
  IF NEW.id > 10 THEN BEGIN PERFORM FROM t; RAISE 'undo'; EXCEPTION WHEN OTHERS THEN NULL; END; END IF;
  RETURN NEW;
END $$;
CREATE OR REPLACE TRIGGER g BEFORE INSERT ON t FOR EACH ROW EXECUTE FUNCTION careful();
INSERT INTO t VALUES (4), (11); DELETE FROM t WHERE id > 3;
---
CREATE FUNCTION
CREATE TRIGGER
INSERT 0 2
DELETE 2

INSERT INTO t VALUES (1), (11);
---
23505 duplicate key value violates unique constraint "t_pkey"
detail: Key (id)=(1) already exists.

# It must not change a row that the statement is about to change.
CREATE OR REPLACE TRIGGER g BEFORE UPDATE OR DELETE ON t FOR EACH ROW EXECUTE FUNCTION run('UPDATE t SET n = n + 10 WHERE id = $1 + 1');
---
CREATE TRIGGER

UPDATE t SET n = n + 100;
---
27000 tuple to be updated was already modified by an operation triggered by the current command
hint: Consider using an AFTER trigger instead of a BEFORE trigger to propagate changes to other rows.

UPDATE t SET n = n + 100 WHERE id = 1;
---
UPDATE 1

CREATE OR REPLACE TRIGGER g BEFORE DELETE ON t FOR EACH ROW EXECUTE FUNCTION run('UPDATE t SET n = -1 WHERE id = $1');
---
CREATE TRIGGER

DELETE FROM t WHERE id = 1;
---
27000 tuple to be deleted was already modified by an operation triggered by the current command
hint: Consider using an AFTER trigger instead of a BEFORE trigger to propagate changes to other rows.

CREATE OR REPLACE TRIGGER g BEFORE UPDATE ON t EXECUTE FUNCTION run('DELETE FROM t WHERE id = 2');
---
CREATE TRIGGER

UPDATE t SET n = n + 100;
---
27000 tuple to be updated was already modified by an operation triggered by the current command
hint: Consider using an AFTER trigger instead of a BEFORE trigger to propagate changes to other rows.

# The same holds for a function in the statement.
DROP TRIGGER g ON t;
CREATE FUNCTION bump(k int) RETURNS int LANGUAGE sql AS 'UPDATE t SET n = n + 1000 WHERE id = k RETURNING n + 1';
---
DROP TRIGGER
CREATE FUNCTION

UPDATE t SET n = bump(id);
---
27000 tuple to be updated was already modified by an operation triggered by the current command
hint: Consider using an AFTER trigger instead of a BEFORE trigger to propagate changes to other rows.

# The statement does not see what its triggers write.
CREATE TRIGGER g BEFORE UPDATE ON t EXECUTE FUNCTION run('INSERT INTO t VALUES (9, 9)');
UPDATE t SET n = n + 1000; SELECT * FROM t ORDER BY id;
---
CREATE TRIGGER
UPDATE 3
id | n
1 | 1100
2 | 1011
3 | 1002
9 | 9
SELECT 4

CREATE OR REPLACE TRIGGER g AFTER INSERT ON t FOR EACH ROW EXECUTE FUNCTION run('CREATE INDEX ON t (n, id)');
---
CREATE TRIGGER

INSERT INTO t VALUES (20);
---
55006 cannot CREATE INDEX "t" because it is being used by active queries in this session

CREATE FUNCTION endless() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN INSERT INTO t VALUES (NEW.id + 1); RETURN NEW; END $$;
CREATE OR REPLACE TRIGGER g AFTER INSERT ON t FOR EACH ROW WHEN (NEW.id < 40) EXECUTE FUNCTION endless();
INSERT INTO t VALUES (20); SELECT count(*) FROM t;
---
CREATE FUNCTION
CREATE TRIGGER
INSERT 0 1
count
25
SELECT 1
