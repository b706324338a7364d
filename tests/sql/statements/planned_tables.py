"""A local database with the tables that tests of cached plans query."""

from dsdb.sql.session.state.session_state import SessionState
from tests.sql.conformance import LocalDatabase

SCHEMA = """
CREATE TABLE t (id BIGINT PRIMARY KEY, n INT, name VARCHAR(5), code CHAR(3), price DECIMAL(6,2), amount DECIMAL, share FLOAT8, day DATE,
                at TIMESTAMPTZ, data JSONB);
INSERT INTO t VALUES (1, 1, 'a', 'a', 1.5, 1.50, 0.5, '2024-05-01', '2024-05-01 10:00', '{"a": 1}'),
                     (2, 1, 'it''s', 'b', 12, 3, 12.25, '2024-05-02', '2024-05-02', '{"b": "a"}'),
                     (12, 2, '1', '1', 0, 0, 2, NULL, NULL, '1')
"""


async def with_table() -> tuple[LocalDatabase, SessionState]:
    database, session = LocalDatabase(), SessionState()
    await database.found()
    await database.run(session, SCHEMA)
    return database, session
