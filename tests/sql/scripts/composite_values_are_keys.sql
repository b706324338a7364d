# Composite values can be keys.  Their fields compare in order, and NULL equals NULL.
CREATE TYPE version AS (major int, minor numeric, tag text);
---
CREATE TYPE

CREATE TABLE releases (v version PRIMARY KEY, previous version UNIQUE REFERENCES releases, n int);
---
CREATE TABLE

INSERT INTO releases (v, n) SELECT (g / 20, g % 20, NULL)::version, g FROM generate_series(0, 299) g;
---
INSERT 0 300

INSERT INTO releases VALUES ((1, NULL, 'a'), (1, 2.0, NULL), -1), ((1, NULL, NULL), (1, NULL, 'a'), -2), ((1, 19, 'rc'), NULL, -3);
---
INSERT 0 3

INSERT INTO releases VALUES ((1, 2.00, NULL));
---
23505 duplicate key value violates unique constraint "releases_pkey"
detail: Key (v)=((1,2,)) already exists.

INSERT INTO releases VALUES ((50, 0, NULL), (1, 2, NULL));
---
23505 duplicate key value violates unique constraint "releases_previous_key"
detail: Key (previous)=((1,2,)) already exists.

INSERT INTO releases VALUES ((50, 0, NULL), (51, 0, NULL));
---
23503 insert or update on table "releases" violates foreign key constraint "releases_previous_fkey"
detail: Key (previous)=((51,0,)) is not present in table "releases".

CREATE INDEX ON releases (n, v DESC);
---
CREATE INDEX

SELECT v FROM releases WHERE v > (1, 18, NULL)::version AND v <= '(2,0,)'::version ORDER BY v;
---
v
(1,19,rc)
(1,19,)
(1,,a)
(1,,)
(2,0,)
SELECT 5

SELECT v, n FROM releases WHERE previous = '(1,2,)'::version OR v IN ('(0,1,)'::version, (0, 2, NULL)::version) ORDER BY v DESC;
---
v | n
(1,,a) | -1
(0,2,) | 2
(0,1,) | 1
SELECT 3

SELECT a.v, b.v FROM releases a JOIN releases b ON a.previous = b.v ORDER BY 1;
---
v | v
(1,,a) | (1,2,)
(1,,) | (1,,a)
SELECT 2

DELETE FROM releases WHERE v = (1, 2, NULL)::version;
---
23503 update or delete on table "releases" violates foreign key constraint "releases_previous_fkey" on table "releases"
detail: Key (v)=((1,2,)) is still referenced from table "releases".

ALTER TYPE version ADD ATTRIBUTE build int;
---
ALTER TYPE

INSERT INTO releases (v.major, v.minor, n) VALUES (3, 3, 0) ON CONFLICT (v) DO UPDATE SET v.build = 7 RETURNING *;
---
v | previous | n
(3,3,,7) | NULL | 63
INSERT 0 1

SELECT v, n FROM releases WHERE v BETWEEN (3, 3, 'z', NULL)::version AND (3, 4, NULL, NULL)::version ORDER BY v;
---
v | n
(3,3,,7) | 63
(3,4,,) | 64
SELECT 2

ALTER TYPE version ADD ATTRIBUTE doc jsonb;
---
ALTER TYPE

SELECT x = y FROM (SELECT ROW(ROW(1)), ROW(ROW('a'::text))) s(x, y);
---
42804 cannot compare dissimilar column types integer and text at record column 1

SELECT count(*) FROM (SELECT x FROM (VALUES (ROW(1, 'a'::text)), (ROW(2, 3))) v(x) ORDER BY x) s;
---
count
2
SELECT 1
