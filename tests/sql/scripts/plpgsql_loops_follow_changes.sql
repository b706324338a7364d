# A loop that has run for a while has its expressions inlined.  They still follow the search path and the catalogue.
CREATE SCHEMA one; CREATE SCHEMA two;
CREATE FUNCTION one.step(n int) RETURNS int IMMUTABLE RETURN n + 1;
CREATE FUNCTION two.step(n int) RETURNS int IMMUTABLE RETURN n + 1000;
DO $$ DECLARE n int := 0; BEGIN
    SET LOCAL search_path = one;
    FOR i IN 1..900 LOOP
        IF i = 801 THEN PERFORM set_config('search_path', 'two', true); END IF;
        IF i = 899 THEN CREATE OR REPLACE FUNCTION two.step(n int) RETURNS int IMMUTABLE RETURN n + 1000000; END IF;
        n := step(n);
    END LOOP;
    RAISE NOTICE '%', n;
END $$;
---
CREATE SCHEMA
CREATE SCHEMA
CREATE FUNCTION
CREATE FUNCTION
notice: 00000 2098800
DO

# A branch that no turn reaches is never bound.  One that a late turn reaches fails there.
DO $$ DECLARE n int := 0; place text; BEGIN
    FOR i IN 1..900 LOOP
        IF i < 0 THEN n := missing(n); ELSIF i = 900 THEN n := absent(n); END IF;
        n := n + 1;
    END LOOP;
EXCEPTION WHEN undefined_function THEN
    GET STACKED DIAGNOSTICS place = pg_exception_context;
    RAISE NOTICE '% after %: %', sqlerrm, n, place;
END $$;
---
notice: 00000 function absent(integer) does not exist after 899: PL/pgSQL function inline_code_block line 3 at assignment
DO

# A record changes its type.
DO $$ DECLARE r record; half text; BEGIN
    SELECT 7 AS a, 0 AS b INTO r;
    FOR i IN 1..900 LOOP
        IF i = 900 THEN RAISE NOTICE '%', half; SELECT 0 AS b, 7.0::float8 AS a INTO r; END IF;
        half := r.a / 2;
    END LOOP;
    RAISE NOTICE '%', half;
END $$;
---
notice: 00000 3
notice: 00000 3.5
DO

# Inlined assignments check ranges, lengths and domains, and errors have their lines.
CREATE DOMAIN present AS int NOT NULL CHECK (VALUE < 2000);
DO $$ DECLARE small smallint; word varchar(3); p present := 0; place text; BEGIN
    FOR kind IN 1..4 LOOP
        BEGIN
            FOR i IN 1..1000 LOOP
                small := i * CASE kind WHEN 1 THEN 33 ELSE 1 END;
                word := CASE kind WHEN 2 THEN i END;
                p := CASE kind WHEN 3 THEN nullif(i, 999) ELSE 2 * i END;
            END LOOP;
        EXCEPTION WHEN OTHERS THEN
            GET STACKED DIAGNOSTICS place = pg_exception_context;
            RAISE NOTICE '% % %: %, %', small, word, p, sqlstate, place;
        END;
    END LOOP;
END $$;
---
CREATE DOMAIN
notice: 00000 32736 <NULL> 1984: 22003, PL/pgSQL function inline_code_block line 5 at assignment
notice: 00000 1000 999 1998: 22001, PL/pgSQL function inline_code_block line 6 at assignment
notice: 00000 999 <NULL> 998: 23502, PL/pgSQL function inline_code_block line 7 at assignment
notice: 00000 1000 <NULL> 1998: 23514, PL/pgSQL function inline_code_block line 7 at assignment
DO

# After a COMMIT, now() is that of the next transaction.
DO $$ DECLARE seen timestamptz; BEGIN
    FOR i IN 1..900 LOOP
        IF i = 900 THEN PERFORM pg_sleep(0.002); COMMIT; END IF;
        seen := now();
    END LOOP;
    RAISE NOTICE '%', seen = (SELECT now());
END $$;
---
notice: 00000 t
DO

# A function of an index has as many steps in its first call as in later ones.
CREATE FUNCTION turns(n int) RETURNS int LANGUAGE plpgsql IMMUTABLE AS $$
    DECLARE s int := 0; BEGIN WHILE s < n LOOP s := s + 1; END LOOP; RETURN s; END $$;
CREATE TABLE t (n int); CREATE INDEX ON t (turns(n));
INSERT INTO t VALUES (10000), (10000);
---
CREATE FUNCTION
CREATE TABLE
CREATE INDEX
INSERT 0 2

INSERT INTO t VALUES (10001);
---
54000 a function in a constraint, a generated column or an index may take at most 10000 steps
hint: Use a trigger.
