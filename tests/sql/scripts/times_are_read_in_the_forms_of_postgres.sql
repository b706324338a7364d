# Dates and times have many spellings.  Numbers are month, day and year, unless the first one has three digits or more.

CREATE TABLE spelled (id INT PRIMARY KEY, t TEXT);
---
CREATE TABLE

INSERT INTO spelled VALUES (1, '03-04-2021'), (2, 'Thu Mar 4 10:00:00 2021'), (3, '3/4/21 10:00 pm CET'), (4, '20210304T100000-08'), (5, '2021.063'), (6, 'J2459278.25'), (7, '4 March 0044 BC'), (8, '2021-03-04 10:00:00.5+05:30');
---
INSERT 0 8

SELECT id, t::timestamptz, t::timestamp, t::date FROM spelled ORDER BY id;
---
id | t | t | t
1 | 2021-03-04 00:00:00+00 | 2021-03-04 00:00:00 | 2021-03-04
2 | 2021-03-04 10:00:00+00 | 2021-03-04 10:00:00 | 2021-03-04
3 | 2021-03-04 21:00:00+00 | 2021-03-04 22:00:00 | 2021-03-04
4 | 2021-03-04 18:00:00+00 | 2021-03-04 10:00:00 | 2021-03-04
5 | 2021-03-04 00:00:00+00 | 2021-03-04 00:00:00 | 2021-03-04
6 | 2021-03-04 06:00:00+00 | 2021-03-04 06:00:00 | 2021-03-04
7 | 0044-03-04 00:00:00+00 BC | 0044-03-04 00:00:00 BC | 0044-03-04 BC
8 | 2021-03-04 04:30:00.5+00 | 2021-03-04 10:00:00.5 | 2021-03-04
SELECT 8

SELECT date '03-04-2021', timestamp 'Mar 4 10:00:00 2021', time '040506.7', time 'allballs', time '2003-04-12 04:05 America/New_York';
---
date | timestamp | time | time | time
2021-03-04 | 2021-03-04 10:00:00 | 04:05:06.7 | 00:00:00 | 04:05:00
SELECT 1

SELECT date '13/04/2021';
---
22008 date/time field value out of range: "13/04/2021"

SELECT date '2021-03-04 2021';
---
date
2021-03-04
SELECT 1

SELECT timestamptz '2021-03-04 10:00+16';
---
22009 time zone displacement out of range: "2021-03-04 10:00+16"

SELECT time '04:05 America/New_York';
---
22007 invalid input syntax for type time: "04:05 America/New_York"

# An abbreviation has the offset that it had at the time.

SELECT timestamptz '2013-06-01 12:00 MSK', timestamptz '2020-06-01 12:00 MSK', timestamptz '1990-07-01 12:00 MSK', timestamptz '2013-06-01 12:00+00' AT TIME ZONE 'MSK', timestamptz '2010-01-01 12:00 VET';
---
timestamptz | timestamptz | timestamptz | timezone | timestamptz
2013-06-01 08:00:00+00 | 2020-06-01 09:00:00+00 | 1990-07-01 09:00:00+00 | 2013-06-01 16:00:00 | 2010-01-01 16:30:00+00
SELECT 1

SELECT timestamptz '2005-04-03 12:00+00' AT TIME ZONE 'CST7CDT,M4.1.0,M10.5.0', timestamptz '2005-04-02 12:00+00' AT TIME ZONE 'CST7CDT,M4.1.0,M10.5.0';
---
timezone | timezone
2005-04-03 06:00:00 | 2005-04-02 05:00:00
SELECT 1

# The offset of make_timestamptz is east of Greenwich, as in a literal.

SELECT make_timestamptz(2022, 5, 1, 12, 0, 0, '+03'), make_timestamptz(2022, 5, id, 12, 0, 0, '-0330') FROM spelled WHERE id < 3 ORDER BY id;
---
make_timestamptz | make_timestamptz
2022-05-01 09:00:00+00 | 2022-05-01 15:30:00+00
2022-05-01 09:00:00+00 | 2022-05-02 15:30:00+00
SELECT 2

SELECT make_timestamptz(2022, 5, 1, 12, 0, 0, '3');
---
22023 invalid input syntax for type numeric time zone: "3"
hint: Numeric time zones must have "-" or "+" as first character.

