"""Binds WHERE CURRENT OF, which the parser reads as a call, as a condition on the primary key.

    WHERE CURRENT OF c      ─▶      WHERE id = $computed          $computed: CURSOR_KEY('c', the table's id and name, 0)

Not here: the keys of a cursor's rows (`dsdb.sql.cursors.lazy_rows`).
"""

from sqlglot import exp

from dsdb.sql.bind.bound import call, column, constant, mark
from dsdb.sql.bind.facts import ORIGIN, VARIABLE
from dsdb.sql.bind.queries.computed_values import computed_parameter
from dsdb.sql.bind.queries.scope import QueryScope
from dsdb.sql.bind.queries.state import Clause
from dsdb.sql.bind.scalars.coerce import coerce
from dsdb.sql.bind.writes.actions import WriteBinder
from dsdb.sql.errors import FeatureNotSupportedError
from dsdb.sql.functions.casts import CastContext
from dsdb.sql.functions.sessions.effects import CURSOR_KEY
from dsdb.sql.parse.dialect.nodes import CurrentOf
from dsdb.sql.parse.trees import copy_of, find
from dsdb.sql.table.table_rows import rows_of
from dsdb.sql.types.sql_type import BIGINT, BOOL, TEXT


def named_cursor(where: exp.Expr | None) -> exp.Column | None:
    """Return the name in a parsed WHERE CURRENT OF; None for any other clause."""
    return find(where.this, exp.Column) if where is not None and isinstance(where.this, CurrentOf) else None


def current_row_conditions(write: WriteBinder, cursor: exp.Column) -> list[exp.Expr]:
    """Return a condition for each column of the key.  cursor: its name, or a variable that has it.  Raises FeatureNotSupportedError."""
    state, table, source = write.state, write.table, write.relation.source
    if table.is_view or state.is_definition or state.computed is None:
        raise FeatureNotSupportedError(f"WHERE CURRENT OF is not supported {'on a view' if table.is_view else 'in a stored body'}")
    if table.partition_key is not None:
        raise FeatureNotSupportedError("WHERE CURRENT OF is not supported on a partitioned table", hint="Use the primary key.")
    name = state.scalar(cursor, QueryScope((), ()), Clause.WHERE) if VARIABLE.is_on(cursor) else constant(cursor.name, TEXT)
    arguments = [coerce(name, TEXT, CastContext.ASSIGNMENT), constant(table.table_id, BIGINT), constant(table.name, TEXT)]
    conditions: list[exp.Expr] = []
    for place, part in enumerate([source.columns[position] for position in rows_of(table).key_positions]):
        node = exp.Anonymous(this="CURSOR_KEY", expressions=[*(copy_of(each) for each in arguments), constant(place, BIGINT)])
        value = computed_parameter(ORIGIN.set(call(node, CURSOR_KEY, part.type.base, nullable=False), object()), state.computed)
        own = column(part.engine_name, part.type, nullable=False)
        conditions.append(mark(exp.EQ(this=own, expression=value), BOOL))
    return conditions
