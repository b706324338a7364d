# Kysely asks for the sequence of each column, also in schema system.
CREATE TABLE t (id serial, a int); SELECT attrelid::regclass::text, attname, pg_get_serial_sequence(attrelid::regclass::text, attname) FROM pg_attribute WHERE attrelid IN ('t'::regclass, 'system.nodes'::regclass, 'pg_class'::regclass, 'information_schema.tables'::regclass) AND attnum = 1 ORDER BY 1;
---
CREATE TABLE
attrelid | attname | pg_get_serial_sequence
information_schema.tables | table_catalog | NULL
pg_class | oid | NULL
system.nodes | node_id | NULL
t | id | public.t_id_seq
SELECT 4

SELECT pg_get_serial_sequence('system.nodes', 'nope');
---
42703 column "nope" of relation "nodes" does not exist

# Monitoring watches the ages of ids, which never wrap around here.
SELECT max(age(datfrozenxid)) AS ids, max(mxid_age(datminmxid)) AS multiple, (SELECT max(age(relfrozenxid)) FROM pg_class) AS of_tables, (SELECT max(age(backend_xmin)) FROM pg_stat_activity) AS of_sessions FROM pg_database;
---
ids | multiple | of_tables | of_sessions
0 | 0 | 0 | NULL
SELECT 1

SELECT age(txid_current());
---
0A000 the age of a transaction is not supported
detail: dsdb does not count transactions by their ids.

# pg_activity goes on without the path if it is refused, as on a hosted PostgreSQL.
SHOW data_directory;
---
42501 permission denied to examine "data_directory"
detail: Nodes show their paths to no role.
