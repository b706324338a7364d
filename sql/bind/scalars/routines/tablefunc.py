"""Binds crosstab and connectby of the extension tablefunc, and ts_stat.  They run queries, so to a statement they are STABLE routines.

Not here: their bodies (`dsdb.sql.routines.tablefunc`).
"""

from collections.abc import Sequence

from dsdb.sql.bind.scalars.binder import BindContext
from dsdb.sql.bind.scalars.coerce import coerce_exactly
from dsdb.sql.bind.scalars.overloads import no_such_function
from dsdb.sql.bind.scalars.routines.calls import ResolvedCall
from dsdb.sql.bind.scalars.routines.resolution import accepts
from dsdb.sql.catalog.code.routines import INTERNAL_LANGUAGE, RoutineArgument, RoutineCall, RoutineDescriptor
from dsdb.sql.ir.scalars import Scalar
from dsdb.sql.types.sql_type import INT, RECORD, TEXT, SqlType, row_of


def _routine(name: str, types: Sequence[SqlType], result: SqlType = RECORD) -> RoutineDescriptor:
    arguments = tuple([RoutineArgument(name="", type=type_) for type_ in types])
    return RoutineDescriptor(
        routine_id=0,
        database_id=0,
        name=name,
        arguments=arguments,
        result=result,
        language=INTERNAL_LANGUAGE,
        body=name,
        returns_set=True,
        volatility="s",
        is_strict=True,
    )


def _categories(count: int) -> SqlType:
    return row_of(["row_name", *[f"category_{at + 1}" for at in range(count)]], [TEXT] * (count + 1))


TABLE_ROUTINES = {
    "crosstab": [_routine("crosstab", types) for types in ([TEXT], [TEXT, TEXT], [TEXT, INT])],
    **{f"crosstab{count}": [_routine(f"crosstab{count}", [TEXT], _categories(count))] for count in (2, 3, 4)},
    "connectby": [_routine("connectby", [*[TEXT] * before, INT, *[TEXT] * after]) for before in (4, 5) for after in (0, 1)],
    "ts_stat": [_routine("ts_stat", [TEXT] * count, row_of(["word", "ndoc", "nentry"], [TEXT, INT, INT])) for count in (1, 2)],
}
"""By name.  The first one that takes the arguments wins."""


def resolve_table_routine(name: str, arguments: list[Scalar], context: BindContext, position: int | None) -> ResolvedCall:
    """Resolve a call of one of TABLE_ROUTINES.  Raises UndefinedFunctionError."""
    for routine in TABLE_ROUTINES[name]:
        types = tuple([each.type for each in routine.arguments])
        if len(types) == len(arguments) and accepts(types, [each.type for each in arguments]):
            context.called.append(routine)
            return ResolvedCall(RoutineCall(routine, types, routine.result), list(map(coerce_exactly, arguments, types)))
    raise no_such_function(name, arguments, position)
