# The pg_stat views count scans and changed rows.  The counts of rows are the same in both executors.

CREATE TABLE t (id INT PRIMARY KEY, a INT, b TEXT); CREATE INDEX by_a ON t (a); CREATE INDEX unused ON t (b);
CREATE TABLE child (id INT, parent INT REFERENCES t); CREATE INDEX by_parent ON child (parent);
CREATE VIEW changes AS SELECT relname, n_tup_ins, n_tup_upd, n_tup_del, n_live_tup, n_mod_since_analyze FROM pg_stat_user_tables;
---
CREATE TABLE
CREATE INDEX
CREATE INDEX
CREATE TABLE
CREATE INDEX
CREATE VIEW

# Large writes take the column forms.
INSERT INTO t SELECT g, g, 'x' FROM generate_series(1, 3000) g; UPDATE t SET b = 'y' WHERE id = 1; DELETE FROM t WHERE id = 2;
INSERT INTO t VALUES (3, 0, ''), (2, 0, '') ON CONFLICT (id) DO UPDATE SET b = 'z';
SELECT * FROM changes ORDER BY 1;
---
INSERT 0 3000
UPDATE 1
DELETE 1
INSERT 0 2
relname | n_tup_ins | n_tup_upd | n_tup_del | n_live_tup | n_mod_since_analyze
child | 0 | 0 | 0 | 0 | 0
t | 3001 | 2 | 1 | 3000 | 3004
SELECT 2

# Rows that are rolled back count as changed, but not as live.
BEGIN; INSERT INTO t VALUES (0, 0, ''); SELECT n_tup_ins FROM pg_stat_xact_user_tables WHERE relname = 't'; ROLLBACK;
DELETE FROM t WHERE id > 2990; SELECT * FROM changes WHERE relname = 't';
---
BEGIN
INSERT 0 1
n_tup_ins
1
SELECT 1
ROLLBACK
DELETE 10
relname | n_tup_ins | n_tup_upd | n_tup_del | n_live_tup | n_mod_since_analyze
t | 3002 | 2 | 11 | 2990 | 3014
SELECT 1

ANALYZE t; DELETE FROM t WHERE id = 7;
SELECT n_live_tup, n_mod_since_analyze, analyze_count, last_analyze, last_autoanalyze FROM pg_stat_user_tables WHERE relname = 't';
---
ANALYZE
DELETE 1
n_live_tup | n_mod_since_analyze | analyze_count | last_analyze | last_autoanalyze
2989 | 1 | 1 | 2023-11-14 22:13:20+00 | NULL
SELECT 1

# A reset keeps the estimate of the rows.
SELECT pg_stat_reset(), 1 AS one; SELECT * FROM changes WHERE relname = 't';
---
pg_stat_reset | one
 | 1
SELECT 1
relname | n_tup_ins | n_tup_upd | n_tup_del | n_live_tup | n_mod_since_analyze
t | 0 | 0 | 0 | 2989 | 1
SELECT 1

SET executor = rows; SELECT sum(a) FROM t WHERE b || '' <> ''; SELECT b FROM t WHERE id = 5; SELECT b FROM t WHERE a BETWEEN 10 AND 12 ORDER BY a;
SELECT seq_scan, seq_tup_read, idx_scan, idx_tup_fetch FROM pg_stat_user_tables WHERE relname = 't';
---
SET
sum
4471536
SELECT 1
b
x
SELECT 1
b
x
x
x
SELECT 3
seq_scan | seq_tup_read | idx_scan | idx_tup_fetch
1 | 2989 | 2 | 4
SELECT 1

SET executor = engine; SELECT sum(a) FROM t WHERE b || '' <> ''; SELECT count(*) FROM t WHERE id < 100;
SELECT seq_scan, idx_scan FROM pg_stat_user_tables WHERE relname = 't';
---
SET
sum
4471536
SELECT 1
count
98
SELECT 1
seq_scan | idx_scan
2 | 3
SELECT 1

# The index by which a foreign key finds its children is in use.
SET executor = rows; DELETE FROM t WHERE id = 8; SELECT indexrelname, idx_scan FROM pg_stat_user_indexes ORDER BY 1;
---
SET
DELETE 1
indexrelname | idx_scan
by_a | 1
by_parent | 1
t_pkey | 3
unused | 0
SELECT 4

SELECT pg_stat_reset(), 1 AS one; BEGIN; SELECT 1; SELECT 2; COMMIT; BEGIN; ROLLBACK; PREPARE one AS SELECT 1; EXECUTE one;
---
pg_stat_reset | one
 | 1
SELECT 1
BEGIN
?column?
1
SELECT 1
?column?
2
SELECT 1
COMMIT
BEGIN
ROLLBACK
PREPARE
?column?
1
SELECT 1

SELECT 1 / 0;
---
22012 division by zero

# The commits are those of the reset, of the first block, of PREPARE and of EXECUTE.
SELECT xact_commit, xact_rollback, deadlocks, blks_read FROM pg_stat_database WHERE datname = 'defaultdb';
---
xact_commit | xact_rollback | deadlocks | blks_read
4 | 2 | 0 | NULL
SELECT 1

CREATE ROLE ann; SET ROLE ann; SELECT pg_stat_reset();
---
42501 permission denied to reset statistics
hint: It takes a superuser.

# Exporters ask for the lag of standbys, and for sizes.
RESET ROLE; SELECT pg_current_wal_lsn() > '0/0' AS has_position, pg_wal_lsn_diff('1/0A', pg_lsn('0/00ff')), pg_database_size('postgres') > 0 AS has_size;
SELECT pg_wal_lsn_diff(pg_current_wal_lsn(), replay_lsn)::float FROM pg_stat_replication;
---
RESET
has_position | pg_wal_lsn_diff | has_size
t | 4294967051 | t
SELECT 1
pg_wal_lsn_diff
SELECT 0

CREATE TABLE retyped (a int); INSERT INTO retyped VALUES (1), (2); ANALYZE retyped;
---
CREATE TABLE
INSERT 0 2
ANALYZE

ALTER TABLE retyped ALTER a TYPE text; SELECT n_tup_ins, n_live_tup FROM changes WHERE relname = 'retyped';
---
ALTER TABLE
n_tup_ins | n_live_tup
2 | 2
SELECT 1
