-- Definitions that use extensions, for test_extension_dumps.py.  Three parts: a schema, queries of views, and statements that use the schema.
CREATE SCHEMA ext;
CREATE EXTENSION citext;
CREATE EXTENSION hstore SCHEMA ext;
CREATE EXTENSION ltree SCHEMA ext;
CREATE EXTENSION pg_trgm SCHEMA ext;
CREATE EXTENSION unaccent SCHEMA ext;
CREATE EXTENSION pgcrypto SCHEMA ext;
CREATE EXTENSION "uuid-ossp" SCHEMA ext;
SET search_path = public, ext;
CREATE DOMAIN email AS citext CHECK (VALUE <> 'NOBODY' AND VALUE NOT IN ('ROOT', 'ADMIN'));
CREATE DOMAIN tags AS hstore DEFAULT 'a=>1'::hstore || 'b=>2' CHECK (VALUE ? 'a');
CREATE TYPE pair AS (c citext, h hstore, paths ltree[]);
CREATE TABLE a (id int PRIMARY KEY, c citext, d citext, t text, v varchar(9), e email, cs citext[], h hstore, p ltree, r pair);
CREATE TABLE b (id int PRIMARY KEY, c citext, p ltree, n int);
INSERT INTO a VALUES (1, 'Ann', 'ANN', 'ann', 'ann', 'aNN', '{aNn,x}', 'k=>1', 'top.x', ('anN', 'k=>2', '{top}'));
INSERT INTO a VALUES (2, 'bob', 'Cy', 'Zoë', 'bob', 'BOB', '{}', 'j=>1', 'top', NULL), (3, NULL, 'x', NULL, NULL, NULL, NULL, NULL, NULL, NULL);
INSERT INTO b VALUES (1, 'ANN', 'top.x', 1), (2, 'BOB', 'top', NULL), (4, 'Dee', 'other', 1);
CREATE FUNCTION same(x citext, y citext DEFAULT 'ANN') RETURNS bool LANGUAGE sql IMMUTABLE RETURN x = y;
CREATE FUNCTION loud(x citext) RETURNS citext LANGUAGE plpgsql IMMUTABLE AS 'BEGIN RETURN upper(x); END';
CREATE FUNCTION many(VARIADIC xs citext[], OUT h hstore, OUT p ltree) LANGUAGE sql AS $$SELECT 'a=>1'::hstore, 'a'::ltree$$;
CREATE FUNCTION listed(q lquery, yes bool DEFAULT 'a'::citext = 'A') RETURNS TABLE (c citext, p ltree, said bool) LANGUAGE sql
    BEGIN ATOMIC SELECT s.c, s.p, listed.yes FROM (SELECT * FROM b) s WHERE s.p ~ q AND s.c <> 'bob'; END;
CREATE FUNCTION paths(x email) RETURNS SETOF ltree LANGUAGE sql BEGIN ATOMIC SELECT p FROM b WHERE x = c AND x = 'ann'; END;
CREATE PROCEDURE bump(x citext, INOUT h hstore) LANGUAGE sql
    BEGIN ATOMIC UPDATE b SET n = 7 WHERE c = x; DELETE FROM b WHERE c IN (SELECT d FROM a) AND n IS DISTINCT FROM 7; SELECT h || 'z=>1'; END;
