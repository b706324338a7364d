"""The kinds of session state: the ways to make each, and a query that shows it."""

from random import Random
from typing import NamedTuple

SCHEMA = """
CREATE ROLE ann; CREATE ROLE bob; GRANT ann TO bob; CREATE SCHEMA shop; GRANT ALL ON SCHEMA shop TO PUBLIC;
CREATE TABLE t AS SELECT 'real' AS v; CREATE TABLE sink (n BIGINT); CREATE SEQUENCE s; GRANT ALL ON t, sink, s TO PUBLIC;
CREATE FUNCTION run(statement TEXT) RETURNS INT LANGUAGE plpgsql AS 'BEGIN EXECUTE statement; RETURN 1; END';
CREATE PROCEDURE perform(statement TEXT) LANGUAGE plpgsql AS 'BEGIN EXECUTE statement; END'
"""
SETTINGS = {
    "search_path": "shop",
    "timezone": "-3.5",
    "datestyle": "German",
    "app.tenant": 'a; "b"',
    "application_name": "mine",
    "statement_timeout": "10min",
    "isolation_mode": "postgres",
    "default_transaction_isolation": "repeatable read",
    "session_replication_role": "replica",
    "work_mem": "8MB",
    "session_authorization": "bob",
    "role": "ann",
}
"""In an order in which the session has the right to set each."""


class State(NamedTuple):
    """Some state.  word: an error about its loss must have it; is_held: a fail-over may lose it."""

    texts: list[str]
    query: str
    word: str
    is_held: bool = False


def draw_states(random: Random) -> list[State]:
    """Return some states, in the order in which to make them."""
    key = random.getrandbits(30)
    locks = "SELECT objid FROM pg_locks WHERE locktype = 'advisory' AND pid = pg_backend_pid()"
    lock = random.choice(["advisory_lock", "try_advisory_lock", "advisory_lock_shared"])
    temporary = random.choice(["TEMP TABLE t", "TEMP VIEW t", "TABLE pg_temp.t"])
    objects = [
        (
            f"CREATE {temporary} AS SELECT 'own' AS v",
            "DISCARD TEMP",
            "SELECT relkind FROM pg_class WHERE oid = to_regclass('t') AND relpersistence = 't'",
            '"t"',
        ),
        ("CREATE TEMP SEQUENCE q", "DROP SEQUENCE q", "SELECT to_regclass('q') IS NULL", '"q"'),
        ("CREATE FUNCTION pg_temp.f() RETURNS INT RETURN 1", "DROP FUNCTION pg_temp.f", "SELECT pg_temp.f()", '"f"'),
        (f"SELECT pg_{lock}({key})", "SELECT pg_advisory_unlock_all()", locks, "advisory"),
        ("PREPARE p AS SELECT 7", "DEALLOCATE p", "EXECUTE p", '"p"'),
        ("DECLARE c SCROLL CURSOR WITH HOLD FOR SELECT 8", "CLOSE c", "FETCH FIRST FROM c", '"c"'),
        ("LISTEN news", "UNLISTEN *", "SELECT pg_listening_channels()", "LISTEN"),
        ("SELECT nextval('public.s')", "DISCARD SEQUENCES", "SELECT currval('public.s'), lastval()", "currval"),
    ]
    states = []
    for make, undo, query, word in [each for each in objects if random.random() < 0.15]:
        is_held = random.random() < 0.75
        states.append(State(_spelled(make, random) + ([] if is_held else _spelled(undo, random)), query, word, is_held))
    return states + [_setting(name, value, random) for name, value in SETTINGS.items() if random.random() < 0.2]


def _setting(name: str, value: str, random: Random) -> State:
    make = random.choice([f"SET {name} = '{value}'", f"SELECT set_config('{name}', '{value}', false)"])
    undone = [
        [make, *_spelled(f"RESET {name}", random)],
        ["BEGIN", make, "ROLLBACK"],
        ["BEGIN", "SAVEPOINT a", make, "ROLLBACK TO a", "COMMIT"],
        ["BEGIN", f"SET LOCAL {name} = '{value}'", "COMMIT"],
        [f"SELECT set_config('{name}', '{value}', true)"],
    ]
    texts = _spelled(make, random) if random.random() < 0.7 else random.choice(undone)
    return State(texts, f"SELECT current_setting('{name}', true)", name)


def _spelled(statement: str, random: Random) -> list[str]:
    return random.choice(
        [
            [statement],
            [f"SELECT 1; {statement}; SELECT 2"],
            ["BEGIN", statement, "COMMIT"],
            [f"BEGIN; {statement}; COMMIT"],
            [f"SELECT public.run($${statement}$$)"],
            [f"CALL public.perform($${statement}$$)"],
            [f"DO $do$ BEGIN EXECUTE $${statement}$$; END $do$"],
        ]
    )
