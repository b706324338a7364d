# The functions of PostgreSQL 16 to 18.

CREATE TABLE t (id uuid PRIMARY KEY DEFAULT uuidv7(), n int, made timestamptz GENERATED ALWAYS AS (uuid_extract_timestamp(id)) STORED);
---
CREATE TABLE

INSERT INTO t (n) SELECT generate_series(1, 300);
---
INSERT 0 300

SELECT bool_and(n = place) AS ascending, bool_and(abs(extract(epoch FROM made - clock_timestamp())) < 3600) AS recent, min(uuid_extract_version(id)) FROM (SELECT *, row_number() OVER (ORDER BY id) AS place FROM t) s;
---
ascending | recent | min
t | t | 7
SELECT 1

SELECT count(DISTINCT uuidv7()), count(DISTINCT uuidv7(interval '1 day')) AS shifted, count(DISTINCT uuidv4()) AS random FROM t;
---
count | shifted | random
300 | 300 | 300
SELECT 1

SELECT uuid_extract_version(uuidv4()) AS a, uuid_extract_timestamp(uuidv4()) AS b, uuid_extract_version('11111111-1111-1111-1111-111111111111') AS c, uuid_extract_timestamp('C232AB00-9414-11EC-B3C8-9F6BDECED846') AS d, uuid_extract_timestamp('017F22E2-79B0-7CC3-98C4-DC0C0C07398F') AS e, uuidv7(NULL) AS f, round(extract(epoch FROM uuid_extract_timestamp(uuidv7('-48 hours')) - uuid_extract_timestamp(uuidv7())) / 3600) AS g;
---
a | b | c | d | e | f | g
4 | NULL | NULL | 2022-02-22 19:22:22+00 | 2022-02-22 19:22:22+00 | NULL | -48
SELECT 1

SELECT uuidv7('-100 years');
---
22008 timestamp out of range for UUID version 7
detail: It has the years from 1970 to 10889.

SELECT array_sort(ARRAY[3, NULL, 1]), array_sort(ARRAY[3, NULL, 1], true) AS b, array_sort(ARRAY['b', NULL, 'A'], false, true) AS c, array_sort('[0:1][1:2]={{2,1},{1,NULL}}'::int[]) AS d, array_sort('{}'::int[]) AS e, array_sort(ARRAY[1.10, 'NaN', -1]::numeric[], descending => true) AS f, array_reverse('[2:4]={1,NULL,3}'::int[]) AS g, array_reverse(ARRAY[[1, 2], [3, 4]]) AS h, array_sort(ARRAY[interval '25 hours', '1 day']) AS i;
---
array_sort | b | c | d | e | f | g | h | i
{1,3,NULL} | {NULL,3,1} | {NULL,A,b} | [0:1][1:2]={{1,NULL},{2,1}} | {} | {NaN,1.10,-1} | [2:4]={3,NULL,1} | {{3,4},{1,2}} | {"1 day",25:00:00}
SELECT 1

SELECT array_sort(ARRAY['b', 'A', 'a', 'B'] COLLATE "en-x-icu") AS a, casefold('Straße' COLLATE "en-x-icu"), array_sort(ARRAY[ROW(2, 'a'), ROW(1, 'b')]) AS c;
---
a | casefold | c
{a,A,b,B} | strasse | {"(1,b)","(2,a)"}
SELECT 1

SELECT array_sort(ARRAY['1'::json, '2']);
---
0A000 could not identify a comparison function for type json

SELECT n, array_sort(array_shuffle(ARRAY[n, 5, 9])) AS a, cardinality(array_sample(ARRAY[n, 5, 9], 2)) AS b, array_reverse(ARRAY[n, 0]) AS c FROM t WHERE n < 3 ORDER BY n;
---
n | a | b | c
1 | {1,5,9} | 2 | {0,1}
2 | {2,5,9} | 2 | {0,2}
SELECT 2

SELECT array_dims(array_sample('[0:2][1:2]={{1,2},{3,4},{5,6}}'::int[], 2)) AS a, array_dims(array_shuffle('[0:1]={1,2}'::int[])) AS b, array_sample(ARRAY[1], 0) AS c, array_shuffle('{}'::text[]) AS d;
---
a | b | c | d
[1:2][1:2] | [0:1] | {} | {}
SELECT 1

