"""A session for one run of scheduled SQL.

Invariants:
- It logs in as a client does, but without a password.  So it has its user's privileges, settings and limits, and RESET leads to no other.
- Several statements are one transaction unless they say otherwise, as in a Query message of PostgreSQL.
"""

from collections.abc import Awaitable, Callable

import trio

from dsdb.scheduler import turn
from dsdb.session.server import SessionServer
from dsdb.session.session import Session
from dsdb.sql.errors import ActiveTransactionError, QueryCanceledError, SqlError
from dsdb.sql.parse.session.transactions import TransactionStatement, Verb
from dsdb.sql.ports.transaction_status import Begin
from dsdb.sql.session.state.result import Result
from dsdb.sql.session.state.session_state import SessionState
from dsdb.sql.statements.executor import StatementExecutor
from dsdb.sql.text.plurals import counted


async def run_scheduled(
    server: SessionServer,
    executor: StatementExecutor,
    user: str,
    database: str,
    text: str,
    before: Callable[[SessionState], Awaitable[None]],
) -> str | SqlError:
    """Run a text, and return a summary of its last result, or its error.  before: runs after the log-in, and may raise SqlErrors.

    executor: that of the job's claim.  Call it in a task of its own, which gets the session's memory account.
    """
    try:
        session = await server.open(user=user, database=database, settings={"application_name": "pg_cron"})
    except SqlError as error:
        return error
    session.executor = executor
    try:
        with session.scope:
            try:
                await before(session.state)
                session.begin_statement(1, text)
                return await _run_text(session, text)
            except Exception as error:
                # The root of a statement: a bug ends the text, and its details stay in the log.
                return session.fail_statement(error)
        return session.take_interruption()[0] or QueryCanceledError("job canceled")
    finally:
        if session.running_id:
            session.end_statement()
        with trio.CancelScope(shield=True):
            await session.end()
        server.remove(session)


async def _run_text(session: Session, text: str) -> str:
    executor, state, summary = session.executor, session.state, ""
    statements = await executor.prepare_for(state, text)
    for number, statement in enumerate(statements, 1):
        verb = statement.tree.verb if isinstance(statement.tree, TransactionStatement) else None
        begin = Begin.IMPLICIT if number < len(statements) and verb is None and state.transaction is None else Begin.NO
        state.has_committed = False
        summary = await _summary(await executor.run(state, statement, (), begin=begin))
        if verb is Verb.BEGIN and state.transaction is not None:
            state.transaction.is_implicit = False
        if number < len(statements):
            session.restart_timeout()
            await turn()
    if state.transaction is not None:
        if not state.transaction.is_implicit:
            raise ActiveTransactionError("the command left its transaction open, so it was rolled back")
        await executor.run(state, executor.prepare("COMMIT")[0], ())
    return summary


async def _summary(result: Result) -> str:
    count = len(result.rows or ())
    if result.batches is not None:
        async for batch in result.batches:
            count += batch.num_rows
    return counted(count, "row") if result.has_rows else result.tag
