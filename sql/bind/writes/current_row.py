"""Binds WHERE CURRENT OF, which the parser reads as a call, as a condition on the primary key.

    WHERE CURRENT OF c      ─▶      WHERE id = $computed          $computed: CURSOR_KEY('c', the table's id and name, 0)

Not here: the keys of a cursor's rows (`dsdb.sql.cursors.lazy_rows`).
"""

import msgspec
from sqlglot import exp

from dsdb.sql.bind.facts import VARIABLE
from dsdb.sql.bind.queries.computed_values import computed_parameter
from dsdb.sql.bind.queries.scope import QueryScope
from dsdb.sql.bind.queries.state import Clause
from dsdb.sql.bind.scalars.coerce import coerce
from dsdb.sql.bind.writes.actions import WriteBinder
from dsdb.sql.errors import FeatureNotSupportedError
from dsdb.sql.functions.casts import CastContext
from dsdb.sql.functions.sessions.effects import CURSOR_KEY
from dsdb.sql.ir.scalars import Comparator, Scalar, call_by_key, column, comparison, constant
from dsdb.sql.parse.dialect.nodes import CurrentOf
from dsdb.sql.parse.trees import find
from dsdb.sql.table.table_rows import rows_of
from dsdb.sql.types.sql_type import BIGINT, TEXT


def named_cursor(where: exp.Expr | None) -> exp.Column | None:
    """Return the name in a parsed WHERE CURRENT OF; None for any other clause."""
    return find(where.this, exp.Column) if where is not None and isinstance(where.this, CurrentOf) else None


def current_row_conditions(write: WriteBinder, cursor: exp.Column) -> list[Scalar]:
    """Return a condition for each column of the key.  cursor: its name, or a variable that has it.  Raises FeatureNotSupportedError."""
    state, table, source = write.state, write.table, write.relation.source
    if table.is_view or state.is_definition or state.computed is None:
        raise FeatureNotSupportedError(f"WHERE CURRENT OF is not supported {'on a view' if table.is_view else 'in a stored body'}")
    if table.partition_key is not None:
        raise FeatureNotSupportedError("WHERE CURRENT OF is not supported on a partitioned table", hint="Use the primary key.")
    name = state.scalar(cursor, QueryScope((), ()), Clause.WHERE) if VARIABLE.is_on(cursor) else constant(cursor.name, TEXT)
    arguments = [coerce(name, TEXT, CastContext.ASSIGNMENT), constant(table.table_id, BIGINT), constant(table.name, TEXT)]
    conditions: list[Scalar] = []
    for place, part in enumerate([source.columns[position] for position in rows_of(table).key_positions]):
        key = call_by_key(CURSOR_KEY, [*arguments, constant(place, BIGINT)], part.type.base, nullable=False)
        value = computed_parameter(msgspec.structs.replace(key, origin=object()), state.computed)
        own = column(part.engine_name, part.type, nullable=False)
        conditions.append(comparison(Comparator.EQ, own, value))
    return conditions
