"""Runs a statement again that has failed because NUMERIC(p, s) is stored and computed as an integer of 38 digits.

    NanError ─┬─ for a column ─▶ ALTER TABLE … ALLOW NAN, in the same transaction ─▶ run again
              └─ else ─▶ run again with allow_nan: casts pass NaN, and a column that gets one is named
    a result of more than 38 digits ─▶ run again with wide_numerics

Invariants:
- Each rerun follows a change of the setting or of a column, so they end.
- Only a role that may alter the table changes a column, and it gets a warning: others' queries get slower, and another type in Arrow.
- The implied ALTER never raises the version of the cluster.
- NaN never enters a decimal of Arrow or of DuckDB.  If the statement cannot run again, the client gets the error.
"""

from collections.abc import Awaitable, Callable, Iterator, Sequence
from contextlib import contextmanager

from msgspec.structs import replace

from dsdb.sql.catalog.catalog import Catalog
from dsdb.sql.catalog.descriptors import TableDescriptor
from dsdb.sql.catalog.search_path import schema_name
from dsdb.sql.errors import FeatureNotSupportedError, InsufficientPrivilegeError, SqlError, concerning
from dsdb.sql.notice import Notice
from dsdb.sql.parse.parser import ParsedStatement, parse_statements
from dsdb.sql.parse.schema.alter_actions import AllowNan
from dsdb.sql.parse.schema.alter_table import AlterStatement
from dsdb.sql.parse.transfer.subscriptions import ReplicationStep
from dsdb.sql.session.state.client_inputs import NO_INPUTS, ResumedStream
from dsdb.sql.session.state.result import Parameter, Result
from dsdb.sql.session.state.session_state import SessionState
from dsdb.sql.text.names import quoted_name
from dsdb.sql.types.builtin.numeric import WIDE_NUMERICS, NanError, remedying_setting, with_nan

Run = Callable[[SessionState, ParsedStatement, Sequence[Parameter]], Awaitable[Result]]


async def rerun_widened(
    error: SqlError, run: Run, session: SessionState, statement: ParsedStatement, parameters: Sequence[Parameter], catalog: Catalog
) -> Result | None:
    """Run a statement of the open transaction again; None if that is not possible, or would not help.  Raises SqlErrors."""
    transaction, inputs, found = session.transaction, session.inputs, allowing_statement(error, catalog)
    assert transaction is not None, "the statement has failed in it"
    setting = remedying_setting(error)
    assert setting is not None, error
    try:
        # The callers of these run the statement again in another way.
        is_repeated = transaction.exclusion is not None or not transaction.may_wait or isinstance(statement.tree, ReplicationStep)
        if is_repeated or inputs.is_spent or (found is None and session.settings[setting] == "on"):
            return None
        transaction.journal.close()
        if found is None:
            with turned_on(setting, session):
                return await run(session, statement, parameters)
        transaction.is_alone = False
        [alter] = parse_statements(found[1])
        assert isinstance(alter.tree, AlterStatement), alter
        allowing = replace(alter.tree, actions=(AllowNan(column=error.column or "", is_implied=True),))
        session.inputs = NO_INPUTS
        try:
            await run(session, replace(alter, tree=allowing), ())
        except InsufficientPrivilegeError:
            message = f'column "{error.column}" of table "{found[0].name}" does not allow NaN'
            refusal = FeatureNotSupportedError(message, hint=f"The table's owner must run {found[1]}.")
            raise concerning(refusal, found[0], column=error.column) from None
        finally:
            session.inputs = inputs
        result = await run(session, statement, parameters)
        changed = Notice(f'column "{error.column}" now allows NaN, so it is slower, and a string in Arrow', "01000", "WARNING")
        result.notices = (changed, *result.notices)
        return result
    finally:
        if isinstance(inputs.stream, ResumedStream):
            inputs.stream.is_begun = True
            await inputs.stream.aclose()


def allowing_statement(error: SqlError, catalog: Catalog) -> tuple[TableDescriptor, str] | None:
    """Return the table to alter after an error, and the statement; None if the error names no column that can change."""
    table = catalog.table_by_id(error.table_id) if isinstance(error, NanError) else None
    if table is None or table.is_view or (column := table.column(error.column or "")) is None or with_nan(column.type) == column.type:
        return None
    while parents := [
        each
        for each in map(catalog.table_by_id, table.parent_ids)
        if each and (own := each.column(column.name)) and own.type == column.type
    ]:
        table = parents[0]
    name = f"{quoted_name(schema_name(catalog, table))}.{quoted_name(table.name)}"
    return table, f"ALTER TABLE {name} ALTER {quoted_name(column.name)} ALLOW NAN"


def needs_wide_numerics(error: BaseException, session: SessionState) -> bool:
    """Tell whether a statement that has failed may succeed with the setting wide_numerics."""
    return remedying_setting(error) == WIDE_NUMERICS and session.settings[WIDE_NUMERICS] == "off"


@contextmanager
def turned_on(setting: str, session: SessionState) -> Iterator[None]:
    """Turn on a setting, which is off, for a while."""
    session.change_setting(setting, "on")
    try:
        yield
    finally:
        session.change_setting(setting, "off")
