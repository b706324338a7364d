"""Binds the functions in FROM that compare a table at two moments.

    FROM diff(t, '-1h')               rows that differ: one row for each, with the kind of change
    FROM changes(t, '-1h', '-5min')   every committed version, those of a row in the order of their commits

The columns are those of the table, then `_change` (insert, update or delete) and `_timestamp`, its commit timestamp as a number, which
AS OF SYSTEM TIME takes.  A deleted row shows its last values.

Not here: reading the changes (`dsdb.sql.history.table_changes`).
"""

from collections.abc import Sequence

import msgspec

from dsdb.sql.bind.queries.scope import BaseSource, FromItem, QueryScope, Relation, RelationColumn
from dsdb.sql.bind.queries.state import Clause, NamedTable, QueryState, allow_clauses
from dsdb.sql.bind.scalars.coerce import coerce
from dsdb.sql.catalog.descriptors import ColumnDescriptor, TableDescriptor
from dsdb.sql.catalog.virtual.system_tables import is_virtual
from dsdb.sql.errors import (
    FeatureNotSupportedError,
    InsufficientPrivilegeError,
    InvalidColumnReferenceError,
    UndefinedFunctionError,
    WrongObjectTypeError,
)
from dsdb.sql.ir.properties import has_effects
from dsdb.sql.ir.rewriting import has_query
from dsdb.sql.ir.scalars import Scalar
from dsdb.sql.parse.parser import position_of
from dsdb.sql.parse.trees import copy_of
from dsdb.sql.rows.client_tables import is_given
from dsdb.sql.table.partitions.tree import refuse_partitioned
from dsdb.sql.types.sql_type import BIGINT, TEXT, UNKNOWN
from dsdb.sqlglot_copy import exp

CHANGE, TIMESTAMP = "_change", "_timestamp"
"""Names of the columns that follow those of the table."""
_FUNCTIONS = {"diff": True, "changes": False}
"""Whether the function gives only the difference between both moments."""


class ChangesSource(BaseSource):
    """One use of such a function.  `table` has the visible columns of `stored`, and those of the change.

    is_net: give only the difference; moments: one or two bound scalars.
    """

    def __init__(self, input_name: str, stored: TableDescriptor, positions: dict[str, int], *, is_net: bool, moments: list[Scalar]) -> None:
        super().__init__(input_name, with_change(stored), positions)
        self.stored = stored
        self.is_net = is_net
        # changes() gives several versions of a row, and neither function gives a hidden key.
        self.has_unique_key = is_net and not any(stored.column_by_id(part.column_id).hidden for part in stored.primary.columns)
        self.moments = tuple(moments)

    @property
    def is_stored(self) -> bool:
        """False, because the gateway computes the changes."""
        return False

    def scalars(self) -> list[Scalar]:
        """Return its moments."""
        return list(self.moments)


def is_change_function(node: exp.Expr) -> bool:
    """Tell whether an item of FROM is such a function."""
    return isinstance(node.this, exp.Anonymous) and node.this.name.lower() in _FUNCTIONS and not node.args.get("db")


def with_change(table: TableDescriptor) -> TableDescriptor:
    """Return a table with its visible columns, and those that describe a change."""
    change = (
        ColumnDescriptor(column_id=table.next_column_id, name=CHANGE, type=TEXT, nullable=False),
        ColumnDescriptor(column_id=table.next_column_id + 1, name=TIMESTAMP, type=BIGINT, nullable=False),
    )
    visible = tuple(column for column in table.columns if not column.hidden)
    return msgspec.structs.replace(table, columns=visible + change, indexes=())


def bind_changes(state: QueryState, node: exp.Expr) -> FromItem:
    """Bind such a function.  Raises SqlErrors about its arguments."""
    allow_clauses(node, "this", "alias", "joins")
    name, arguments = node.this.name.lower(), node.this.expressions
    if not 2 <= len(arguments) <= 3 or not isinstance(arguments[0], exp.Column):
        raise UndefinedFunctionError(f"{name} takes a table and one or two moments", position=position_of(node.this))
    stored = _table(state, arguments[0])
    refuse_partitioned(stored, f"{name}()")
    table = with_change(stored)
    positions = {state.duckdb_name(): position for position in range(len(table.columns))}
    moments = [_moment(state, argument) for argument in arguments[1:]]
    source = ChangesSource(state.input_name(), stored, positions, is_net=_FUNCTIONS[name], moments=moments)
    state.sources.append(source)
    alias = node.args.get("alias")
    columns = _columns(table, positions, [] if alias is None else [column.name for column in alias.columns], node)
    columns, virtual = state.with_virtual(source, columns)
    state.reads.append(NamedTable(stored, {found.duckdb_name: each.column_id for found, each in zip(columns, table.columns)}))
    relation = Relation(alias=name if alias is None else alias.name, columns=columns)
    rows = state.extended(source.item(), virtual) if virtual else source.item()
    return FromItem(tree=rows, relations=(relation,), visible=columns, filterable=())


def _table(state: QueryState, name: exp.Column) -> TableDescriptor:
    parts = [copy_of(part) for part in name.parts]
    node = exp.Table(**dict(zip(("this", "db", "catalog"), reversed(parts))))
    table = state.table(node)
    if state.row_access is not None and state.row_access.is_filtered(table):
        raise InsufficientPrivilegeError(
            f'row-level security of table "{table.name}" hides its changes from you', position=position_of(name)
        )
    if table.is_view or table.is_materialized or is_given(table) or is_virtual(table):
        raise WrongObjectTypeError(f'"{table.name}" is not a table', position=position_of(name))
    return table


def _moment(state: QueryState, node: exp.Expr) -> Scalar:
    bound = state.scalar(node, QueryScope((), ()), Clause.FUNCTION)
    if has_query(bound) or has_effects(bound):
        raise FeatureNotSupportedError("a moment cannot come from a sub-query or a call with an effect", position=position_of(node))
    return coerce(bound, TEXT) if bound.type == UNKNOWN else bound


def _columns(table: TableDescriptor, positions: dict[str, int], names: Sequence[str], node: exp.Expr) -> tuple[RelationColumn, ...]:
    if len(names) > len(table.columns):
        message = f"{node.this.name} has {len(table.columns)} columns available but {len(names)} columns specified"
        raise InvalidColumnReferenceError(message, position=position_of(node))
    return tuple(
        RelationColumn(
            name=names[position] if position < len(names) else table.columns[position].name,
            duckdb_name=duckdb_name,
            type=table.columns[position].type,
            exposed=table.columns[position].type,
            ordinal=position,
        )
        for duckdb_name, position in positions.items()
    )
