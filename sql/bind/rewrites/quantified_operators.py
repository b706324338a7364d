"""Binds an operator other than a comparison or a pattern before ANY or ALL of an array.

ip <<= ANY (networks)   ─▶   QUANTIFIED(ip, networks, '<<=(inet,inet)', false)
"""

from sqlglot import exp

from dsdb.sql.bind.bound import column, constant, type_of
from dsdb.sql.bind.scalars.arrays import as_array
from dsdb.sql.bind.scalars.binder import Binder
from dsdb.sql.bind.scalars.coerce import coerce_exactly, is_text_list, is_unknown
from dsdb.sql.bind.scalars.overloads import choose_overload, fit_arguments, make_call
from dsdb.sql.errors import FeatureNotSupportedError, WrongObjectTypeError
from dsdb.sql.parse.parser import position_of
from dsdb.sql.types.sql_type import BOOL, TEXT, UNKNOWN, array_of


def bind_quantified(symbol: str, node: exp.Expr, binder: Binder) -> exp.Expr | None:
    """Bind a parsed operator whose right side is ANY or ALL; None for another one.  Raises SqlErrors."""
    right, position = node.args["expression"], position_of(node)
    if not isinstance(right, exp.Any | exp.All):
        return None
    inner = right.this
    if isinstance(inner.unnest(), exp.Query):
        raise FeatureNotSupportedError(f"{symbol} ANY and ALL only take an array", hint="Write ARRAY(SELECT ...).", position=position)
    value, array = binder.bind(node.this), binder.bind(inner)
    item_type = None if is_unknown(array) or is_text_list(array) else type_of(as_array(array, value)).element
    operands = [value, constant(None, UNKNOWN) if item_type is None else column("item", item_type, nullable=True)]
    overload = choose_overload(symbol, operands, position)
    if overload.result != "bool":
        raise WrongObjectTypeError("op ANY/ALL (array) requires operator to yield boolean", position=position)
    (value, item), _ = fit_arguments(overload, operands)
    if overload.evaluate is None or overload.setting is not None or not overload.strict or type_of(item).is_array:
        raise FeatureNotSupportedError(f"{symbol} of {type_of(value)} does not take ANY or ALL", position=position)
    arguments = [value, coerce_exactly(array, array_of(type_of(item))), constant(overload.key, TEXT)]
    return make_call("QUANTIFIED", [*arguments, constant(not isinstance(right, exp.Any), BOOL)], position)
