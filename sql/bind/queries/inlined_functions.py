"""Puts the query of a simple function in SQL in the place of its call in FROM, so that conditions reach its tables.

As in PostgreSQL, the function returns a set, is neither VOLATILE nor STRICT, and its arguments are plain.

Invariants:
- The query reads with the rights and policies of the user, also if a view calls the function.

Not here: which bodies are simple, and functions in expressions (`dsdb.sql.bind.scalars.routines.inlining`).
"""

from contextlib import suppress

from dsdb.sql.bind.queries.scope import BoundQuery, PassedSource, QueryScope, RelationColumn
from dsdb.sql.bind.queries.state import Environment, QueryState
from dsdb.sql.bind.scalars.coerce import coerce
from dsdb.sql.bind.scalars.routines.bodies import result_form
from dsdb.sql.bind.scalars.routines.calls import Resolved
from dsdb.sql.bind.scalars.routines.inlining import inlining, is_plain, of_type, simple_query, with_arguments
from dsdb.sql.bind.scalars.row_values import field_of
from dsdb.sql.errors import SqlError
from dsdb.sql.functions.casts import CastContext
from dsdb.sql.ir.relational import Select, outputs_of
from dsdb.sql.ir.scalars import ColumnRef
from dsdb.sql.types.sql_type import VOID


def inlined_query(state: QueryState, resolved: Resolved) -> BoundQuery | None:
    """Return the rows of a call as a query, with a column for each of the result's; None if the function must be called."""
    routine = resolved.call.routine
    if not routine.returns_set or routine.volatility == "v" or routine.is_strict or routine.result == VOID or state.is_definition:
        return None
    body = simple_query(routine, state.names) if all(map(is_plain, resolved.arguments)) else None
    if body is None:
        return None
    outside, sources, reads, depth = state.row_access, len(state.sources), len(state.reads), state.view_depth
    state.row_access = state.context.access
    try:
        with suppress(SqlError), inlining(routine):
            # The arguments may have columns of the queries around it, which its names cannot see.
            bound = state.bind_query(with_arguments(body, resolved)[0], Environment(parent=QueryScope((), ())))
            return _with_result_types(state, bound, resolved)
        del state.sources[sources:], state.reads[reads:]
        return None
    finally:
        state.row_access, state.view_depth = outside, depth


def _with_result_types(state: QueryState, bound: BoundQuery, resolved: Resolved) -> BoundQuery:
    form, fields = result_form(resolved.call, [each.type for each in bound.columns]), resolved.call.result.fields
    values = bound.values()
    values = [of_type(coerce(value, type_, CastContext.ASSIGNMENT), type_) for value, type_ in zip(values, form.types)]
    if fields is not None and not form.is_row:
        values = [field_of(values[0], at) for at in range(len(fields.names))]
    outputs = {state.engine_name(): value for value in values}
    tree = Select(outputs_of(outputs), state.derived(bound.tree))
    passed = {name: value.name for name, value in outputs.items() if isinstance(value, ColumnRef)}
    filterable = [PassedSource(table, {name: own for name, own in passed.items() if own in table.positions}) for table in bound.filterable]
    columns = [RelationColumn(name="", engine_name=name, type=value.type) for name, value in outputs.items()]
    return BoundQuery(tree=tree, columns=tuple(columns), filterable=tuple(filterable))