SELECT array_sample(ARRAY[1], 2);
---
22023 sample size must be between 0 and 1

SELECT min(a), max(a), count(DISTINCT b), min(scale(b)) AS scale, abs(avg(c) - 10) < 1 AS centred, count(DISTINCT d) AS normal FROM (SELECT random(1, 3) AS a, random(0.1, 0.15) AS b, random_normal(10, 2) AS c, random_normal() AS d FROM t) s;
---
min | max | count | scale | centred | normal
1 | 3 | 6 | 2 | t | 300
SELECT 1

SELECT random(5, 5), pg_typeof(random(1, 3000000000)), random(NULL, 1) AS c, random_normal(stddev => 0, mean => 2), random(min => 1, max => 1) AS e;
---
random | pg_typeof | c | random_normal | e
5 | bigint | NULL | 2 | 1
SELECT 1

SELECT random(2, 1);
---
22023 lower bound must be less than or equal to upper bound

SELECT random(0, 'NaN'::numeric);
---
22023 upper bound cannot be NaN

SELECT random(1);
---
42883 function random(integer) does not exist

CREATE INDEX ON t (random(1, n));
---
42P17 functions in index expression must be marked IMMUTABLE

SELECT to_bin(5), to_bin(-1) AS b, to_oct(64), to_oct(-1::bigint) AS d, crc32('abc'), crc32c('123456789'), casefold('Straße ÄB'), round(erf(1)::numeric, 9) AS erf, round(erfc(1)::numeric, 9) AS erfc, gamma(5), lgamma(1), any_value(1), 0x1F + 1_000 AS n;
---
to_bin | b | to_oct | d | crc32 | crc32c | casefold | erf | erfc | gamma | lgamma | any_value | n
101 | 11111111111111111111111111111111 | 100 | 1777777777777777777777 | 891568578 | 3808858755 | straße äb | 0.842700793 | 0.157299207 | 24 | 0 | 1 | 1031
SELECT 1

SELECT gamma(0);
---
22003 value out of range: overflow

SET TimeZone = 'Europe/Berlin';
---
SET

SELECT date_add('2026-03-28 12:00+01', '1 day')::text, date_add('2026-03-28 12:00+01', '1 day', 'UTC')::text AS b, date_subtract('2026-03-29 12:00+02', '1 day')::text AS c, date_subtract('2026-03-31 12:00+00', '1 month', 'Asia/Tokyo')::text AS d, date_add('infinity', '1 day') AS e;
---
date_add | b | c | d | e
2026-03-29 12:00:00+02 | 2026-03-29 13:00:00+02 | 2026-03-28 12:00:00+01 | 2026-02-28 13:00:00+01 | infinity
SELECT 1

SELECT timestamptz '2026-01-01 00:00+00' AT LOCAL, (timestamp '2026-01-01' AT LOCAL)::text AS b, timezone(timestamp '2026-07-01')::text AS c;
---
timezone | b | c
2026-01-01 01:00:00 | 2026-01-01 00:00:00+01 | 2026-07-01 00:00:00+02
SELECT 1

CREATE INDEX ON t ((made AT LOCAL));
---
42P17 functions in index expression must be marked IMMUTABLE
hint: Name a time zone, as in (t AT TIME ZONE 'UTC')::date.

CREATE INDEX ON t (date_add(made, '1 day'));
---
42P17 functions in index expression must be marked IMMUTABLE
hint: Name a time zone, as in (t AT TIME ZONE 'UTC')::date.

CREATE INDEX ON t (date_add(made, '1 day', 'UTC'));
---
CREATE INDEX

CREATE VIEW local AS SELECT timestamptz '2026-01-01 00:00+00' AT LOCAL AS at, system_user, pg_input_is_valid('1', 'int');
---
CREATE VIEW

RESET TimeZone;
---
RESET

