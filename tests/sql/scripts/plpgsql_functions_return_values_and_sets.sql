CREATE TABLE stock (id int PRIMARY KEY, name text, amount int);
---
CREATE TABLE

INSERT INTO stock VALUES (1, 'bolt', 5), (2, 'nut', 0);
---
INSERT 0 2

# Arguments have names and numbers, and are variables.  The result is converted like an assignment.
CREATE FUNCTION factorial_of(n int) RETURNS numeric LANGUAGE plpgsql AS $$
BEGIN
  IF $1 < 2 THEN RETURN '1'; END IF;
  n := factorial_of.n - 1;
  RETURN (n + 1) * factorial_of(n);
END $$;
---
CREATE FUNCTION

SELECT factorial_of(22);
---
factorial_of
1124000727777607680000
SELECT 1

CREATE FUNCTION forgets() RETURNS int LANGUAGE plpgsql AS $$ BEGIN END $$;
---
CREATE FUNCTION

SELECT forgets();
---
2F005 control reached end of function without RETURN

CREATE FUNCTION halves(total int, OUT low int, OUT high int) LANGUAGE plpgsql AS $$ BEGIN low := total / 2; high := total - low; END $$;
---
CREATE FUNCTION

SELECT *, halves(3) FROM halves(7);
---
low | high | halves
3 | 4 | (1,2)
SELECT 1

CREATE FUNCTION last_of(items anyarray) RETURNS anyelement LANGUAGE plpgsql AS $$
DECLARE result ALIAS FOR $0; copy result%TYPE;
BEGIN FOREACH copy IN ARRAY items LOOP result := copy; END LOOP; RETURN result; END $$;
---
CREATE FUNCTION

SELECT last_of(ARRAY[1, 2]), last_of(ARRAY['a', 'b']);
---
last_of | last_of
2 | b
SELECT 1

CREATE FUNCTION a_record() RETURNS record LANGUAGE plpgsql AS $$ BEGIN RETURN (1, 'x'::text); END $$;
---
CREATE FUNCTION

SELECT a_record(), b FROM a_record() AS r(a int, b text);
---
a_record | b
(1,x) | x
SELECT 1

DO $$ DECLARE r record := a_record(); BEGIN RAISE NOTICE '%', r.f2; END $$;
---
notice: 00000 x
DO

# Sets.
CREATE FUNCTION all_stock() RETURNS SETOF stock LANGUAGE plpgsql AS $$
DECLARE extra stock := (0, 'air', NULL);
BEGIN
  RETURN NEXT extra;
  RETURN QUERY SELECT * FROM stock WHERE amount > 0;
  RETURN QUERY EXECUTE 'SELECT * FROM stock WHERE id = $1' USING 9;
  IF NOT found THEN RETURN; END IF;
  RETURN NEXT extra;
END $$;
---
CREATE FUNCTION

SELECT * FROM all_stock();
---
id | name | amount
0 | air | NULL
1 | bolt | 5
SELECT 2

CREATE FUNCTION squares(last int) RETURNS TABLE (n int, square bigint) LANGUAGE plpgsql AS $$
BEGIN FOR i IN 1..last LOOP n := i; square := i * i; RETURN NEXT; END LOOP; IF last = 1 THEN RETURN QUERY SELECT 1, 2; END IF; END $$;
---
CREATE FUNCTION

SELECT * FROM squares(2);
---
n | square
1 | 1
2 | 4
SELECT 2

SELECT * FROM squares(1);
---
42804 structure of query does not match function result type
detail: Returned type integer does not match expected type bigint in column 2.

CREATE FUNCTION wrong() RETURNS SETOF int LANGUAGE plpgsql AS $$ BEGIN RETURN 1; END $$;
---
42804 RETURN cannot have a parameter in function returning set
hint: Use RETURN NEXT or RETURN QUERY.

CREATE FUNCTION wrong() RETURNS int LANGUAGE plpgsql AS $$ BEGIN RETURN NEXT 1; END $$;
---
42804 cannot use RETURN NEXT in a non-SETOF function

# The types of variables follow schema changes.
CREATE FUNCTION describe() RETURNS text LANGUAGE plpgsql AS $$
DECLARE whole stock%ROWTYPE; part stock.amount%TYPE := 1.5;
BEGIN SELECT * INTO whole FROM stock WHERE id = 1; RETURN whole || ' ' || part; END $$;
---
CREATE FUNCTION

SELECT describe();
---
describe
(1,bolt,5) 2
SELECT 1

ALTER TABLE stock ADD COLUMN note text DEFAULT 'new';
---
ALTER TABLE

SELECT describe();
---
describe
(1,bolt,5,new) 2
SELECT 1

# Here PostgreSQL keeps the old type until the session ends.
ALTER TABLE stock ALTER COLUMN amount TYPE numeric;
---
ALTER TABLE

SELECT describe();
---
describe
(1,bolt,5,new) 1.5
SELECT 1

