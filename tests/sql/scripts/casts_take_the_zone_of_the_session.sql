# Each cast takes the session's time zone, also for the items of arrays.

SET TIME ZONE 'Asia/Tokyo'; CREATE TABLE w (id int PRIMARY KEY, a timestamp[], z timestamptz[], d date[], t text[], s text); INSERT INTO w VALUES (1, '{2020-03-01,NULL,infinity}', '{2020-03-01 03:00,NULL}', '{2020-03-01}', '{2020-03-01}', '{2020-03-01}');
---
SET
CREATE TABLE
INSERT 0 1

SELECT '{2020-03-01}'::timestamp[]::timestamptz[]::text AS constant, a::timestamptz[]::text AS a, d::timestamptz[]::text AS d, t::timestamptz[]::text AS t, s::timestamptz[]::text AS s FROM w;
---
constant | a | d | t | s
{"2020-03-01 00:00:00+09"} | {"2020-03-01 00:00:00+09",NULL,infinity} | {"2020-03-01 00:00:00+09"} | {"2020-03-01 00:00:00+09"} | {"2020-03-01 00:00:00+09"}
SELECT 1

SELECT z::timestamp[] AS local, z::date[] AS days, z::text[] AS texts, array_to_string(z, '|', '-'), to_json(z) FROM w;
---
local | days | texts | array_to_string | to_json
{"2020-03-01 03:00:00",NULL} | {2020-03-01,NULL} | {"2020-03-01 03:00:00+09",NULL} | 2020-03-01 03:00:00+09|- | ["2020-03-01T03:00:00+09:00",null]
SELECT 1

UPDATE w SET z = d RETURNING z::text;
---
z
{"2020-03-01 00:00:00+09"}
UPDATE 1

INSERT INTO w (id, z) SELECT 2, a FROM w RETURNING z::text;
---
z
{"2020-03-01 00:00:00+09",NULL,infinity}
INSERT 0 1

# So does ALTER TABLE, when it converts or checks rows.

CREATE TABLE f (id int PRIMARY KEY, at timestamp, z timestamptz, a timestamp[], s text, keyed timestamp UNIQUE); INSERT INTO f VALUES (1, '2020-03-01', '2020-03-01 03:00', '{2020-03-01}', '2020-03-01', '2020-03-01');
---
CREATE TABLE
INSERT 0 1

ALTER TABLE f ADD CHECK (z::date = '2020-02-29');
---
23514 check constraint "f_z_check" of relation "f" is violated by some row

ALTER TABLE f ADD CONSTRAINT day CHECK (z::date = '2020-03-01');
---
ALTER TABLE

ALTER TABLE f DROP CONSTRAINT day;
---
ALTER TABLE

ALTER TABLE f ALTER at TYPE timestamptz;
---
ALTER TABLE

ALTER TABLE f ALTER s TYPE timestamptz USING s::timestamptz;
---
ALTER TABLE

ALTER TABLE f ALTER keyed TYPE timestamptz;
---
ALTER TABLE

BEGIN; ALTER TABLE f ALTER z TYPE date, ALTER a TYPE timestamptz[]; COMMIT;
---
BEGIN
ALTER TABLE
COMMIT

RESET TIME ZONE; SELECT * FROM f;
---
RESET
id | at | z | a | s | keyed
1 | 2020-02-29 15:00:00+00 | 2020-03-01 | {"2020-02-29 15:00:00+00"} | 2020-02-29 15:00:00+00 | 2020-02-29 15:00:00+00
SELECT 1

# Indexes and generated columns are immutable.

CREATE TYPE mood AS ENUM ('sad'); CREATE TABLE e (id int PRIMARY KEY, at timestamptz, d date, ts timestamp, s text, m mood);
---
CREATE TYPE
CREATE TABLE

CREATE INDEX ON e ((at::date));
---
42P17 functions in index expression must be marked IMMUTABLE
hint: Name a time zone, as in (t AT TIME ZONE 'UTC')::date.

CREATE INDEX ON e (date_trunc('day', at));
---
42P17 functions in index expression must be marked IMMUTABLE
hint: Name a time zone, as in (t AT TIME ZONE 'UTC')::date.

CREATE INDEX ON e (id) WHERE at > d;
---
42P17 functions in index predicate must be marked IMMUTABLE
hint: Name a time zone, as in (t AT TIME ZONE 'UTC')::date.

CREATE INDEX ON e (id) WHERE s = current_user;
---
42P17 functions in index predicate must be marked IMMUTABLE

CREATE INDEX ON e ((m::text));
---
42P17 functions in index expression must be marked IMMUTABLE

ALTER TABLE e ADD g text GENERATED ALWAYS AS (at::text) STORED;
---
42P17 generation expression is not immutable
hint: Name a time zone, as in (t AT TIME ZONE 'UTC')::date.

ALTER TABLE e ADD g text GENERATED ALWAYS AS (current_setting('timezone')) STORED;
---
42P17 generation expression is not immutable

CREATE INDEX ON e (((at AT TIME ZONE 'UTC')::date), age(at, at)) WHERE at > '2020-01-01' AND m = 'sad'; CREATE INDEX ON e ((ts::date));
---
CREATE INDEX
CREATE INDEX

ALTER TABLE e ALTER ts TYPE timestamptz;
---
42P17 functions in index expression must be marked IMMUTABLE
hint: Name a time zone, as in (t AT TIME ZONE 'UTC')::date.
