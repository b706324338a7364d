-- One statement a line.  Each runs in a database without a locale and in one with an ICU locale, and queries run in both executors.
CREATE EXTENSION citext; CREATE EXTENSION pg_trgm; CREATE COLLATION bytes FROM "C"
CREATE TABLE w (id int PRIMARY KEY, s text, tr text COLLATE "tr-x-icu", c varchar(20) COLLATE "C", ci citext, ch char(9))
INSERT INTO w SELECT n, s, s, s, s, s FROM unnest(ARRAY['I', 'i', 'İ', 'ı', 'É', 'é', 'ſ', 'S', U&'\212A', 'ΟΔΟΣ', 'οδος', 'οδοσ', '٣', 'Zoe', 'a', 'z', 'a b', 'KIRMIZI', NULL]) WITH ORDINALITY u (s, n)

-- Regular expressions
SELECT substring('https://x' FROM '^(http|https).*'), regexp_replace('1.5kg', '(\d+|\d+\.\d+)(.*)', '\1 \2'), regexp_substr('abcd', '(a|ab)(c|bcd)?.*', 1, 1, '', 2), regexp_instr('abc', '(a|ab)(.*)', 1, 1, 0, '', 2)
SELECT id, s ~ '(?i)^[a-z]+$', s ~* 's|x', s ~* 'k', s ~ '[Ss]|x', s ~* 'σ', s ~* 'İ', ci ~ 's', regexp_replace(s, 's', '!', 'gi'), regexp_like(s, 'S', 'qi') FROM w ORDER BY id
SELECT id, s ~ '[^\x00-\x7F]', s ~ '[\uD800-\uDFFF]', s ~ '[^\uD800-\uDFFF]', s ~ '\x00', s ~ '\U00110000', regexp_replace(s, '[^\x00-\x7F]', '?', 'g') FROM w ORDER BY id
SELECT id, s || '@b' ~ '^\w{1,255}@\w{1,255}$', s || '.b.org' ~ '^([a-z]{1,63}\.){1,127}[a-z]+$', substring(s || '.b.org' FROM '^([a-z]{1,63}\.){1,127}[a-z]+$'), regexp_replace(s, '(?:[a-z]{1,63}){1,20}', '!'), s SIMILAR TO '([a-z]{1,63}){1,20}' FROM w ORDER BY id
SELECT repeat('a', 200) || '!' ~ '^([a-z]{1,20}\.?){1,60}$', repeat('é', 256) || '@b' ~ '^\w{1,255}@\w{1,255}$', repeat('ab.', 127) || 'c' ~ '^([a-z]{1,63}\.){1,127}[a-z]+$', repeat('ab.', 128) || 'c' ~ '^([a-z]{1,63}\.){1,127}[a-z]+$'

-- The collation decides on letters
SELECT 'I' COLLATE "tr-x-icu" ILIKE 'i', 'I' ILIKE 'ı' COLLATE "tr-x-icu", 'É' COLLATE bytes ILIKE 'é', 'É' COLLATE "C.utf8" ILIKE 'é', 'É' COLLATE "POSIX" ~* 'é'
SELECT id, tr ILIKE 'i', tr NOT ILIKE '%ı%', c ILIKE 'é', s ILIKE 'i', s ILIKE '__', s ILIKE 'οδος', ch ILIKE 'é%', tr ILIKE s, ci COLLATE "tr-x-icu" LIKE 'i', tr ILIKE 'I%' ESCAPE 'x', tr ILIKE 'Ii' ESCAPE 'I' FROM w ORDER BY id
SELECT id, tr ILIKE ANY (ARRAY['i', NULL]), tr NOT ILIKE ALL (ARRAY['ı']), c ILIKE ALL ('{}'), c ~* ANY (ARRAY['é', NULL]), c ~ ALL (ARRAY['\w', '.']) FROM w ORDER BY id
SELECT id, c ~* 'é', c ~ '\w', c ~* s, tr ~* 'i', tr ~* 'ı', tr ~ '\d', s ~ '\d', c SIMILAR TO '[[:alpha:]]+', substring(c SIMILAR '#"[[:alpha:]]#"%' ESCAPE '#'), regexp_count(c, '\w'), regexp_split_to_array(c, '\W'), substring(c FROM '\w+'), regexp_replace(c, '\w', '.', 'g'), regexp_match(ci COLLATE "C", 'é'::citext) FROM w ORDER BY id
SELECT id, m FROM w, regexp_matches(c, '\m\w', 'g') m ORDER BY id, m
CREATE INDEX ON w USING gin (tr gin_trgm_ops); CREATE INDEX ON w (id) WHERE tr ILIKE 'i'
SELECT id FROM w WHERE tr ILIKE '%kırmı%'
SELECT id FROM w WHERE tr ILIKE 'i' AND id > 0 ORDER BY id

