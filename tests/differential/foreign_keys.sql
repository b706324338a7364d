-- One statement a line.

-- A key that only changes its spelling counts as updated
CREATE EXTENSION citext; CREATE COLLATION nocase (provider = icu, locale = 'und-u-ks-level2', deterministic = false)
CREATE TABLE k (k citext PRIMARY KEY, v int); CREATE TABLE c (k citext UNIQUE REFERENCES k ON UPDATE CASCADE); CREATE TABLE g (k citext REFERENCES c (k) ON UPDATE CASCADE); CREATE TABLE n (k citext REFERENCES k ON UPDATE SET NULL); CREATE TABLE a (k citext REFERENCES k); INSERT INTO k VALUES ('oslo'); INSERT INTO c VALUES ('oslo'); INSERT INTO g VALUES ('oslo'); INSERT INTO n VALUES ('oslo'); INSERT INTO a VALUES ('oslo')
UPDATE k SET k = 'oslo'; SELECT *, 'citext' FROM k, c, g, n, a
UPDATE k SET k = 'Oslo'; SELECT *, 'citext' FROM k, c, g, n, a
INSERT INTO k VALUES ('oslo') ON CONFLICT (k) DO UPDATE SET k = excluded.k; SELECT * FROM k, c, g
CREATE TABLE r (k citext REFERENCES k ON UPDATE RESTRICT); INSERT INTO r VALUES ('oslo')
UPDATE k SET k = 'Oslo'
DROP TABLE k, c, g, n, a, r
CREATE TABLE k (k numeric PRIMARY KEY, v int); CREATE TABLE c (k numeric UNIQUE REFERENCES k ON UPDATE CASCADE); CREATE TABLE g (k numeric REFERENCES c (k) ON UPDATE CASCADE); CREATE TABLE n (k numeric REFERENCES k ON UPDATE SET NULL); CREATE TABLE a (k numeric REFERENCES k); INSERT INTO k VALUES ('1.0'); INSERT INTO c VALUES ('1.0'); INSERT INTO g VALUES ('1.0'); INSERT INTO n VALUES ('1.0'); INSERT INTO a VALUES ('1.0')
UPDATE k SET k = '1.0'; SELECT *, 'numeric' FROM k, c, g, n, a
UPDATE k SET k = '1.00'; SELECT *, 'numeric' FROM k, c, g, n, a
INSERT INTO k VALUES ('1.0') ON CONFLICT (k) DO UPDATE SET k = excluded.k; SELECT * FROM k, c, g
CREATE TABLE r (k numeric REFERENCES k ON UPDATE RESTRICT); INSERT INTO r VALUES ('1.0')
UPDATE k SET k = '1.00'
DROP TABLE k, c, g, n, a, r
CREATE TABLE k (k interval PRIMARY KEY, v int); CREATE TABLE c (k interval UNIQUE REFERENCES k ON UPDATE CASCADE); CREATE TABLE g (k interval REFERENCES c (k) ON UPDATE CASCADE); CREATE TABLE n (k interval REFERENCES k ON UPDATE SET NULL); CREATE TABLE a (k interval REFERENCES k); INSERT INTO k VALUES ('1 mon'); INSERT INTO c VALUES ('1 mon'); INSERT INTO g VALUES ('1 mon'); INSERT INTO n VALUES ('1 mon'); INSERT INTO a VALUES ('1 mon')
UPDATE k SET k = '1 mon'; SELECT *, 'interval' FROM k, c, g, n, a
UPDATE k SET k = '30 days'; SELECT *, 'interval' FROM k, c, g, n, a
INSERT INTO k VALUES ('1 mon') ON CONFLICT (k) DO UPDATE SET k = excluded.k; SELECT * FROM k, c, g
CREATE TABLE r (k interval REFERENCES k ON UPDATE RESTRICT); INSERT INTO r VALUES ('1 mon')
UPDATE k SET k = '30 days'
DROP TABLE k, c, g, n, a, r
CREATE TABLE k (k float8 PRIMARY KEY, v int); CREATE TABLE c (k float8 UNIQUE REFERENCES k ON UPDATE CASCADE); CREATE TABLE g (k float8 REFERENCES c (k) ON UPDATE CASCADE); CREATE TABLE n (k float8 REFERENCES k ON UPDATE SET NULL); CREATE TABLE a (k float8 REFERENCES k); INSERT INTO k VALUES ('0'); INSERT INTO c VALUES ('0'); INSERT INTO g VALUES ('0'); INSERT INTO n VALUES ('0'); INSERT INTO a VALUES ('0')
UPDATE k SET k = '0'; SELECT *, 'float8' FROM k, c, g, n, a
UPDATE k SET k = '-0'; SELECT *, 'float8' FROM k, c, g, n, a
INSERT INTO k VALUES ('0') ON CONFLICT (k) DO UPDATE SET k = excluded.k; SELECT * FROM k, c, g
CREATE TABLE r (k float8 REFERENCES k ON UPDATE RESTRICT); INSERT INTO r VALUES ('0')
UPDATE k SET k = '-0'
DROP TABLE k, c, g, n, a, r
CREATE TABLE k (k text COLLATE nocase PRIMARY KEY, v int); CREATE TABLE c (k text COLLATE nocase UNIQUE REFERENCES k ON UPDATE CASCADE); CREATE TABLE g (k text COLLATE nocase REFERENCES c (k) ON UPDATE CASCADE); CREATE TABLE n (k text COLLATE nocase REFERENCES k ON UPDATE SET NULL); CREATE TABLE a (k text COLLATE nocase REFERENCES k); INSERT INTO k VALUES ('a'); INSERT INTO c VALUES ('a'); INSERT INTO g VALUES ('a'); INSERT INTO n VALUES ('a'); INSERT INTO a VALUES ('a')
UPDATE k SET k = 'a'; SELECT *, 'text COLLATE nocase' FROM k, c, g, n, a
UPDATE k SET k = 'A'; SELECT *, 'text COLLATE nocase' FROM k, c, g, n, a
INSERT INTO k VALUES ('a') ON CONFLICT (k) DO UPDATE SET k = excluded.k; SELECT * FROM k, c, g
CREATE TABLE r (k text COLLATE nocase REFERENCES k ON UPDATE RESTRICT); INSERT INTO r VALUES ('a')
UPDATE k SET k = 'A'
DROP TABLE k, c, g, n, a, r
CREATE TABLE k (k jsonb PRIMARY KEY, v int); CREATE TABLE c (k jsonb UNIQUE REFERENCES k ON UPDATE CASCADE); CREATE TABLE g (k jsonb REFERENCES c (k) ON UPDATE CASCADE); CREATE TABLE n (k jsonb REFERENCES k ON UPDATE SET NULL); CREATE TABLE a (k jsonb REFERENCES k); INSERT INTO k VALUES ('[1.0]'); INSERT INTO c VALUES ('[1.0]'); INSERT INTO g VALUES ('[1.0]'); INSERT INTO n VALUES ('[1.0]'); INSERT INTO a VALUES ('[1.0]')
UPDATE k SET k = '[1.0]'; SELECT *, 'jsonb' FROM k, c, g, n, a
UPDATE k SET k = '[1.00]'; SELECT *, 'jsonb' FROM k, c, g, n, a
INSERT INTO k VALUES ('[1.0]') ON CONFLICT (k) DO UPDATE SET k = excluded.k; SELECT * FROM k, c, g
CREATE TABLE r (k jsonb REFERENCES k ON UPDATE RESTRICT); INSERT INTO r VALUES ('[1.0]')
UPDATE k SET k = '[1.00]'
DROP TABLE k, c, g, n, a, r
CREATE TABLE k (id int PRIMARY KEY, k citext UNIQUE); CREATE TABLE c (id int PRIMARY KEY, k citext REFERENCES k (k) ON UPDATE CASCADE); INSERT INTO k SELECT n, 'k' || n FROM generate_series(1, 1500) n; INSERT INTO c SELECT * FROM k; ANALYZE k
UPDATE k SET k = upper(k); SELECT count(*) FROM k JOIN c USING (id) WHERE k.k::text = c.k::text
DROP TABLE k, c
CREATE TABLE k (id int PRIMARY KEY, k numeric UNIQUE); CREATE TABLE c (id int PRIMARY KEY, k numeric REFERENCES k (k) ON UPDATE CASCADE); INSERT INTO k SELECT n, n FROM generate_series(1, 1500) n; INSERT INTO c SELECT * FROM k; ANALYZE k
UPDATE k SET k = k * 1.0; SELECT count(*) FROM k JOIN c USING (id) WHERE k.k::text = c.k::text
DROP TABLE k, c

