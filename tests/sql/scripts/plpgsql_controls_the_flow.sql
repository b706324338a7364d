# Blocks, labels and declarations.
DO $$ <<o>> DECLARE x int := 1; y CONSTANT text NOT NULL DEFAULT 'y' || x; z ALIAS FOR x; BEGIN
  DECLARE x numeric(4,1) = x + 0.26; w x%TYPE := 7; BEGIN z := z + 10; RAISE NOTICE '% % % % 100%%', x, o.x, y, w; END;
  <<b>> BEGIN EXIT b; RAISE 'not here'; END b;
END $$;
---
notice: 00000 1.3 11 y1 7.0 100%
DO

DO $$ DECLARE x CONSTANT int := 1; BEGIN x := 2; END $$;
---
22005 variable "x" is declared CONSTANT

DO $$ DECLARE x int NOT NULL := 1; BEGIN x := NULL; END $$;
---
22004 null value cannot be assigned to variable "x" declared NOT NULL

DO $$ DECLARE x int; x text; BEGIN END $$;
---
42601 duplicate declaration at or near "x"

DO $$ BEGIN y := 1; END $$;
---
42601 "y" is not a known variable

DO $$ BEGIN IF false THEN SELEC 1; END IF; END $$;
---
42601 syntax error at or near "SELEC"
hint: did you mean SELECT?

DO $$ <<a>> BEGIN END b $$;
---
42601 end label "b" differs from block's label "a"

DO $$ DECLARE x nothing; BEGIN END $$;
---
42704 type "nothing" does not exist

# An assignment casts, or else converts through text.
DO $$ DECLARE i int; t varchar(5); b bool; d date; BEGIN
  i := 2.6; t := true; b := 1; d := '2024-02-' || 29; RAISE NOTICE '% % % % %', i, t, b, d, NULL;
END $$;
---
notice: 00000 3 true t 2024-02-29 <NULL>
DO

DO $$ DECLARE t varchar(2); BEGIN t := 'abc'; END $$;
---
22001 value too long for type character varying(2)

DO $$ DECLARE a int[]; j jsonb := '{"a": {}}'; BEGIN
  a[1] := 5; a[3] := a[1] + 1; a[4:5] := ARRAY[8, 9]; j['a']['b'] := '[1]'; RAISE NOTICE '% %', a, j;
END $$;
---
notice: 00000 {5,NULL,6,8,9} {"a": {"b": [1]}}
DO

# IF and CASE.
DO $$ BEGIN FOR i IN 1..4 LOOP
  IF i = 1 THEN RAISE NOTICE 'one'; ELSIF NULL THEN RAISE 'null'; ELSE
    CASE i * 2 WHEN 2, 4 THEN RAISE NOTICE 'small'; ELSE CASE WHEN i > 3 THEN RAISE NOTICE 'last'; ELSE NULL; END CASE; END CASE;
  END IF;
END LOOP; END $$;
---
notice: 00000 one
notice: 00000 small
notice: 00000 last
DO

DO $$ BEGIN CASE 'a' WHEN 'b' THEN NULL; END CASE; END $$;
---
20000 case not found
hint: CASE statement is missing ELSE part.

# Loops.
DO $$ DECLARE n int := 0; seen text := ''; item int; whole int[]; BEGIN
  <<rows>> FOR i IN REVERSE 9..1 BY 3 LOOP
    FOR j IN 1..3 LOOP CONTINUE rows WHEN j = 3; EXIT rows WHEN i = 3; seen := seen || i || j || ' '; END LOOP;
  END LOOP;
  WHILE n < 5 LOOP n := n + 2; END LOOP;
  LOOP n := n * 2; EXIT WHEN n > 20; END LOOP;
  FOREACH item IN ARRAY ARRAY[1, NULL, 3] LOOP n := n + coalesce(item, 100); END LOOP;
  FOREACH whole SLICE 1 IN ARRAY ARRAY[1, 2] LOOP NULL; END LOOP;
  FOR i IN 1..0 LOOP NULL; END LOOP;
  RAISE NOTICE '%| % % %', seen, n, whole, found;
END $$;
---
notice: 00000 91 92 61 62 | 128 {1,2} f
DO

DO $$ BEGIN FOR i IN 1..2 BY 0 LOOP END LOOP; END $$;
---
22023 BY value of FOR loop must be greater than zero

DO $$ DECLARE x int; BEGIN FOREACH x IN ARRAY 1 LOOP END LOOP; END $$;
---
42804 FOREACH expression must yield an array, not type integer

DO $$ BEGIN CONTINUE; END $$;
---
42601 CONTINUE cannot be used outside a loop

# Statements in SQL.
CREATE TABLE item (id int PRIMARY KEY, name text NOT NULL, price numeric(6,2));
---
CREATE TABLE

