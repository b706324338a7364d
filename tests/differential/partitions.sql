-- One statement on each line.  dsdb and PostgreSQL must give the same rows, or the same SQLSTATE.
SET timezone = 'UTC'
-- Ranges, a default partition, and nested levels.
CREATE TABLE m (id int NOT NULL, at date NOT NULL, kind text DEFAULT 'x', n numeric CHECK (n >= 0), PRIMARY KEY (id, at)) PARTITION BY RANGE (at)
INSERT INTO m VALUES (1, '2024-01-05')
SELECT count(*) FROM m
CREATE TABLE m_old PARTITION OF m FOR VALUES FROM (MINVALUE) TO ('2024-01-01')
CREATE TABLE m_1 PARTITION OF m (kind DEFAULT 'one', CONSTRAINT small CHECK (id < 100000)) FOR VALUES FROM ('2024-01-01') TO ('2024-02-01')
CREATE TABLE m_2 PARTITION OF m FOR VALUES FROM ('2024-02-01') TO (date '2024-02-01' + 29) PARTITION BY HASH (id)
CREATE TABLE m_2a PARTITION OF m_2 FOR VALUES WITH (MODULUS 2, REMAINDER 0)
CREATE TABLE m_2b PARTITION OF m_2 FOR VALUES WITH (MODULUS 4, REMAINDER 1)
CREATE TABLE m_2c PARTITION OF m_2 FOR VALUES WITH (MODULUS 4, REMAINDER 3)
CREATE TABLE m_rest PARTITION OF m DEFAULT
CREATE TABLE IF NOT EXISTS m_rest PARTITION OF m DEFAULT
CREATE TABLE bad PARTITION OF m DEFAULT
CREATE TABLE bad PARTITION OF m FOR VALUES FROM ('2024-01-15') TO ('2025-01-01')
CREATE TABLE bad PARTITION OF m FOR VALUES FROM ('2026-01-15') TO ('2026-01-15')
CREATE TABLE bad PARTITION OF m FOR VALUES FROM (NULL) TO ('2026-01-15')
CREATE TABLE bad PARTITION OF m FOR VALUES FROM ('2026-01-01', 1) TO ('2026-01-15', 2)
CREATE TABLE bad PARTITION OF m FOR VALUES FROM (at) TO ('2026-01-15')
CREATE TABLE bad PARTITION OF m FOR VALUES FROM ((SELECT current_date)) TO (MAXVALUE)
CREATE TABLE bad PARTITION OF m FOR VALUES FROM (true) TO (MAXVALUE)
CREATE TABLE bad PARTITION OF m FOR VALUES IN ('2026-01-15')
CREATE TABLE bad PARTITION OF m (nope DEFAULT 1) FOR VALUES FROM ('2030-01-01') TO (MAXVALUE)
CREATE TABLE bad PARTITION OF m (PRIMARY KEY (id)) FOR VALUES FROM ('2030-01-01') TO (MAXVALUE)
CREATE TABLE bad PARTITION OF m FOR VALUES FROM ('2030-01-01') TO (MAXVALUE) PARTITION BY LIST (kind)
CREATE TEMP TABLE bad PARTITION OF m FOR VALUES FROM ('2030-01-01') TO (MAXVALUE)
CREATE TABLE bad PARTITION OF m_1 DEFAULT
CREATE TABLE bad PARTITION OF m_2 DEFAULT
CREATE TABLE bad PARTITION OF m_2 FOR VALUES WITH (MODULUS 3, REMAINDER 1)
CREATE TABLE bad PARTITION OF m_2 FOR VALUES WITH (MODULUS 8, REMAINDER 4)
CREATE TABLE bad PARTITION OF m_2 FOR VALUES WITH (MODULUS 8, REMAINDER 8)
CREATE TABLE bad (a int PRIMARY KEY, b int) PARTITION BY RANGE (b)
CREATE TABLE bad (a int UNIQUE) PARTITION BY RANGE ((a + 1))
CREATE TABLE bad (a int, b int) PARTITION BY LIST (a, b)
CREATE TABLE bad (a int) PARTITION BY RANGE (b)
CREATE TABLE bad (a int) PARTITION BY RANGE ((1))
CREATE TABLE bad (a int) PARTITION BY RANGE (a DESC)
CREATE TABLE bad (a int) PARTITION BY RANGE ((a + random()))
CREATE TABLE bad (a json) PARTITION BY RANGE (a)
CREATE TABLE bad (a int) PARTITION BY MAGIC (a)
CREATE TABLE bad (a int) PARTITION BY RANGE (a) WITH (fillfactor = 50)
CREATE TABLE bad (a int, b int GENERATED ALWAYS AS (a * 2) STORED) PARTITION BY RANGE (b)
CREATE TABLE bad (a int, b int, EXCLUDE (b WITH =)) PARTITION BY RANGE (a)
INSERT INTO m (id, at, n) SELECT g, date '2023-12-20' + g * 3, g FROM generate_series(1, 30) g RETURNING id, tableoid::regclass
INSERT INTO m VALUES (1, '2023-12-23')
INSERT INTO m VALUES (100001, '2024-01-02')
INSERT INTO m VALUES (1, '2024-01-02', 'k', -1)
INSERT INTO m_1 (id, at) VALUES (77, '2024-01-09') RETURNING *
INSERT INTO m_1 (id, at) VALUES (78, '2024-02-09')
INSERT INTO m_2 (id, at) VALUES (78, '2024-01-09')
INSERT INTO m_2a (id, at) VALUES (3, '2024-02-09')
INSERT INTO m_rest (id, at) VALUES (78, '2024-02-09')
UPDATE m_1 SET at = at + 40
SELECT tableoid::regclass, count(*) FROM m GROUP BY 1 ORDER BY 1::text, 2, min(id)
SELECT tableoid::regclass::text AS t, count(*), sum(n) FROM m GROUP BY 1 ORDER BY 1
SELECT (SELECT count(*) FROM m_2a), (SELECT count(*) FROM m_2b), (SELECT count(*) FROM m_2c), (SELECT count(*) FROM ONLY m)
SELECT * FROM m WHERE at = '2024-02-03' AND id = 15
SELECT * FROM m WHERE at >= '2024-01-30' AND at < '2024-02-07' ORDER BY id
SELECT * FROM m WHERE at IN ('2024-01-01', '2024-03-04') OR (at = '2024-02-03' AND id = 15) ORDER BY id
SELECT id FROM m WHERE at > timestamp '2024-03-10 12:00' ORDER BY at DESC LIMIT 3
SELECT id FROM m ORDER BY id, at LIMIT 4 OFFSET 2
SELECT min(id), max(at), count(kind) FROM m
SELECT id, at, kind FROM m GROUP BY id, at ORDER BY 1 LIMIT 2
SELECT g, m.id, m.tableoid::regclass FROM generate_series(3, 40, 6) g LEFT JOIN m ON m.at = date '2023-12-20' + g * 3 AND m.id = g ORDER BY 1
SELECT a.id, b.id FROM m a JOIN m b ON b.id = a.id + 10 WHERE a.at < '2024-01-03' ORDER BY 1
SELECT m FROM m WHERE id = 2
CREATE TABLE bad PARTITION OF m FOR VALUES FROM ('2024-03-01') TO ('2024-04-01')
UPDATE m SET at = at + 31, kind = 'moved' WHERE id IN (5, 13, 14, 22) RETURNING id > 0
SELECT id, tableoid::regclass, at FROM m WHERE kind = 'moved' ORDER BY id
UPDATE m SET n = n + 1 WHERE id = 6 RETURNING *, tableoid::regclass
UPDATE m_2 SET id = id + 100
UPDATE m_2 SET at = at + 100
UPDATE ONLY m SET n = 0
UPDATE m SET n = o.n FROM m o WHERE o.id = m.id + 1 AND m.id < 4
DELETE FROM m WHERE id = 7 RETURNING *
DELETE FROM m USING generate_series(8, 9) g WHERE id = g
INSERT INTO m (id, at, n) VALUES (2, '2023-12-26', 50), (200, '2024-02-02', 1), (6, '2024-01-07', 60) ON CONFLICT (id, at) DO UPDATE SET n = m.n + excluded.n RETURNING *
INSERT INTO m (id, at) VALUES (2, '2023-12-26'), (201, '2024-02-02'), (201, '2024-02-02') ON CONFLICT DO NOTHING RETURNING id
INSERT INTO m (id, at) VALUES (2, '2023-12-26'), (2, '2023-12-26') ON CONFLICT (id, at) DO UPDATE SET n = 1
INSERT INTO m (id, at) VALUES (2, '2023-12-26') ON CONFLICT ON CONSTRAINT m_pkey DO UPDATE SET at = '2024-01-20'
INSERT INTO m (id, at) VALUES (200, '2024-02-02') ON CONFLICT ON CONSTRAINT m_pkey DO UPDATE SET n = 7 RETURNING n
MERGE INTO m USING (VALUES (1), (3), (4), (500)) v (id) ON m.id = v.id WHEN MATCHED AND v.id = 1 THEN DELETE WHEN MATCHED THEN UPDATE SET at = '2024-02-14' WHEN NOT MATCHED THEN INSERT (id, at) VALUES (v.id, '2031-01-01')
WITH gone AS (DELETE FROM m_rest WHERE at < '2024-04-01' RETURNING *) INSERT INTO m SELECT id, at + 400, kind, n FROM gone
CREATE TABLE m_3 PARTITION OF m FOR VALUES FROM ('2024-03-01') TO ('2024-04-01')
SELECT tableoid::regclass, * FROM m ORDER BY id, at
BEGIN; SELECT id FROM m WHERE n > 10 ORDER BY id LIMIT 2 FOR UPDATE SKIP LOCKED
SELECT id FROM m WHERE id < 7 ORDER BY id FOR SHARE
DECLARE c CURSOR FOR SELECT id FROM m ORDER BY id FOR UPDATE; FETCH 2 FROM c
LOCK m; COMMIT
-- Lists, expressions, several columns, and tables without a key.
CREATE TABLE l (id serial, k text, v int, g int GENERATED ALWAYS AS (v * 2) STORED, i int GENERATED ALWAYS AS IDENTITY) PARTITION BY LIST (lower(k))
CREATE TABLE l_ab PARTITION OF l FOR VALUES IN ('b', 'a')
CREATE TABLE l_null PARTITION OF l (PRIMARY KEY (id)) FOR VALUES IN (NULL, 'n')
CREATE TABLE l_c (i int NOT NULL, v int, gone int, g int GENERATED ALWAYS AS (v * 2) STORED, k text, id int NOT NULL UNIQUE)
INSERT INTO l_c (i, v, k, id) VALUES (0, 5, 'C', 100), (0, 6, 'd', 101)
ALTER TABLE l ATTACH PARTITION l_c FOR VALUES IN ('c')
ALTER TABLE l_c DROP gone
ALTER TABLE l ATTACH PARTITION l_c FOR VALUES IN ('c')
ALTER TABLE l ATTACH PARTITION l_c FOR VALUES IN ('c', 'a')
ALTER TABLE l ATTACH PARTITION l_c FOR VALUES IN ('c', 'd')
ALTER TABLE l ATTACH PARTITION l_c FOR VALUES IN ('e')
ALTER TABLE l ATTACH PARTITION l FOR VALUES IN ('e')
ALTER TABLE l_c ATTACH PARTITION m FOR VALUES IN ('e')
INSERT INTO l (k, v) VALUES ('A', 1), (NULL, 2), ('c', 3), ('b', 4), ('N', 5), ('A', 1) RETURNING *
INSERT INTO l (k) VALUES ('z')
INSERT INTO l_ab (k) VALUES ('a')
INSERT INTO l (id, k) VALUES (100, 'c'), (2, NULL) ON CONFLICT DO NOTHING
SELECT * FROM l WHERE lower(k) = 'a' OR lower(k) IS NULL ORDER BY id
SELECT * FROM l WHERE lower(k) > 'b' ORDER BY id
UPDATE l SET k = CASE WHEN k IS NULL THEN 'd' WHEN k = 'A' THEN NULL ELSE 'a' END, v = v + 10
SELECT tableoid::regclass, * FROM l ORDER BY id
BEGIN; WITH next AS (SELECT id FROM l ORDER BY v, id LIMIT 4 FOR UPDATE SKIP LOCKED) UPDATE l SET v = 0 FROM next WHERE l.id = next.id; COMMIT; SELECT id FROM l WHERE v = 0 ORDER BY 1
DELETE FROM l WHERE v = 14 RETURNING id
CREATE TABLE r (a int, b varchar(5), c bigint) PARTITION BY RANGE (a, b)
CREATE TABLE r_1 PARTITION OF r FOR VALUES FROM (MINVALUE, MINVALUE) TO (-1, 'm')
CREATE TABLE r_2 PARTITION OF r FOR VALUES FROM (-1, 'm') TO (1, MAXVALUE)
CREATE TABLE r_3 PARTITION OF r FOR VALUES FROM (3, 'a') TO (3, 'x')
CREATE TABLE r_4 PARTITION OF r FOR VALUES FROM (4, MINVALUE) TO (MAXVALUE, MAXVALUE)
CREATE TABLE bad PARTITION OF r FOR VALUES FROM (MINVALUE, 'a') TO (-7, 'a')
CREATE TABLE r_d PARTITION OF r DEFAULT
INSERT INTO r SELECT a, b FROM unnest('{-2,-1,1,2,3,4,NULL}'::int[]) a, unnest('{a,m,z,NULL}'::text[]) b
SELECT tableoid::regclass, a, b FROM r ORDER BY a, b
SELECT (SELECT count(*) FROM r WHERE a = 4), (SELECT count(*) FROM r WHERE a = -1 AND b >= 'm'), (SELECT count(*) FROM r WHERE a > 3), (SELECT count(*) FROM r WHERE a IS NULL), (SELECT count(*) FROM r WHERE b = 'a'), (SELECT count(*) FROM r WHERE a = 3 AND b IS NULL), (SELECT count(*) FROM r WHERE a = ANY ('{1,3}') AND b < 'n')
CREATE TYPE mood AS ENUM ('sad', 'ok', 'glad')
CREATE TABLE e (m mood, f bool, x numeric, t timestamptz) PARTITION BY RANGE (m)
CREATE TABLE e_1 PARTITION OF e FOR VALUES FROM ('sad') TO ('glad') PARTITION BY LIST (f)
CREATE TABLE e_1t PARTITION OF e_1 FOR VALUES IN (true) PARTITION BY RANGE (x, t)
CREATE TABLE e_1t1 PARTITION OF e_1t FOR VALUES FROM (1, '2024-01-01') TO (2.50, 'infinity')
CREATE TABLE e_1d PARTITION OF e_1 DEFAULT
ALTER TYPE mood RENAME VALUE 'sad' TO 'blue'
INSERT INTO e VALUES ('ok', true, 2.5, '2020-01-01'), ('blue', NULL, 0, NULL) RETURNING tableoid::regclass
INSERT INTO e VALUES ('ok', true, 3, '2020-01-01')
-- Many rows take the column forms.
CREATE TABLE big (id int PRIMARY KEY, v int, s text) PARTITION BY RANGE (id)
CREATE TABLE big_1 PARTITION OF big FOR VALUES FROM (0) TO (3000)
CREATE TABLE big_2 PARTITION OF big FOR VALUES FROM (3000) TO (3100)
CREATE TABLE big_3 (s text, v int, id int NOT NULL)
ALTER TABLE big ATTACH PARTITION big_3 FOR VALUES FROM (3100) TO (9000)
CREATE INDEX ON big (v)
INSERT INTO big SELECT g, g % 7, 's' || g FROM generate_series(1, 9000) g
INSERT INTO big SELECT g, g % 7, 's' || g FROM generate_series(1, 7000) g
INSERT INTO big_1 SELECT g, 0 FROM generate_series(-5000, 0) g
UPDATE big SET v = v + 1
UPDATE big SET id = id + CASE WHEN id < 1000 THEN 7000 ELSE 0 END, s = s || '!'
DELETE FROM big WHERE v > 2 AND id > 1500
SELECT count(*), sum(id), sum(v), max(s), (SELECT count(*) FROM big_1), (SELECT count(*) FROM big_3 WHERE v = 2) FROM big
SELECT v, count(*) FROM big WHERE id BETWEEN 2000 AND 3050 GROUP BY v ORDER BY v
SELECT tableoid::regclass::text, count(*) FROM big GROUP BY 1 ORDER BY 1
SELECT id FROM big WHERE id > 2980 ORDER BY id LIMIT 9
SELECT id FROM big ORDER BY id DESC LIMIT 2
SELECT v FROM big ORDER BY v DESC LIMIT 2
SELECT count(*) FROM big a JOIN big b ON a.id = b.id + 7
ANALYZE big
REINDEX TABLE big
REINDEX INDEX big_v_idx
SELECT count(*) FROM big WHERE v = 1
-- Changes of the parent reach the partitions.
ALTER TABLE m ADD extra int NOT NULL DEFAULT 7, ADD u uuid DEFAULT gen_random_uuid(), ADD CONSTRAINT pos CHECK (extra > 0)
SELECT count(DISTINCT u), sum(extra) FROM m
ALTER TABLE m DROP CONSTRAINT pos, ALTER extra TYPE text USING extra || 'x', DROP u
ALTER TABLE m RENAME extra TO more
ALTER TABLE m ALTER more SET DEFAULT 'd', ALTER more DROP NOT NULL, ALTER kind SET NOT NULL
ALTER TABLE m ALTER n SET NOT NULL
ALTER TABLE m ADD CHECK (id < 100)
ALTER TABLE m ADD CONSTRAINT later CHECK (id < 100) NOT VALID
ALTER TABLE m VALIDATE CONSTRAINT later
ALTER TABLE m DROP CONSTRAINT later
ALTER TABLE m RENAME CONSTRAINT m_n_check TO positive
ALTER TABLE m ADD UNIQUE (kind, at)
ALTER TABLE m ADD UNIQUE (kind, at, id)
CREATE UNIQUE INDEX ON m (kind)
CREATE INDEX CONCURRENTLY ON m (kind)
CREATE INDEX m_1_own ON m_1 (lower(kind)) WHERE n > 0
CREATE INDEX m_lower ON m (lower(kind)) WHERE n > 0
ALTER INDEX m_lower RENAME TO m_kinds
DROP INDEX m_1_own
ALTER TABLE m DROP at
ALTER TABLE m DROP id
ALTER TABLE m ALTER at TYPE timestamp
ALTER TABLE m_1 ADD x int
ALTER TABLE m_1 DROP kind
ALTER TABLE m_1 ALTER n TYPE float8
ALTER TABLE m_1 RENAME kind TO sort
ALTER TABLE m_1 ALTER kind DROP NOT NULL
ALTER TABLE m_1 DROP CONSTRAINT positive
ALTER TABLE m_1 DROP CONSTRAINT m_1_pkey
ALTER TABLE m_1 DROP CONSTRAINT small
ALTER TABLE ONLY m ADD y int
ALTER TABLE ONLY m ADD CHECK (id > -5)
ALTER TABLE ONLY m ALTER more SET NOT NULL
ALTER TABLE ONLY m ALTER more SET DEFAULT 'parent'
INSERT INTO m_3 (id, at) VALUES (1, '2024-03-03') RETURNING *
ALTER TABLE l RENAME k TO key
INSERT INTO l (key) VALUES ('D') RETURNING tableoid::regclass
ALTER TABLE big DROP CONSTRAINT big_pkey
INSERT INTO big VALUES (1001), (1001)
ALTER TABLE big ADD PRIMARY KEY (id)
DELETE FROM big WHERE v IS NULL; ALTER TABLE big ADD PRIMARY KEY (id)
DROP INDEX big_v_idx
CREATE INDEX big_s ON ONLY big (s)
CREATE INDEX big_1_s ON big_1 (s); CREATE INDEX big_2_s ON big_2 (s); CREATE INDEX big_3_s ON big_3 (s); CREATE INDEX big_3_v ON big_3 (v)
ALTER INDEX big_s ATTACH PARTITION big_3_v
ALTER INDEX big_s ATTACH PARTITION m_1_pkey
ALTER INDEX big_s ATTACH PARTITION big_1_s; ALTER INDEX big_s ATTACH PARTITION big_2_s; SELECT indisvalid FROM pg_index WHERE indexrelid = 'big_s'::regclass
ALTER INDEX big_s ATTACH PARTITION big_3_s; SELECT indisvalid FROM pg_index WHERE indexrelid = 'big_s'::regclass
-- Foreign keys from and to partitioned tables.
CREATE TABLE shop (id int PRIMARY KEY); INSERT INTO shop VALUES (1), (2), (3)
CREATE TABLE o (id int PRIMARY KEY, shop int REFERENCES shop ON DELETE CASCADE, after int REFERENCES o) PARTITION BY RANGE (id)
CREATE TABLE o_1 PARTITION OF o FOR VALUES FROM (0) TO (10)
CREATE TABLE item (o int REFERENCES o ON UPDATE CASCADE ON DELETE CASCADE, w int) PARTITION BY LIST (w)
CREATE TABLE item_d PARTITION OF item DEFAULT
CREATE TABLE note (o bigint REFERENCES o (id))
CREATE TABLE o_2 PARTITION OF o FOR VALUES FROM (10) TO (20)
CREATE TABLE o_3 (after int, shop int, id int NOT NULL); INSERT INTO o_3 VALUES (NULL, 9, 21), (21, 3, 22)
ALTER TABLE o ATTACH PARTITION o_3 FOR VALUES FROM (20) TO (30)
UPDATE o_3 SET shop = 3; ALTER TABLE o ATTACH PARTITION o_3 FOR VALUES FROM (20) TO (30)
INSERT INTO o VALUES (1, 1, NULL), (2, 2, 12), (11, 1, NULL), (12, 2, NULL), (13, 2, NULL)
INSERT INTO o VALUES (3, 9)
INSERT INTO o VALUES (3, 1, 25)
INSERT INTO item VALUES (1, 1), (11, 1), (21, 2); INSERT INTO note VALUES (13), (22)
INSERT INTO item VALUES (14, 1)
INSERT INTO note VALUES (99)
UPDATE o SET id = 15 WHERE id = 1; SELECT * FROM item ORDER BY 1
UPDATE o SET id = 3 WHERE id = 13
DELETE FROM o_2 WHERE id = 13
DELETE FROM o WHERE id = 12
DELETE FROM o_3 WHERE id = 22
DELETE FROM shop WHERE id = 1; SELECT (SELECT count(*) FROM o), (SELECT count(*) FROM item)
ALTER TABLE o DETACH PARTITION o_2
DROP TABLE o_2
TRUNCATE o_2
TRUNCATE o
DROP TABLE shop
ALTER TABLE o_1 DROP CONSTRAINT o_shop_fkey
DELETE FROM note WHERE o = 13; DELETE FROM o WHERE id = 2; ALTER TABLE o DETACH PARTITION o_2
INSERT INTO note VALUES (12)
INSERT INTO o_2 VALUES (99, 9)
ALTER TABLE o DETACH PARTITION o_2
BEGIN; ALTER TABLE o DETACH PARTITION o_1 CONCURRENTLY
ROLLBACK
ALTER TABLE m DETACH PARTITION m_3 CONCURRENTLY
ALTER TABLE o DROP CONSTRAINT o_shop_fkey; INSERT INTO o VALUES (4, 77)
ALTER TABLE o ADD FOREIGN KEY (shop) REFERENCES shop
-- Triggers and policies.
CREATE TABLE log (n serial, what text)
CREATE FUNCTION logged() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN INSERT INTO log (what) VALUES (concat_ws(' ', tg_table_name, tg_name, tg_when, tg_op, old, new)); RETURN coalesce(new, old); END $$
CREATE FUNCTION counted() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN INSERT INTO log (what) SELECT string_agg(rows::text, ' ' ORDER BY a) FROM rows; RETURN NULL; END $$
CREATE FUNCTION shifted() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN new.a := new.a + 10; RETURN CASE WHEN new.b <> 'skip' THEN new END; END $$
CREATE TABLE t (a int, b text) PARTITION BY RANGE (a)
CREATE TABLE t_1 PARTITION OF t FOR VALUES FROM (0) TO (10)
CREATE TRIGGER b BEFORE INSERT OR UPDATE OR DELETE ON t FOR EACH ROW EXECUTE FUNCTION logged()
CREATE TRIGGER a AFTER INSERT OR UPDATE OR DELETE ON t FOR EACH ROW EXECUTE FUNCTION logged()
CREATE TRIGGER w AFTER UPDATE OF b ON t FOR EACH ROW WHEN (new.b = 'w') EXECUTE FUNCTION logged()
CREATE TRIGGER s BEFORE INSERT OR UPDATE OR TRUNCATE ON t EXECUTE FUNCTION logged()
CREATE TRIGGER s BEFORE INSERT OR TRUNCATE ON t_1 EXECUTE FUNCTION logged()
CREATE TRIGGER c AFTER UPDATE ON t REFERENCING NEW TABLE AS rows EXECUTE FUNCTION counted()
CREATE TRIGGER d AFTER UPDATE ON t REFERENCING NEW TABLE AS rows FOR EACH ROW EXECUTE FUNCTION counted()
CREATE TABLE t_2 (b text, a int); ALTER TABLE t ATTACH PARTITION t_2 FOR VALUES FROM (10) TO (30)
INSERT INTO t VALUES (1, 'x'), (11, 'y'), (2, 'z')
UPDATE t SET a = a + 10, b = 'w' WHERE a IN (1, 11)
DROP TRIGGER a ON t_1
ALTER TABLE t_1 DISABLE TRIGGER a; ALTER TABLE t DISABLE TRIGGER b; DELETE FROM t WHERE a < 20
TRUNCATE ONLY t
TRUNCATE t; SELECT what FROM log ORDER BY n
CREATE TRIGGER x BEFORE INSERT OR UPDATE ON t FOR EACH ROW EXECUTE FUNCTION shifted()
INSERT INTO t VALUES (1, 'x')
INSERT INTO t VALUES (11, 'x'), (12, 'skip') RETURNING *
UPDATE t SET b = 'y'
ALTER TRIGGER w ON t RENAME TO w2; DROP TRIGGER x ON t
CREATE TABLE t_3 PARTITION OF t DEFAULT; ALTER TABLE t DETACH PARTITION t_3
CREATE ROLE part_user; GRANT SELECT, INSERT, UPDATE, TRUNCATE ON r TO part_user; ALTER TABLE r ENABLE ROW LEVEL SECURITY; CREATE POLICY p ON r USING (b = 'a')
SET ROLE part_user; INSERT INTO r VALUES (9, 'a'); UPDATE r SET a = a + 2; SELECT a FROM r ORDER BY 1
INSERT INTO r VALUES (9, 'b')
UPDATE r SET a = -9, b = 'b'
SELECT * FROM r_1
TRUNCATE r
ALTER TABLE r DETACH PARTITION r_1
RESET ROLE; DROP POLICY p ON r; REVOKE ALL ON r FROM part_user
DROP ROLE part_user
CREATE TEMP TABLE mine (a int) PARTITION BY LIST (a); CREATE TEMP TABLE mine_1 PARTITION OF mine DEFAULT; INSERT INTO mine VALUES (1); SELECT * FROM mine
DROP TABLE mine
CREATE VIEW recent AS SELECT id, at FROM m WHERE at >= '2024-02-01' WITH CHECK OPTION
UPDATE recent SET at = '2024-03-20' WHERE id = 200 RETURNING *
UPDATE recent SET at = '2024-01-20' WHERE id = 200
BEGIN; CREATE TABLE m_9 PARTITION OF m FOR VALUES FROM ('2040-01-01') TO (MAXVALUE); INSERT INTO m VALUES (1, '2041-01-01'); DROP TABLE m_old; SELECT count(*), count(*) FILTER (WHERE tableoid = 'm_9'::regclass) FROM m
ROLLBACK; DROP TABLE m_2b; SELECT count(*) FROM m
CREATE TABLE x (LIKE m INCLUDING ALL) PARTITION BY LIST (id); CREATE TABLE x_1 PARTITION OF x DEFAULT; DROP TABLE x; SELECT to_regclass('x_1')
-- The catalogue.
SELECT relname, relkind, relispartition, pg_get_expr(relpartbound, oid), pg_get_partkeydef(oid) FROM pg_class WHERE relnamespace = 'public'::regnamespace ORDER BY 1
SELECT inhrelid::regclass::text, inhparent::regclass, inhseqno FROM pg_inherits ORDER BY 1
SELECT partrelid::regclass::text, partstrat, partnatts, partdefid::regclass, partattrs, partcollation FROM pg_partitioned_table ORDER BY 1
SELECT relname, pg_get_partition_constraintdef(oid) FROM pg_class WHERE relname ~ '^(m|m_(old|1|3|rest)|l_\w+|big_[123]|item_d|e_1\w*)$' AND relkind IN ('r', 'p') ORDER BY 1
SELECT relid::text, parentrelid, isleaf, level FROM pg_partition_tree('m') ORDER BY 1
SELECT relid::text, parentrelid, isleaf, level FROM pg_partition_tree('m_2_pkey') ORDER BY 1
SELECT *, pg_partition_root(relid), pg_partition_root('shop'), (SELECT count(*) FROM pg_partition_tree('shop')) FROM pg_partition_ancestors('m_2a')
SELECT conrelid::regclass::text, conname, contype, conislocal, coninhcount, conparentid <> 0 FROM pg_constraint WHERE conrelid::regclass::text ~ '^(m|big)' ORDER BY 1, 2
SELECT tgrelid::regclass::text, tgname, tgenabled, tgparentid <> 0 FROM pg_trigger WHERE NOT tgisinternal ORDER BY 1, 2
SELECT indexdef FROM pg_indexes WHERE tablename IN ('m', 'm_2', 'm_1') ORDER BY 1
-- A hash partition has the rows that it has in PostgreSQL, whether they come by batch or one by one.
CREATE FUNCTION hashed(type text, value text, key text DEFAULT 'k') RETURNS text LANGUAGE plpgsql AS $$ DECLARE found text; v text; BEGIN EXECUTE format('CREATE TABLE hashes (g int, k %s) PARTITION BY HASH (%s)', type, key); FOR i IN 0..2 LOOP EXECUTE format('CREATE TABLE hashes_%s PARTITION OF hashes FOR VALUES WITH (MODULUS 3, REMAINDER %s)', i, i); END LOOP; EXECUTE format('INSERT INTO hashes SELECT g %% 40, CASE WHEN g %% 40 > 0 THEN %s END FROM (SELECT i %% 40 AS g FROM generate_series(0, 2999) i) s', value); EXECUTE format('INSERT INTO hashes SELECT g, %s FROM generate_series(1, 39) g ON CONFLICT DO NOTHING', value); EXECUTE 'SELECT string_agg(p, '''' ORDER BY g, p) FROM (SELECT DISTINCT g, right(tableoid::regclass::text, 1) AS p FROM hashes) s' INTO found; DROP TABLE hashes; RETURN found; END $$
SELECT hashed('int2', $$g - 20$$)
SELECT hashed('int4', $$(g - 20) * 1000003$$)
SELECT hashed('int8', $$(g - 20) * 100000000003 * (g % 2) + g - 30$$)
SELECT hashed('text', $$repeat('é', g % 3) || left(md5(g::text), g - 1)$$)
SELECT hashed('varchar(40)', $$left(md5(g::text), g)$$)
SELECT hashed('char(8)', $$left(md5(g::text), g % 9)$$)
SELECT hashed('uuid', $$md5(g::text)::uuid$$)
SELECT hashed('date', $$CASE g WHEN 1 THEN 'infinity' WHEN 2 THEN '-infinity' ELSE date '1990-01-01' + g * 300 END$$)
SELECT hashed('timestamp', $$CASE g WHEN 1 THEN 'infinity' WHEN 2 THEN '-infinity' ELSE timestamp '1990-01-01' + g * interval '300 days 1.5 s' END$$)
SELECT hashed('timestamptz', $$timestamptz '1960-01-01 0:0+3' + g * interval '20000 hours'$$)
SELECT hashed('bool', $$g % 2 = 0$$)
SELECT hashed('time', $$time '0:0' + g * interval '1001.5 s'$$)
SELECT hashed('bytea', $$substr(decode(md5(g::text), 'hex'), g % 17 + 1)$$)
SELECT hashed('numeric', $$(g - 20) * 10.0 ^ (g % 13 - 6)$$)
SELECT hashed('float8', $$(g - 20) / 7.0$$)
SELECT hashed('float4', $$(g - 20) / 7.0$$)
SELECT hashed('text', 'g::text', 'k, g, (g * 2)')
CREATE TABLE again (a int UNIQUE, b text, c int) PARTITION BY LIST (a); CREATE TABLE again_1 PARTITION OF again DEFAULT; INSERT INTO again VALUES (1, 'b', 3)
ALTER TABLE again DROP b, ADD b int DEFAULT 5; SELECT *, (SELECT again_1::text FROM again_1) FROM again
ALTER TABLE again DROP b, ADD b int DEFAULT 6
ALTER TABLE again_1 DROP b, ADD b int
CREATE FUNCTION passing() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NEW; END'; CREATE TRIGGER g AFTER INSERT ON again FOR EACH ROW EXECUTE FUNCTION passing()
CREATE OR REPLACE TRIGGER g AFTER UPDATE ON again_1 FOR EACH ROW EXECUTE FUNCTION passing()
CREATE OR REPLACE TRIGGER g AFTER UPDATE ON again FOR EACH ROW EXECUTE FUNCTION passing(); SELECT pg_get_triggerdef(oid) FROM pg_trigger WHERE tgrelid = 'again_1'::regclass
SELECT * FROM again_1
-- Actions of foreign keys move rows.
CREATE TABLE shops (id int PRIMARY KEY); INSERT INTO shops VALUES (3), (2), (1), (0)
CREATE TABLE stock (shop int DEFAULT 0 REFERENCES shops ON UPDATE CASCADE ON DELETE SET DEFAULT, item int, UNIQUE (shop, item)) PARTITION BY LIST (shop)
CREATE TABLE stock_1 PARTITION OF stock FOR VALUES IN (1); CREATE TABLE stock_2 (item int PRIMARY KEY, shop int); ALTER TABLE stock ATTACH PARTITION stock_2 FOR VALUES IN (2)
CREATE TABLE stock_3 PARTITION OF stock FOR VALUES IN (0, 3, 4) PARTITION BY LIST (item); CREATE TABLE stock_3a PARTITION OF stock_3 DEFAULT
INSERT INTO stock VALUES (1, 1), (1, 2), (2, 1), (3, 1)
UPDATE shops SET id = id + 1 WHERE id + 0 > 0
SELECT tableoid::regclass, * FROM stock ORDER BY 2, 3
UPDATE shops SET id = 9 WHERE id = 2
DELETE FROM shops WHERE id = 2
DELETE FROM shops WHERE id = 0
INSERT INTO shops SELECT generate_series(100, 5000); UPDATE shops SET id = CASE id WHEN 3 THEN 2 ELSE -id END WHERE id >= 100 OR id = 3
SELECT tableoid::regclass, * FROM stock ORDER BY 2, 3
-- A ctid identifies a row together with tableoid.
DELETE FROM stock WHERE (tableoid, ctid) IN (SELECT tableoid, ctid FROM stock ORDER BY shop DESC LIMIT 2)
SELECT count(*) FROM stock a JOIN stock_3a b ON a.ctid = b.ctid
DROP TABLE stock, shops
-- Operator classes for patterns, and citext.
CREATE TABLE words (w text COLLATE "en-x-icu") PARTITION BY RANGE (w text_pattern_ops)
CREATE TABLE words_1 PARTITION OF words FOR VALUES FROM (MINVALUE) TO ('a'); CREATE TABLE words_2 PARTITION OF words DEFAULT
INSERT INTO words VALUES ('Zoe'), ('abe') RETURNING tableoid::regclass
SELECT w FROM words WHERE w > 'b' OR w = 'abe' ORDER BY w
SELECT w FROM words WHERE w > 'b'
CREATE EXTENSION citext; CREATE TABLE mails (m citext PRIMARY KEY) PARTITION BY HASH (m)
CREATE TABLE mails_0 PARTITION OF mails FOR VALUES WITH (MODULUS 2, REMAINDER 0); CREATE TABLE mails_1 PARTITION OF mails FOR VALUES WITH (MODULUS 2, REMAINDER 1) PARTITION BY RANGE (m)
CREATE TABLE mails_1a PARTITION OF mails_1 FOR VALUES FROM ('a') TO ('E'); CREATE TABLE mails_1b PARTITION OF mails_1 DEFAULT
INSERT INTO mails SELECT unnest('{Ann,bob,CY,Di,ed,Flo,GUS,hal,Al,Bea,Cal,Dan}'::text[]) RETURNING tableoid::regclass
INSERT INTO mails VALUES ('aNN')
SELECT m FROM mails WHERE m IN ('cy', 'BOB', 'gus') ORDER BY 1
-- The transition tables of an upsert have the rows of all leaves.
CREATE TABLE pages (id int PRIMARY KEY, views int, body text) PARTITION BY HASH (id); CREATE TABLE page_log (n serial, what text)
CREATE TABLE pages_0 (body text, id int NOT NULL, views int); ALTER TABLE pages ATTACH PARTITION pages_0 FOR VALUES WITH (MODULUS 2, REMAINDER 0)
CREATE TABLE pages_1 PARTITION OF pages FOR VALUES WITH (MODULUS 2, REMAINDER 1)
CREATE FUNCTION log_new() RETURNS trigger LANGUAGE plpgsql AS $$BEGIN INSERT INTO page_log (what) SELECT concat_ws(' ', TG_OP, id, views, md5(body)) FROM news; RETURN NULL; END$$
CREATE FUNCTION log_old() RETURNS trigger LANGUAGE plpgsql AS $$BEGIN INSERT INTO page_log (what) SELECT concat_ws(' ', 'was', id, views, md5(body)) FROM olds; RETURN NULL; END$$
CREATE TRIGGER added AFTER INSERT ON pages REFERENCING NEW TABLE news EXECUTE FUNCTION log_new(); CREATE TRIGGER changed AFTER UPDATE ON pages REFERENCING NEW TABLE news EXECUTE FUNCTION log_new()
CREATE TRIGGER replaced AFTER UPDATE ON pages REFERENCING OLD TABLE olds EXECUTE FUNCTION log_old()
INSERT INTO pages SELECT g, 0, (SELECT string_agg(md5((g * n)::text), '') FROM generate_series(1, 3000) n) FROM generate_series(1, 4) g ON CONFLICT DO NOTHING
INSERT INTO pages SELECT g, 0, 'new' FROM generate_series(2, 7) g ON CONFLICT (id) DO UPDATE SET views = pages.views + 1 WHERE pages.id <> 3
INSERT INTO pages SELECT g, 0, 'newer' FROM generate_series(7, 9) g ON CONFLICT DO NOTHING
SELECT * FROM page_log ORDER BY n
