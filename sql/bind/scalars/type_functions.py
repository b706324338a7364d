"""Binds the input and output functions of types.  TEXT stands for `cstring`.

int2vectorout(indkey)  ─▶  the text that a client gets for indkey          int4in('12')  ─▶  '12'::text::int4
"""

from dsdb.sql.bind.scalars.binder import Binder
from dsdb.sql.bind.scalars.coerce import cast, coerce, with_blanks
from dsdb.sql.bind.scalars.overloads import make_call, no_such_function, without_longer_cast
from dsdb.sql.bind.scalars.routines.polymorphism import is_polymorphic
from dsdb.sql.bind.scalars.routines.resolution import accepts
from dsdb.sql.ir.scalars import Scalar, constant
from dsdb.sql.parse.parser import position_of
from dsdb.sql.types.function_names import INPUT_FUNCTIONS, OUTPUT_FUNCTIONS
from dsdb.sql.types.sql_type import BOOL, INT, RECORD, TEXT, SqlType
from dsdb.sqlglot_copy import exp


def _argument(node: exp.Expr, arguments: list[exp.Expr], wanted: SqlType, binder: Binder) -> Scalar:
    bound = list(map(binder.bind, arguments))
    if len(bound) != 1 or not accepts([wanted], [bound[0].type]):
        raise no_such_function(node.name, bound, position_of(node))
    return bound[0] if is_polymorphic(wanted) or wanted == RECORD or bound[0].type.name is wanted.name else coerce(bound[0], wanted)


def _bind_input(node: exp.Expr, arguments: list[exp.Expr], binder: Binder) -> Scalar:
    return cast(_argument(node, arguments, TEXT, binder), INPUT_FUNCTIONS[node.name], explicit=True)


def _bind_output(node: exp.Expr, arguments: list[exp.Expr], binder: Binder) -> Scalar:
    value = _argument(node, arguments, OUTPUT_FUNCTIONS[node.name], binder)
    text = cast(without_longer_cast(with_blanks(value)), TEXT, explicit=True)
    return make_call("left", [text, constant(1, INT)], None) if value.type == BOOL else text


TYPE_CALLS = dict.fromkeys(INPUT_FUNCTIONS, _bind_input) | dict.fromkeys(OUTPUT_FUNCTIONS, _bind_output)
