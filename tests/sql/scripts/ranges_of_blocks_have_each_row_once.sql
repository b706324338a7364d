CREATE TABLE t (key text PRIMARY KEY); CREATE TABLE large (key bigint PRIMARY KEY);
---
CREATE TABLE
CREATE TABLE

INSERT INTO t SELECT n FROM generate_series(1, 100) n; INSERT INTO large VALUES (7), (65535), (65536);
---
INSERT 0 100
INSERT 0 3

# A table has whole blocks, and at least one.
SELECT pg_relation_size(oid), relpages FROM pg_class WHERE relname IN ('t', 'large');
---
pg_relation_size | relpages
8192 | 1
8192 | 1
SELECT 2

SELECT count(*) FROM t WHERE ctid BETWEEN '(0,0)' AND format('(%s,65535)', pg_relation_size('t') / 8192 - 1)::tid;
---
count
100
SELECT 1

SELECT count(*) FILTER (WHERE ctid <= '(0,291)') AS first, count(*) FILTER (WHERE '(0,291)' < ctid) AS rest FROM t;
---
first | rest
100 | 0
SELECT 1

# The ctid of a row is still a bound between rows.
SELECT count(*) FROM t WHERE ctid <= (SELECT ctid FROM t ORDER BY 1 LIMIT 1 OFFSET 9);
---
count
10
SELECT 1

# With integer keys, (0,65535) may be a row or the end of the block.
SELECT count(*) FROM large WHERE ctid BETWEEN '(0,0)' AND '(0,65535)';
---
0A000 ctid ranges that end at (0,65535) are not supported for integer keys above 65535 or below 1: end the range at (1,0)

SELECT count(*) FROM large WHERE ctid >= '(0,0)' AND ctid < '(1,0)';
---
count
3
SELECT 1

SELECT key FROM large WHERE ctid > '(0,65535)';
---
key
65536
SELECT 1
