# Text without a time zone, dates, and fields of a TIMESTAMPTZ are in the session's time zone.

CREATE TABLE moments (id INT PRIMARY KEY, moment TIMESTAMPTZ, day DATE, CHECK (extract(hour FROM moment) < 23));
---
CREATE TABLE

SET check_immutability = off; CREATE INDEX moments_by_hour ON moments (extract(hour FROM moment));
---
SET
CREATE INDEX

SET TIME ZONE 'europe/berlin';
---
SET

SHOW timezone;
---
timezone
Europe/Berlin
SHOW

INSERT INTO moments VALUES (1, '2020-03-29 01:30', '2020-03-29 01:30'), (2, '2020-07-01 12:00 UTC', now()::date), (3, NULL, NULL);
---
INSERT 0 3

SELECT id, moment::text, moment::date, extract(hour FROM moment), extract(timezone FROM moment) FROM moments ORDER BY id;
---
id | moment | moment | extract | extract
1 | 2020-03-29 01:30:00+01 | 2020-03-29 | 1 | 3600
2 | 2020-07-01 14:00:00+02 | 2020-07-01 | 14 | 7200
3 | NULL | NULL | NULL | NULL
SELECT 3

SELECT moment::text, moment::date, extract(hour FROM moment), extract(timezone FROM moment) FROM moments WHERE id = 1;
---
moment | moment | extract | extract
2020-03-29 01:30:00+01 | 2020-03-29 | 1 | 3600
SELECT 1

# A day has 23 hours when clocks are put forward.  The skipped hour counts from the time before it.

SELECT (moment + INTERVAL '1 day')::text, (moment + INTERVAL '24 hours')::text, '2020-03-29 02:30'::timestamptz::text FROM moments WHERE id = 1;
---
text | text | text
2020-03-30 01:30:00+02 | 2020-03-30 02:30:00+02 | 2020-03-29 03:30:00+02
SELECT 1

SELECT date_trunc('day', moment)::text, to_char(moment, 'HH24:MI'), age('2021-01-01', moment) FROM moments WHERE id = 2;
---
date_trunc | to_char | age
2020-07-01 00:00:00+02 | 14:00 | 5 mons 30 days 10:00:00
SELECT 1

SELECT day::text FROM generate_series('2020-03-28'::timestamptz, '2020-03-30', '1 day') AS days(day);
---
day
2020-03-28 00:00:00+01
2020-03-29 00:00:00+01
2020-03-30 00:00:00+02
SELECT 3

SELECT generate_series('2020-03-28'::timestamptz, '2020-03-30', '1 day')::text;
---
generate_series
2020-03-28 00:00:00+01
2020-03-29 00:00:00+01
2020-03-30 00:00:00+02
SELECT 3

# A series of dates has the type TIMESTAMPTZ.  The first day has 23 hours.

SELECT pg_typeof(day), day::text FROM generate_series('2020-03-29'::date, '2020-03-30'::date, '1 day') day;
---
pg_typeof | day
timestamp with time zone | 2020-03-29 00:00:00+01
timestamp with time zone | 2020-03-30 00:00:00+02
SELECT 2

SELECT count(*) FROM generate_series('2020-03-29'::date, '2020-03-30'::date, '1 hour');
---
count
24
SELECT 1

SELECT day::text FROM (VALUES (interval '1 day')) v(step), generate_series('2020-03-29'::date, '2020-03-30'::date, step) day;
---
day
2020-03-29 00:00:00+01
2020-03-30 00:00:00+02
SELECT 2

# A parameter of a prepared statement too is read in the time zone of its EXECUTE.

PREPARE before AS SELECT id FROM moments WHERE moment <= $1;
---
PREPARE

EXECUTE before('2020-03-29 01:29');
---
id
SELECT 0

EXECUTE before('2020-03-29 01:30');
---
id
1
SELECT 1

SET TIME ZONE 'UTC';
---
SET

EXECUTE before('2020-03-29 00:29');
---
id
SELECT 0

# A CHECK takes the time zone of the session that writes, as in PostgreSQL.

SET TIME ZONE 'Asia/Tokyo';
---
SET

INSERT INTO moments VALUES (4, '2020-01-01 23:30', NULL);
---
23514 new row for relation "moments" violates check constraint "moments_moment_check"
detail: Failing row contains (4, 2020-01-01 14:30:00+00, null).

INSERT INTO moments VALUES (5, '2020-01-01 08:30', NULL);
---
INSERT 0 1

# Offsets, and other names.

SET TIME ZONE -3.5;
---
SET

SHOW TIME ZONE;
---
timezone
<-03:30>+03:30
SHOW

SET TIME ZONE INTERVAL '02:00' HOUR TO MINUTE;
---
SET

SHOW TIME ZONE;
---
timezone
<+02>-02
SHOW

SET TIME ZONE 'Mars';
---
22023 invalid value for parameter "timezone": "Mars"

SET TIME ZONE 200;
---
22023 invalid value for parameter "timezone": "200"
detail: UTC timezone offset is out of range.

SET TIME ZONE LOCAL;
---
SET

SHOW TIME ZONE;
---
timezone
UTC
SHOW

SELECT TIMESTAMPTZ '2020-07-01 12:00+00' AT TIME ZONE 'America/New_York', TIMESTAMPTZ '2020-07-01 12:00+00' AT TIME ZONE 'est';
---
timezone | timezone
2020-07-01 08:00:00 | 2020-07-01 07:00:00
SELECT 1

SELECT (TIMESTAMP '2020-07-01 12:00' AT TIME ZONE 'America/New_York')::text, now() AT TIME ZONE 'Mars';
---
22023 time zone "Mars" not recognized

# BYTEA as text.

SET bytea_output = escape;
---
SET

SELECT e'a\nb'::bytea::text, '\x00ff'::bytea::text || '!', '\x00ff'::bytea;
---
text | ?column? | bytea
a\012b | \000\377! | \x00ff
SELECT 1

SET bytea_output = nothing;
---
22023 invalid value for parameter "bytea_output": "nothing"
hint: Available values: escape, hex.

# to_char prints the zone, and make_timestamptz reads it.

SET TIME ZONE 'America/St_Johns'; SELECT to_char(moment, 'HH24:MI TZ tz OF TZH:TZM'), to_char(moment::timestamp, 'TZ OF') FROM moments WHERE id < 3 ORDER BY id;
---
SET
to_char | to_char
22:00 NDT ndt -02:30 -02:30 |  +00
09:30 NDT ndt -02:30 -02:30 |  +00
SELECT 2

SELECT make_timestamptz(2024, 7, 1, 12, 0, 0)::text, '2024-07-01+02'::timestamptz::text; RESET timezone; SELECT to_char(moment, 'HH24 TZ OF') FROM moments WHERE id = 2;
---
make_timestamptz | text
2024-07-01 12:00:00-02:30 | 2024-06-30 19:30:00-02:30
SELECT 1
RESET
to_char
12 UTC +00
SELECT 1

SELECT ('2024-03-31 01:59'::timestamptz - INTERVAL '1 month 2 hours')::text, (moment - INTERVAL '1 month 13 hours')::text FROM moments WHERE id = 2;
---
text | text
2024-02-28 23:59:00+00 | 2020-05-31 23:00:00+00
SELECT 1
