-- One statement on each line.  dsdb and PostgreSQL must give the same rows, or the same SQLSTATE.
CREATE VIEW columns AS SELECT relname::text, attname::text, format_type(atttypid, atttypmod), attnotnull, attislocal, attinhcount, pg_get_expr(adbin, adrelid), row_number() OVER (PARTITION BY relname ORDER BY attnum) FROM pg_attribute JOIN pg_class c ON c.oid = attrelid LEFT JOIN pg_attrdef ON adrelid = attrelid AND adnum = attnum WHERE relkind = 'r' AND relnamespace = 'public'::regnamespace AND attnum > 0 AND NOT attisdropped ORDER BY 1, 2
CREATE VIEW checks AS SELECT conrelid::regclass::text, conname::text, conislocal, coninhcount, pg_get_constraintdef(oid) FROM pg_constraint WHERE contype = 'c' AND connamespace = 'public'::regnamespace ORDER BY 1, 2
-- A diamond, whose tables have different keys.
CREATE TABLE a (id serial PRIMARY KEY, v text DEFAULT 'a', n int CONSTRAINT positive CHECK (n > 0), CONSTRAINT own CHECK (id < 100) NO INHERIT)
CREATE TABLE b (x text UNIQUE, twice int GENERATED ALWAYS AS (n * 2) STORED, CHECK (x <> v)) INHERITS (a)
CREATE TABLE c (y numeric(5,2), v text NOT NULL DEFAULT 'c', z text, PRIMARY KEY (z, id), CONSTRAINT positive CHECK (n > 0)) INHERITS (a)
CREATE TABLE d () INHERITS (b, c)
CREATE TABLE d (v text DEFAULT 'd', w int[]) INHERITS (b, c)
CREATE TABLE bad (v int) INHERITS (a)
CREATE TABLE bad (v text COLLATE "C") INHERITS (a)
CREATE TABLE bad () INHERITS (a, a)
CREATE TABLE bad () INHERITS (checks)
CREATE TABLE bad () INHERITS (missing)
CREATE TABLE bad () INHERITS (a) PARTITION BY LIST (id)
CREATE TABLE bad (CONSTRAINT positive CHECK (n > 1)) INHERITS (a)
CREATE TABLE bad (CONSTRAINT positive CHECK (n > 0) NO INHERIT) INHERITS (a)
CREATE TABLE bad (twice int DEFAULT 1) INHERITS (b)
CREATE TABLE IF NOT EXISTS b () INHERITS (a)
TABLE columns
TABLE checks
SELECT inhrelid::regclass::text, inhparent::regclass::text, inhseqno, relhassubclass FROM pg_inherits JOIN pg_class ON oid = inhrelid ORDER BY 1, 2
INSERT INTO a (n) VALUES (1), (2) RETURNING *, tableoid::regclass
INSERT INTO b (id, n, x) VALUES (1, 3, 'p'), (200, 4, 'q')
INSERT INTO c (n, y, z) VALUES (5, 1.5, 'r'), (6, NULL, 's')
INSERT INTO d (id, n, x, z, w) VALUES (1, 7, 'p', 'r', '{1}'), (1, 8, 'p', 'r', NULL)
INSERT INTO a VALUES (200) ON CONFLICT DO NOTHING
INSERT INTO a VALUES (3, 'again', 9) ON CONFLICT (id) DO UPDATE SET n = 99 RETURNING *
SELECT tableoid::regclass, *, a, to_json(a) FROM a ORDER BY n
SELECT (SELECT count(*) FROM ONLY a), (SELECT count(*) FROM a *), (SELECT count(*) FROM b), (SELECT count(*) FROM a WHERE id = 1), (SELECT count(*) FROM a WHERE id = 200)
SELECT tableoid::regclass::text, sum(n) FROM a GROUP BY 1 ORDER BY 1
SELECT n FROM a ORDER BY tableoid DESC, n LIMIT 4
SELECT id FROM a ORDER BY id DESC LIMIT 3
SELECT min(id), max(id), count(DISTINCT id), count(DISTINCT (tableoid, ctid)) FROM a
SELECT n FROM a WHERE tableoid = 'c'::regclass ORDER BY 1
SELECT relname, n FROM a, pg_class WHERE a.tableoid = pg_class.oid ORDER BY n
SELECT g FROM generate_series(0, 2) g LEFT JOIN a ON id = g ORDER BY 1
SELECT g, a, a.tableoid::regclass FROM generate_series(4, 5) g LEFT JOIN a ON id = g ORDER BY 1
SELECT id, v FROM a WHERE id = 2 GROUP BY id
SELECT count(*) FROM a TABLESAMPLE BERNOULLI (100) REPEATABLE (1)
SELECT x FROM a
CREATE FUNCTION z_of(c) RETURNS text LANGUAGE sql AS 'SELECT $1.z'
SELECT d::c, z_of(d), NULL::d::a, (SELECT d)::b::a FROM d ORDER BY n
SELECT b::c FROM b
DROP FUNCTION z_of
SELECT * FROM a t (p, q) WHERE p = 1 ORDER BY n FOR UPDATE
SELECT * FROM a ORDER BY n LIMIT 8 FOR UPDATE SKIP LOCKED
-- Writes through parents obey the children's rules.
UPDATE a SET n = n + 10 WHERE id = 1
UPDATE a SET v = 'p' WHERE id = 1
UPDATE a SET v = NULL
UPDATE a SET id = id + 500 WHERE n = 6 RETURNING *, tableoid::regclass
UPDATE ONLY b SET v = DEFAULT, x = x || x
UPDATE a SET v = 'by ctid' WHERE (tableoid, ctid) IN (SELECT tableoid, ctid FROM a WHERE n IN (17, 5))
UPDATE a SET n = a.n + 1 FROM (VALUES (1), (1), (2)) o (id) WHERE o.id = a.id
WITH gone AS (DELETE FROM a WHERE n = 4 RETURNING *) INSERT INTO c SELECT *, 2, 'moved' FROM gone
MERGE INTO a USING (VALUES (1), (50), (504)) s (id) ON a.id = s.id WHEN MATCHED AND a.id > 1 THEN DELETE WHEN MATCHED THEN UPDATE SET n = n + 20 WHEN NOT MATCHED THEN INSERT (id, n) VALUES (s.id, 50)
MERGE INTO b USING (VALUES (60)) s (id) ON b.id = s.id WHEN NOT MATCHED THEN INSERT (n) VALUES (60)
SELECT tableoid::regclass, * FROM a ORDER BY n
SELECT * FROM b WHERE x = 'pp'
SELECT * FROM d ORDER BY n
CREATE VIEW through AS SELECT id, n FROM a WHERE n > 30
CREATE VIEW alone AS SELECT id, n FROM ONLY a
UPDATE through SET n = n + 100
DELETE FROM alone WHERE id = 3
SELECT * FROM through UNION ALL SELECT * FROM alone ORDER BY 1, 2
DROP VIEW through
CREATE TABLE log (line text)
CREATE FUNCTION logged() RETURNS trigger LANGUAGE plpgsql AS $$BEGIN INSERT INTO log VALUES (concat_ws(' ', TG_TABLE_NAME, TG_LEVEL, TG_WHEN, NEW::text)); RETURN NEW; END$$
CREATE FUNCTION counted() RETURNS trigger LANGUAGE plpgsql AS $$BEGIN INSERT INTO log SELECT r::text FROM r; RETURN NULL; END$$
CREATE TRIGGER t BEFORE UPDATE ON a FOR EACH ROW EXECUTE FUNCTION logged()
CREATE TRIGGER t AFTER UPDATE ON d FOR EACH ROW EXECUTE FUNCTION logged()
CREATE TRIGGER t AFTER UPDATE ON b EXECUTE FUNCTION logged()
CREATE TRIGGER u AFTER UPDATE ON a REFERENCING NEW TABLE r EXECUTE FUNCTION counted()
CREATE TRIGGER u AFTER UPDATE ON d REFERENCING NEW TABLE r FOR EACH ROW EXECUTE FUNCTION counted()
UPDATE a SET n = n + 1 WHERE id = 1
SELECT * FROM log ORDER BY line COLLATE "C"
DROP FUNCTION logged, counted CASCADE
INSERT INTO c SELECT g, 'many', g, 1, 'z' FROM generate_series(1000, 7000) g
UPDATE a SET n = n + 1
SELECT count(*), sum(n), sum(y), count(z) FROM c
DELETE FROM a WHERE id >= 1000
-- Foreign keys see only the table that they name.
CREATE TABLE refers (id int REFERENCES a ON DELETE CASCADE)
CREATE TABLE refers_too () INHERITS (refers)
INSERT INTO refers VALUES (200)
INSERT INTO refers VALUES (2); INSERT INTO refers_too VALUES (2), (777)
ALTER TABLE refers ADD FOREIGN KEY (id) REFERENCES a ON DELETE CASCADE
DELETE FROM a WHERE id = 2
SELECT * FROM refers ORDER BY 1
BEGIN; TRUNCATE ONLY a CASCADE; SELECT (SELECT count(*) FROM a), count(*) FROM refers
TRUNCATE b RESTART IDENTITY; LOCK a; SELECT count(*), nextval('a_id_seq') FROM a
ROLLBACK
DROP TABLE refers
DROP TABLE refers CASCADE
ANALYZE a
-- Changes of parents reach their children.
ALTER TABLE a ADD e int NOT NULL DEFAULT 7 CHECK (e < 9), ADD x text, ADD s serial
ALTER TABLE a ADD y int
ALTER TABLE ONLY a ADD f int
ALTER TABLE a ADD f int GENERATED ALWAYS AS IDENTITY
ALTER TABLE a RENAME e TO f
ALTER TABLE ONLY a RENAME f TO g
ALTER TABLE b RENAME f TO g
ALTER TABLE a RENAME f TO w
ALTER TABLE a ALTER f TYPE bigint USING f + 1
ALTER TABLE b ALTER f TYPE int
ALTER TABLE ONLY a ALTER f TYPE int
ALTER TABLE b DROP f
ALTER TABLE b DROP CONSTRAINT positive
ALTER TABLE a RENAME CONSTRAINT positive TO above
ALTER TABLE a ADD CONSTRAINT small CHECK (id < 100)
ALTER TABLE ONLY a ADD CONSTRAINT small CHECK (id < 1000)
ALTER TABLE a ADD CONSTRAINT small CHECK (id < 100) NOT VALID
SELECT id FROM a WHERE id > 150
ALTER TABLE a VALIDATE CONSTRAINT small
ALTER TABLE b ADD CONSTRAINT above CHECK (n > 0)
ALTER TABLE a ALTER n SET DEFAULT 5, ALTER n SET NOT NULL
ALTER TABLE ONLY a ALTER v SET DEFAULT 'only'
ALTER TABLE d ALTER n DROP NOT NULL
INSERT INTO d (id, n, z) VALUES (9, NULL, 'null')
SELECT id, f FROM a WHERE n IS NULL
TABLE columns
TABLE checks
ALTER TABLE a DROP x, DROP s, DROP CONSTRAINT above
ALTER TABLE a DROP CONSTRAINT small, ADD CONSTRAINT small CHECK (id < 1000)
ALTER TABLE ONLY c DROP y
ALTER TABLE a DROP f, ADD f text DEFAULT 'new'
TABLE columns
TABLE checks
SELECT * FROM d ORDER BY n
-- Tables come and go.
CREATE TABLE e (extra int, f text, n int NOT NULL, v text)
ALTER TABLE e INHERIT a
ALTER TABLE e ADD id int NOT NULL
ALTER TABLE e INHERIT a
ALTER TABLE e ADD CONSTRAINT small CHECK (id < 1000), INHERIT a
ALTER TABLE e INHERIT a
ALTER TABLE a INHERIT d
ALTER TABLE e NO INHERIT b
INSERT INTO e VALUES (1, 'f', 2, 'v', 333)
UPDATE a SET n = 3 WHERE id = 333 RETURNING *
CREATE TABLE other (f text, extra int); ALTER TABLE e INHERIT other; ALTER TABLE other ADD PRIMARY KEY (extra)
ALTER TABLE a RENAME f TO g
ALTER TABLE a ALTER f TYPE varchar(9)
ALTER TABLE d ALTER n SET DEFAULT 1, NO INHERIT b
DELETE FROM d WHERE n IS NULL; ALTER TABLE d ALTER n SET NOT NULL
CREATE TABLE parted (LIKE other) PARTITION BY LIST (extra)
ALTER TABLE parted ATTACH PARTITION other DEFAULT
ALTER TABLE parted INHERIT other
CREATE TABLE bad () INHERITS (parted)
CREATE TEMP TABLE t1 (k int); CREATE TEMP TABLE t2 () INHERITS (t1); INSERT INTO t2 VALUES (1)
ALTER TABLE t1 ADD l int DEFAULT 2
UPDATE t1 SET k = 3 RETURNING *
CREATE TABLE bad () INHERITS (t1)
DROP TABLE t1, t2, parted
CREATE TEMP TABLE t1 (k int) ON COMMIT DROP; CREATE TEMP TABLE t2 () INHERITS (t1)
TABLE t2
CREATE TABLE empty (); CREATE TABLE full_one (k int) INHERITS (empty); INSERT INTO full_one VALUES (1); SELECT count(*) FROM empty
DELETE FROM empty
TABLE columns
TABLE checks
DROP VIEW columns, checks
-- Only the rights and policies of the named table count.
CREATE ROLE inherit_reader; GRANT SELECT (id, n), UPDATE (n) ON a TO inherit_reader; GRANT CREATE ON SCHEMA public TO inherit_reader
ALTER TABLE a ENABLE ROW LEVEL SECURITY; CREATE POLICY p ON a USING (id > 100); ALTER TABLE e ENABLE ROW LEVEL SECURITY
SET ROLE inherit_reader
UPDATE a SET n = n + 1
SELECT id, n FROM a ORDER BY 1
SELECT v FROM a
SELECT id FROM e
CREATE TABLE bad () INHERITS (a)
RESET ROLE; DROP OWNED BY inherit_reader; DROP ROLE inherit_reader
CREATE PUBLICATION whole FOR TABLE c, ONLY other WITH (publish = 'insert')
SELECT tablename FROM pg_publication_tables ORDER BY 1
-- Partitions by a trigger that creates them.
CREATE TABLE events (day date, kind text)
CREATE FUNCTION routed() RETURNS trigger LANGUAGE plpgsql AS $$DECLARE y int := extract(year FROM NEW.day); BEGIN EXECUTE format('CREATE TABLE IF NOT EXISTS events_%s (CHECK (day >= %L AND day < %L)) INHERITS (events)', y, make_date(y, 1, 1), make_date(y + 1, 1, 1)); EXECUTE format('INSERT INTO events_%s SELECT ($1).*', y) USING NEW; RETURN NULL; END$$
CREATE TRIGGER t BEFORE INSERT ON events FOR EACH ROW EXECUTE FUNCTION routed()
INSERT INTO events VALUES ('2024-12-31', 'a'), ('2025-01-01', 'b'), ('2024-01-01', 'c')
INSERT INTO events_2025 VALUES (NULL, 'd'); ALTER TABLE events_2025 ADD CHECK (kind IN ('b', NULL))
SELECT kind FROM events WHERE day <= '2025-01-01' AND day > '2024-01-01' ORDER BY 1
SELECT kind FROM events WHERE day IS NULL OR day = '2024-01-01' ORDER BY 1
SELECT kind FROM events WHERE kind = 'd'
SELECT kind FROM events WHERE day > NULL OR day = ANY ('{2025-01-01,2030-01-01}')
UPDATE events SET day = day + 1
ALTER TABLE events_2025 DROP CONSTRAINT events_2025_kind_check