-- Partitions whose columns have other numbers than those of their parent
CREATE TABLE p (id int PRIMARY KEY, v text, w int) PARTITION BY RANGE (id); CREATE TABLE q (old int, w int, o2 int, v text, id int NOT NULL); ALTER TABLE q DROP old, DROP o2; ALTER TABLE p ATTACH PARTITION q FOR VALUES FROM (0) TO (100)
CREATE TABLE m (o int, o1 int, o2 int, v text, id int NOT NULL, w int) PARTITION BY HASH (id); ALTER TABLE m DROP o, DROP o1, DROP o2; CREATE TABLE m0 PARTITION OF m FOR VALUES WITH (MODULUS 1, REMAINDER 0); ALTER TABLE p ATTACH PARTITION m FOR VALUES FROM (100) TO (100000)
CREATE TABLE child (x int, pid int REFERENCES p); INSERT INTO p SELECT n, 'v' || n, n FROM generate_series(1, 1500) n; INSERT INTO child VALUES (1, 1), (2, 101)
DELETE FROM p WHERE id = 1
DELETE FROM q WHERE id = 1
DELETE FROM m
DELETE FROM p
UPDATE p SET id = id + 10000
UPDATE p SET id = 0 WHERE id = 1
UPDATE m SET id = 50000 WHERE id = 101
MERGE INTO p USING child ON id = pid WHEN MATCHED THEN DELETE
INSERT INTO p VALUES (1) ON CONFLICT (id) DO UPDATE SET id = 0
INSERT INTO p VALUES (1)
INSERT INTO child VALUES (1, -1)
ALTER TABLE p DETACH PARTITION q
TRUNCATE q
ALTER TABLE p ADD FOREIGN KEY (w) REFERENCES p ON DELETE SET NULL ON UPDATE CASCADE, ADD CHECK (v <> 'x'), ADD UNIQUE (v, id) INCLUDE (w); CREATE INDEX ON p (lower(v), w) WHERE w > 0
UPDATE p SET w = 5 WHERE id IN (6, 106); DELETE FROM p WHERE id = 5; SELECT * FROM p WHERE w IS NULL ORDER BY id
UPDATE p SET w = -5 WHERE id = 7
UPDATE p SET v = 'x' WHERE id = 107
CREATE FUNCTION f() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN new.v = new.v || old.w; RETURN new; END'; CREATE TRIGGER t BEFORE UPDATE OF w ON p FOR EACH ROW WHEN (new.w > 0) EXECUTE FUNCTION f(); UPDATE p SET w = 8 WHERE id IN (9, 109) RETURNING *
UPDATE q SET v = 'y' WHERE id = 10 RETURNING *
DELETE FROM m0 WHERE id = 110 RETURNING *
CREATE POLICY po ON p USING (w > 0); GRANT SELECT (v) ON p TO PUBLIC; COMMENT ON COLUMN q.id IS 'x'; ALTER TABLE p ALTER w SET DEFAULT 1; CREATE VIEW vq AS SELECT id, v FROM q
SELECT pg_describe_object('pg_constraint'::regclass, oid, 0), pg_get_constraintdef(oid) FROM pg_constraint WHERE conrelid > 16000 AND (contype <> 'f' OR confrelid = 'p'::regclass) ORDER BY 1
SELECT count(pg_describe_object(refclassid, refobjid, refobjsubid)) > 0 FROM pg_depend WHERE refobjid = 'p'::regclass
SELECT pg_identify_object('pg_class'::regclass, oid, 0), pg_describe_object('pg_class'::regclass, oid, 0) FROM pg_class WHERE relname IN ('p', 'p_pkey') ORDER BY relname
DROP VIEW vq
DROP POLICY po ON p
DROP TRIGGER t ON p
ALTER TABLE p ALTER w TYPE bigint
ALTER TABLE p RENAME id TO ident
ALTER TABLE p ADD z int DEFAULT 3
SELECT * FROM q WHERE ident = 1
DELETE FROM p WHERE ident = 1
ALTER TABLE child ALTER CONSTRAINT child_pid_fkey DEFERRABLE INITIALLY DEFERRED
DELETE FROM p WHERE ident = 101
ALTER TABLE p DROP w
ALTER TABLE q DROP CONSTRAINT q_pkey
DROP TABLE q
ALTER TABLE p DROP CONSTRAINT p_pkey
ALTER TABLE p DROP CONSTRAINT p_pkey CASCADE
DELETE FROM p

-- LIKE shares the sequence of a serial column
CREATE TABLE s (id serial PRIMARY KEY, b bigserial, g int GENERATED BY DEFAULT AS IDENTITY); INSERT INTO s DEFAULT VALUES; CREATE TABLE s2 (LIKE s INCLUDING ALL); INSERT INTO s2 DEFAULT VALUES; CREATE TABLE s3 (LIKE s INCLUDING DEFAULTS); CREATE TABLE s4 (LIKE s INCLUDING IDENTITY); CREATE TABLE s5 (LIKE s2 INCLUDING ALL)
SELECT table_name, column_name, column_default, is_identity FROM information_schema.columns WHERE table_name ~ '^s[0-9]?$' ORDER BY 1,2
SELECT * FROM s2
DROP TABLE s
