# TIME WITH TIME ZONE takes offsets, abbreviations, and zones with a date.
SELECT a::timetz FROM (VALUES ('00:01 PDT'), ('11:59:59.99 PM +05:30'), ('2003-03-07 15:36:39 America/New_York'), ('2003-07-07 15:36:39 America/New_York'), ('040506.789-08'), ('24:00'), ('23:59:60-15:59:59'), ('allballs')) AS v (a);
---
a
00:01:00-07
23:59:59.99+05:30
15:36:39-05
15:36:39-04
04:05:06.789-08
24:00:00+00
24:00:00-15:59:59
00:00:00+00
SELECT 8

SELECT '15:36:39 America/New_York'::timetz;
---
22007 invalid input syntax for type time with time zone: "15:36:39 America/New_York"

SELECT '24:00:01+00'::timetz;
---
22008 date/time field value out of range: "24:00:01+00"

SELECT '10:00+16'::timetz;
---
22009 time zone displacement out of range: "10:00+16"

CREATE TABLE shifts (at timetz PRIMARY KEY, short time(1) with time zone DEFAULT '10:00:00.26+01', seen timetz[]);
---
CREATE TABLE

INSERT INTO shifts (at, seen) VALUES ('10:00+01', '{10:00+01,NULL}'), ('09:00+00', '{}'), ('09:30+00', NULL), ('23:00-08', NULL), ('01:00+14', NULL);
---
INSERT 0 5

INSERT INTO shifts VALUES (time with time zone '10:00:00 CET');
---
23505 duplicate key value violates unique constraint "shifts_pkey"
detail: Key (at)=(10:00:00+01) already exists.

# Values sort by their time in UTC, and are equal only with the same offset.
SELECT * FROM shifts ORDER BY at;
---
at | short | seen
01:00:00+14 | 10:00:00.3+01 | NULL
10:00:00+01 | 10:00:00.3+01 | {10:00:00+01,NULL}
09:00:00+00 | 10:00:00.3+01 | {}
09:30:00+00 | 10:00:00.3+01 | NULL
23:00:00-08 | 10:00:00.3+01 | NULL
SELECT 5

SELECT at FROM shifts WHERE at > '10:00+01' AND at < '23:59+00' ORDER BY at DESC;
---
at
09:30:00+00
09:00:00+00
SELECT 2

SELECT min(at), max(at), count(DISTINCT at), count(*) FILTER (WHERE at = '09:00') FROM shifts;
---
min | max | count | count
01:00:00+14 | 23:00:00-08 | 5 | 1
SELECT 1

UPDATE shifts SET short = at + interval '15:00:00.44' WHERE at >= time '09:00';
---
UPDATE 3

SELECT short, at - interval '1 day 10 hours', date '2020-02-29' + at, at::time, at::text, at AT TIME ZONE 'Asia/Tokyo', at AT TIME ZONE interval '-03:30' FROM shifts ORDER BY at;
---
42702 ORDER BY "at" is ambiguous

SELECT extract(hour FROM at), extract(second FROM short), extract(epoch FROM at), extract(timezone FROM at), date_part('timezone_hour', at) FROM shifts ORDER BY at;
---
extract | extract | extract | extract | date_part
1 | 0.300000 | -46800.000000 | 50400 | 14
10 | 0.300000 | 32400.000000 | 3600 | 1
9 | 0.400000 | 32400.000000 | 0 | 0
9 | 0.400000 | 34200.000000 | 0 | 0
23 | 0.400000 | 111600.000000 | -28800 | -8
SELECT 5

SELECT extract(day FROM timetz '10:00+01');
---
0A000 unit "day" not supported for type time with time zone

SELECT (timetz '10:00+01', timetz '11:00+01') OVERLAPS (timetz '09:30+00', timetz '12:00+00'), timestamptz(date '2020-01-01', timetz '10:00+01'), to_json(timetz '10:00+01');
---
overlaps | timestamptz | to_json
t | 2020-01-01 09:00:00+00 | "10:00:00+01"
SELECT 1

SELECT timetz '10:00+01' + timetz '10:00+01';
---
42883 operator does not exist: time with time zone + time with time zone
hint: cast the operands to types that the operator takes

SELECT format_type(atttypid, atttypmod) FROM pg_attribute WHERE attrelid = 'shifts'::regclass AND attnum > 0 ORDER BY attnum;
---
format_type
time with time zone
time(1) with time zone
time with time zone[]
SELECT 3

# A time without an offset has that of the session.
SET TIME ZONE 'Asia/Tokyo';
---
SET

SELECT '10:00'::timetz, '{10:00}'::timetz[], at::time::timetz, (date '2020-01-01' + at)::timetz(0), at::time::text::timetz FROM shifts ORDER BY at;
---
42702 ORDER BY "at" is ambiguous

SELECT CURRENT_TIME = now()::timetz AS a, CURRENT_TIME(2) = now()::timetz(2) AS b, 'now'::timetz = CURRENT_TIME AS c, 'now'::time = LOCALTIME AS d, extract(timezone_hour FROM CURRENT_TIME);
---
a | b | c | d | extract
t | t | t | t | 9
SELECT 1

CREATE INDEX ON shifts ((at::time::timetz));
---
42P17 functions in index expression must be marked IMMUTABLE
hint: Name a time zone, as in (t AT TIME ZONE 'UTC')::date.

CREATE TABLE log (id int PRIMARY KEY, at timetz DEFAULT CURRENT_TIME, short timetz DEFAULT CURRENT_TIME(0)); INSERT INTO log VALUES (1);
---
CREATE TABLE
INSERT 0 1

SELECT column_default, datetime_precision, data_type FROM information_schema.columns WHERE table_name = 'log' ORDER BY ordinal_position;
---
column_default | datetime_precision | data_type
NULL | NULL | integer
CURRENT_TIME | 6 | time with time zone
CURRENT_TIME(0) | 6 | time with time zone
SELECT 3
