"""Runs the statements to which the setting `dialect` applies.

    text ─▶ `DialectStatement` ─▶ at each run, by the setting ─┬─ postgresql: the text itself  ─┬─▶ the executor
                                                               └─ duckdb: its translation      ─┘

Invariants:
- Only texts of clients come here.  The caches of texts and plans, and all stored definitions, hold only dsdb's own dialect.
- A cached translation is used only if this session gets the same answers to all of its questions.
"""

from collections.abc import Mapping, Sequence
from typing import Protocol

from msgspec.structs import replace

from dsdb.sql.bind.duckdb_dialect.reshaping import NEW_PIVOT_VALUE
from dsdb.sql.bind.duckdb_dialect.scope import Answer, Question, QuestionError, Wanted
from dsdb.sql.bind.duckdb_dialect.statements import Translator
from dsdb.sql.bind.duckdb_dialect.values import duckdb_type, shaped_type
from dsdb.sql.bind.statements.bound_statement import PreparedStatement
from dsdb.sql.bind.statements.text_cache import exact
from dsdb.sql.errors import SerializationError, SqlError, UndefinedParameterError
from dsdb.sql.parse.parser import ParsedStatement
from dsdb.sql.ports.transaction_status import Begin, TransactionStatus
from dsdb.sql.resources.sized_cache import SizedCache
from dsdb.sql.resources.worker_thread import run_in_thread
from dsdb.sql.rows.client_tables import GivenTable
from dsdb.sql.rows.result_columns import rows_of_batch
from dsdb.sql.session.state.result import Parameter, Result
from dsdb.sql.session.state.session_state import SessionState
from dsdb.sql.statements.describe import COLUMNS_ONLY
from dsdb.sql.statements.planning import StatementPlanner
from dsdb.sql.statements.transactions.session_transaction import SessionTransactions, failed_transaction
from dsdb.sql.text.names import quoted_name
from dsdb.sql.text.plurals import counted
from dsdb.sql.types.sql_type import JSONB, TEXT, UNKNOWN, SqlType

TRANSLATIONS_MAX = 1_024
TRANSLATIONS_BYTES_MAX = 16 << 20


class _Executor(Protocol):
    async def run(
        self,
        session: SessionState,
        statement: ParsedStatement,
        parameters: Sequence[Parameter],
        *,
        begin: Begin = ...,
        is_counted: bool = ...,
        described: PreparedStatement | None = ...,
    ) -> Result: ...

    async def describe(self, session: SessionState, statement: ParsedStatement, types: Sequence[SqlType]) -> PreparedStatement: ...


