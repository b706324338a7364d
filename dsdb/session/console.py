"""A session for one text of the console: runs its statements, and returns their results as texts for a browser.

Invariants:
- The session ends with the text.  A transaction that is still open then is rolled back, and a notice says so.
- An answer has at most `rows_max` rows of each result, and at most `ANSWER_CHARS_MAX` characters of values.

Not here: HTTP, and who may log in (`dsdb.node.http`).
"""

from collections.abc import Iterable, Sequence
from contextlib import aclosing
from itertools import chain

import msgspec
import trio

from dsdb.scheduler import turn
from dsdb.session.server import SessionServer
from dsdb.session.session import Session
from dsdb.session.web_client import APPLICATION, WebClient, checkable
from dsdb.sql.errors import FeatureNotSupportedError, SqlError
from dsdb.sql.resources.memory_budget import Holding
from dsdb.sql.rows.result_columns import ResultColumn, rows_in_parts
from dsdb.sql.session.state.result import Parameter, Result
from dsdb.sql.table.table_rows import Row
from dsdb.sql.types.sql_type import UNKNOWN
from dsdb.sql.types.text_format import format_text

ANSWER_CHARS_MAX = 32 << 20
ANSWER_TIMES = 3
"""An answer takes so many times the memory of its characters, until it is sent."""
PAUSE_ROWS = 500
"""Rows after which other tasks may run, some milliseconds."""


class ConsoleRequest(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """A text to run.

    parameters: as text, None for NULL; is_own: the console's own query, which cannot write and is not listed among slow statements;
    is_explained: return the plan of this single statement instead.
    """

    sql: str
    database: str = "defaultdb"
    parameters: tuple[str | None, ...] = ()
    rows_max: int = 1_000
    timeout_ms: int = 0
    is_own: bool = False
    is_explained: bool = False


class ConsoleColumn(msgspec.Struct, frozen=True):
    """A column of a result."""

    name: str
    type: str
    is_numeric: bool


class ConsoleResult(msgspec.Struct, kw_only=True):
    """The result of one statement.  row_count: None if it is meaningless; is_cut: there were more rows than `rows`."""

    tag: str
    columns: list[ConsoleColumn]
    rows: list[list[str | None]]
    row_count: int | None
    is_cut: bool
    notices: list[str]


class ConsoleError(msgspec.Struct, frozen=True, kw_only=True):
    """Why a text was not run to its end."""

    message: str
    sqlstate: str = ""
    detail: str | None = None
    hint: str | None = None
    position: int | None = None


class ConsoleAnswer(msgspec.Struct, kw_only=True):
    """The results of the statements that have run, and the error that ended the text."""

    results: list[ConsoleResult]
    error: ConsoleError | None = None
    elapsed_ms: float = 0.0


class ConsoleText:
    """One text, which another task may cancel."""

    def __init__(self, server: SessionServer, request: ConsoleRequest, client: WebClient) -> None:
        self._server = server
        self._request = request
        self._client = client
        self._session: Session | None = None
        self._is_cancelled = False
        self._chars_left = ANSWER_CHARS_MAX
        self._holding = Holding()
        """Memory of the answer."""

    def cancel(self) -> None:
        """Stop the text: its client has stopped waiting."""
        self._is_cancelled = True
        if self._session is not None:
            self._session.interrupt(None)

    async def run(self) -> ConsoleAnswer:
        """Run the text in a session of its own."""
        began = trio.current_time()
        answer = ConsoleAnswer(results=[])
        is_read_only = self._request.is_own or self._request.is_explained
        settings = {"application_name": APPLICATION, "default_transaction_read_only": "on" if is_read_only else "off"}
        try:
            user, client, prove = await checkable(self._server.log_ins, self._client)
            session = await self._server.open(user=user, database=self._request.database, settings=settings, client=client, prove=prove)
        except SqlError as error:
            answer.error = described(error)
            return answer
        try:
            if not self._is_cancelled:
                self._session = session
                await self._run_in(session, answer)
            if session.state.transaction is not None and answer.results:
                answer.results[-1].notices.append("The transaction was rolled back: each run has a session of its own.")
        finally:
            with trio.CancelScope(shield=True):
                await session.end()
            self._server.remove(session)
        answer.elapsed_ms = round((trio.current_time() - began) * 1000, 1)
        return answer

    async def _run_in(self, session: Session, answer: ConsoleAnswer) -> None:
        self._holding = Holding(session.state.memory)
        with session.scope:
            session.begin_statement(1, self._request.sql, self._request.timeout_ms)
            try:
                await self._run_text(session, answer)
            except Exception as error:
                # The root of a statement: a bug ends the text, and its details stay in the log.
                answer.error = described(session.fail_statement(error))
            session.runs = 0 if self._request.is_own else 1
            session.end_statement()
        if session.running_id:
            reason, _ = session.take_interruption()
            if reason is not None:
                answer.error = described(reason)

    async def _run_text(self, session: Session, answer: ConsoleAnswer) -> None:
        session.parameters = parameters = [Parameter(UNKNOWN, text) for text in self._request.parameters]
        statements = await session.executor.prepare_in_thread(f"{'EXPLAIN ' if self._request.is_explained else ''}{self._request.sql}")
        if self._request.is_explained and len(statements) != 1:
            raise FeatureNotSupportedError("only a single statement has a plan")
        for statement in statements:
            session.state.has_committed = False
            answer.results.append(await self._answer(await session.executor.run(session.state, statement, parameters)))
            await turn()

    async def _answer(self, result: Result) -> ConsoleResult:
        answer = ConsoleResult(
            tag=result.tag,
            columns=[ConsoleColumn(column.name, str(column.type), column.type.is_numeric) for column in result.columns],
            rows=[],
            row_count=result.row_count,
            is_cut=False,
            notices=[f"{notice.severity.capitalize()}: {notice.message}" for notice in result.notices],
        )
        if result.batches is None:
            await self._add_rows(answer, result.rows or [], result.columns)
        else:
            async with aclosing(result.batches) as batches:  # type: ignore[type-var]
                async for batch in batches:
                    await self._add_rows(answer, chain.from_iterable(rows_in_parts(batch, result.columns)), result.columns)
                    if answer.is_cut:
                        break
        self._cover_answer()
        return answer

    def _cover_answer(self) -> None:
        self._holding.cover_or_fail(ANSWER_TIMES * (ANSWER_CHARS_MAX - self._chars_left), "the rows of the answer need")

    async def _add_rows(self, answer: ConsoleResult, rows: Iterable[Row], columns: Sequence[ResultColumn]) -> None:
        """Add rows as texts, until the answer is full."""
        for row in rows:
            if len(answer.rows) >= self._request.rows_max or self._chars_left < 0:
                answer.is_cut = True
                return
            texts = [None if value is None else format_text(value, column.type) for value, column in zip(row, columns)]
            self._chars_left -= sum(len(text) for text in texts if text is not None)
            answer.rows.append(texts)
            if len(answer.rows) % PAUSE_ROWS == 0:
                self._cover_answer()
                await turn()


def described(error: SqlError) -> ConsoleError:
    """Return an error as the console shows it."""
    return ConsoleError(message=error.message, sqlstate=error.sqlstate, detail=error.detail, hint=error.hint, position=error.position)
