CREATE TABLE t (at timestamptz, place text); CREATE TABLE child (CHECK (at >= date '2020-01-01'), CHECK (place = current_schema::text)) INHERITS (t);
---
CREATE TABLE
CREATE TABLE

INSERT INTO child VALUES ('2020-01-01 01:00+00', 'public'); SET timezone = 'America/New_York'; SET search_path = pg_catalog, public;
---
INSERT 0 1
SET
SET

SELECT count(*) FROM t WHERE at < '2020-01-01 02:00+00';
---
count
1
SELECT 1

SELECT count(*) FROM t WHERE place = 'public';
---
count
1
SELECT 1