DO $$ DECLARE r record; one item%ROWTYPE; n bigint; p item.price%TYPE; t text; BEGIN
  INSERT INTO item VALUES (1, 'a', 1), (2, 'b', 2.5), (3, 'c', NULL);
  GET DIAGNOSTICS n = ROW_COUNT;
  SELECT * INTO one FROM item WHERE id = 2;
  one.id := 4; one.price := one.price / 3;
  INSERT INTO item VALUES (one.*) RETURNING price, name INTO p, t;
  RAISE NOTICE '% % % %', n, one, p, t;
  SELECT name INTO t FROM item WHERE id = 9;
  RAISE NOTICE '% %', t, found;
  PERFORM FROM item WHERE id > n;
  RAISE NOTICE '%', found;
  FOR r IN SELECT id, upper(name) AS big FROM item WHERE id < 3 ORDER BY id LOOP
    UPDATE item SET name = r.big WHERE id = r.id;
  END LOOP;
  FOR n, t IN EXECUTE format('SELECT id, name FROM %I WHERE id <= $1 ORDER BY 1', 'item') USING r.id LOOP
    RAISE NOTICE '% %', n, t;
  END LOOP;
  EXECUTE 'SELECT $2 + count(*) FROM item WHERE name <> $1' INTO STRICT n USING 'c', 10;
  RAISE NOTICE '% %', n, (SELECT max(id) FROM item);
END $$;
---
notice: 00000 3 (4,b,0.83) 0.83 b
notice: 00000 <NULL> f
notice: 00000 t
notice: 00000 1 A
notice: 00000 2 B
notice: 00000 13 4
DO

DO $$ DECLARE x int; BEGIN SELECT id INTO STRICT x FROM item; END $$;
---
P0003 query returned more than one row
hint: Make sure the query returns a single row, or use LIMIT 1.

DO $$ #print_strict_params on
DECLARE x int := 77; BEGIN SELECT id INTO STRICT x FROM item WHERE id = x; END $$;
---
P0002 query returned no rows
detail: parameters: x = '77'

DO $$ DECLARE x int; BEGIN UPDATE item SET price = 0 RETURNING id INTO x; END $$;
---
P0003 query returned more than one row
hint: Make sure the query returns a single row, or use LIMIT 1.

DO $$ BEGIN SELECT 1; END $$;
---
42601 query has no destination for result data
hint: If you want to discard the results of a SELECT, use PERFORM instead.

DO $$ DECLARE r record; BEGIN RAISE NOTICE '%', r.a; END $$;
---
55000 record "r" is not assigned yet
detail: The tuple structure of a not-yet-assigned record is indeterminate.

DO $$ DECLARE r item; BEGIN r.nothing := 1; END $$;
---
42703 record "r" has no field "nothing"

DO $$ DECLARE x int; BEGIN x := id FROM item; END $$;
---
21000 query returned more than one row

DO $$ BEGIN EXECUTE NULL; END $$;
---
22004 query string argument of EXECUTE is null

DO $$ DECLARE id int := 2; BEGIN PERFORM id FROM item; END $$;
---
42702 column reference "id" is ambiguous
detail: It could refer to either a PL/pgSQL variable or a table column.

DO $$ #variable_conflict use_variable
DECLARE id int := 2; BEGIN RAISE NOTICE '%', (SELECT name FROM item WHERE item.id = id); END $$;
---
notice: 00000 B
DO

DO $$ DECLARE n int := 1; c regclass := 'it' || 'em'; o oid := 'item'::regclass; r record; BEGIN
  CREATE TEMPORARY TABLE sums AS SELECT sum(id) OVER (ORDER BY id ROWS n PRECEDING) FROM item;
  RAISE NOTICE '% % %', found, (SELECT max(sum) FROM sums), c;
  SELECT c INTO r; RAISE NOTICE '% %', r, (SELECT relname FROM pg_class WHERE oid = o AND oid = r.c);
END $$;
---
notice: 00000 f 7 item
notice: 00000 (item) item
DO

DO $$ DECLARE a varchar(2)[]; BEGIN a := '{abc}'::text; END $$;
---
22001 value too long for type character varying(2)

# A handler undoes the writes of its block, but not the assignments.
DO $$ DECLARE n int := 0; c text; d text; t text; x text; BEGIN
  BEGIN
    INSERT INTO item VALUES (5, 'e'); n := 1;
    INSERT INTO item VALUES (1, 'again');
  EXCEPTION WHEN division_by_zero THEN RAISE 'not here';
  WHEN SQLSTATE '22000' OR integrity_constraint_violation THEN
    GET STACKED DIAGNOSTICS c = CONSTRAINT_NAME, t = TABLE_NAME, d = SCHEMA_NAME, x = PG_EXCEPTION_CONTEXT;
    RAISE NOTICE '% % %.% % % %', SQLSTATE, c, d, t, n, (SELECT count(*) FROM item), x;
  END;
