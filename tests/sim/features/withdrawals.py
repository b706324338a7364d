"""The objects, withdrawals and statements of `missed_changes`.  In the texts, @ stands for a user."""

PASSWORD = "the first password"
OBJECTS = """
    CREATE TABLE other (id int PRIMARY KEY); GRANT SELECT ON other TO PUBLIC; CREATE SCHEMA app;
    CREATE TABLE app.t (id int PRIMARY KEY, n bigint); CREATE SEQUENCE app.s; CREATE VIEW app.v AS SELECT 'secret' AS word;
    CREATE FUNCTION app.inlined() RETURNS int IMMUTABLE LANGUAGE sql AS 'SELECT 1';
    CREATE FUNCTION app.definer() RETURNS bigint SECURITY DEFINER LANGUAGE sql AS $$SELECT setval('app.s', 77)$$;
    CREATE PROCEDURE app.p() SECURITY DEFINER LANGUAGE sql AS $$SELECT setval('app.s', 78)$$;
    REVOKE ALL ON ALL ROUTINES IN SCHEMA app FROM PUBLIC; GRANT USAGE ON SCHEMA app TO PUBLIC;
    CREATE ROLE owners; CREATE ROLE bystander LOGIN; GRANT pg_signal_backend, pg_checkpoint, pg_read_all_stats TO owners;
    ALTER TABLE app.t OWNER TO owners; ALTER VIEW app.v OWNER TO owners; ALTER SEQUENCE app.s OWNER TO owners;
    GRANT ALL ON ALL ROUTINES IN SCHEMA app TO owners; INSERT INTO app.t VALUES (1, 0)
"""
EFFECTS = "SELECT last_value, is_called FROM app.s; SELECT * FROM app.t; SHOW CLUSTER SETTING password_chars_min"
"""No statement after a withdrawal may change these results."""

OF_GRANTEES = (
    "SELECT * FROM app.t WHERE id = 1",
    "SELECT * FROM app.t WHERE false",
    "SELECT * FROM app.t FOR UPDATE",
    "SELECT * FROM app.v",
    "SELECT word::int FROM app.v",
    "SELECT last_value FROM app.s",
    "SELECT setval('app.s', 70)",
    "SELECT setval('app.s', 71) FROM app.t",
    "SELECT nextval('app.s')",
    "SELECT app.inlined()",
    "SELECT app.definer()",
    "SELECT has_table_privilege('app.t', 'SELECT')",
    "INSERT INTO app.t VALUES (2, setval('app.s', 72))",
    "UPDATE app.t SET n = 1 WHERE id = 1",
    "DELETE FROM app.t WHERE id = 9",
    "MERGE INTO app.t USING (VALUES (1)) x (id) ON t.id = x.id WHEN MATCHED THEN DELETE",
    "TRUNCATE app.t",
    "LOCK app.t IN ACCESS SHARE MODE",
    "CALL app.p()",
    "EXPLAIN SELECT * FROM app.t",
    "EXPLAIN ANALYZE SELECT setval('app.s', 73)",
    "DECLARE c CURSOR WITH HOLD FOR SELECT * FROM app.v",
    "CREATE TEMP TABLE copied AS SELECT * FROM app.v",
)
OF_OWNERS = (
    "SELECT pg_terminate_backend({pid})",
    "SELECT pg_cancel_backend({pid})",
    "SELECT pg_has_role('owners', 'USAGE')",
    "SELECT set_config('role', 'owners', false)",
    "SELECT count(*) FROM system.sessions WHERE pid = {pid} AND statement LIKE '%secret%'",
    "CANCEL SESSION {pid}",
    "SET ROLE owners",
    "CHECKPOINT",
    "ALTER TABLE app.t SPLIT AT VALUES (5)",
    "ALTER TABLE app.t SCATTER",
    "ALTER TABLE app.t ADD extra int",
    "ALTER SEQUENCE app.s RESTART 74",
    "CREATE INDEX ON app.t (n)",
    "COMMENT ON TABLE app.t IS 'mine'",
    "GRANT SELECT ON app.t TO bystander",
    "DROP VIEW app.v",
)
OF_SUPERUSERS = (
    "SET CLUSTER SETTING password_chars_min = 3",
    "SET session_replication_role = replica",
    "SET SESSION AUTHORIZATION root",
    "SELECT set_config('log_statement', 'none', false)",
    "SELECT pg_stat_reset()",
    "SELECT count(rolpassword) FROM pg_authid",
    "SELECT pg_create_logical_replication_slot('slot', 'pgoutput')",
    "SHOW CONSISTENCY",
    "ALTER NODE 1 SET STATE active",
    "CANCEL JOB 1",
    "ALTER ROLE @ SUPERUSER",
    "CREATE DATABASE taken",
)
_ALL = OF_GRANTEES + OF_OWNERS + OF_SUPERUSERS
_GRANTS = "; ".join(f"GRANT ALL ON ALL {kind} IN SCHEMA app TO @" for kind in ("TABLES", "SEQUENCES", "ROUTINES"))
_VIEW = "CREATE VIEW @_v AS SELECT 1 AS n; GRANT SELECT ON @_v TO @"
_OF_VIEW = ("SELECT * FROM @_v", "SELECT pg_get_viewdef('@_v')", "SELECT to_regclass('@_v')::text", "SHOW COLUMNS FROM @_v")