SELECT interval 'P0002-10-15T10:30:20', interval '2 days - 12:34:56', interval '@ 1 hour @ 42 minutes ago', interval '1.5 weeks', date_trunc('year', interval '27 mons 3 days');
---
interval | interval | interval | interval | date_trunc
2 years 10 mons 15 days 10:30:20 | 2 days -12:34:56 | -01:42:00 | 10 days 12:00:00 | 2 years
SELECT 1

SELECT interval '2147483647 days 1 week';
---
22015 interval field value out of range: "2147483647 days 1 week"

SELECT interval '1:20:05 5 microseconds';
---
22007 invalid input syntax for type interval: "1:20:05 5 microseconds"

# Formats.

SELECT to_timestamp('2022-05-01 10:00:00.756', 'YYYY-MM-DD HH24:MI:SS.FF' || id) FROM spelled WHERE id < 4 ORDER BY id;
---
to_timestamp
2022-05-01 10:00:00.8+00
2022-05-01 10:00:00.76+00
2022-05-01 10:00:00.756+00
SELECT 3

SELECT to_timestamp('2011-12-18 11:38 -05:20', 'YYYY-MM-DD HH24:MI TZH:TZM'), to_date('2005 52 7', 'IYYY IW ID'), to_date('21 99 iv', 'CC YY RM');
---
to_timestamp | to_date | to_date
2011-12-18 16:58:00+00 | 2006-01-01 | 2099-04-01
SELECT 1

SELECT to_timestamp('2022 03 Jul', 'YYYY MM Mon');
---
22007 conflicting values for "Mon" field in formatting string

SELECT to_date('2005 52 07', 'YYYY IW DD');
---
22007 invalid combination of date conventions
hint: Do not mix Gregorian and ISO week date conventions in a formatting template.

SELECT to_char(t::timestamp, 'IY IDDD B.C. a.m. SS.FF1 FF4') FROM spelled WHERE id > 6 ORDER BY id;
---
to_char
44 064 B.C. a.m. 00.0 0000
21 060 A.D. a.m. 00.5 5000
SELECT 2

# Fields that grow are infinite for an infinite time, and the others are NULL.

SELECT extract(epoch FROM timestamp 'infinity'), extract(year FROM date '-infinity'), extract(month FROM date 'infinity'), date_part('epoch', timestamptz '-infinity'), to_timestamp('infinity'::float8);
---
extract | extract | extract | date_part | to_timestamp
Infinity | -Infinity | NULL | -Infinity | infinity
SELECT 1

INSERT INTO spelled VALUES (9, 'infinity'), (10, '-infinity');
---
INSERT 0 2

SELECT date_part('year', t::date), date_part('epoch', t::timestamptz), date_part('msec', t::timestamp), extract(day FROM t::date), to_char(t::timestamp, 'HH AM') FROM spelled WHERE id > 7 ORDER BY id;
---
date_part | date_part | date_part | extract | to_char
2021 | 1614832200.5 | 500 | 4 | 10 AM
Infinity | Infinity | NULL | NULL | NULL
-Infinity | -Infinity | NULL | NULL | NULL
SELECT 3

# Executors differ: a query that DuckDB streams cannot run again.
SELECT extract(year FROM t::date) FROM spelled WHERE id > 7;
---
extract
2021
Infinity
-Infinity
SELECT 3

SELECT extract(epoch FROM interval '1000000000 days' * id) FROM spelled WHERE id < 3 ORDER BY id;
---
extract
86400000000000.000000
172800000000000.000000
SELECT 2

# A cast of an array rounds its items.

SELECT ARRAY[t::timestamp]::time(0)[], ARRAY[t::timestamp]::timestamp(0)[], ARRAY[t]::text::timestamp(0)[], ARRAY(SELECT t::timestamp)::time(0)[] FROM spelled WHERE id = 8;
---
array | array | array | array
{10:00:01} | {"2021-03-04 10:00:01"} | {"2021-03-04 10:00:01"} | {10:00:01}
SELECT 1

# The hours of a negative interval keep their sign on a clock of 12 hours.
SELECT to_char(interval '-13 hours', 'HH12 HH'), to_char(interval '-1 hour', 'FMHH12');
---
to_char | to_char
-01 -01 | -1
SELECT 1
