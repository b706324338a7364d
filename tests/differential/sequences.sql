-- One statement a line.

-- The uses of a sequence run row by row, and column by column
CREATE TABLE o (early bigint, id serial PRIMARY KEY, no text); INSERT INTO o DEFAULT VALUES
INSERT INTO o VALUES (currval('o_id_seq'), DEFAULT, currval('o_id_seq')) RETURNING *
INSERT INTO o (no, early) VALUES (lastval(), lastval()) RETURNING *
INSERT INTO o (no) VALUES (currval(pg_get_serial_sequence('o', 'id'))) RETURNING *
INSERT INTO o (no) VALUES ((SELECT currval('public.o_id_seq'::regclass))) RETURNING *
INSERT INTO o (no) VALUES (nextval('o_id_seq')) RETURNING *
INSERT INTO o VALUES (0, DEFAULT, currval('o_id_seq')), (0, -1, currval('o_id_seq')), (lastval(), DEFAULT, lastval()) RETURNING *
INSERT INTO o (no, id) VALUES (currval('o_id_seq'), DEFAULT), (currval('o_id_seq'), DEFAULT) RETURNING *
INSERT INTO o (no) VALUES (currval('o_id_seq')), (currval('o_id_seq')), (nextval('o_id_seq')) RETURNING *
INSERT INTO o (id) VALUES (DEFAULT), (nextval('o_id_seq')), (DEFAULT) RETURNING *
INSERT INTO o (no) SELECT currval('o_id_seq') FROM generate_series(1, 3) RETURNING *
INSERT INTO o (no) SELECT nextval('o_id_seq') FROM generate_series(1, 3) RETURNING *
INSERT INTO o (id, no) SELECT nextval('o_id_seq'), currval('o_id_seq') FROM generate_series(1, 3) RETURNING *
INSERT INTO o (early, no) SELECT id, lastval() FROM o ORDER BY id RETURNING *
INSERT INTO o (no) VALUES ('a'), ('b') RETURNING id, currval('o_id_seq'), no || lastval()
INSERT INTO o (id) VALUES (nextval('o_id_seq')), (1), (nextval('o_id_seq')) ON CONFLICT DO NOTHING RETURNING id, lastval()
WITH w AS (INSERT INTO o (no) VALUES ('a'), ('b') RETURNING id, lastval() AS l) SELECT l - id FROM w
UPDATE o SET no = currval('o_id_seq'), id = DEFAULT, early = currval('o_id_seq') WHERE id < 4 RETURNING *, lastval()
UPDATE o SET no = currval('o_id_seq'), early = nextval('o_id_seq') WHERE id = 4 RETURNING *
INSERT INTO o (id) VALUES (4), (DEFAULT), (5) ON CONFLICT (id) DO UPDATE SET no = lastval(), id = DEFAULT RETURNING *
MERGE INTO o USING generate_series(-9, -7) g ON id = g WHEN NOT MATCHED THEN INSERT (no) VALUES (lastval()); SELECT * FROM o ORDER BY id DESC LIMIT 3
CREATE FUNCTION inner_no() RETURNS bigint LANGUAGE plpgsql AS 'BEGIN RETURN CURRVAL(''o_id_seq''); END'; CREATE FUNCTION outer_no() RETURNS bigint LANGUAGE plpgsql AS 'BEGIN RETURN inner_no(); END'
INSERT INTO o (no) VALUES (outer_no()) RETURNING *
DO $$ BEGIN EXECUTE 'INSERT INTO o VALUES (-5, -5, 0)' || repeat(', (-5, DEFAULT, currval(''o_id_seq''))', 600); END $$; SELECT count(*) FROM o WHERE early = -5 AND no = id::text
INSERT INTO o (early, no) SELECT -6, lastval() FROM o; SELECT id - no::int, count(*) FROM o WHERE early = -6 GROUP BY 1
CREATE TABLE i (id int GENERATED ALWAYS AS IDENTITY, no bigint); INSERT INTO i (no) VALUES (lastval()) RETURNING *
CREATE TABLE p (id serial, no bigint) PARTITION BY HASH (id); CREATE TABLE p0 PARTITION OF p FOR VALUES WITH (MODULUS 1, REMAINDER 0); INSERT INTO p VALUES (DEFAULT, lastval()), (DEFAULT, lastval()) RETURNING *, lastval()
CREATE SEQUENCE s; CREATE TABLE two (a int DEFAULT nextval('s'), b int DEFAULT nextval('s'), c int); INSERT INTO two (c) VALUES (1), (2) RETURNING *
SELECT currval('s') * 100 + nextval('s'), currval('s') FROM generate_series(1, 2)