WITHDRAWALS = (
    ("ALTER ROLE @ SUPERUSER", "ALTER ROLE @ NOSUPERUSER", _ALL),
    ("ALTER ROLE @ SUPERUSER", "DROP ROLE @", _ALL),
    ("GRANT owners TO @", "REVOKE owners FROM @", OF_GRANTEES + OF_OWNERS),
    ("GRANT owners TO @", "GRANT owners TO @ WITH INHERIT FALSE, SET FALSE", OF_GRANTEES + OF_OWNERS),
    ("CREATE ROLE @_group IN ROLE owners ROLE @", "DROP ROLE @_group", OF_GRANTEES + OF_OWNERS),
    (_GRANTS, _GRANTS.replace("GRANT", "REVOKE").replace(" TO ", " FROM "), OF_GRANTEES),
    (_GRANTS, "DROP OWNED BY @", OF_GRANTEES),
    ("ALTER ROLE @ CREATEDB CREATEROLE", "ALTER ROLE @ NOCREATEDB NOCREATEROLE", ("CREATE DATABASE taken", "CREATE ROLE taken")),
    ("CREATE SEQUENCE @_s; ALTER SEQUENCE @_s OWNER TO @", "ALTER SEQUENCE @_s OWNER TO root", ("SELECT setval('@_s', 5)",)),
    (
        "CREATE SCHEMA @; CREATE VIEW @.v AS SELECT 1; GRANT USAGE ON SCHEMA @ TO @; GRANT SELECT ON @.v TO @",
        "REVOKE USAGE ON SCHEMA @ FROM @",
        ("SELECT * FROM @.v", "SELECT has_schema_privilege('@', 'USAGE')"),
    ),
    (_VIEW, "CREATE OR REPLACE VIEW @_v AS SELECT 2 AS n", _OF_VIEW),
    (_VIEW, "DROP VIEW @_v", _OF_VIEW),
    (
        "CREATE TYPE @_e AS ENUM ('a', 'b')",
        "ALTER TYPE @_e RENAME VALUE 'b' TO 'c'",
        ("SELECT enum_range(NULL::@_e)::text", "SELECT 'b'::@_e::text", "SELECT 'c'::@_e::text", "SELECT pg_input_is_valid('b', '@_e')"),
    ),
    ("CREATE TYPE @_c AS (a int)", "ALTER TYPE @_c RENAME ATTRIBUTE a TO b", ("SELECT to_json(ROW(1)::@_c)::text",)),
    ("CREATE DOMAIN @_d AS int", "ALTER DOMAIN @_d ADD CHECK (VALUE > 1)", ("SELECT 1::@_d",)),
    ("CREATE FUNCTION @_f() RETURNS int LANGUAGE sql AS 'SELECT 1'", "DROP FUNCTION @_f", ("SELECT @_f()",)),
    (
        "CREATE TABLE @_t AS SELECT 1 AS id; GRANT ALL ON @_t TO @",
        "ALTER TABLE @_t ENABLE ROW LEVEL SECURITY",
        ("SELECT * FROM @_t", "INSERT INTO @_t VALUES (2)", "SELECT row_security_active('@_t')"),
    ),
)
"""Each has a text that gives a user something, one that withdraws it, and the statements that depend on it."""

OF_LOG_INS = (
    "ALTER ROLE @ PASSWORD 'another password'",
    "ALTER ROLE @ NOLOGIN",
    "ALTER ROLE @ VALID UNTIL '1970-01-01'",
    "ALTER ROLE @ RENAME TO @_renamed",
    "DROP ROLE @; CREATE ROLE @ LOGIN",
)
"""After each of these, neither the user's password nor an earlier token is valid."""

OF_OPERATORS = (
    "SELECT 1",
    "SET statement_timeout = 0",
    "SHOW isolation_mode",
    "SHOW COLUMNS FROM system.ranges",
    "SELECT node_id FROM system.nodes",
    "SELECT count(*) FROM system.sessions WHERE pid <> pg_backend_pid() AND database_name = current_database()",
)
"""These work at a node that is cut off."""
