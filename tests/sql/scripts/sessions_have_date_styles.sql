CREATE TYPE stay AS (day date, length interval); CREATE TABLE t (d date PRIMARY KEY, ts timestamp, tz timestamptz, i interval);
---
CREATE TYPE
CREATE TABLE

INSERT INTO t VALUES ('1997-12-07', '1997-12-07 07:37:16.5', '1997-07-07 07:37:16+00', '1 year 2 mons'), ('0044-03-15 BC', '0044-03-15 12:00 BC', NULL, '-3 days -04:05:06.5'), ('infinity', '-infinity', 'infinity', '-14 mons 3 days -00:00:01');
---
INSERT 0 3

CREATE VIEW texts AS SELECT d, concat_ws(' / ', d, ts, tz, i) AS text FROM t;
---
CREATE VIEW

SET TIME ZONE 'Europe/Berlin'; SET DateStyle = SQL; SET IntervalStyle = sql_standard; SELECT text FROM texts ORDER BY d;
---
SET
SET
SET
text
03/15/0044 BC / 03/15/0044 12:00:00 BC / -3 4:05:06.5
12/07/1997 / 12/07/1997 07:37:16.5 / 07/07/1997 09:37:16 CEST / 1-2
infinity / -infinity / infinity / -1-2 +3 -0:00:01
SELECT 3

SET DateStyle = Postgres; SET IntervalStyle = postgres_verbose; SELECT text FROM texts ORDER BY d;
---
SET
SET
text
03-15-0044 BC / Fri Mar 15 12:00:00 0044 BC / @ 3 days 4 hours 5 mins 6.5 secs ago
12-07-1997 / Sun Dec 07 07:37:16.5 1997 / Mon Jul 07 09:37:16 1997 CEST / @ 1 year 2 mons
infinity / -infinity / infinity / @ 1 year 2 mons -3 days 1 sec ago
SELECT 3

# A value may name only the style, or only the order.
SET DateStyle = European; SET IntervalStyle = iso_8601; SELECT text FROM texts ORDER BY d; SHOW DateStyle;
---
SET
SET
text
15-03-0044 BC / Fri 15 Mar 12:00:00 0044 BC / P-3DT-4H-5M-6.5S
07-12-1997 / Sun 07 Dec 07:37:16.5 1997 / Mon 07 Jul 09:37:16 1997 CEST / P1Y2M
infinity / -infinity / infinity / P-1Y-2M3DT-1S
SELECT 3
datestyle
Postgres, DMY
SHOW

RESET DateStyle; SET DateStyle = German; SELECT text FROM texts ORDER BY d; SHOW DateStyle;
---
RESET
SET
text
15.03.0044 BC / 15.03.0044 12:00:00 BC / P-3DT-4H-5M-6.5S
07.12.1997 / 07.12.1997 07:37:16.5 / 07.07.1997 09:37:16 CEST / P1Y2M
infinity / -infinity / infinity / P-1Y-2M3DT-1S
SELECT 3
datestyle
German, DMY
SHOW

SET DateStyle = 'ISO, SQL';
---
22023 invalid value for parameter "DateStyle": "ISO, SQL"
detail: Conflicting "datestyle" specifications.

SET IntervalStyle = short;
---
22023 invalid value for parameter "intervalstyle": "short"
hint: Available values: postgres, postgres_verbose, sql_standard, iso_8601.

# Arrays and rows follow the styles.  JSON has dates in ISO 8601.
SELECT ARRAY[d]::text AS a, ROW(d, i)::text AS b, array_to_string(ARRAY[tz, tz], ',') AS c, d::varchar(5) AS e, to_json(t)::text AS f, json_build_array(d, ARRAY[ts], i)::text AS g FROM t ORDER BY d;
---
a | b | c | e | f | g
{"15.03.0044 BC"} | ("15.03.0044 BC",P-3DT-4H-5M-6.5S) |  | 15.03 | {"d":"0044-03-15 BC","ts":"0044-03-15T12:00:00 BC","tz":null,"i":"P-3DT-4H-5M-6.5S"} | ["0044-03-15 BC", ["0044-03-15T12:00:00 BC"], "P-3DT-4H-5M-6.5S"]
{07.12.1997} | (07.12.1997,P1Y2M) | 07.07.1997 09:37:16 CEST,07.07.1997 09:37:16 CEST | 07.12 | {"d":"1997-12-07","ts":"1997-12-07T07:37:16.5","tz":"1997-07-07T09:37:16+02:00","i":"P1Y2M"} | ["1997-12-07", ["1997-12-07T07:37:16.5"], "P1Y2M"]
{infinity} | (infinity,P-1Y-2M3DT-1S) | infinity,infinity | infin | {"d":"infinity","ts":"-infinity","tz":"infinity","i":"P-1Y-2M3DT-1S"} | ["infinity", ["-infinity"], "P-1Y-2M3DT-1S"]
SELECT 3

