"""An entry of the plan cache, and how it converts the parameters of a run.

Invariants:
- A cached plan keeps alive the descriptors of its own tables only.
"""

from collections.abc import Callable, Iterable, Sequence, Set
from contextlib import closing
from typing import Any, TypeAlias, cast

import msgspec

from dsdb.large_imports import deferrable_imports
from dsdb.sql.bind.context.binder import StatementBinder
from dsdb.sql.bind.queries.scope import RelationColumn
from dsdb.sql.bind.statements.shared_plans import SharedPlan
from dsdb.sql.catalog.descriptors import ColumnDescriptor, IndexDescriptor, TableDescriptor
from dsdb.sql.errors import IndeterminateTypeError
from dsdb.sql.functions.formats import in_formats, text_parser
from dsdb.sql.functions.registry import Overload
from dsdb.sql.ir.scalars import ColumnRef, ParameterTypes
from dsdb.sql.locks.lock_rows import Lock
from dsdb.sql.ports.speculation import SpeculationRecord
from dsdb.sql.resources.memory_budget import hold_items
from dsdb.sql.rows.result_columns import ResultColumn
from dsdb.sql.session.context.execution import Plan
from dsdb.sql.session.state.result import Parameter, value_of_parameter
from dsdb.sql.statements.duties import Duties
from dsdb.sql.statistics.table import TableStatistics
from dsdb.sql.table.table_rows import TableRows
from dsdb.sql.types.builtin.integers import SAFE_DIGITS
from dsdb.sql.types.builtin.strings import PLAIN_TEXTS
from dsdb.sql.types.sql_type import TEXT, SqlType
from dsdb.sql.types.styles.formats import Formats
from dsdb.sql.types.times.clock import ClockWordError, read_by_clock
from dsdb.sql.types.times.time_zone import TimeZone
from dsdb.storage.datum import Datum
from dsdb.storage.encoding.key_codec import KeyCodec
from dsdb.storage.encoding.row_arrow import LayoutColumn
from dsdb.storage.encoding.row_codec import RowCodec, RowLayout
from dsdb.storage.python_source import Source

with deferrable_imports():
    from dsdb.sql.types.bulk_parsing import parse_long_array

Converter: TypeAlias = Callable[[Iterable[Datum]], Sequence[Datum]]
"""Converts the values of a run's parameters.  Raises SqlErrors, ClockWordError."""
_CASES = (
    (2, "True", "{0}"),
    (3, "type({0}) is str and len({0}) <= {3} and {0}.isdigit() and {0}.isascii()", "int({0})"),
    (4, "type({0}) is str and '\\0' not in {0}", "{0}"),
)
"""Parameters with a declared type, short integers and plain texts need no parser."""
_SHARED_PARTS = (TableDescriptor, ColumnDescriptor, IndexDescriptor, TableStatistics, TableRows, RowLayout, RowCodec, KeyCodec, Overload)
UNCOLLECTED_PARTS = (*_SHARED_PARTS, LayoutColumn, SqlType, RelationColumn, ResultColumn, ColumnRef)
"""The garbage collector need not examine these parts of an evicted plan: they outlive it, or reference counting frees them."""


class PlanHistory(msgspec.Struct, eq=False):
    """The lessons of a plan's earlier runs at this node."""

    needs_txn_block: bool = False
    """Whether the routines of the plan have needed a transaction block.  Its next runs then begin with one."""
    unlatched_runs: int = 0
    """The next runs that take a timestamp without trying latched reads."""
    latch_pause: int = 0
    """Their number after a further failure."""
    speculation: SpeculationRecord = msgspec.field(default_factory=SpeculationRecord)


class CachedPlan(SharedPlan, frozen=True, kw_only=True):
    """A plan with the version of the catalogue that it was made for.

    tables: ids of its tables, except those that are only found while it runs; converts: from the client's parameters to the plan's;
    size: estimate in bytes; is_long: the text is long, so run it as a heavy statement (`worker_thread`).
    """

    version: int
    plan: Plan
    tables: Set[int]
    locks: dict[Lock, None]
    """The implicit locks on its tables."""
    changed: Sequence[Lock] = ()
    """Of a schema change: those of these locks that are on the tables which it changes."""
    zone: TimeZone
    """The session's, for a parameter such as 'today'."""
    converts: Converter | None
    parameter_types: ParameterTypes
    size: int
    is_long: bool
    may_be_heavy: bool
    """Whether its parameters may be many or large."""
    is_plain_read: bool
    """Whether it is a query that writes nothing, locks no rows, and calls no function with effects or of a user."""
    duties: Duties
    history: PlanHistory = msgspec.field(default_factory=PlanHistory)
    """Its copies for other literals and versions share it."""

    def values(self, parameters: Sequence[Parameter], last: tuple[Datum, ...]) -> tuple[Datum, ...]:
        """Return the plan's parameter values: the converted parameters, the literals, the statement values (`binder.STATEMENT_VALUES`)."""
        given = map(value_of_parameter, parameters)
        try:
            return (*(given if self.converts is None else self.converts(given)), *self.literals, *last)
        except ClockWordError:
            return read_by_clock(cast(int, last[-2]), self.zone, self.values, parameters, last)


def parameter_converter(declared: Sequence[SqlType], binder: StatementBinder) -> Converter | None:
    """Compile the function that parses the parameters without a declared type, as the context has decided; None if there are none."""
    if not any(given.is_unknown for given in declared):
        return None
    source, formats = Source("convert_parameters", "values"), binder.session.settings.formats
    types = [TEXT if decided.is_unknown else decided for decided in binder.parameter_types.types(len(declared))]
    forms = [
        (untyped_reader(type_, formats), False, SAFE_DIGITS.get(type_, 0), type_ in PLAIN_TEXTS)
        if given.is_unknown
        else (None, True, 0, False)
        for given, type_ in zip(declared, types)
    ]
    source.line(f"return {source.each('values', forms, _CASES, 'None if {0} is None else {1}({0})')}")
    converter: Converter = source.function()
    return converter


def untyped_reader(type_: SqlType, formats: Formats) -> Callable[[Any], Datum]:
    """Return the parser of the values of a parameter that has got a type from its context."""
    with in_formats(formats):
        parse, is_array = text_parser(TEXT if type_.is_unknown else type_), type_.is_array

    def read(value: Any) -> Datum:
        if not isinstance(value, str):
            raise IndeterminateTypeError(f"a parameter without a type must be text, not {type(value).__name__}")
        if not is_array:
            return parse(value)
        with closing(hold_items(value.count(","))):
            return parse_long_array(value, type_) or parse(value)

    return read
