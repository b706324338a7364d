"""Binds CALL."""

import msgspec

from dsdb.sql.bind.context.binder import StatementBinder
from dsdb.sql.bind.queries.scope import QueryScope
from dsdb.sql.bind.scalars.binder import Binder
from dsdb.sql.bind.scalars.routines.calls import resolve_call
from dsdb.sql.catalog.code.routines import RoutineCall
from dsdb.sql.ir.scalars import Scalar
from dsdb.sql.parse.session.calls import CallStatement
from dsdb.sql.rows.result_columns import ResultColumn


class ProcedureCall(msgspec.Struct, frozen=True):
    """A bound CALL.  arguments: a scalar for each input; columns: one for each output."""

    call: RoutineCall
    arguments: tuple[Scalar, ...]
    columns: tuple[ResultColumn, ...]


def bind_procedure_call(statement: CallStatement, binder: StatementBinder) -> ProcedureCall:
    """Find the procedure of a CALL, and bind its arguments.  Raises SqlErrors."""
    with binder.formats():
        scalars = Binder(QueryScope((), ()), binder.context.within("CALL arguments"))
        call, arguments = resolve_call(statement.query.expressions[0], scalars, is_procedure=True)
    outputs = [(argument.name, type_) for argument, type_ in zip(call.routine.arguments, call.types) if argument.is_output]
    columns = [ResultColumn(name or f"column{number}", type_) for number, (name, type_) in enumerate(outputs, start=1)]
    return ProcedureCall(call, tuple(arguments), tuple(columns))
