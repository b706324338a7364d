-- One statement a line.

-- The columns of a function in FROM keep their meaning when its row type changes
CREATE TABLE t (gone int, a int, b text); INSERT INTO t VALUES (0, 5, 'x'); CREATE FUNCTION f() RETURNS SETOF t LANGUAGE sql STABLE AS 'SELECT * FROM public.t'
CREATE VIEW v1 AS SELECT p, q, n FROM f() WITH ORDINALITY x (g, p, q, n); CREATE VIEW v2 AS SELECT a, ordinality FROM f() WITH ORDINALITY; CREATE VIEW v3 AS SELECT p, s FROM ROWS FROM (f(), generate_series(7, 7)) x (g, p, q, s)
CREATE VIEW v4 AS SELECT p, n FROM (SELECT 1) o, LATERAL f() WITH ORDINALITY x (g, p, q, n); CREATE VIEW v5 AS SELECT p, n FROM jsonb_populate_recordset(NULL::t, '[{"a": 3}]') WITH ORDINALITY x (g, p, q, n)
CREATE FUNCTION nth() RETURNS bigint RETURN (SELECT n FROM f() WITH ORDINALITY x (g, p, q, n)); CREATE MATERIALIZED VIEW m AS SELECT p, n FROM f() WITH ORDINALITY x (g, p, q, n)
ALTER TABLE t ADD c bigint DEFAULT 99
REFRESH MATERIALIZED VIEW m; SELECT *, nth() FROM v1, v2, v3, v4, v5, m
ALTER TABLE t ADD n int, ADD ordinality int; SELECT *, nth() FROM v1, v2, v3, v4, v5
ALTER TABLE t DROP gone
SELECT *, nth() FROM v1, v2, v3, v4, v5
ALTER TABLE t RENAME a TO z
SELECT *, nth() FROM v1, v2, v3, v4, v5
ALTER TABLE t DROP b
CREATE TABLE w (a int); INSERT INTO w VALUES (4); CREATE VIEW v6 AS SELECT p, n FROM unnest((SELECT array_agg(w) FROM w)) WITH ORDINALITY x (p, n)
ALTER TABLE w ADD b bigint; TABLE v6
CREATE TYPE pair AS (a int, b int); CREATE TABLE h (ps pair[]); INSERT INTO h VALUES ('{"(8,9)"}'); CREATE VIEW v7 AS SELECT q, n FROM h, unnest(ps) WITH ORDINALITY x (p, q, n)
ALTER TYPE pair ADD ATTRIBUTE c bigint; TABLE v7
ALTER TYPE pair DROP ATTRIBUTE a; TABLE v7

-- XMLTABLE
SELECT * FROM XMLTABLE('/r' PASSING '<r><l>0.1</l><l>0.2</l></r>' COLUMNS n numeric PATH 'sum(l)', f float8 PATH 'sum(l)', t text PATH 'sum(l)', x xml PATH 'sum(l)', i int PATH '4.35 * 100')
SELECT v, n FROM unnest('{1 div 3, 1 div 300000, 2147483647, 1000000000.5, 0.00001, -0, 1 div 0, 0 div 0, 1e30}'::text[]) p, XMLTABLE('/r' PASSING '<r/>' COLUMNS v text PATH p, n numeric PATH p)
SELECT x.* FROM unnest('{//@*, //text(), //comment(), //node(), //text()[2]}'::text[]) p, XMLTABLE(p PASSING '<r xmlns:n="u">a<i k="1" n:k="2">b<![CDATA[c]]>b</i>d<!--e-->f<?g h?><i j="3" k="4"/>d</r>' COLUMNS v text PATH '.', n text PATH 'name()', up text PATH 'name(..)', c int PATH 'count(preceding-sibling::node())') x

