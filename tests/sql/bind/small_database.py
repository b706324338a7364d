"""A database with a table and a sequence, for statements to be bound to."""

from dsdb.sql.session.state.session_state import SessionState
from tests.sql.conformance import LocalDatabase


async def with_table() -> tuple[LocalDatabase, SessionState]:
    database, session = LocalDatabase(), SessionState()
    await database.found()
    await database.run(session, "CREATE TABLE p (id int PRIMARY KEY); CREATE SEQUENCE s")
    return database, session