SELECT daterange(d, NULL)::text AS a, tstzrange(NULL, tz)::text AS b, '[01/02/03 10:00,)'::tstzrange::text AS c FROM t ORDER BY d;
---
a | b | c
["15.03.0044 BC",) | (,) | ["01.02.2003 10:00:00 CET",)
[07.12.1997,) | (,"07.07.1997 09:37:16 CEST") | ["01.02.2003 10:00:00 CET",)
[infinity,) | (,infinity) | ["01.02.2003 10:00:00 CET",)
SELECT 3

# The order decides how numbers are read.
SELECT to_char('01/02/03'::date, 'YYYY-MM-DD') AS a, ('{01/02/03}'::date[])::text AS b, ('(01/02/03,1)'::stay)::text AS c, d::text::date = d AS e, ts::text::timestamp = ts AS f, tz::text::timestamptz = tz AS g FROM t ORDER BY d;
---
a | b | c | e | f | g
2003-02-01 | {01.02.2003} | (01.02.2003,PT1S) | t | t | NULL
2003-02-01 | {01.02.2003} | (01.02.2003,PT1S) | t | t | t
2003-02-01 | {01.02.2003} | (01.02.2003,PT1S) | t | t | t
SELECT 3

SET DateStyle = 'ISO, YMD'; SELECT a::date::text FROM (VALUES ('01/02/03'), ('08-Jan-1999'), ('99 Jan 08'), ('2020-01-02')) AS v (a);
---
SET
a
2001-02-03
1999-01-08
1999-01-08
2020-01-02
SELECT 4

SELECT '1/8/1999'::date;
---
22008 date/time field value out of range: "1/8/1999"

# In the standard's style, a leading minus counts for all fields.
SET IntervalStyle = sql_standard; SELECT (interval '-1 2:03:04')::text AS a, ('-1 +2:03:04'::interval)::text AS b, (interval '-1 2' day to hour)::text AS c, (interval '0')::text AS e;
---
SET
a | b | c | e
-1 2:03:04 | +0-0 -1 +2:03:04 | -1 2:00:00 | 0
SELECT 1

SET IntervalStyle = postgres; SELECT (interval '-1 2:03:04')::text AS a, ('-1 +2:03:04'::interval)::text AS b, (interval '-1 2' day to hour)::text AS c, (interval '0')::text AS e;
---
SET
a | b | c | e
-1 days +02:03:04 | -1 days +02:03:04 | -1 days +02:00:00 | 00:00:00
SELECT 1

# Definitions keep the meaning that their literals had.
SET DateStyle = 'SQL, DMY'; SET IntervalStyle = sql_standard; CREATE TABLE u (id int PRIMARY KEY, d date DEFAULT '01/02/2003' CHECK (d < '03/02/2003'), i interval DEFAULT interval '-1 2:00');
---
SET
SET
CREATE TABLE

RESET DateStyle; RESET IntervalStyle; INSERT INTO u VALUES (1); SELECT * FROM u;
---
RESET
RESET
INSERT 0 1
id | d | i
1 | 2003-02-01 | -1 days -02:00:00
SELECT 1

CREATE FUNCTION in_german(d date) RETURNS text LANGUAGE sql STABLE SET DateStyle = german AS 'SELECT d::text'; SELECT in_german(d), d::text FROM u;
---
CREATE FUNCTION
in_german | d
01.02.2003 | 2003-02-01
SELECT 1

# Indexes and generated columns have the default styles in all sessions.  PostgreSQL refuses these.
CREATE TABLE v (d date PRIMARY KEY, g text GENERATED ALWAYS AS (d::text) STORED); CREATE UNIQUE INDEX ON v ((d::text));
---
CREATE TABLE
CREATE INDEX

SET DateStyle = German; INSERT INTO v VALUES ('01.02.2003'); SELECT g FROM v WHERE d::text = '01.02.2003'; RESET DateStyle; SELECT g FROM v WHERE d::text = '2003-02-01';
---
SET
INSERT 0 1
g
2003-02-01
SELECT 1
RESET
g
2003-02-01
SELECT 1

# Words for days take a time, and to_char has ordinals, centuries and Roman months.
SELECT timestamp 'tomorrow 10:30' - timestamp 'today' AS a, timestamptz '10:30 yesterday +03' - timestamptz 'today UTC' AS b;
---
a | b
1 day 10:30:00 | -16:30:00
SELECT 1

SELECT to_char(ts, 'DDth FMDDTH CC Y,YYY RM FMrm TMMonth'), to_char(ts, 'YYYY' || left(d::text, 0)), to_char(i, 'RM'), extract(julian FROM ts) AS a, date_part('julian', d) AS b FROM t WHERE isfinite(d) ORDER BY d;
---
to_char | to_char | to_char | a | b
15th 15TH -01 0,044 III  iii March | 0044 |  | 1705428.50000000000000000000 | 1705428
07th 7TH 20 1,997 XII  xii December | 1997 | II   | 2450790.31755208333333333333 | 2450790
SELECT 2
