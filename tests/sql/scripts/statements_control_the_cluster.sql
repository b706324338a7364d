SHOW ALL CLUSTER SETTINGS;
---
name | value | default_value | description
admission | on | on | In an overload, transactions may wait before their first statement, and may be refused.
admission_slots | 0 | 0 | Transactions that each node runs at a time, while further ones wait; 0: the node adapts the number.
audit_bytes | 0B | 0B | Size of the audit log that each node keeps, at most; 0: no audit.
check_bytes_per_s | 8MiB | 8MiB | Most bytes a second that a store reads to compare its replicas with others.
check_interval | 86400s | 86400s | How often the replicas of each changed range are compared.
closed_lag | 3s | 3s | A timestamp is closed so long after it was issued; follower_read_timestamp() reads two seconds further back.
dead_after | 300s | 300s | A store that does not answer for so long is dead: its replicas are replaced.
enable_borrowed_timestamps | on | on | Under READ COMMITTED, a transaction block may lock rows without asking for a new timestamp.
enable_follower_commits | on | on | A distant node may learn of its commits from its own replicas. Needs enable_speculative_reads.
enable_index_copies | on | on | A node without a replica may keep a copy of a small, rarely written index. Needs enable_read_leases.
enable_latched_reads | on | on | A small query may leave read latches instead of asking for a timestamp.
enable_lookup_prefetch | on | on | A leaseholder may add to its reply the rows that a join will look up next.
enable_read_leases | on | on | A follower may read a rarely written index without asking the leaseholder.
enable_speculative_reads | on | on | A write outside a transaction block may read its node's replicas, and validate the rows at its commit.
fold_percent | 10 | 10 | Part of the time for which a busy store folds old rows into columnar blocks, at most; 0: never.
idle_in_transaction_session_timeout | 0s | 0s | Default of the session setting of this name, for sessions that begin later; 0: no limit.
isolation_mode | strict | strict | Default of the session setting of this name, for sessions that begin later: strict or postgres.
merge_after | 0s | 0s | Small ranges that have been idle for so long are merged with their neighbours; 0: never.
password_chars_min | 8 | 8 | Characters that a new password has at least.
postgres_version | 15 | 15 | Default of the session setting of this name, for sessions that begin later. dsdb start --postgres sets it.
rebalance_moves_max | 64 | 64 | Most ranges whose replicas move at the same time.
row_pages | ahead | ahead | Which blocks get a copy by row: none, those whose reads by key miss the cache, or all wide ones too.
snapshot_bytes_per_s | 32MiB | 32MiB | Most bytes a second of replicas that a store sends, and receives. Unless it is set, repairs get 8 times that.
statement_timeout | 0s | 0s | Default of the session setting of this name, for sessions that begin later; 0: no limit.
statistics_percent | 20 | 20 | When about so many percent of a table's rows have changed, its statistics are made anew; 0: only by ANALYZE.
version | 7 | 7 | The version that all nodes must know. It can only rise, as it does with the first statement that needs it.
version_age | 600s | 600s | How long old versions of rows are kept at least, and AS OF SYSTEM TIME reads back.
version_hold | 90000s | 90000s | How long changefeeds, replication slots and schedules of backups keep old versions that they need; 0: not at all.
SHOW

SET CLUSTER SETTING dead_after = '5min';
---
SET CLUSTER SETTING

SHOW CLUSTER SETTING dead_after;
---
dead_after
300s
SHOW

SET CLUSTER SETTING dead_after = 2.5;
---
SET CLUSTER SETTING

SHOW CLUSTER SETTING dead_after;
---
dead_after
2.5s
SHOW

SET CLUSTER SETTING check_bytes_per_s = '16MiB';
---
SET CLUSTER SETTING

SELECT name, value, default_value, scope FROM system.settings WHERE scope = 'cluster' AND value <> default_value;
---
name | value | default_value | scope
check_bytes_per_s | 16MiB | 8MiB | cluster
dead_after | 2.5s | 300s | cluster
SELECT 2

RESET CLUSTER SETTING dead_after;
---
RESET CLUSTER SETTING

SET CLUSTER SETTING check_bytes_per_s TO DEFAULT;
---
RESET CLUSTER SETTING