# Variables and results keep the constraints of their domains.  A context has the schema if the search path lacks it.
CREATE SCHEMA far;
CREATE DOMAIN positive AS int NOT NULL CHECK (VALUE > 0);
CREATE FUNCTION far."Less"(n positive) RETURNS SETOF positive LANGUAGE plpgsql AS $$ BEGIN n := n - 1; RETURN NEXT n - 1; END $$;
---
CREATE SCHEMA
CREATE DOMAIN
CREATE FUNCTION

SELECT far."Less"(3);
---
Less
1
SELECT 1

SELECT far."Less"(2);
---
23514 value for domain positive violates check constraint "positive_check"

DO $$ DECLARE stack text; BEGIN PERFORM far."Less"(1);
EXCEPTION WHEN check_violation THEN GET STACKED DIAGNOSTICS stack = PG_EXCEPTION_CONTEXT; RAISE NOTICE '%', stack; END $$;
---
notice: 00000 PL/pgSQL function far."Less"(positive) line 1 at assignment
SQL statement "SELECT far."Less"(1)"
PL/pgSQL function inline_code_block line 1 at PERFORM
DO

DO $$ DECLARE n positive; BEGIN END $$;
---
23502 domain positive does not allow null values

# Any text type fits a column of another.
CREATE FUNCTION codes() RETURNS SETOF varchar LANGUAGE plpgsql AS $$ BEGIN RETURN QUERY SELECT lag('a'::varchar, 0) OVER (); END $$;
SELECT codes();
---
CREATE FUNCTION
codes
a
SELECT 1

# Procedures assign their outputs to the caller's variables.
CREATE PROCEDURE swap(INOUT a int, step int, INOUT b int) LANGUAGE plpgsql AS $$ BEGIN SELECT b + step, a INTO a, b; END $$;
---
CREATE PROCEDURE

DO $$ DECLARE x int := 1; y int := 2; BEGIN CALL swap(x, b => y, step => 10); RAISE NOTICE '% %', x, y; END $$;
---
notice: 00000 12 1
DO

DO $$ DECLARE x int; BEGIN CALL swap(x, 1, 2); END $$;
---
42601 procedure parameter "b" is an output parameter but corresponding argument is not writable

# A client fetches from the cursor that a function opens.
CREATE FUNCTION names(c refcursor) RETURNS refcursor LANGUAGE plpgsql AS $$
BEGIN OPEN c FOR SELECT name FROM stock ORDER BY id; RETURN c; END $$;
---
CREATE FUNCTION

BEGIN;
---
BEGIN

SELECT names('mine');
---
names
mine
SELECT 1

FETCH ALL FROM mine;
---
name
bolt
nut
FETCH 2

COMMIT;
---
COMMIT

# Contexts name each call.
CREATE FUNCTION whereabouts(int) RETURNS text LANGUAGE plpgsql AS $$
DECLARE stack text;
BEGIN
  GET DIAGNOSTICS stack = PG_CONTEXT;
  RAISE NOTICE '%', stack;
  RETURN 1 / $1;
END $$;
---
CREATE FUNCTION

DO $$ DECLARE stack text; BEGIN
  PERFORM whereabouts(0);
EXCEPTION WHEN data_exception THEN GET STACKED DIAGNOSTICS stack = PG_EXCEPTION_CONTEXT; RAISE NOTICE '% in %', SQLERRM, stack;
END $$;
---
notice: 00000 PL/pgSQL function whereabouts(integer) line 4 at GET DIAGNOSTICS
SQL statement "SELECT whereabouts(0)"
PL/pgSQL function inline_code_block line 2 at PERFORM
notice: 00000 division by zero in PL/pgSQL function whereabouts(integer) line 6 at RETURN
SQL statement "SELECT whereabouts(0)"
PL/pgSQL function inline_code_block line 2 at PERFORM
DO

# Trigger functions.  The first subscript of TG_ARGV is 0.
CREATE FUNCTION noting() RETURNS trigger LANGUAGE plpgsql AS $$
BEGIN
  RAISE NOTICE '% % % % %.% % % %', TG_NAME, TG_WHEN, TG_LEVEL, TG_OP, TG_TABLE_SCHEMA, TG_TABLE_NAME, TG_RELID::regclass, OLD, NEW;
  FOR i IN array_lower(TG_ARGV, 1)..TG_NARGS - 1 LOOP NEW.note := NEW.note || i || TG_ARGV[i]; END LOOP;
  RETURN NEW;
END $$;
---
CREATE FUNCTION

CREATE TRIGGER notes BEFORE UPDATE ON stock FOR EACH ROW EXECUTE FUNCTION noting('a', 'b');
---
CREATE TRIGGER

UPDATE stock SET amount = 6 WHERE id = 1 RETURNING note;
---
note
new0a1b
notice: 00000 notes BEFORE ROW UPDATE public.stock stock (1,bolt,5,new) (1,bolt,6,new)
UPDATE 1

SELECT noting();
---
0A000 trigger functions can only be called as triggers
