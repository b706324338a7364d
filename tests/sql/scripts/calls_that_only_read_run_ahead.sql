# The calls for several rows share their reads.  Nothing shows it: results, notices, writes and errors come in the order of the rows.
CREATE TABLE t (id int PRIMARY KEY, kind int); CREATE INDEX ON t (kind); CREATE TABLE log (id int PRIMARY KEY);
INSERT INTO t SELECT g, g % 3 FROM generate_series(1, 150) g;
CREATE FUNCTION total(k int) RETURNS bigint LANGUAGE sql AS 'SELECT sum(id) FROM t WHERE kind = k % 3 AND id <= k';
CREATE FUNCTION chain(n int) RETURNS text LANGUAGE plpgsql STABLE AS $$ DECLARE r record; s text := ''; place text; BEGIN
    FOR r IN SELECT id FROM t WHERE id BETWEEN n AND n + n % 3 LOOP s := s || (SELECT 60 / (id - 9) FROM t WHERE id = r.id); END LOOP;
    GET DIAGNOSTICS place = pg_context;
    RETURN s || ' ' || place; END $$;
SELECT sum(total(id)), count(*) FILTER (WHERE total(id) > 1000) FROM t;
---
CREATE TABLE
CREATE INDEX
CREATE TABLE
INSERT 0 150
CREATE FUNCTION
CREATE FUNCTION
sum | count
195075 | 75
SELECT 1

SELECT id, chain(id) FROM t WHERE id < 5 ORDER BY id;
---
id | chain
1 | -7-8 PL/pgSQL function chain(integer) line 3 at GET DIAGNOSTICS
2 | -8-10-12 PL/pgSQL function chain(integer) line 3 at GET DIAGNOSTICS
3 | -10 PL/pgSQL function chain(integer) line 3 at GET DIAGNOSTICS
4 | -12-15 PL/pgSQL function chain(integer) line 3 at GET DIAGNOSTICS
SELECT 4

# The call for 9 fails in its first query, and that for 8 in its second.  A LIMIT that is reached before hides both.
SELECT id FROM t WHERE chain(id) LIKE '-2%' ORDER BY id LIMIT 1;
---
id
6
SELECT 1

CREATE FUNCTION fails(n int) RETURNS int LANGUAGE plpgsql AS $$ BEGIN
    IF n = 3 THEN PERFORM FROM t WHERE id = n; END IF;
    IF n >= 3 THEN RAISE 'row %', n; END IF;
    RETURN n; END $$;
SELECT fails(id) FROM t ORDER BY id;
---
P0001 row 3

SELECT count(chain(id)) FROM t;
---
22012 division by zero

# A later row sends notices, catches an error, or writes.
CREATE FUNCTION mixed(n int, what text) RETURNS bigint LANGUAGE plpgsql AS $$ DECLARE seen bigint; BEGIN
    IF n = 2 THEN PERFORM FROM t WHERE id = n; END IF;
    IF what = 'notice' AND n > 1 THEN RAISE NOTICE '%', n; END IF;
    IF what = 'write' AND n % 2 = 0 THEN INSERT INTO log VALUES (n); END IF;
    IF what = 'catch' AND n > 1 THEN BEGIN SELECT 1 / (id - 3) INTO seen FROM t WHERE id = n; EXCEPTION WHEN OTHERS THEN RETURN -1; END; END IF;
    SELECT count(*) INTO seen FROM log WHERE id BETWEEN 0 AND 9;
    RETURN seen; END $$;
SELECT id, mixed(id, 'notice') FROM t WHERE id < 5 ORDER BY id;
SELECT id, mixed(id, 'catch') FROM t WHERE id < 5 ORDER BY id;
SELECT id, mixed(id, 'write') FROM t WHERE id < 6 ORDER BY id;
---
CREATE FUNCTION
id | mixed
1 | 0
2 | 0
3 | 0
4 | 0
notice: 00000 2
notice: 00000 3
notice: 00000 4
SELECT 4
id | mixed
1 | 0
2 | 0
3 | -1
4 | 0
SELECT 4
id | mixed
1 | 0
2 | 1
3 | 1
4 | 2
5 | 2
SELECT 5

# The calls of the condition see what those of the result have written, or set, for earlier rows.
BEGIN; DELETE FROM log; SET LOCAL app.n = 0;
CREATE FUNCTION is_below(n int) RETURNS bool LANGUAGE sql AS $$SELECT n < 4 + current_setting('app.n')::int FROM t WHERE id = n$$;
SELECT id, mixed(2 * id, 'write') FROM t WHERE id < 6 AND mixed(id, '') < 2;
SELECT id, set_config('app.n', '2', true) FROM t WHERE id < 9 AND is_below(id);
ROLLBACK;
---
BEGIN
DELETE 2
SET
CREATE FUNCTION
id | mixed
1 | 1
2 | 2
SELECT 2
id | set_config
1 | 2
2 | 2
3 | 2
4 | 2
5 | 2
SELECT 5
ROLLBACK

# Under READ COMMITTED, and at each depth of calls.
SET isolation_mode = postgres;
CREATE FUNCTION deep(n int) RETURNS numeric LANGUAGE plpgsql AS $$ BEGIN
    RETURN (SELECT sum(total(id)) FROM t WHERE id < 5) + CASE WHEN n > 0 THEN deep(n - 1) ELSE 0 END; END $$;
SELECT deep(7), (SELECT sum(total(id)) FROM t);
---
SET
CREATE FUNCTION
deep | sum
88 | 195075
SELECT 1
