"""The arithmetic of MONEY, and its sum.  Division by an integer truncates; products and quotients with floats round."""

import operator
from collections.abc import Callable
from typing import Any

from dsdb.sql.errors import DivisionByZeroError
from dsdb.sql.functions import folds
from dsdb.sql.functions.python_udfs import define_udf
from dsdb.sql.functions.registry import FunctionKind, define
from dsdb.sql.types.builtin.money import DUCKDB_CENTS, MONEY, cents_of, money_of
from dsdb.sql.types.sql_type import BIGINT

_SMALL = (
    *("", "one", "two", "three", "four", "five", "six", "seven", "eight", "nine", "ten", "eleven", "twelve", "thirteen", "fourteen"),
    *("fifteen", "sixteen", "seventeen", "eighteen", "nineteen"),
)
_TENS = ("", "", "twenty", "thirty", "forty", "fifty", "sixty", "seventy", "eighty", "ninety")
_THOUSANDS = ("", " thousand ", " million ", " billion ", " trillion ", " quadrillion ")


def _divided(cents: int, divisor: float) -> float:
    if not divisor:
        raise DivisionByZeroError("division by zero")
    return cents / divisor if isinstance(divisor, float) else abs(cents) // abs(divisor) * (1 if (cents < 0) == (divisor < 0) else -1)


def _group_words(number: int) -> str:
    """Spell a number from 1 to 999."""
    hundreds, rest = divmod(number, 100)
    words = [_SMALL[hundreds], "hundred", "and" * (0 < rest < len(_SMALL))] if hundreds else []
    words += [_SMALL[rest]] if rest < len(_SMALL) else [_TENS[rest // 10], _SMALL[rest % 10]]
    return " ".join(filter(None, words))


def _words(cents: int) -> str:
    whole, rest = divmod(abs(cents), 100)
    groups = [_group_words(group) + name for at, name in enumerate(_THOUSANDS) if (group := whole // 1_000**at % 1_000)]
    dollars = f"{'minus ' * (cents < 0)}{''.join(reversed(groups)) or 'zero'} dollar{'s' * (whole != 1)}"
    return f"{dollars.capitalize()} and {_group_words(rest) or 'zero'} cent{'s' * (rest != 1)}"


def _define(signature: str, function: Callable[..., Any]) -> None:
    """Register a function of cents."""

    def evaluate(*values: Any) -> Any:
        result = function(*[cents_of(value) if isinstance(value, str) else value for value in values])
        return money_of(result) if signature.endswith("money") else result

    define(signature, duckdb="{udf}", evaluate=evaluate)


for _name, _function in (("+", operator.add), ("-", operator.sub), ("cashlarger", max), ("cashsmaller", min)):
    _define(f"{_name}(money, money) -> money", _function)
for _code in ("int2", "int4", "int8", "float4", "float8"):
    _define(f"*(money, {_code}) -> money", operator.mul)
    _define(f"*({_code}, money) -> money", operator.mul)
    _define(f"/(money, {_code}) -> money", _divided)
_define("/(money, money) -> float8", lambda cents, divisor: _divided(cents, float(divisor)))
_define("cash_words(money) -> text", _words)

DUCKDB_SUM = f"{define_udf('money of cents', [BIGINT], MONEY, money_of)}(CAST(sum({{d}}{DUCKDB_CENTS}){{c}} AS BIGINT))"
_total = folds.of_values(lambda values: money_of(sum(map(cents_of, values))))
define("sum(money) -> money", duckdb=DUCKDB_SUM, kind=FunctionKind.AGGREGATE, strict=False, fold=folds.plain(_total))
