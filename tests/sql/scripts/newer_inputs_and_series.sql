# Spellings of numbers, series in a zone, and more functions of PostgreSQL 16 to 18.

SELECT '0x1F'::int AS a, ' -0o17 '::smallint AS b, '0B_101'::bigint AS c, '1_000'::int AS d, '-0x8000'::smallint AS e, '1_0.2_5e0_1'::numeric AS f, '0xFFFFFFFFFFFFFFFFFF'::numeric AS g, '{0x1,1_0}'::int[] AS h, (repeat('0', 5000) || '7 ')::int AS i;
---
a | b | c | d | e | f | g | h | i
31 | -15 | 5 | 1000 | -32768 | 102.5 | 4722366482869645213695 | {1,10} | 7
SELECT 1

SELECT s, (pg_input_error_info(s, 'smallint')).sql_error_code AS i, (pg_input_error_info(s, 'numeric')).sql_error_code AS n FROM unnest(ARRAY['_1', '1_', '1__0', '0x', '0x_', '0x1_', '0b2', '0x1.5', '1_.5', '1._5', '1e_1', '0x8000', '3_2768']) s;
---
s | i | n
_1 | 22P02 | 22P02
1_ | 22P02 | 22P02
1__0 | 22P02 | 22P02
0x | 22P02 | 22P02
0x_ | 22P02 | 22P02
0x1_ | 22P02 | 22P02
0b2 | 22P02 | 22P02
0x1.5 | 22P02 | 22P02
1_.5 | 22P02 | 22P02
1._5 | 22P02 | 22P02
1e_1 | 22P02 | 22P02
0x8000 | 22003 | NULL
3_2768 | 22003 | NULL
SELECT 13

SELECT ('0x' || repeat('f', 200000))::numeric;
---
22003 value overflows numeric format

SELECT '1_000'::oid;
---
22P02 invalid input syntax for type oid: "1_000"

CREATE TABLE spelled AS SELECT unnest(ARRAY['0x1F', '-0b11', '1_000', '0o7', '010']) AS s;
---
SELECT 5

CREATE DOMAIN positive AS int CHECK (VALUE > 0);
---
CREATE DOMAIN

CREATE TYPE pair AS (a int, b varchar(2));
---
CREATE TYPE

CREATE TYPE tested AS (a positive, b text);
---
CREATE TYPE

CREATE TABLE documents AS SELECT unnest(ARRAY['{}', '{"a": 1, "b": "long"}', '{"a": -1}', '{"a": "x"}', '[1]', NULL])::jsonb AS d;
---
SELECT 6

SELECT s, s::int AS i, s::numeric AS n, s::numeric(9,1) AS p FROM spelled ORDER BY 2;
---
s | i | n | p
-0b11 | -3 | -3 | -3.0
0o7 | 7 | 7 | 7.0
010 | 10 | 10 | 10.0
0x1F | 31 | 31 | 31.0
1_000 | 1000 | 1000 | 1000.0
SELECT 5

SELECT g FROM (VALUES ('Europe/Berlin'), (NULL)) z(zone), generate_series(timestamptz '2026-03-28 00:30+00', '2026-03-31', '1 day 1 hour', zone) g;
---
g
2026-03-28 00:30:00+00
2026-03-29 01:30:00+00
2026-03-30 02:30:00+00
SELECT 3

SELECT generate_series(date '2026-10-26', date '2026-10-24', '-1 day', 'Europe/Berlin');
---
generate_series
2026-10-26 00:00:00+00
2026-10-24 23:00:00+00
SELECT 2

SELECT reverse(s::bytea), reverse(s) FROM spelled WHERE s = '0x1F';
---
reverse | reverse
\x46317830 | F1x0
SELECT 1

SELECT d, jsonb_populate_record_valid(NULL::pair, d) AS plain, jsonb_populate_record_valid(NULL::tested, d) AS tested FROM documents ORDER BY d::text COLLATE "C";
---
d | plain | tested
[1] | f | f
{"a": "x"} | f | f
{"a": -1} | t | f
{"a": 1, "b": "long"} | f | t
{} | t | t
NULL | NULL | NULL
SELECT 6

SELECT generate_series(now(), now(), '1 day', 'Nowhere');
---
22023 time zone "Nowhere" not recognized

SELECT generate_series(now(), now(), '0', 'UTC');
---
22023 step size cannot equal zero

SELECT json_agg_strict(DISTINCT x) AS a, jsonb_agg_strict(DISTINCT x ORDER BY x DESC) AS b, json_agg_strict(DISTINCT x) FILTER (WHERE x IS NULL) AS c, json_agg_strict(DISTINCT x) FILTER (WHERE false) AS d FROM (VALUES (10), (NULL), (9), (10)) v(x);
---
a | b | c | d
[9, 10] | [10, 9] | [] | NULL
SELECT 1

# PostgreSQL differs: it keeps such rows on disk.
SELECT count(*) FROM JSON_TABLE(jsonb_build_object('s', repeat('x', 1000000), 'l', array_fill(1, ARRAY[1000])), '$' COLUMNS (s text, NESTED '$.l[*]' COLUMNS (n int PATH '$')));
---
54000 requested length too large: a function returns at most 67108864 characters

SET TIME ZONE 'Europe/Berlin';
---
SET

SELECT generate_series(timestamptz '2026-03-28 01:30', '2026-03-31', '1 day 1 hour')::text;
---
generate_series
2026-03-28 01:30:00+01
2026-03-29 03:30:00+02
2026-03-30 04:30:00+02
SELECT 3
