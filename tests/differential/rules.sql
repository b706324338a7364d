-- One statement on each line.  dsdb and PostgreSQL must give the same rows, or the same SQLSTATE.
CREATE TYPE mood AS ENUM ('low', 'high'); CREATE TABLE owners (id int PRIMARY KEY); INSERT INTO owners VALUES (1), (2)
CREATE TABLE t (id serial, k int, v varchar(5) DEFAULT 'v', m mood, owner int REFERENCES owners ON DELETE CASCADE)
CREATE TABLE low (PRIMARY KEY (k), CHECK (k < 10)) INHERITS (t); CREATE TABLE high () INHERITS (t); CREATE TABLE log (what text, old_k bigint, new_k int DEFAULT -1, who text)
CREATE RULE low AS ON INSERT TO t WHERE k < 10 DO INSTEAD INSERT INTO low (id, v, k, m) VALUES (DEFAULT, upper(NEW.v), NEW.k, 'low')
CREATE RULE low AS ON INSERT TO t DO NOTHING
INSERT INTO t (k) VALUES (1)
INSERT INTO t (k, owner) VALUES (NULL, 1), (20, 2)
INSERT INTO t (k) VALUES (2) RETURNING id
INSERT INTO t (k) VALUES (2) ON CONFLICT DO NOTHING
MERGE INTO t USING owners ON false WHEN MATCHED THEN DELETE
WITH w AS (INSERT INTO t (k) VALUES (2)) SELECT 1
CREATE RULE high AS ON INSERT TO t WHERE NEW.k >= 100 AND NEW.m IS DISTINCT FROM 'low' DO INSTEAD INSERT INTO high VALUES (NEW.*)
INSERT INTO t (id, k) VALUES (50, 2), (51, 50), (52, 100)
INSERT INTO t (id, k) VALUES (60, 60), (61, 1)
SELECT tableoid::regclass, * FROM t ORDER BY k
INSERT INTO t (id, k) SELECT g, g FROM generate_series(1000, 6000) g
DELETE FROM high WHERE k >= 1000
CREATE RULE changed AS ON UPDATE TO t WHERE NEW.k <> OLD.k DO ALSO INSERT INTO log VALUES ('update', OLD.k, NEW.k, nullif(current_user, session_user))
CREATE RULE gone AS ON DELETE TO t DO INSERT INTO log VALUES (OLD.v || '!', OLD.k)
CREATE RULE kept AS ON UPDATE TO t WHERE OLD.k = 2 DO INSTEAD NOTHING
UPDATE t SET k = k + 2
UPDATE low SET v = 'own'
DELETE FROM t USING owners o WHERE k = o.id + 2 RETURNING k, o.id
DELETE FROM owners WHERE id = 2
CREATE ROLE inherit_writer; GRANT ALL ON t TO inherit_writer; SET ROLE inherit_writer; UPDATE t SET k = 53 WHERE k = 52
CREATE RULE mine AS ON INSERT TO t DO INSTEAD NOTHING
RESET ROLE; DROP OWNED BY inherit_writer; DROP ROLE inherit_writer
SELECT * FROM log ORDER BY 2, 3
CREATE TABLE inbox (k int); CREATE RULE onward AS ON INSERT TO inbox DO INSTEAD INSERT INTO t (id, k) VALUES (0, NEW.k * 10)
INSERT INTO inbox VALUES (7), (8), (70)
SELECT tableoid::regclass, * FROM t ORDER BY k
CREATE RULE back AS ON INSERT TO high DO INSERT INTO inbox VALUES (NEW.k)
INSERT INTO inbox VALUES (1)
ALTER TABLE high DISABLE RULE back; COMMENT ON RULE back ON high IS 'a circle'; ALTER RULE back ON high RENAME TO circle
SET session_replication_role = replica; INSERT INTO inbox VALUES (1); RESET session_replication_role; TABLE inbox
CREATE RULE bad AS ON INSERT TO t DO INSERT INTO log VALUES (OLD.v)
CREATE RULE bad AS ON DELETE TO t WHERE NEW.k > 0 DO NOTHING
CREATE RULE bad AS ON INSERT TO t DO INSERT INTO log (what, who) VALUES (NEW.v)
CREATE RULE bad AS ON INSERT TO t DO INSERT INTO log (old_k) VALUES (NEW.v)
CREATE RULE bad AS ON INSERT TO t DO INSERT INTO log VALUES (NEW.missing)
CREATE RULE bad AS ON INSERT TO t WHERE count(*) > 0 DO NOTHING
-- Rules follow renames, and depend on what they name.
ALTER TABLE t RENAME k TO key; ALTER TABLE log RENAME old_k TO was; ALTER TABLE log RENAME TO journal; ALTER TYPE mood RENAME VALUE 'low' TO 'down'
ALTER TYPE mood RENAME TO temper
ALTER TABLE t ALTER key TYPE bigint
ALTER TABLE journal ALTER was TYPE int
ALTER TABLE journal DROP who
ALTER TABLE t DROP owner
DROP TABLE low
SELECT tablename, definition FROM pg_rules WHERE schemaname = 'public' ORDER BY rulename
ALTER TABLE journal DROP who CASCADE
ALTER TABLE t DROP owner CASCADE
CREATE OR REPLACE RULE kept AS ON UPDATE TO t DO INSTEAD NOTHING
UPDATE t SET key = 0
DROP RULE onward ON inbox; DROP RULE IF EXISTS onward ON inbox
CREATE SEQUENCE numbers; CREATE RULE numbered AS ON INSERT TO inbox DO INSERT INTO journal VALUES (to_jsonb(NEW.*), nextval('numbers'))
INSERT INTO inbox VALUES (5) RETURNING k
INSERT INTO t (id, key) VALUES (0, 5), (0, 500)
SELECT tableoid::regclass, * FROM t ORDER BY key
