# An xid8 is a number of 64 bits without a sign.

CREATE TABLE t (id XID8 PRIMARY KEY, s PG_SNAPSHOT); INSERT INTO t VALUES ('9', '10:20:12,12,15'), ('0x0A', '3:3:'), ('18446744073709551615', NULL), ('12', '12:13:12');
SELECT id, s, pg_snapshot_xmin(s), pg_snapshot_xmax(s), pg_visible_in_snapshot(id, s) AS is_visible FROM t ORDER BY id;
SELECT min(id), max(id), count(*) FILTER (WHERE id > '9') AS above FROM t;
SELECT pg_snapshot_xip(s) FROM t ORDER BY 1;
SELECT txid_snapshot_xmax(s), txid_visible_in_snapshot(15, s) AS open, txid_visible_in_snapshot(16, s) AS ended, txid_snapshot_xip(s) FROM CAST('10:20:15' AS txid_snapshot) AS s;
---
CREATE TABLE
INSERT 0 4
id | s | pg_snapshot_xmin | pg_snapshot_xmax | is_visible
9 | 10:20:12,15 | 10 | 20 | t
10 | 3:3: | 3 | 3 | f
12 | 12:13:12 | 12 | 13 | f
18446744073709551615 | NULL | NULL | NULL | NULL
SELECT 4
min | max | above
9 | 18446744073709551615 | 3
SELECT 1
pg_snapshot_xip
12
12
15
SELECT 3
txid_snapshot_xmax | open | ended | txid_snapshot_xip
20 | f | t | 15
SELECT 1

SELECT '1x'::xid8;
---
22P02 invalid input syntax for type xid8: "1x"

SELECT '18446744073709551616'::xid8;
---
22003 value "18446744073709551616" is out of range for type xid8

SELECT '10:20:15,12'::pg_snapshot;
---
22P02 invalid input syntax for type pg_snapshot: "10:20:15,12"

SELECT '10:20:20'::pg_snapshot;
---
22P02 invalid input syntax for type pg_snapshot: "10:20:20"

SELECT '20:10:'::pg_snapshot;
---
22P02 invalid input syntax for type pg_snapshot: "20:10:"

SELECT s = s FROM t;
---
42883 operator does not exist: pg_snapshot = pg_snapshot

# Debezium asks for its id in this way.

SELECT (CASE pg_is_in_recovery() WHEN 't' THEN '0'::xid8 ELSE pg_current_xact_id() END) > '0' AS has_id;
SELECT count(*) AS listed FROM txid_snapshot_xip(txid_current_snapshot());
---
has_id
t
SELECT 1
listed
0
SELECT 1