-- Defaults call the functions of sequences
CREATE TABLE d (id serial, no text DEFAULT 'no-' || currval('d_id_seq'), v int)
INSERT INTO d (v) VALUES (1), (2) RETURNING *
CREATE TABLE e (id int DEFAULT nextval('s'), same int DEFAULT currval('s'), code text DEFAULT 'E' || lpad(nextval('s')::text, 5, '0'), v int)
INSERT INTO e (v) SELECT generate_series(1, 3) RETURNING *
INSERT INTO e VALUES (DEFAULT, DEFAULT, DEFAULT), (DEFAULT, DEFAULT, DEFAULT) RETURNING *
ALTER TABLE e ADD more bigint DEFAULT nextval('s') * 2; SELECT more FROM e ORDER BY 1
ALTER TABLE e ADD seen bigint DEFAULT currval('s'); SELECT seen FROM e
CREATE TABLE late (a int DEFAULT nextval(('later'::text)::regclass), b int DEFAULT nextval(('"later"'::text)::regclass), c int DEFAULT currval(('later'::text)::regclass))
INSERT INTO late DEFAULT VALUES
CREATE SEQUENCE later; INSERT INTO late DEFAULT VALUES RETURNING *
DROP SEQUENCE later; CREATE SEQUENCE later START 7; INSERT INTO late DEFAULT VALUES RETURNING *
CREATE TABLE older (a int DEFAULT nextval('oldest'::text)); CREATE SEQUENCE oldest; INSERT INTO older DEFAULT VALUES RETURNING *
DROP TABLE older
CREATE DOMAIN code AS text DEFAULT 'C' || nextval('s'); CREATE TABLE coded (c code); INSERT INTO coded VALUES (DEFAULT), (DEFAULT) RETURNING *
ALTER SEQUENCE s RENAME TO renamed; SELECT pg_get_expr(adbin, adrelid) FROM pg_attrdef WHERE adrelid IN ('d'::regclass, 'e'::regclass, 'late'::regclass) ORDER BY adrelid, adnum
CREATE TABLE wrong (a int DEFAULT nextval('missing') + 1)
CREATE TABLE owner (id serial, v int); CREATE TABLE borrower (a int DEFAULT nextval('owner_id_seq') + 1); CREATE VIEW watcher AS SELECT currval('owner_id_seq')
DROP TABLE owner
ALTER TABLE owner DROP id
ALTER TABLE owner DROP id CASCADE; INSERT INTO borrower DEFAULT VALUES RETURNING *, to_regclass('watcher')

-- So do views
CREATE VIEW positions AS SELECT relname, pg_sequence_last_value(oid::regclass) AS last FROM pg_class WHERE relkind = 'S'; SELECT * FROM positions ORDER BY 1
CREATE VIEW numbers AS SELECT nextval('later') AS n, currval('later') AS c, pg_backend_pid() > 0 AS p FROM generate_series(1, 2) g (g); SELECT *, n FROM numbers
SELECT pg_get_viewdef('numbers')
BEGIN READ ONLY; SELECT * FROM numbers
ROLLBACK
DROP SEQUENCE later

