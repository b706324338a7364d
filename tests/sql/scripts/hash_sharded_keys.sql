# A hash of the key spreads rows whose keys only grow.  Look-ups need one bucket, and ordered reads merge all.

CREATE TABLE events (id INT, kind TEXT, at INT, PRIMARY KEY (id) USING HASH WITH (buckets = 4));
---
CREATE TABLE

CREATE INDEX events_at ON events USING HASH (at) WITH (buckets = 3);
---
CREATE INDEX

CREATE UNIQUE INDEX events_kind ON events USING HASH (kind, id);
---
CREATE INDEX

INSERT INTO events SELECT n, 'k' || n % 5, 1000 - n FROM generate_series(1, 40) AS s(n);
---
INSERT 0 40

SHOW CREATE TABLE events;
---
table_name | create_statement
events | CREATE TABLE events (
    id integer NOT NULL,
    kind text,
    at integer,
    CONSTRAINT events_pkey PRIMARY KEY (id) USING HASH WITH (buckets = 4)
);
CREATE INDEX events_at ON events USING HASH (at) WITH (buckets = 3);
CREATE UNIQUE INDEX events_kind ON events USING HASH (kind, id) WITH (buckets = 8)
SHOW

EXPLAIN SELECT * FROM events WHERE id = 7;
---
QUERY PLAN
Index Scan using events_pkey on events  (cost=3.00..3.00 rows=1)
  Index Cond: (id = 7)
EXPLAIN

SELECT * FROM events WHERE id IN (7, 8, 99);
---
id | kind | at
8 | k3 | 992
7 | k2 | 993
SELECT 2

SELECT id FROM events ORDER BY id LIMIT 3 OFFSET 1;
---
id
2
3
4
SELECT 3

SELECT id FROM events ORDER BY id DESC LIMIT 3;
---
id
40
39
38
SELECT 3

SELECT id, at FROM events WHERE at > 970 ORDER BY at LIMIT 4;
---
id | at
29 | 971
28 | 972
27 | 973
26 | 974
SELECT 4

EXPLAIN SELECT id, at FROM events WHERE at > 970 ORDER BY at LIMIT 4;
---
QUERY PLAN
Limit  (cost=8.00..12.00 rows=4)
  ->  Index Only Scan using events_at on events  (cost=8.00..341.33 rows=333)
        Index Cond: (at > 970)
Executor: rows on the gateway, or the engine beyond a cost of 2000
EXPLAIN

SELECT id FROM events WHERE id BETWEEN 5 AND 9 ORDER BY id;
---
id
5
6
7
8
9
SELECT 5

EXPLAIN SELECT count(kind) FROM events WHERE at = 980;
---
QUERY PLAN
Aggregate  (cost=29.00..29.00 rows=1)
  ->  Index Scan using events_at on events  (cost=8.00..28.00 rows=5)
        Index Cond: (at = 980)
Executor: rows on the gateway, or the engine beyond a cost of 2000
EXPLAIN

SELECT count(kind), min(id) FROM events WHERE at = 980;
---
count | min
1 | 20
SELECT 1

SELECT id FROM events WHERE kind = 'k1' AND id > 30;
---
id
31
36
SELECT 2

INSERT INTO events VALUES (7, 'again', 0);
---
23505 duplicate key value violates unique constraint "events_pkey"
detail: Key (id)=(7) already exists.

INSERT INTO events VALUES (7, 'again', 0) ON CONFLICT (id) DO UPDATE SET kind = excluded.kind RETURNING *;
---
id | kind | at
7 | again | 993
INSERT 0 1

UPDATE events SET id = id + 1 WHERE id >= 39;
---
UPDATE 2

DELETE FROM events WHERE at < 970 RETURNING count(*);
---
42803 aggregate functions are not allowed in RETURNING

DELETE FROM events WHERE id > 8;
---
DELETE 32

SELECT id FROM events ORDER BY id;
---
id
1
2
3
4
5
6
7
8
SELECT 8

CREATE TABLE wrong (id INT PRIMARY KEY USING HASH WITH (buckets = 1));
---
22023 buckets must be a number from 2 to 256

CREATE TABLE wrong (id INT, PRIMARY KEY (id) INCLUDE (other));
---
42703 column "other" named in key does not exist

CREATE INDEX ON events USING HASH (at) WITH (fillfactor = 3);
---
22023 value 3 out of bounds for option "fillfactor"
detail: Valid values are between "10" and "100".

CREATE INDEX ON events USING rum (at);
---
0A000 access method "rum" is not supported

CREATE TABLE short (id BIGSERIAL PRIMARY KEY USING HASH WITH (buckets = 2), a TEXT);
---
CREATE TABLE

INSERT INTO short (a) VALUES ('x'), ('y'), ('z') RETURNING id;
---
id
1
2
3
INSERT 0 3

SELECT * FROM short ORDER BY id;
---
id | a
1 | x
2 | y
3 | z
SELECT 3

# USING HASH may follow the columns, as in PRIMARY KEY.

CREATE INDEX ON short (a) USING HASH WITH (buckets = 2);
---
CREATE INDEX

SHOW INDEXES FROM short;
---
table_name | index_name | is_unique | is_primary_key | state | definition
short | short_pkey | t | t | public | CREATE UNIQUE INDEX short_pkey ON short USING HASH (id) WITH (buckets = 2)
short | short_a_idx | f | f | public | CREATE INDEX short_a_idx ON short USING HASH (a) WITH (buckets = 2)
SHOW