-- The operators of text_pattern_ops
CREATE INDEX ON w (s text_pattern_ops); CREATE VIEW sorted AS SELECT s FROM w WHERE s ~>=~ 'Z' ORDER BY 1 USING ~>~ NULLS LAST LIMIT 9
SELECT id, s ~<~ 'a', s ~<=~ 'a', tr ~>~ 'a', c ~>=~ tr, ch ~<=~ 'a', ci ~<~ 'J', s ~<~ ANY (ARRAY['J', NULL]), s OPERATOR(pg_catalog.~>~) 'a', 'B' ~<~ 'a' FROM w ORDER BY id
SELECT s FROM w WHERE s ~>~ 'S' AND s ~<=~ 'a' ORDER BY 1 USING ~<~
SELECT s FROM w WHERE s ~<=~ 'b' ORDER BY 1 USING ~>~ LIMIT 1
SELECT tr FROM w ORDER BY tr USING ~>~
SELECT id FROM w WHERE id NOT IN (3, 10) ORDER BY ci USING ~<~ NULLS FIRST, ch USING ~>~
SELECT DISTINCT s FROM w ORDER BY s USING ~<~
SELECT DISTINCT ON (s) s, id FROM w ORDER BY s USING ~<~, id
SELECT DISTINCT ON (tr) tr FROM w ORDER BY tr USING ~>~
SELECT s, count(*) FROM w GROUP BY s ORDER BY s USING ~<~
SELECT count(*) FROM w GROUP BY s, id ORDER BY s USING ~<~
SELECT max(id) FROM w GROUP BY s ORDER BY s USING ~<~
SELECT s FROM w GROUP BY s ORDER BY s COLLATE "C"
SELECT s FROM w UNION SELECT 'B' ORDER BY 1 USING ~<~
SELECT tr FROM w UNION SELECT 'B' ORDER BY 1 USING ~<~
SELECT string_agg(s, '' ORDER BY s USING ~<~), array_agg(tr ORDER BY tr USING ~>~), array_agg(DISTINCT s ORDER BY s USING ~<~) FROM w
SELECT id, rank() OVER (ORDER BY s USING ~<~) FROM w ORDER BY id
SELECT s FROM (SELECT s FROM w ORDER BY s USING ~<~ LIMIT 6) q WHERE s < 'b' ORDER BY s
SELECT * FROM sorted
SELECT pg_get_viewdef('sorted') ~ 'USING ~>~ NULLS LAST'
SELECT 1 ~<~ 2
SELECT id FROM w ORDER BY id USING ~<~
SELECT id FROM w ORDER BY s USING ~<=~

-- The collation of a partition key
CREATE TABLE p (s text) PARTITION BY RANGE (s COLLATE "C"); CREATE TABLE q (s text) PARTITION BY RANGE (s); CREATE TABLE e (s text) PARTITION BY RANGE (lower(s) COLLATE "C"); CREATE TABLE u (s text) PARTITION BY RANGE (s COLLATE bytes)
CREATE TABLE p1 PARTITION OF p FOR VALUES FROM (MINVALUE) TO ('m'); CREATE TABLE p2 PARTITION OF p FOR VALUES FROM ('m') TO (MAXVALUE); INSERT INTO p SELECT s FROM w WHERE s IS NOT NULL
CREATE TABLE q1 PARTITION OF q FOR VALUES FROM (MINVALUE) TO ('m'); CREATE TABLE q2 PARTITION OF q FOR VALUES FROM ('m') TO (MAXVALUE); INSERT INTO q SELECT * FROM p; CREATE INDEX ON q (s COLLATE "C"); CREATE INDEX ON p (s)
CREATE TABLE e1 PARTITION OF e FOR VALUES FROM (MINVALUE) TO ('m'); CREATE TABLE e2 PARTITION OF e DEFAULT; INSERT INTO e SELECT * FROM p
CREATE TABLE u1 PARTITION OF u FOR VALUES FROM ('Z') TO ('m'); CREATE TABLE u2 PARTITION OF u DEFAULT; INSERT INTO u SELECT * FROM p
CREATE TABLE l (s text) PARTITION BY LIST (s COLLATE "POSIX"); CREATE TABLE l1 PARTITION OF l FOR VALUES IN ('a', 'B')
SELECT tableoid::regclass::text, s FROM p UNION SELECT tableoid::regclass::text, s FROM e UNION SELECT tableoid::regclass::text, s FROM u ORDER BY 1, 2
SELECT s FROM p WHERE s > 'n' ORDER BY s LIMIT 5
SELECT s FROM p WHERE s ~<~ 'b' OR s = 'é' ORDER BY s COLLATE "C" LIMIT 9
SELECT s FROM q ORDER BY s COLLATE "C" LIMIT 5
SELECT s FROM q WHERE s COLLATE "C" < 'b' ORDER BY s USING ~<~ LIMIT 5
SELECT pg_get_partkeydef(partrelid), partattrs, partcollation FROM pg_partitioned_table WHERE partrelid <> 'u'::regclass ORDER BY partrelid::regclass::text
SELECT pg_get_partition_constraintdef('p1'::regclass), pg_get_partition_constraintdef('e1'::regclass), pg_get_partition_constraintdef('l1'::regclass)
INSERT INTO p2 VALUES ('Zoe')