-- A volatile function in RETURNING runs after each row, and sees the earlier ones
CREATE TABLE seats (id int PRIMARY KEY, taken bool); CREATE FUNCTION taken() RETURNS bigint LANGUAGE plpgsql AS $$BEGIN RETURN (SELECT count(*) FROM seats WHERE taken); END$$
INSERT INTO seats SELECT g, g < 4 FROM generate_series(1, 6) g RETURNING id, taken()
UPDATE seats SET taken = true WHERE id > 3 RETURNING id, taken(), (SELECT taken() + seats.id)
INSERT INTO seats VALUES (1, false), (9, true) ON CONFLICT (id) DO UPDATE SET taken = false RETURNING id, taken()
WITH gone AS (DELETE FROM seats WHERE id < 4 RETURNING id, taken() AS n) SELECT * FROM gone ORDER BY id

-- So does one that finds the rows of a write
CREATE TABLE places (id int PRIMARY KEY, taken bool, note text); INSERT INTO places SELECT g, false FROM generate_series(1, 40) g
CREATE FUNCTION booked() RETURNS bigint LANGUAGE plpgsql AS $$BEGIN RETURN (SELECT count(*) FROM places WHERE taken); END$$
CREATE VIEW all_places AS TABLE places; CREATE FUNCTION remaining() RETURNS bigint LANGUAGE sql AS 'SELECT count(*) FROM all_places'
CREATE FUNCTION through() RETURNS bigint LANGUAGE plpgsql AS $$BEGIN RETURN (SELECT booked() FROM seats LIMIT 1); END$$
CREATE FUNCTION at_start() RETURNS bigint STABLE LANGUAGE sql AS 'SELECT count(*) FROM places WHERE taken'
UPDATE places SET taken = true WHERE booked() < 3 RETURNING id
UPDATE places SET taken = true WHERE NOT taken AND (through() < 5 OR id = 40) RETURNING id, booked()
UPDATE places SET taken = true, note = booked() WHERE id IN (10, 11, 12) AND booked() < 8 RETURNING id, note
UPDATE places SET taken = true FROM generate_series(1, 80) g WHERE id = g / 2 AND NOT taken AND booked() + g < g + 10 + id - id; SELECT booked()
UPDATE places SET taken = true WHERE NOT taken AND EXISTS (SELECT WHERE booked() + id < 12 + id); SELECT booked()
MERGE INTO places USING generate_series(1, 40) g ON id = g AND NOT taken AND booked() + id < g + 14 WHEN MATCHED THEN UPDATE SET taken = true; SELECT booked()
UPDATE places SET taken = false WHERE at_start() = 14; SELECT booked()
BEGIN ISOLATION LEVEL READ COMMITTED; DELETE FROM places WHERE remaining() > 35; COMMIT; SELECT remaining()
WITH gone AS (DELETE FROM all_places WHERE remaining() > 30 RETURNING id) SELECT count(*) FROM gone
UPDATE places SET id = id + 100 WHERE remaining() = 30; SELECT count(*), max(id) FROM places
CREATE FUNCTION touch(int) RETURNS bool LANGUAGE sql AS 'UPDATE places SET note = NULL WHERE id = $1; SELECT true'
UPDATE places SET taken = true WHERE touch(id)
CREATE TABLE rooms (id int PRIMARY KEY, taken bool) PARTITION BY RANGE (id); CREATE TABLE low_rooms PARTITION OF rooms FOR VALUES FROM (0) TO (10); CREATE TABLE high_rooms PARTITION OF rooms FOR VALUES FROM (10) TO (99)
CREATE FUNCTION low_taken() RETURNS bigint LANGUAGE sql AS 'SELECT count(*) FROM low_rooms WHERE taken'; INSERT INTO rooms SELECT g, false FROM generate_series(1, 20) g
UPDATE rooms SET taken = true WHERE low_taken() < 4 RETURNING id
CREATE ROLE usher; GRANT ALL ON places TO usher; ALTER FUNCTION booked SECURITY DEFINER; ALTER TABLE places ENABLE ROW LEVEL SECURITY; CREATE POLICY few ON places USING (booked() < 2) WITH CHECK (true)
SET ROLE usher; UPDATE places SET taken = true; RESET ROLE; SELECT booked()
DROP POLICY few ON places; REVOKE ALL ON places FROM usher; DROP ROLE usher; DROP TABLE places, rooms CASCADE

