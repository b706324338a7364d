# Procedures give their outputs as a row.
CREATE TABLE log (id serial PRIMARY KEY, what text);
CREATE PROCEDURE twice(a int, INOUT b int, OUT c text, d int DEFAULT 1) LANGUAGE plpgsql AS $$ BEGIN b := 2 * a + b; c := 'd' || d; END $$;
CALL twice(1, 10, NULL);
CALL twice(b => 1, a => length('abc'), c => NULL, d => 7);
---
CREATE TABLE
CREATE PROCEDURE
b | c
12 | d1
CALL
b | c
7 | d7
CALL

CALL twice((SELECT 1), 1, NULL);
---
0A000 cannot use a sub-query in CALL arguments

SELECT twice(1, 1);
---
42883 function twice(integer, integer) does not exist
hint: No function matches the given name and argument types. You might need to add explicit type casts.

CALL lower('a');
---
42883 procedure lower(unknown) does not exist
hint: No procedure matches the given name and argument types. You might need to add explicit type casts.

# A function that writes restarts its statement in a block, with the same values of sequences.
CREATE FUNCTION note(what text) RETURNS int LANGUAGE plpgsql AS $$
DECLARE n int; BEGIN INSERT INTO log (what) VALUES (what) RETURNING id INTO n; RETURN n; END $$;
INSERT INTO log (what) VALUES ('outer ' || note('inner'));
SELECT * FROM log ORDER BY id;
---
CREATE FUNCTION
INSERT 0 1
id | what
1 | inner
2 | outer 1
SELECT 2

# A failed statement loses the writes of its functions.
SELECT note('lost') / 0;
---
22012 division by zero

# A procedure keeps what it has committed.
CREATE PROCEDURE batches(n int) LANGUAGE plpgsql AS $$ DECLARE r record; BEGIN
  FOR r IN SELECT i FROM generate_series(1, n) i LOOP
    INSERT INTO log (what) VALUES ('batch ' || r.i);
    IF r.i = 4 THEN RAISE 'batch 4 fails'; ELSIF r.i = 2 THEN ROLLBACK; ELSE COMMIT; END IF;
  END LOOP;
END $$;
DO $$ BEGIN DELETE FROM log; CREATE TABLE made (a int); CALL batches(1); INSERT INTO made VALUES (1); CALL batches(4); END $$;
---
P0001 batch 4 fails

SELECT what FROM log ORDER BY id;
SELECT * FROM made;
---
what
batch 1
batch 1
batch 3
SELECT 3
a
1
SELECT 1

# Only procedures that the client has called outside a block can end a transaction.
BEGIN;
CALL batches(1);
---
2D000 invalid transaction termination

ROLLBACK;
CREATE FUNCTION commits() RETURNS void LANGUAGE plpgsql AS $$ BEGIN CALL batches(1); END $$;
SELECT commits();
---
2D000 invalid transaction termination

DO $$ BEGIN COMMIT; EXCEPTION WHEN division_by_zero THEN NULL; END $$;
---
2D000 cannot commit while a subtransaction is active

# A handler undoes rows, tables and settings.
DO $$ BEGIN
  BEGIN CREATE TABLE undone (a int); INSERT INTO log (what) VALUES ('undone'); SET timezone = 'Asia/Tokyo'; PERFORM 1 / 0;
  EXCEPTION WHEN division_by_zero THEN RAISE NOTICE '% % %', to_regclass('undone'), current_setting('timezone'), (SELECT count(*) FROM log);
  END;
END $$;
---
notice: 00000 <NULL> UTC 3
DO

# A running statement keeps the structure of its tables.
CREATE FUNCTION indexes() RETURNS text LANGUAGE plpgsql AS $$ BEGIN CREATE INDEX ON log (what); RETURN 'x'; END $$;
INSERT INTO log (what) VALUES (indexes());
---
55006 cannot CREATE INDEX "log" because it is being used by active queries in this session

DO $$ BEGIN CREATE DATABASE other; END $$;
---
25001 CREATE DATABASE cannot be executed from a function

# Functions write only where their callers could.
BEGIN READ ONLY;
SELECT note('read only');
---
25006 cannot execute INSERT in a read-only transaction

ROLLBACK;
CREATE FUNCTION calm() RETURNS void LANGUAGE plpgsql STABLE AS $$ BEGIN DELETE FROM log; END $$;
SELECT calm();
---
0A000 DELETE is not allowed in a non-volatile function

# Calls nest deeply, but not without end.
CREATE FUNCTION depth(n int) RETURNS int LANGUAGE plpgsql AS $$ BEGIN IF n = 0 THEN RETURN 0; END IF; RETURN 1 + depth(n - 1); END $$;
SELECT depth(200);
---
CREATE FUNCTION
depth
200
SELECT 1

SELECT depth(-1);
---
54001 stack depth limit exceeded
hint: At most 500 calls of functions can be nested.

# SECURITY DEFINER and SET last as long as the call; a plain SET within it lasts longer.
CREATE ROLE ann LOGIN;
CREATE FUNCTION as_owner(code text) RETURNS text LANGUAGE plpgsql SECURITY DEFINER SET timezone = 'Asia/Tokyo' AS $$ BEGIN
  EXECUTE code; RETURN concat_ws(' ', current_user, session_user, current_setting('timezone'), (SELECT count(*) FROM log));
END $$;
---
warning: 00000 this is the first role: from now on, users without a role cannot connect or run statements. Create one for each
CREATE ROLE
CREATE FUNCTION

-- session ann
SELECT current_user, as_owner('SET application_name = kept'), current_setting('timezone');
SELECT current_user, current_setting('timezone'), current_setting('application_name');
---
current_user | as_owner | current_setting
ann | root ann Asia/Tokyo 3 | UTC
SELECT 1
current_user | current_setting | current_setting
ann | UTC | kept
SELECT 1

-- session ann
SELECT as_owner('SET ROLE ann');
---
42501 cannot set parameter "role" within security-definer function

-- session ann
SELECT note('denied');
---
42501 permission denied for sequence log_id_seq

# SET TRANSACTION directly after COMMIT holds for one transaction.
DO $$ BEGIN
  COMMIT;
  SET TRANSACTION ISOLATION LEVEL REPEATABLE READ, READ ONLY;
  RAISE NOTICE '% %', current_setting('transaction_isolation'), current_setting('transaction_read_only');
  COMMIT;
  RAISE NOTICE '%', current_setting('transaction_read_only');
END $$;
---
notice: 00000 repeatable read on
notice: 00000 off
DO