END $$;
---
notice: 00000 23505 item_pkey public.item 1 4 SQL statement "INSERT INTO item VALUES (1, 'again')"
PL/pgSQL function inline_code_block line 4 at SQL statement
DO

DO $$ BEGIN
  BEGIN RAISE unique_violation USING MESSAGE = 'inner ' || 1, HINT = 'a hint'; EXCEPTION WHEN OTHERS THEN
    BEGIN PERFORM 1 / 0; EXCEPTION WHEN OTHERS THEN NULL; END;
    RAISE;
  END;
END $$;
---
23505 inner 1
hint: a hint

DO $$ BEGIN RAISE WARNING 'w' USING DETAIL = 'd'; RAISE INFO 'i'; RAISE DEBUG 'hidden'; RAISE NOTICE SQLSTATE '22012'; END $$;
---
warning: 01000 w
info: 00000 i
notice: 22012 22012
DO

DO $$ BEGIN RAISE USING ERRCODE = 'AB123'; END $$;
---
AB123 AB123

DO $$ BEGIN RAISE 'a' USING MESSAGE = 'b'; END $$;
---
42601 RAISE option already specified: MESSAGE

DO $$ BEGIN RAISE '% %', 1; END $$;
---
42601 too few parameters specified for RAISE

DO $$ BEGIN RAISE; END $$;
---
0Z002 RAISE without parameters cannot be used outside an exception handler

DO $$ BEGIN NULL; EXCEPTION WHEN bad_luck THEN NULL; END $$;
---
42704 unrecognized exception condition "bad_luck"

DO $$ BEGIN ASSERT 1 > 2, 'wrong ' || 1; EXCEPTION WHEN OTHERS THEN NULL; END $$;
---
P0004 wrong 1

SET plpgsql.check_asserts = off;
---
SET

SET plpgsql.extra_warnings = 'all';
---
SET

DO $$ DECLARE x int; BEGIN ASSERT false; SELECT 1, 2 INTO x FROM item; END $$;
---
warning: P0003 query returned more than one row
warning: 42804 number of source and target fields in assignment does not match
DO

RESET plpgsql.extra_warnings;
---
RESET

# Cursors.
DO $$ DECLARE
  c SCROLL CURSOR (low int, high int) FOR SELECT id, name FROM item WHERE id BETWEEN low AND high ORDER BY id;
  other refcursor; r record; n int;
BEGIN
  FOR each IN c(high := 2, low := 1) LOOP RAISE NOTICE '%', each.name; END LOOP;
  OPEN c(1, 4); MOVE FORWARD 2 IN c; FETCH c INTO r; RAISE NOTICE '%', r;
  FETCH LAST FROM c INTO r; FETCH RELATIVE -3 FROM c INTO n; RAISE NOTICE '% %', r, n;
  FETCH PRIOR FROM c INTO r; RAISE NOTICE '% %', r, found;
  CLOSE c;
  OPEN other FOR EXECUTE 'SELECT $1' USING 5; FETCH other INTO n; CLOSE other; RAISE NOTICE '%', n;
END $$;
---
notice: 00000 A
notice: 00000 B
notice: 00000 (3,c)
notice: 00000 (4,b) 1
notice: 00000 (,) f
notice: 00000 5
DO

DO $$ DECLARE c refcursor; BEGIN CLOSE c; END $$;
---
22004 cursor variable "c" is null

DO $$ DECLARE c CURSOR FOR SELECT 1; BEGIN OPEN c; OPEN c; END $$;
---
42P03 cursor "c" already in use

DO $$ DECLARE c CURSOR (a int) FOR SELECT a; BEGIN OPEN c; END $$;
---
42601 cursor "c" has arguments

# COMMIT and ROLLBACK, also in a loop over a query.
DO $$ DECLARE r record; BEGIN
  FOR r IN SELECT id FROM item ORDER BY id LOOP
    UPDATE item SET price = 9 WHERE id = r.id;
    IF r.id % 2 = 0 THEN COMMIT; ELSE ROLLBACK AND CHAIN; END IF;
  END LOOP;
END $$;
---
DO

DO $$ DECLARE c CURSOR FOR SELECT id FROM item WHERE id < 4 ORDER BY id; BEGIN
  FOR r IN c LOOP RAISE NOTICE '%', r.id; IF r.id = 1 THEN ROLLBACK; ELSE COMMIT; END IF; END LOOP;
END $$;
---
notice: 00000 1
notice: 00000 2
notice: 00000 3
DO

SELECT id, price FROM item ORDER BY id;
---
id | price
1 | 1.00
2 | 9.00
3 | NULL
4 | 9.00
SELECT 4

DO $$ BEGIN COMMIT; EXCEPTION WHEN division_by_zero THEN NULL; END $$;
---
2D000 cannot commit while a subtransaction is active