-- Outputs with effects are computed for the rows that OFFSET skips
CREATE SEQUENCE pages; CREATE TABLE lines (id int PRIMARY KEY, k int); INSERT INTO lines SELECT g, -g FROM generate_series(1, 9) g
CREATE FUNCTION page() RETURNS bigint LANGUAGE plpgsql AS $$BEGIN RETURN nextval('pages'); END$$
SELECT nextval('pages') FROM lines LIMIT 2 OFFSET 3
SELECT id, page(), currval('pages') FROM lines ORDER BY k LIMIT 2 OFFSET 3
SELECT page() FROM lines ORDER BY k OFFSET 30
SELECT page() FROM lines ORDER BY k LIMIT 0 OFFSET 3
SELECT page() FROM lines ORDER BY k LIMIT 2 OFFSET NULL
SELECT page() FROM lines LIMIT NULL OFFSET 8
SELECT page() FROM lines LIMIT 9223372036854775807 OFFSET 8
SELECT page() FROM lines LIMIT -1 OFFSET 8
SELECT page() FROM lines LIMIT 1 OFFSET -1
SELECT page() FROM lines LIMIT (SELECT min(id) FROM lines) OFFSET nextval('pages') % 2 + 1
WITH two AS MATERIALIZED (SELECT 2 AS n) SELECT page() FROM lines LIMIT 1 OFFSET (TABLE two)
SELECT nextval('pages') FROM lines ORDER BY k LIMIT 2 OFFSET 3 FOR UPDATE
SELECT id, page() FROM lines ORDER BY k LIMIT 2 OFFSET 3 FOR UPDATE SKIP LOCKED
SELECT nextval('pages') FROM lines FOR UPDATE
SELECT page() OFFSET 1
SELECT page() * 0, page() > 0 FROM lines ORDER BY 1 OFFSET 8
SELECT k % 3, count(*), page() FROM lines GROUP BY 1 ORDER BY 1 OFFSET 2
SELECT n FROM (SELECT id, page() AS n FROM lines ORDER BY id LIMIT 4 OFFSET 2) q OFFSET 3
SELECT (SELECT page() + id) FROM lines ORDER BY id LIMIT 1 OFFSET 2
PREPARE paged (int, int) AS SELECT page() FROM lines ORDER BY k LIMIT $1 OFFSET $2; EXECUTE paged (1, 2); EXECUTE paged (2, 5)
BEGIN; DECLARE paging CURSOR FOR SELECT page() FROM lines OFFSET 2; FETCH 2 FROM paging; SELECT currval('pages'); COMMIT
SELECT nextval('pages')

-- RESTART gives a new sequence its first value, and leaves its START
CREATE SEQUENCE resumed START 3 RESTART WITH 7; CREATE SEQUENCE bare RESTART START 3; CREATE TEMPORARY SEQUENCE falling INCREMENT -1 RESTART -4
SELECT last_value, is_called FROM resumed
SELECT nextval('resumed'), nextval('bare'), nextval('falling')
ALTER SEQUENCE resumed RESTART; SELECT nextval('resumed')
CREATE SEQUENCE beyond MAXVALUE 5 RESTART 6
CREATE SEQUENCE twice RESTART 1 RESTART 2
BEGIN; CREATE SEQUENCE drafted RESTART 9; SELECT nextval('drafted'); COMMIT
SELECT nextval('drafted')
CREATE TABLE tickets (a int GENERATED ALWAYS AS IDENTITY (RESTART 5), b int NOT NULL DEFAULT 0)
INSERT INTO tickets DEFAULT VALUES RETURNING *
ALTER TABLE tickets ADD c int GENERATED BY DEFAULT AS IDENTITY (RESTART WITH 20)
ALTER TABLE tickets ALTER b DROP DEFAULT, ALTER b ADD GENERATED ALWAYS AS IDENTITY (START 2 RESTART 30)
INSERT INTO tickets DEFAULT VALUES; SELECT * FROM tickets ORDER BY a
TRUNCATE tickets RESTART IDENTITY; INSERT INTO tickets DEFAULT VALUES RETURNING *
