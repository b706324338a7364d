"""PostgreSQL's built-in trigger functions.  Each gets and returns rows without their hidden columns."""

from collections.abc import Sequence

from dsdb.sql.bind.context.session import names_of
from dsdb.sql.bind.scalars.routines.configured_calls import configuration_in
from dsdb.sql.catalog.code.triggers import BEFORE, SEARCH_UPDATE, SUPPRESS_REDUNDANT_UPDATES, TriggerDescriptor
from dsdb.sql.catalog.descriptors import ColumnDescriptor, TableDescriptor
from dsdb.sql.catalog.policies import UPDATE
from dsdb.sql.errors import DatatypeMismatchError, InvalidParameterError, NullNotAllowedError, UndefinedColumnError
from dsdb.sql.errors.routines import TriggerProtocolError
from dsdb.sql.functions.search.conversion import to_tsvector
from dsdb.sql.session.context.execution import Execution
from dsdb.sql.table.table_rows import Row
from dsdb.sql.text.names import name_parts
from dsdb.sql.types.search.configurations import REGCONFIG, built_in_configuration
from dsdb.sql.types.search.documents import TSVECTOR
from dsdb.sql.types.sql_type import TEXT, SqlType


async def fire_built_in(
    trigger: TriggerDescriptor, table: TableDescriptor, command: str, old: Row | None, new: Row | None, execution: Execution
) -> Row | None:
    """Run the function of a trigger.  Return the row to write; None to skip it.  Raises SqlErrors."""
    name, suppresses = trigger.built_in, trigger.built_in == SUPPRESS_REDUNDANT_UPDATES
    if suppresses and command != UPDATE:
        raise TriggerProtocolError(f"{name}: must be called on update")
    if trigger.timing != BEFORE:
        raise TriggerProtocolError(f"{name}: must be called before {command}")
    if not trigger.is_row:
        raise TriggerProtocolError(f"{name}: must be called for each row")
    if new is None:
        raise TriggerProtocolError(f"{name}: must be called on insert or update")
    if suppresses:
        # The spelling counts, as that of 1.0 and 1.00.
        return None if repr(old) == repr(new) else new
    return _with_document(trigger, [column for column in table.columns if not column.hidden], new, execution)


def _with_document(trigger: TriggerDescriptor, columns: Sequence[ColumnDescriptor], row: Row, execution: Execution) -> Row:
    """Set the TSVECTOR column of a row from its texts."""
    if len(trigger.arguments) < 3:
        raise TriggerProtocolError(f"{trigger.built_in}: arguments must be tsvector_field, ts_config, text_field1, ...")
    target, language, *sources = trigger.arguments
    at = _position(columns, target, TSVECTOR)
    if trigger.built_in == SEARCH_UPDATE:
        if len(parts := name_parts(language)) < 2:
            raise InvalidParameterError(f'text search configuration name "{language}" must be schema-qualified')
        language = built_in_configuration(parts) or configuration_in(names_of(execution.catalog, execution.session), language)
    elif (value := row[_position(columns, language, REGCONFIG)]) is None:
        raise NullNotAllowedError(f'configuration column "{language}" must not be null')
    else:
        language = str(value)
    texts = [str(text) for name in sources if (text := row[_position(columns, name, TEXT)]) is not None]
    return (*row[:at], to_tsvector(language, *texts), *row[at + 1 :])


def _position(columns: Sequence[ColumnDescriptor], name: str, type_: SqlType) -> int:
    at = next((at for at, column in enumerate(columns) if column.name == name), None)
    if at is None:
        role = {TSVECTOR: "tsvector ", REGCONFIG: "configuration "}.get(type_, "")
        raise UndefinedColumnError(f'{role}column "{name}" does not exist')
    if not (columns[at].type.is_text if type_.is_text else columns[at].type.plain == type_):
        raise DatatypeMismatchError(f'column "{name}" is not of {"a character" if type_.is_text else type_} type')
    return at