SELECT *, system_user IS NULL AS unproved FROM local;
---
at | system_user | pg_input_is_valid | unproved
2026-01-01 00:00:00 | NULL | t | t
SELECT 1

CREATE DOMAIN positive AS int NOT NULL CHECK (VALUE > 0);
---
CREATE DOMAIN

CREATE TYPE mood AS ENUM ('calm');
---
CREATE TYPE

CREATE TABLE inputs (s text PRIMARY KEY, type text);
---
CREATE TABLE

INSERT INTO inputs VALUES ('1', 'int'), ('-1', 'date'), ('calm', 'varchar(3)'), ('99999999999', 'numeric(12,1)'), ('{1}', 'int[]');
---
INSERT 0 5

SELECT s, pg_input_is_valid(s, 'int') AS a, pg_input_is_valid(s, 'positive') AS b, pg_input_is_valid(s, 'mood') AS c, pg_input_is_valid(s, 'jsonb') AS d, pg_input_is_valid(s, type) AS e, (pg_input_error_info(s, 'positive')).sql_error_code FROM inputs ORDER BY s;
---
s | a | b | c | d | e | sql_error_code
-1 | t | f | f | t | f | 23514
1 | t | t | f | t | t | NULL
99999999999 | f | f | f | t | t | 22003
calm | f | f | t | f | f | 22P02
{1} | f | f | f | f | t | 22P02
SELECT 5

SELECT pg_input_is_valid(NULL, 'int') AS a, pg_input_is_valid('1', NULL) AS b, pg_input_is_valid('x', 'positive') AS c, pg_input_is_valid('100', 'numeric(2)') AS d, pg_input_is_valid('(1,int)', 'inputs') AS e, pg_input_is_valid('a b', 'tsquery') AS f, pg_input_is_valid('now', 'timestamp') AS g, pg_input_is_valid('$.', 'jsonpath') AS h, pg_input_is_valid('[1,0]', 'int4range') AS i, pg_input_is_valid('today', 'time') AS j;
---
a | b | c | d | e | f | g | h | i | j
NULL | NULL | f | f | t | f | t | f | f | f
SELECT 1

SELECT * FROM pg_input_error_info('42000000000', 'integer');
---
message | detail | hint | sql_error_code
value "42000000000" is out of range for type integer | NULL | NULL | 22003
SELECT 1

SELECT * FROM pg_input_error_info('0', 'positive');
---
message | detail | hint | sql_error_code
value for domain positive violates check constraint "positive_check" | NULL | NULL | 23514
SELECT 1

SELECT * FROM pg_input_error_info('1', 'integer');
---
message | detail | hint | sql_error_code
NULL | NULL | NULL | NULL
SELECT 1

SELECT pg_input_is_valid('1', 'nothing');
---
42704 type "nothing" does not exist

CREATE TABLE checked (s text CHECK (pg_input_is_valid(s, 'uuid')), "system_user" text DEFAULT system_user);
---
CREATE TABLE

INSERT INTO checked VALUES ('x');
---
23514 new row for relation "checked" violates check constraint "checked_s_check"
detail: Failing row contains (x, null).

# PostgreSQL differs: the word is reserved there.
INSERT INTO checked VALUES (NULL, 'mine') RETURNING system_user;
---
system_user
mine
INSERT 0 1

# PostgreSQL differs: it keeps the keyword.
SELECT pg_get_viewdef('local', true);
---
pg_get_viewdef
 SELECT timezone('2026-01-01 00:00:00+00'::timestamp with time zone) AS at,
    "system_user"() AS system_user,
    pg_input_is_valid('1'::text, 'int'::text) AS pg_input_is_valid;
SELECT 1

# A user's function of such a name wins, because programs had to define it themselves.
CREATE FUNCTION uuidv7() RETURNS uuid LANGUAGE sql RETURN '00000000-0000-7000-8000-000000000000'::uuid;
---
CREATE FUNCTION

# PostgreSQL differs: it takes its own function.
SELECT uuidv7(), pg_catalog.uuidv7() > uuidv7() AS built_in;
---
uuidv7 | built_in
00000000-0000-7000-8000-000000000000 | t
SELECT 1