-- The functions of types, and old names
SELECT int2vectorout('1 2'), boolout(true), int4out(NULL), inet_out('10.0.0.1'), bpcharout('a'::char(3)), numeric_out(1.50), array_out(ARRAY[1, NULL]), record_out(ROW(NULL::int, NULL::int)), date_out('2020-01-02'), range_out(int4range(1, 3)), regclassout('t'), oidvectorout('1 2'), textout('x'), cash_out('1')
SELECT int4in('12') + 1, textin(int8out(5)) || 'x', date_in('2020-01-02'), boolin('yes'), jsonb_in('{"a":1}')
SELECT int4out('a'::text)
SELECT int4in('x')
CREATE INDEX ON w (b, a); CREATE VIEW keys AS SELECT string_to_array(textin(int2vectorout(indkey)), ' ')::int[] AS k FROM pg_index WHERE indrelid = 'w'::regclass; TABLE keys
CREATE VIEW alike AS SELECT 'abc' ~ similar_escape('a%', NULL) AS a, 'a%' ~ similar_escape('a#%', '#') AS b, similar_escape(NULL, '#') AS c; TABLE alike
SELECT oid, typname, typtype, typelem, typinput, typreceive, format_type(oid, NULL), 'jsonpath'::regtype::oid FROM pg_type WHERE typname LIKE '%jsonpath' ORDER BY 1
CREATE FUNCTION by_path(jsonpath) RETURNS int RETURN 1; SELECT 'by_path(jsonpath)'::regprocedure::oid = 'by_path'::regproc::oid

-- REINDEX of many tables
CREATE INDEX ON m (p); CREATE UNIQUE INDEX ON t (z); CREATE TEMP TABLE own (a int UNIQUE); CREATE TABLE parted (a int UNIQUE) PARTITION BY LIST (a); CREATE TABLE part PARTITION OF parted DEFAULT
REINDEX SCHEMA public
REINDEX (VERBOSE) SCHEMA CONCURRENTLY public
REINDEX SCHEMA missing
REINDEX DATABASE rare_forms
REINDEX SYSTEM rare_forms
REINDEX DATABASE other
BEGIN; REINDEX SCHEMA public
ROLLBACK; SELECT indexname FROM pg_indexes WHERE schemaname = 'public' ORDER BY 1

-- Users' implicit casts under ANY and ALL
CREATE TYPE mood AS ENUM ('sad', 'ok'); CREATE FUNCTION rank_of(mood) RETURNS int IMMUTABLE LANGUAGE plpgsql AS 'BEGIN RETURN length($1::name); END'; CREATE CAST (mood AS int) WITH FUNCTION rank_of(mood) AS IMPLICIT; CREATE CAST (varchar AS mood) WITH INOUT AS IMPLICIT
CREATE TYPE tag AS ENUM ('a', 'b'); CREATE CAST (tag AS text) WITH INOUT AS IMPLICIT; CREATE TABLE c (m mood, ms mood[], i int, ns int[], g tag, gs tag[], s text, ss text[]); INSERT INTO c VALUES ('ok', '{ok,NULL}', 2, '{2}', 'a', '{a}', 'a', '{a,z}'), ('sad', '{}', 3, '{1}', 'b', NULL, 'b', '{z}'), (NULL, '{sad,NULL}', 1, NULL, NULL, '{b}', 'z', '{}')
SELECT m = ANY (ns), m < ALL (ARRAY[3, 4]), g = ANY (ss), g = ANY (ARRAY['a', 'z']), g LIKE ANY (ss), m IN (SELECT i FROM c) FROM c ORDER BY i
SELECT i = ANY (ms), i <> ALL (ms), s = ANY (gs), s > ALL (gs) FROM c ORDER BY i
SELECT i = ANY (ARRAY[m, 'sad']), s = ANY (ARRAY[g, g, g]), i = ANY ('{ok}'::mood[]) FROM c ORDER BY i
SELECT i = ANY (SELECT m FROM c), i IN (SELECT m FROM c), s NOT IN (SELECT g FROM c WHERE g = 'a') FROM c ORDER BY i
SELECT s LIKE ANY (gs), s ~ ANY (gs) FROM c ORDER BY i
SELECT i FROM c WHERE s = ANY (gs)
SELECT true = ANY (ms) FROM c
CREATE VIEW any_left AS SELECT i, m = ANY (ns) AS a, i = ANY (ARRAY[m, m]) AS b FROM c; SELECT * FROM any_left ORDER BY i
CREATE VIEW any_right AS SELECT i, s = ANY (gs) AS b FROM c; SELECT * FROM any_right ORDER BY i
CREATE TYPE size AS ENUM ('s', 'l'); CREATE CAST (varchar AS size) WITH INOUT AS IMPLICIT; CREATE FUNCTION is_size(size, size) RETURNS bool RETURN $1::text = $2::text; CREATE OPERATOR === (LEFTARG = size, RIGHTARG = size, FUNCTION = is_size); SELECT 's'::size === ANY (vs), v === ANY ('{l}'::size[]) FROM (VALUES ('s'::varchar, '{s}'::varchar[])) x (v, vs)
