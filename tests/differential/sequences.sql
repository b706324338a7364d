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
