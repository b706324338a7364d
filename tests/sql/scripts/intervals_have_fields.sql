# The last field is the unit of a number without one, and smaller units are cut off.
CREATE TABLE spans (id int PRIMARY KEY, y interval year DEFAULT '2', dh interval day to hour, ms interval minute to second(1), s interval second, p interval(2), many interval day[]);
---
CREATE TABLE

INSERT INTO spans VALUES (1, '1', '1 2', '1:02.26', '1.5', '1.555', '{"1 day 02:00"}'), (2, interval '35 months 3 days', interval '-1 day -02:59', '12:34', DEFAULT, NULL, ARRAY[interval '49 hours']);
---
INSERT 0 2

INSERT INTO spans (id, dh, ms) SELECT 3, p * 4000, p FROM spans WHERE id = 1;
---
INSERT 0 1

UPDATE spans SET y = y + '11 months', dh = dh + '90 minutes' WHERE id > 1;
---
UPDATE 2

SELECT * FROM spans ORDER BY id;
---
id | y | dh | ms | s | p | many
1 | 1 year | 1 day 02:00:00 | 00:01:02.3 | 00:00:01.5 | 00:00:01.56 | {"1 day"}
2 | 2 years | -1 days | 00:12:34 | NULL | NULL | {00:00:00}
3 | 2 years | 02:00:00 | 00:00:01.6 | NULL | NULL | NULL
SELECT 3

SELECT dh::interval day, (y + '13 months')::interval month::interval year, CAST(ms AS interval minute), ms::interval second(0), '1'::interval hour, id::text::interval hour, ARRAY[dh]::interval day[] FROM spans ORDER BY id;
---
dh | interval | ms | ms | interval | id | array
1 day | 2 years | 00:01:00 | 00:01:02 | 01:00:00 | 00:00:00 | {"1 day"}
-1 days | 3 years | 00:12:00 | 00:12:34 | 01:00:00 | 00:00:00 | {"-1 days"}
00:00:00 | 3 years | 00:00:00 | 00:00:02 | 01:00:00 | 00:00:00 | {00:00:00}
SELECT 3

# Expressions and comparisons keep all units.
SELECT y + '1 day', coalesce(dh, '1 second'), dh = '1 day 02:00:01', pg_typeof(dh) FROM spans ORDER BY id;
---
?column? | coalesce | ?column? | pg_typeof
1 year 1 day | 1 day 02:00:00 | f | interval
2 years 1 day | -1 days | f | interval
2 years 1 day | 02:00:00 | f | interval
SELECT 3

SELECT dh FROM spans WHERE id = 1 UNION ALL SELECT interval '1 second' ORDER BY 1;
---
dh
00:00:01
1 day 02:00:00
SELECT 2

CREATE VIEW days AS SELECT dh, dh::interval day AS d, '3'::interval minute AS m FROM spans; CREATE TABLE kept AS SELECT * FROM days; SELECT * FROM kept ORDER BY dh;
---
CREATE VIEW
SELECT 3
dh | d | m
-1 days | -1 days | 00:03:00
02:00:00 | 00:00:00 | 00:03:00
1 day 02:00:00 | 1 day | 00:03:00
SELECT 3

SELECT attname, atttypmod, format_type(atttypid, atttypmod) FROM pg_attribute WHERE attrelid IN ('spans'::regclass, 'kept'::regclass) AND attnum > 0 ORDER BY attrelid, attnum;
---
attname | atttypmod | format_type
id | -1 | integer
y | 327679 | interval year
dh | 67698687 | interval day to hour
ms | 402653185 | interval minute to second(1)
s | 268500991 | interval second
p | 2147418114 | interval(2)
many | 589823 | interval day[]
dh | 67698687 | interval day to hour
d | 589823 | interval day
m | 134283263 | interval minute
SELECT 10

SELECT column_name, data_type, interval_type, datetime_precision, column_default FROM information_schema.columns WHERE table_name = 'spans' ORDER BY ordinal_position;
---
column_name | data_type | interval_type | datetime_precision | column_default
id | integer | NULL | NULL | NULL
y | interval | YEAR | 6 | '2 years'::interval year
dh | interval | DAY TO HOUR | 6 | NULL
ms | interval | MINUTE TO SECOND(1) | 1 | NULL
s | interval | SECOND | 6 | NULL
p | interval | NULL | 2 | NULL
many | ARRAY | NULL | NULL | NULL
SELECT 7

ALTER TABLE spans ALTER s TYPE interval minute, ALTER dh TYPE interval; SELECT s, dh FROM spans ORDER BY id;
---
0A000 cannot alter type of a column used by a view or rule
detail: rule _RETURN on view days depends on column "dh"

CREATE DOMAIN whole_days AS interval day; CREATE FUNCTION hours_of(i interval day) RETURNS interval LANGUAGE plpgsql AS $$ DECLARE h interval hour := i; BEGIN RETURN h; END $$;
---
CREATE DOMAIN
CREATE FUNCTION

SELECT interval '1 day 02:03'::whole_days, hours_of('1 day 02:03'), 'interval day to second'::regtype;
---
whole_days | hours_of | regtype
1 day | 1 day 02:00:00 | interval
SELECT 1

SELECT '1 2'::interval day to minute;
---
22007 invalid input syntax for type interval: "1 2"

# Hours may add up to more than Arrow holds.
SELECT avg(g * interval '1000000 hours'), sum(g * interval '100000 hours'), avg(interval '1 day') FILTER (WHERE g > 3) FROM generate_series(0, 2) AS s (g);
---
avg | sum | avg
1000000:00:00 | 300000:00:00 | NULL
SELECT 1

# Executors differ: DuckDB refuses such a sum.
SET executor = engine; SELECT sum(interval '1000000 hours' + g * interval '1 s') FROM generate_series(0, 2) AS s (g);
---
22008 interval out of range: a sum of hours exceeds 292 years; add up justify_hours() of the values
