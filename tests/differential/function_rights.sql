-- Functions and views that read or change other objects, for test_function_rights.py.  First the objects, then a statement on each line.
CREATE ROLE ann LOGIN PASSWORD 'correct horse';
CREATE ROLE bob LOGIN;
CREATE DATABASE closed;
REVOKE ALL ON DATABASE closed FROM PUBLIC;
CREATE SCHEMA hr;
CREATE TABLE hr.pay (id serial PRIMARY KEY, n int);
CREATE INDEX by_n ON hr.pay (n);
CREATE VIEW hr.v AS SELECT 1 AS one;
CREATE TYPE hr.mood AS ENUM ('calm');
CREATE FUNCTION hr.f() RETURNS int LANGUAGE sql AS 'SELECT 1';
CREATE COLLATION hr.plain FROM "C";
CREATE TEXT SEARCH CONFIGURATION hr.words (COPY = simple);
CREATE SEQUENCE hr.granted;
GRANT ALL ON hr.granted TO ann;
CREATE TABLE secret (id serial PRIMARY KEY, words tsvector);
INSERT INTO secret (words) VALUES ('a'), ('a');
ANALYZE secret;
CREATE SEQUENCE no_right;
CREATE SEQUENCE may_use;
CREATE SEQUENCE may_select;
CREATE SEQUENCE may_update;
GRANT USAGE ON may_use TO ann;
GRANT SELECT ON may_select TO ann;
GRANT UPDATE ON may_update TO ann;
CREATE TABLE serials (id serial);
CREATE TABLE identities (id int GENERATED ALWAYS AS IDENTITY);
GRANT ALL ON serials, identities TO ann;
CREATE FUNCTION draw() RETURNS bigint LANGUAGE sql SECURITY DEFINER AS $$SELECT nextval('no_right')$$;
CREATE VIEW naming AS SELECT 'hr.pay'::regclass AS name, 'calm'::hr.mood AS mood, pg_relation_size('hr.pay') >= 0 AS has_size;
GRANT SELECT ON naming TO ann;
CREATE FUNCTION verifier() RETURNS text LANGUAGE sql STABLE AS 'SELECT max(passwd) FROM pg_shadow';
CREATE FUNCTION verifiers() RETURNS SETOF text LANGUAGE sql STABLE BEGIN ATOMIC SELECT rolpassword FROM pg_authid; END;
CREATE VIEW invoked WITH (security_invoker) AS SELECT passwd FROM pg_shadow;
GRANT SELECT ON invoked TO ann;
GRANT CREATE ON SCHEMA public TO ann;
-- ----
-- Sequences.
SELECT nextval('no_right')
SELECT nextval('may_select')
SELECT nextval('may_use'), currval('may_use'), lastval()
SELECT nextval('may_update'); SELECT currval('may_update')
SELECT nextval('may_update'); SELECT lastval()
SELECT setval('may_update', 5)
SELECT setval('may_use', 5)
SELECT setval('may_select', 5, false)
SELECT currval('no_right')
SELECT draw(); SELECT lastval()
SELECT draw(); SELECT currval('no_right')
SELECT draw(); SELECT lastval() FROM generate_series(1, 2)
RESET ROLE; SELECT nextval('may_select'); SET ROLE ann; SELECT lastval(), currval('may_select')
CREATE SEQUENCE own; SELECT nextval('own'); DROP SEQUENCE own; SELECT lastval()
INSERT INTO serials DEFAULT VALUES RETURNING id
INSERT INTO identities DEFAULT VALUES RETURNING id
INSERT INTO identities DEFAULT VALUES; SELECT lastval()
SELECT nextval('no_right') FROM generate_series(1, 3)
SELECT nextval('hr.granted')
SELECT nextval(name) FROM (VALUES ('hr.granted')) v (name)
SELECT nextval(oid::regclass) > 0 FROM pg_class WHERE relname = 'granted'
SELECT last_value FROM no_right
SELECT last_value FROM may_use
SELECT last_value FROM may_select
SELECT sequencename, last_value IS NULL FROM pg_sequences WHERE sequencename IN ('no_right', 'may_use', 'may_select', 'may_update')
SELECT sequence_name FROM information_schema.sequences
SELECT pg_get_serial_sequence('secret', 'id')
SELECT pg_get_serial_sequence('hr.pay', 'id')
-- Sizes.
SELECT pg_relation_size('secret') >= 0, pg_table_size('secret') >= 0, pg_indexes_size('secret') >= 0, pg_total_relation_size('secret') >= 0
SELECT pg_relation_size('hr.pay')
SELECT pg_total_relation_size(oid) >= 0 FROM pg_class WHERE relname = 'pay'
SELECT pg_database_size(current_database()) >= 0
SELECT pg_database_size('closed')
SELECT pg_database_size(oid) FROM pg_database WHERE datname = 'closed'
SELECT pg_tablespace_size(1663) >= 0
SELECT pg_tablespace_size(1664)
-- Names in a schema without USAGE.
SELECT 'hr.pay'::regclass
SELECT 'hr.by_n'::regclass
SELECT 'hr.missing'::regclass
SELECT name::regclass FROM (VALUES ('hr.pay')) v (name)
SELECT '{hr.pay}'::regclass[]
SELECT to_regclass('hr.pay')
SELECT to_regclass('hr.missing')
SELECT to_regclass('missing.missing')
SELECT 'hr.mood'::regtype
SELECT 'hr.mood[]'::regtype
SELECT to_regtype('hr.mood')
SELECT 'hr.f'::regproc
SELECT to_regproc('hr.f')
SELECT 'hr.f()'::regprocedure
SELECT to_regprocedure('hr.f()')
SELECT 'hr'::regnamespace::text
SELECT to_tsvector('hr.words', 'a')
SELECT 'a' COLLATE hr.plain
SELECT 'calm'::hr.mood
SELECT enum_range(NULL::hr.mood)
SELECT NULL::hr.pay
SELECT hr.f()
SELECT name::text, mood::text, has_size FROM naming
SELECT oid::regclass::text FROM pg_class WHERE relname = 'pay'
SELECT pg_get_viewdef('hr.v')
SELECT pg_get_viewdef(oid) FROM pg_class WHERE relname = 'v'
SELECT pg_get_functiondef(oid) IS NOT NULL FROM pg_proc WHERE proname = 'f'
SELECT obj_description('hr.pay'::regclass)
SELECT has_table_privilege('hr.pay', 'SELECT')
SELECT has_table_privilege('bob', 'hr.pay', 'SELECT')
SELECT has_table_privilege(oid, 'SELECT') FROM pg_class WHERE relname = 'pay'
SELECT has_column_privilege('hr.pay', 'n', 'SELECT')
SELECT has_sequence_privilege('hr.granted', 'USAGE')
SELECT has_function_privilege('hr.f()', 'EXECUTE')
SELECT has_type_privilege('hr.mood', 'USAGE')
SELECT has_schema_privilege('hr', 'USAGE')
-- Rows of other tables.
SELECT count(*) FROM pg_stats WHERE tablename = 'secret'
SELECT count(*) FROM information_schema.columns WHERE table_name IN ('secret', 'pay')
SELECT count(*) FROM information_schema.routines WHERE routine_name = 'draw' AND routine_definition IS NOT NULL
-- Verifiers of passwords.
SELECT passwd FROM pg_user WHERE usename = 'ann'
SELECT rolpassword FROM pg_roles WHERE rolname = 'ann'
SELECT count(*) FROM pg_shadow
TABLE pg_authid
COPY pg_authid TO STDOUT
RESET ROLE; SELECT passwd FROM pg_shadow; SET ROLE ann; SELECT passwd FROM pg_shadow
RESET ROLE; PREPARE p AS SELECT passwd FROM pg_shadow; EXECUTE p; SET ROLE ann; EXECUTE p
RESET ROLE; SELECT verifier(); SET ROLE ann; SELECT verifier()
SELECT * FROM verifiers()
SELECT * FROM invoked
CREATE VIEW mine AS SELECT passwd FROM pg_shadow; SELECT * FROM mine
CREATE MATERIALIZED VIEW kept AS SELECT passwd FROM pg_shadow; SELECT * FROM kept
CREATE TABLE copied AS SELECT passwd FROM pg_shadow; SELECT * FROM copied
CREATE TABLE mine (t text); INSERT INTO mine SELECT passwd FROM pg_shadow RETURNING *
-- Settings and sessions.
SELECT set_config('session_replication_role', 'replica', true)
SELECT set_config('role', 'closed', true)
SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE application_name = 'of a superuser'
SELECT pg_cancel_backend(pid) FROM pg_stat_activity WHERE application_name = 'of a superuser'
SELECT query, client_addr FROM pg_stat_activity WHERE application_name = 'of a superuser'
