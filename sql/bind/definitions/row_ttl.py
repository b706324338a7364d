"""The options of a table's row TTL, in WITH (…), SET (…) and RESET (…).  They have CockroachDB's names.

Invariants:
- They are no storage parameters: `pg_class.reloptions` lacks them, so that PostgreSQL can load what pg_dump writes.
"""

from collections.abc import Sequence

import msgspec

from dsdb.large_imports import deferrable_imports
from dsdb.sql.bind.context.binder import StatementBinder
from dsdb.sql.bind.definitions.expressions import stored_expression
from dsdb.sql.catalog.catalog import Catalog
from dsdb.sql.catalog.descriptors import TTL_BATCH_ROWS, TTL_CRON, RowTtl, TableDescriptor
from dsdb.sql.catalog.options.storage_parameters import OF_ROW_TTL, is_on, with_parameters, without_parameters
from dsdb.sql.catalog.stored.texts import Use
from dsdb.sql.errors import FeatureNotSupportedError, InvalidParameterError, SqlError, SqlSyntaxError, WrongObjectTypeError
from dsdb.sql.parse.dialect.grammar import Parser
from dsdb.sql.parse.parser import parse_part
from dsdb.sql.parse.schema.storage import StorageParameter
from dsdb.sqlglot_copy import exp

with deferrable_imports():
    from dsdb.sql.bind.definitions.deparse.display import display_for_dumps
    from dsdb.sql.text.cron import read_cron

WHOLE, EXPRESSION, CRON, PAUSE, BATCH = "ttl", "ttl_expiration_expression", "ttl_job_cron", "ttl_pause", "ttl_delete_batch_size"
_EXPIRE_AFTER = "ttl_expire_after"
_replace = msgspec.structs.replace


def divide_options(given: Sequence[StorageParameter]) -> tuple[tuple[StorageParameter, ...], tuple[StorageParameter, ...]]:
    """Return the options of the row TTL, and the others.  Raises FeatureNotSupportedError."""
    if any(each.name == _EXPIRE_AFTER for each in given):
        hint = f"Add a column such as expires_at TIMESTAMPTZ DEFAULT now() + INTERVAL '30 days', and name it in {EXPRESSION}."
        raise FeatureNotSupportedError(f"{_EXPIRE_AFTER} is not supported", hint=hint)
    return tuple([each for each in given if each.name in OF_ROW_TTL]), tuple([each for each in given if each.name not in OF_ROW_TTL])


def with_ttl(table: TableDescriptor, given: Sequence[StorageParameter], catalog: Catalog, binder: StatementBinder) -> TableDescriptor:
    """Return a table after WITH (…) or SET (…) with options of the row TTL.  Raises SqlErrors."""
    if not given:
        return table
    if table.query is not None:
        raise WrongObjectTypeError(f'"{table.name}" is not a table, so it cannot have a row TTL')
    if table.schema_id == catalog.temporary_schema_id:
        raise FeatureNotSupportedError("a row TTL of a temporary table is not supported")
    checked = with_parameters((), given, OF_ROW_TTL)
    values = dict(each.split("=", 1) for each in checked)
    if WHOLE in values and not is_on(checked, WHOLE):
        raise InvalidParameterError(f'option "{WHOLE}" cannot be turned off', hint=f"Use RESET ({WHOLE}), or SET ({PAUSE} = true).")
    if EXPRESSION not in values and table.ttl is None:
        raise InvalidParameterError(f'option "{given[0].name}" needs "{EXPRESSION}"')
    ttl = table.ttl or RowTtl(expression="")
    cron = values.get(CRON, ttl.cron)
    read_cron(cron)
    changed = RowTtl(
        expression=_stored(values[EXPRESSION], table, binder) if EXPRESSION in values else ttl.expression,
        cron=cron,
        is_paused=is_on(checked, PAUSE) if PAUSE in values else ttl.is_paused,
        batch_rows=round(float(values.get(BATCH, ttl.batch_rows))),
    )
    return _replace(table, ttl=changed)


def without_ttl(table: TableDescriptor, given: Sequence[StorageParameter]) -> TableDescriptor:
    """Return a table after RESET (…) with options of the row TTL.  Without its expression it has none.  Raises SqlSyntaxError."""
    without_parameters((), given)
    names, ttl = {each.name for each in given}, table.ttl
    if ttl is None or names & {WHOLE, EXPRESSION}:
        return _replace(table, ttl=None)
    cron, batch_rows = TTL_CRON if CRON in names else ttl.cron, TTL_BATCH_ROWS if BATCH in names else ttl.batch_rows
    return _replace(table, ttl=_replace(ttl, cron=cron, is_paused=ttl.is_paused and PAUSE not in names, batch_rows=batch_rows))


def _stored(text: str, table: TableDescriptor, binder: StatementBinder) -> str:
    try:
        return stored_expression(parse_part(text, _one_expression), Use.TTL, table, binder)
    except SqlError as error:
        error.position = None  # it would count from the beginning of the option's value
        error.detail = error.detail or f"The error is in {EXPRESSION}: {text}"
        raise


def _one_expression(parser: Parser) -> exp.Expr:
    found = parser.scalar()
    if parser.peek():
        raise SqlSyntaxError(f"{EXPRESSION} must be one expression")
    return found


def ttl_parameters(table: TableDescriptor, catalog: Catalog) -> list[str]:
    """Return the options that give a table its row TTL, each as `name=value`."""
    ttl = table.ttl
    if ttl is None:
        return []
    return [
        f"{EXPRESSION}={display_for_dumps(catalog, table).expression(ttl.expression, table)}",
        *([f"{CRON}={ttl.cron}"] if ttl.cron != TTL_CRON else []),
        *([f"{BATCH}={ttl.batch_rows}"] if ttl.batch_rows != TTL_BATCH_ROWS else []),
        *([f"{PAUSE}=true"] if ttl.is_paused else []),
    ]
