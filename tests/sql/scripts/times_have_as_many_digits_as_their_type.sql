# TIME(n), TIMESTAMP(n), TIMESTAMPTZ(n) and INTERVAL(n) round to n digits of a second.

CREATE TABLE laps (id INT PRIMARY KEY, a TIMESTAMP(3), b TIME(0), c TIMESTAMP(1) WITH TIME ZONE, d INTERVAL(2), e TIMESTAMP(9));
---
CREATE TABLE

SHOW CREATE TABLE laps;
---
table_name | create_statement
laps | CREATE TABLE laps (
    id integer NOT NULL,
    a timestamp(3) without time zone,
    b time(0) without time zone,
    c timestamp(1) with time zone,
    d interval(2),
    e timestamp(6) without time zone,
    CONSTRAINT laps_pkey PRIMARY KEY (id)
)
SHOW

INSERT INTO laps VALUES (1, '2020-01-01 00:00:00.1235', '10:11:12.5', '2020-01-01 00:00:00.95+00', '1.005 seconds', '2020-01-01 00:00:00.123456');
---
INSERT 0 1

INSERT INTO laps SELECT 2, at, at::time, at, at - '1999-01-01', NULL FROM (VALUES ('1999-12-31 23:59:58.4995'::timestamp)) AS lap(at);
---
INSERT 0 1

SELECT * FROM laps ORDER BY id;
---
id | a | b | c | d | e
1 | 2020-01-01 00:00:00.124 | 10:11:13 | 2020-01-01 00:00:01+00 | 00:00:01.01 | 2020-01-01 00:00:00.123456
2 | 1999-12-31 23:59:58.499 | 23:59:58 | 1999-12-31 23:59:58.5+00 | 364 days 23:59:58.5 | NULL
SELECT 2

UPDATE laps SET a = a + INTERVAL '0.0005 s', b = b + INTERVAL '0.6 s', c = c - INTERVAL '0.05 s' WHERE id = 1 RETURNING a, b, c;
---
a | b | c
2020-01-01 00:00:00.125 | 10:11:14 | 2020-01-01 00:00:01+00
UPDATE 1

SELECT a::timestamp(1), c::time(0), pg_typeof(a), coalesce(a, c::timestamp(0)) FROM laps WHERE id = 1;
---
a | c | pg_typeof | coalesce
2020-01-01 00:00:00.1 | 00:00:01 | timestamp without time zone | 2020-01-01 00:00:00.125
SELECT 1

SELECT a::timestamp(1), c::time(0), pg_typeof(a), coalesce(a, c::timestamp(0)) FROM laps WHERE id + 0 = 1;
---
a | c | pg_typeof | coalesce
2020-01-01 00:00:00.1 | 00:00:01 | timestamp without time zone | 2020-01-01 00:00:00.125
SELECT 1

SELECT CURRENT_TIMESTAMP(0) - CURRENT_TIMESTAMP <= '0.5 s', pg_typeof(LOCALTIME(3));
---
?column? | pg_typeof
t | time without time zone
SELECT 1

ALTER TABLE laps ALTER COLUMN a TYPE TIMESTAMP(0);
---
ALTER TABLE

SELECT a FROM laps ORDER BY id;
---
a
2020-01-01 00:00:00
1999-12-31 23:59:58
SELECT 2

SELECT interval '2.1 00:', interval '1:2:', interval '5:';
---
interval | interval | interval
2 days 02:24:00 | 01:02:00 | 05:00:00
SELECT 1

# Times can be infinite.

CREATE TABLE periods (id INT PRIMARY KEY, begins DATE, ends TIMESTAMPTZ, UNIQUE (begins));
---
CREATE TABLE

INSERT INTO periods VALUES (1, '-infinity', '2024-01-01'), (2, '2024-01-01', 'infinity'), (3, NULL, '-infinity');
---
INSERT 0 3

INSERT INTO periods VALUES (4, '-infinity', NULL);
---
23505 duplicate key value violates unique constraint "periods_begins_key"
detail: Key (begins)=(-infinity) already exists.

SELECT id FROM periods WHERE begins < '2024-01-01' OR ends > now() ORDER BY ends DESC;
---
id
2
1
SELECT 2

SELECT begins + 1, begins::timestamp, ends - interval '1 month', ends::date, ends::time, date_part('year', ends), isfinite(ends),
    date_trunc('day', ends), ends AT TIME ZONE 'Asia/Tokyo', to_char(ends, 'YYYY'), ends::text FROM periods ORDER BY id;
---
?column? | begins | ?column? | ends | ends | date_part | isfinite | date_trunc | timezone | to_char | ends
-infinity | -infinity | 2023-12-01 00:00:00+00 | 2024-01-01 | 00:00:00 | 2024 | t | 2024-01-01 00:00:00+00 | 2024-01-01 09:00:00 | 2024 | 2024-01-01 00:00:00+00
2024-01-02 | 2024-01-01 00:00:00 | infinity | infinity | NULL | Infinity | f | infinity | infinity | NULL | infinity
NULL | NULL | -infinity | -infinity | NULL | -Infinity | f | -infinity | -infinity | NULL | -infinity
SELECT 3

SELECT 'infinity'::timestamp + interval '1 day', 'infinity'::date::timestamptz, extract(day FROM '-infinity'::date), '-infinity'::timestamp(0);
---
?column? | timestamptz | extract | timestamp
infinity | infinity | NULL | -infinity
SELECT 1

SELECT ends - now() FROM periods WHERE id = 2;
---
22008 cannot subtract infinite timestamps

SELECT 'infinity'::date - current_date;
---
22008 cannot subtract infinite dates

SELECT timestamp '294247-01-10 04:00:54.775807';
---
22008 timestamp out of range