CREATE TABLE checked (
    id uuid DEFAULT uuid_generate_v5(uuid_ns_dns(), 'a'),
    c citext CHECK (c IS DISTINCT FROM 'no') CHECK (loud(c) <> 'never'),
    e email,
    h tags,
    p ltree DEFAULT 'a'::ltree || 'b'::ltree CHECK (nlevel(p) < 3 AND p <@ 'a'),
    yes bool DEFAULT ('a'::citext = 'A'),
    is_ann bool GENERATED ALWAYS AS (CASE c WHEN 'ann' THEN true ELSE false END) STORED,
    n int
);
CREATE UNIQUE INDEX ON checked (n) WHERE c = 'one';
CREATE UNIQUE INDEX ON checked ((NULLIF(e, 'many') IS NULL), (h -> 'u')) WHERE h ? 'u';
CREATE INDEX ON a USING gin (t gin_trgm_ops);
CREATE INDEX ON a USING gin (h);
CREATE INDEX ON a USING gist (p);
CREATE INDEX ON a (c citext_pattern_ops);
CREATE FUNCTION mark() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN NEW.n = 99; RETURN NEW; END';
CREATE TRIGGER mark BEFORE UPDATE ON b FOR EACH ROW WHEN (OLD IS NOT NULL AND OLD.c IS DISTINCT FROM NEW.c) EXECUTE FUNCTION mark();
CREATE ROLE reader;
CREATE TABLE guarded (c citext);
INSERT INTO guarded VALUES ('ann'), ('DEE'), ('eve'), ('fay');
ALTER TABLE guarded ENABLE ROW LEVEL SECURITY;
CREATE POLICY known ON guarded USING (c IN (SELECT c FROM b) OR c = 'EVE');
GRANT SELECT ON guarded, b TO reader;
CREATE MATERIALIZED VIEW kept AS SELECT id FROM (SELECT id, c FROM public.a) s WHERE c = 'ANN';
CREATE TEXT SEARCH CONFIGURATION plain (COPY = simple);
ALTER TEXT SEARCH CONFIGURATION plain ALTER MAPPING FOR word WITH unaccent, simple;
-- ----
-- Where the operand comes from.
SELECT s.c = s.d AS same FROM (SELECT * FROM a) s
WITH w AS (SELECT c, d FROM a) SELECT c = d AS same FROM w
WITH RECURSIVE w (c, n) AS (SELECT c, 1 FROM a UNION ALL SELECT c, n + 1 FROM w WHERE c = 'ANN' AND n < 3) SELECT * FROM w
SELECT x = y AS same FROM a AS z (i, x, y)
SELECT id FROM a WHERE c = (SELECT c FROM b WHERE id = 1)
SELECT id FROM a WHERE EXISTS (SELECT FROM b a WHERE a.c = 'dee')
SELECT x = 'ANN' AS same FROM a, unnest(cs) x
SELECT x = 'ANN' AS same FROM (VALUES ('ann'::citext)) z (x)
SELECT x = 'ANN' AS same FROM (SELECT c FROM a UNION ALL SELECT c FROM b) z (x)
SELECT s.same FROM a, LATERAL (SELECT a.c = b.c AS same FROM b) s
SELECT loud(c) = d AS f, e = c AS dom, (r).c = c AS field, cs[1] = c AS item, coalesce(c, d) = 'ann' AS co, same(c) FROM a
SELECT id FROM kept
SELECT c FROM b GROUP BY c HAVING c = 'ann' ORDER BY c = 'bob'
-- Operators and forms that stand for them.
SELECT c = t AS t, c = v AS v, c <> d AS ne, c < d AS lt, c >= d AS ge, c || d AS cat, c || 'x' AS cat2, cs = ARRAY[c, 'X'] AS arr FROM a
SELECT c LIKE 'a%' AS l, c NOT LIKE 'a%' AS n, c ~ '^a' AS r, c !~ t AS nr, c ILIKE d AS i, t LIKE d AS tl, c ^@ d AS s FROM a
SELECT c LIKE 'a#n%' ESCAPE '#' AS e, c NOT LIKE 'a%' ESCAPE '#' AS ne, c SIMILAR TO 'a(n|x)%' AS s, c NOT SIMILAR TO 'a%' ESCAPE '#' AS ns FROM a
SELECT c IN ('ANN', 'x') AS l, c IN (d, 'BOB') AS m, c NOT IN (d, e) AS n, c IN (d) AS o, c IN (t, 'x') AS mixed FROM a
SELECT c IN (SELECT c FROM b) AS i, c NOT IN (SELECT c FROM b) AS n, c IN (SELECT c::text FROM b) AS t, c IN (VALUES ('ANN'::citext)) AS v FROM a
SELECT c = ANY (cs) AS a, c <> ALL (cs) AS b, c = ANY (ARRAY[t]) AS t, c = ANY (SELECT c FROM b) AS q, c >= ALL (SELECT c FROM b WHERE id = 1) AS r FROM a
SELECT c LIKE ANY (ARRAY['a%']) AS l, c >= ALL (cs) AS s, c = ANY ('{ANN}') AS literal FROM a
SELECT c BETWEEN 'ANN' AND 'B' AS b, c NOT BETWEEN d AND d AS n, c BETWEEN SYMMETRIC 'ann' AND 'a' AS s, c BETWEEN d AND t AS m FROM a
SELECT c IS DISTINCT FROM d AS d, c IS NOT DISTINCT FROM e AS n, h IS DISTINCT FROM 'k=>1' AS h, p IS NOT DISTINCT FROM 'top' AS p FROM a
SELECT * FROM (SELECT NULLIF(c, d), CASE c WHEN d THEN 1 WHEN 'BOB' THEN 2 END, NULLIF(p, 'top') AS p, CASE p WHEN 'top' THEN 1 END AS q FROM a) s
SELECT (id, c) = (id, d) AS e, ROW(c, id) <> ROW(d, id) AS n, (c, id) > (d, 1) AS g, (c, id) <= (d, 1) AS l, (c, p) IS DISTINCT FROM (d, p) AS d FROM a
SELECT (id, c) IN ((1, 'ANN'), (3, 'x')) AS l, (id, c) IN (SELECT n, c FROM b) AS q, (id, c) NOT IN (SELECT id, c FROM b) AS n FROM a
SELECT (id, c) = (SELECT id, c FROM b WHERE id = 1) AS one, (id, c) = ANY (SELECT id, c FROM b) AS some FROM a
SELECT a.id, c, n FROM a JOIN b USING (c)
SELECT * FROM a NATURAL LEFT JOIN b
SELECT c, count(*) FROM a FULL JOIN b USING (c) FULL JOIN guarded USING (c) WHERE c <> 'EVE' GROUP BY c ORDER BY c
SELECT id, b.n FROM a RIGHT JOIN b USING (id) JOIN (SELECT 1::bigint AS id, 'top.x'::ltree AS q) s USING (id) JOIN (SELECT p AS q FROM b) z USING (q)
-- Functions.
SELECT max(c) = 'BOB' AS m, min(c) FILTER (WHERE id < 9) AS f, greatest(max(c), 'C') AS g FROM (SELECT * FROM a UNION ALL SELECT * FROM a) s
SELECT max(d) OVER () = 'X' AS m, max(d) FILTER (WHERE id < 3) OVER () AS f, min(id) FILTER (WHERE c = d) OVER () AS i, lag(c) OVER (ORDER BY id) = 'ANN' AS l FROM a
SELECT strpos(c, 'N') AS s, replace(c, 'N', 'x') AS r, split_part(c, 'N', 1) AS p, regexp_replace(c, 'N', 'x') AS x, lower(c), citext(t) = c AS t FROM (SELECT * FROM a) s
SELECT max(c) AS m, min(DISTINCT c) AS n FROM (VALUES ('a'::citext), ('B'), ('Z'), ('c')) s (c)
SELECT max(c) FILTER (WHERE true) OVER () AS m, min(c) OVER () AS n FROM (VALUES ('a'::citext), ('B'), ('Z'), ('c')) s (c)
SELECT m FROM a, regexp_split_to_table(c, 'N') m
-- The other extensions.
SELECT h -> 'k' AS v, h ? 'k' AS e, h @> 'k=>1' AS c, h || 'z=>1' AS m, h - 'k'::text AS d, h = h AS s, akeys(h), h['k'] AS i, %% h AS arr FROM (SELECT * FROM a) s
SELECT (r).h -> 'k' AS v, h ?| ARRAY['k'] AS o, hstore(t, t) -> t AS f, h::jsonb -> 'k' AS j, key FROM a, each(h)
SELECT p <@ 'top' AS u, p ~ '*.x' AS m, p || 'y'::ltree AS c, p > 'top' AS g, p @ 'x' AS t, (r).paths @> p AS arr, p IN (SELECT p FROM b) AS i FROM (SELECT * FROM a) s
SELECT p BETWEEN 'a' AND 'top' AS b, p IN ('top', p) AS i, p = ANY ((r).paths) AS a, p < ANY (SELECT p FROM b) AS q, subpath(p, 0, 1) FROM a
SELECT t % 'anne' AS s, t <-> 'anne' AS d, c % t AS c, id % 2 AS m, id % id AS i, similarity(t, 'an'), t <% 'ann x' AS w FROM (SELECT * FROM a) s
SELECT unaccent(t), digest(t, 'sha1'), to_tsvector('plain', t), 'citext'::regtype::text AS r, 'hstore[]'::regtype::text AS n, ts_lexize('unaccent', t), 'show_trgm'::regproc::text AS f, unaccent('unaccent', t) AS u FROM a
SELECT * FROM jsonb_to_record('{"c": "ann"}') AS x (c citext, h hstore) WHERE c = 'ANN'
-- ----
SELECT same('ann'), same('a', 'A'), (many('a', 'b')).p::text
SELECT c::text, said FROM listed('top.*')
SELECT paths('Ann')::text
CALL bump('ann', 'a=>1'); SELECT id, n FROM b
INSERT INTO checked (c) VALUES ('ANN') RETURNING id, h::text, p::text, yes, is_ann
INSERT INTO checked (c) VALUES ('NO') RETURNING 1
INSERT INTO checked (c) VALUES ('Never') RETURNING 1
INSERT INTO checked (e) VALUES ('nobody') RETURNING 1
INSERT INTO checked (e) VALUES ('root') RETURNING 1
INSERT INTO checked (h) VALUES ('b=>1') RETURNING 1
INSERT INTO checked (p) VALUES ('b') RETURNING 1
INSERT INTO checked (c, n) VALUES ('ONE', 1), ('One', 1) RETURNING 1
INSERT INTO checked (e, h) VALUES ('MANY', 'a=>1, u=>1'), (NULL, 'a=>1, u=>1') RETURNING 1
UPDATE b SET c = 'ann' RETURNING id, n
SET LOCAL ROLE reader; SELECT c::text FROM guarded