SELECT name, value FROM system.settings WHERE scope = 'cluster' AND value <> default_value;
---
name | value
SELECT 0

SET CLUSTER SETTING dead_after = '1s';
---
22023 1s is outside the valid range for cluster setting "dead_after" (2s .. 2592000s)

SET CLUSTER SETTING dead_after = 'soon';
---
22023 invalid value for cluster setting "dead_after": "soon"
hint: Give seconds, or a number with ms, s, min, h or d, as in '5min'.

SET CLUSTER SETTING dead_after = -5;
---
22023 invalid value for cluster setting "dead_after": "-5"
hint: Give seconds, or a number with ms, s, min, h or d, as in '5min'.

SET CLUSTER SETTING rebalance_moves_max = 1.5;
---
22023 cluster setting "rebalance_moves_max" takes no fractions: "1.5"
hint: Give a whole number.

SET CLUSTER SETTING ded_after = 5;
---
42704 there is no cluster setting "ded_after"
hint: did you mean "dead_after"?

SHOW CLUSTER SETTING nothing_like_it;
---
42704 there is no cluster setting "nothing_like_it"
hint: There are admission, admission_slots, audit_bytes, check_bytes_per_s, check_interval, closed_lag, dead_after, enable_borrowed_timestamps, enable_follower_commits, enable_index_copies, enable_latched_reads, enable_lookup_prefetch, enable_read_leases, enable_speculative_reads, fold_percent, idle_in_transaction_session_timeout, isolation_mode, merge_after, password_chars_min, postgres_version, rebalance_moves_max, row_pages, snapshot_bytes_per_s, statement_timeout, statistics_percent, version, version_age, version_hold.

SHOW CLUSTER SETTING version;
---
version
7
SHOW

SET CLUSTER SETTING version = 1;
---
55P02 cluster setting "version" cannot be lowered or reset
hint: The version that all nodes must know. It can only rise, as it does with the first statement that needs it.


SET CLUSTER SETTING dead_after;
---
42601 syntax error at end of input

ALTER NODE 1 SET STATE draining;
---
ALTER NODE

ALTER NODE 1 SET STATE = active;
---
ALTER NODE

ALTER NODE 9 SET STATE draining;
---
22023 there is no node 9: the nodes are 1

ALTER NODE 1 SET STATE decommissioned;
---
42601 syntax error at or near "decommissioned"

ALTER NODE x SET STATE draining;
---
42601 syntax error at or near "x"

CREATE TABLE t (id INT PRIMARY KEY);
---
CREATE TABLE

ALTER TABLE t SCATTER;
---
moves_begun | ranges_left
0 | 0
SCATTER

ALTER RANGE 1 SCATTER;
---
moves_begun | ranges_left
0 | 0
SCATTER

ALTER RANGE 100 SCATTER;
---
22023 there is no range 100

ALTER TABLE missing SCATTER;
---
42P01 relation "missing" does not exist

SHOW JOBS;
---
kind | range_id | node_id | what | started_at | left_to_do | unit | job_id | state | done | why | ended_at
SHOW

SELECT * FROM system.jobs;
---
kind | range_id | node_id | what | started_at | left_to_do | unit | job_id | state | done | why | ended_at
SELECT 0

SELECT * FROM system.stores;
---
store_id | node_id | liveness | silence_s | replicas | leases | used_bytes | capacity_bytes | requests_per_s | waits_for | broken_links | bytes_left | seconds_left | why_slow
1 | 1 | live | 0 | 1 | 1 | 1000 | NULL | 0.5 | NULL | NULL | NULL | NULL | NULL
SELECT 1

SELECT range_id, node_id, start_key FROM system.leases;
---
range_id | node_id | start_key
1 | 1 | /min
SELECT 1

BEGIN;
---
BEGIN

INSERT INTO t VALUES (1);
---
INSERT 0 1

SET CLUSTER SETTING dead_after = '5min';
---
25001 SET CLUSTER SETTING cannot run inside a transaction block
hint: Send it before BEGIN or after COMMIT.

ROLLBACK;
---
ROLLBACK

SET default_transaction_read_only = on;
---
SET

ALTER NODE 1 SET STATE draining;
---
25006 cannot execute ALTER NODE in a read-only transaction

SHOW CLUSTER SETTING dead_after;
---
dead_after
300s
SHOW
