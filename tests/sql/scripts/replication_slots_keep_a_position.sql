# Positions are of type pg_lsn.

SELECT '1/0a'::pg_lsn AS lsn, '1/0'::pg_lsn > 'FF/0' AS is_later, '10/0'::pg_lsn - 'F/FFFFFFFF' AS distance, '0/F'::pg_lsn + 1 AS next, pg_lsn(4294967296);
SELECT min(l), max(l) FROM (VALUES ('A/0'::pg_lsn), ('9/FFFF'), ('10/1'), ('FFFFFFFF/FFFFFFFF')) AS t (l);
SELECT pg_typeof(pg_current_wal_lsn()), current_setting('wal_level');
---
lsn | is_later | distance | next | pg_lsn
1/A | f | 1 | 0/10 | 1/0
SELECT 1
min | max
9/FFFF | FFFFFFFF/FFFFFFFF
SELECT 1
pg_typeof | current_setting
pg_lsn | logical
SELECT 1

SELECT '0/0'::pg_lsn - 1;
---
22023 pg_lsn out of range

SELECT '1'::pg_lsn;
---
22P02 invalid input syntax for type pg_lsn: "1"

# A slot begins at the present, and only goes forward.

SELECT slot_name, lsn <= pg_current_wal_lsn() AS is_past FROM pg_create_logical_replication_slot('one', 'pgoutput');
SELECT (pg_create_logical_replication_slot('own', 'pgoutput', true)).slot_name; SELECT pg_advisory_unlock_all() IS NULL AS done;
SELECT slot_name, plugin, slot_type, database, temporary, active, wal_status, two_phase FROM pg_replication_slots ORDER BY 1;
CREATE TABLE marks AS SELECT confirmed_flush_lsn AS lsn FROM pg_replication_slots WHERE slot_name = 'one';
SELECT end_lsn > (SELECT lsn FROM marks) AS has_moved, end_lsn < 'FFFFFFFF/0' AS is_limited FROM pg_replication_slot_advance('one', 'FFFFFFFF/0');
SELECT confirmed_flush_lsn > lsn AS is_stored FROM pg_replication_slots, marks WHERE slot_name = 'one';
---
slot_name | is_past
one | t
SELECT 1
slot_name
own
SELECT 1
done
f
SELECT 1
slot_name | plugin | slot_type | database | temporary | active | wal_status | two_phase
one | pgoutput | logical | defaultdb | f | f | reserved | f
own | pgoutput | logical | defaultdb | t | t | reserved | f
SELECT 2
SELECT 1
has_moved | is_limited
t | t
SELECT 1
is_stored
t
SELECT 1

SELECT pg_create_logical_replication_slot('one', 'pgoutput');
---
42710 replication slot "one" already exists

SELECT pg_create_logical_replication_slot('own', 'pgoutput');
---
42710 replication slot "own" already exists

SELECT pg_create_logical_replication_slot('Two', 'pgoutput');
---
42602 replication slot name "Two" contains invalid character
hint: Use lower case letters, digits and underscores.

SELECT pg_create_logical_replication_slot('two', 'test_decoding');
---
0A000 output plugin "test_decoding" is not supported
hint: dsdb has pgoutput.

SELECT pg_drop_replication_slot('two');
---
42704 replication slot "two" does not exist

# Slots take the attribute REPLICATION.

CREATE ROLE ann CREATEROLE; CREATE ROLE sender REPLICATION; SELECT rolname FROM pg_roles WHERE rolreplication AND NOT rolsuper; SET ROLE ann;
---
warning: 00000 this is the first role: from now on, users without a role cannot connect or run statements. Create one for each
CREATE ROLE
CREATE ROLE
rolname
sender
SELECT 1
SET

SELECT pg_drop_replication_slot('one');
---
42501 permission denied to use replication slots
hint: It takes the attribute REPLICATION.

CREATE ROLE other REPLICATION;
---
42501 must be superuser to create superusers, or roles that replicate or bypass policies

SET ROLE sender; SELECT pg_drop_replication_slot(slot_name) IS NULL AS done FROM pg_replication_slots; SELECT count(*) FROM pg_replication_slots;
---
SET
done
f
f
SELECT 2
count
0
SELECT 1