class DialectRunner:
    """Translates and runs such statements for all sessions of a node."""

    def __init__(self, executor: _Executor, planner: StatementPlanner, transactions: SessionTransactions) -> None:
        self._executor, self._planner, self._transactions = executor, planner, transactions
        self._translations = SizedCache[tuple[Mapping[Question, Answer], Sequence[str]]](
            bytes_max=TRANSLATIONS_BYTES_MAX, entries_max=TRANSLATIONS_MAX
        )
        """By the text and the types of its parameters."""

    async def describe(self, session: SessionState, statement: ParsedStatement, types: Sequence[SqlType]) -> PreparedStatement:
        """Describe a statement.  Raises SqlErrors."""
        parameters = [Parameter(type_, None) for type_ in (*types, *[UNKNOWN] * (statement.parameters - len(types)))]
        try:
            first, *_ = await self._steps(session, statement, parameters)
            return replace(await self._executor.describe(session, first, types), statement=statement)
        except SqlError as error:
            error.position = None
            raise

    async def run(self, session: SessionState, statement: ParsedStatement, parameters: Sequence[Parameter], begin: Begin) -> Result:
        """Run a statement as the executor does."""
        described, session.next_runs = session.described, ()
        if session.status is TransactionStatus.FAILED:
            raise failed_transaction()
        if begin and session.transaction is None:
            self._transactions.begin(session, is_implicit=begin is Begin.IMPLICIT)
        try:
            steps = await self._steps(session, statement, parameters)
            if len(steps) > 1:
                return await self._run_together(session, steps, parameters)
            described = described and replace(described, statement=steps[0])
            return await self._executor.run(session, steps[0], parameters, is_counted=False, described=described)
        except BaseException as error:
            session.fail_transaction()
            if isinstance(error, SqlError) and session.settings["dialect"] == "duckdb":
                error.position = None  # it is one in the translation
                if NEW_PIVOT_VALUE in error.message:
                    raise SerializationError(
                        "could not serialize access: PIVOT has met a new value", hint="Run the statement again."
                    ) from None
            raise

    async def fixed_translation(
        self, session: SessionState, statement: ParsedStatement, parameters: Sequence[Parameter]
    ) -> ParsedStatement | None:
        """Return the one statement that a run would execute; None if that may depend on rows, or if the run would fail."""
        if any(word in statement.text.lower() for word in ("pivot", "summarize", "describe", "variable")):
            return None
        try:
            first, *others = await self._steps(session, statement, parameters)
        except SqlError:
            return None
        return None if others else first

    async def _run_together(self, session: SessionState, steps: Sequence[ParsedStatement], parameters: Sequence[Parameter]) -> Result:
        """Run the steps of CREATE TABLE or ALTER TABLE in one transaction."""
        if is_alone := session.transaction is None:
            self._transactions.begin(session, is_implicit=False)
        try:
            for step in steps:
                await self._executor.run(session, step, parameters[: step.parameters], is_counted=False)
            if is_alone:
                await self._executor.run(session, self._planner.prepare("COMMIT")[0], (), is_counted=False)
            return Result("ALTER TABLE" if steps[0].text.upper().startswith("ALTER") else "CREATE TABLE")
        finally:
            if is_alone:
                await self._transactions.end(session)

    async def _steps(self, session: SessionState, statement: ParsedStatement, parameters: Sequence[Parameter]) -> Sequence[ParsedStatement]:
        if session.settings["dialect"] != "duckdb":
            return await self._planner.prepare_in_thread(statement.text)
        if len(parameters) != statement.parameters:
            raise UndefinedParameterError(f"the statement takes {counted(statement.parameters, 'parameter')}, but got {len(parameters)}")
        texts = await self._translated(session, statement.text, parameters)
        return [await self._parsed(text, 0 if at else len(parameters)) for at, text in enumerate(texts)]

    async def _parsed(self, text: str, parameters: int) -> ParsedStatement:
        [statement] = await self._planner.prepare_in_thread(text)
        return statement if statement.parameters == parameters else replace(exact(statement), parameters=parameters)

    async def _translated(self, session: SessionState, text: str, parameters: Sequence[Parameter]) -> Sequence[str]:
        types = [duckdb_type(each.type) for each in parameters]
        key, answers = (text, *types), dict[Question, Answer]()
        if (known := self._translations.get(key)) is not None:
            # Each question follows from the earlier answers.
            for question, answer in known[0].items():
                answers[question] = await self._answer(session, question, parameters)
                if answers[question] != answer:
                    break
            else:
                return known[1]
        translator = Translator(text, types)
        while True:
            try:
                texts = await run_in_thread(translator.translate, answers)
                self._translations.keep(key, (answers, texts), 8 * len(repr((text, answers, texts))))
                return texts
            except QuestionError as error:
                question = error.question
            answers[question] = await self._answer(session, question, parameters)

    async def _answer(self, session: SessionState, question: Question, parameters: Sequence[Parameter]) -> Answer:
        if question.wanted is Wanted.GIVEN:
            return _given_columns(session.given_tables, question.sql)
        statement = await self._parsed(question.sql, len(parameters))
        if question.wanted is Wanted.ROWS:
            result = await self._executor.run(session, statement, parameters, is_counted=False)
            batches = [] if result.batches is None else [batch async for batch in result.batches]
            return [
                tuple(map(str, row)) for row in result.rows or [row for batch in batches for row in rows_of_batch(batch, result.columns)]
            ]
        types = [TEXT if each.type.is_unknown else each.type for each in parameters]
        described = await self._executor.describe(session, replace(exact(statement), text=COLUMNS_ONLY + statement.text), types)
        if question.wanted is Wanted.ORIGINS:
            return [(str(column.relation), str(column.attribute)) for column in described.columns or ()]
        return [(column.name, duckdb_type(column.type)) for column in described.columns or ()]


def _given_columns(tables: Sequence[GivenTable], name: str) -> Answer:
    """Answer a question for `Wanted.GIVEN`."""
    for table in tables:
        if name == (f"${table.number}" if table.number else quoted_name(table.name)):
            shaped = {column: shaped_type(table.shapes.get(column)) for column, type_ in table.columns if type_ == JSONB}
            return [(column, shaped.get(column, ""), "virtual" if column in table.virtual else "") for column, _ in table.columns]
    return []
