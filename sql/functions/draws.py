"""Random numbers in a range or of a normal distribution, and random parts of arrays.

    random(1, 6)   ─▶   DRAWN_RANDOM(random(), 1, 6)

Each function takes a value of random() as its seed.  So it follows setseed(), and gives the same result when its statement runs again.
"""

from decimal import Decimal
from random import Random

from dsdb.sql.errors import InvalidParameterError
from dsdb.sql.functions.arrays.building import of_parts, parts_of
from dsdb.sql.functions.memory_limits import check_items
from dsdb.sql.functions.registry import define
from dsdb.sql.types.builtin.numeric import EXACT
from dsdb.storage.arrays import Array, firsts_of

DRAWN = {name: f"DRAWN_{name.upper()}" for name in ("random", "random_normal", "array_sample", "array_shuffle")}
"""The overloads for each function that users call."""


def _integer(seed: float, low: int, high: int) -> int:
    if low > high:
        raise InvalidParameterError("lower bound must be less than or equal to upper bound")
    return Random(seed).randint(low, high)


def _decimal(seed: float, low: Decimal, high: Decimal) -> Decimal:
    for side, bound in (("lower", low), ("upper", high)):
        if not bound.is_finite():
            raise InvalidParameterError(f"{side} bound cannot be {'NaN' if bound.is_nan() else 'infinity'}")
    scale = max(0, *[-int(bound.as_tuple().exponent) for bound in (low, high)])
    return EXACT.scaleb(Decimal(_integer(seed, *[int(EXACT.scaleb(bound, scale)) for bound in (low, high)])), -scale)


def _normal(seed: float, mean: float = 0.0, deviation: float = 1.0) -> float:
    return Random(seed).gauss(mean, deviation)


def _normal_values(seed: float, count: int, mean: float, deviation: float) -> tuple[float, ...]:
    if count < 0:
        raise InvalidParameterError("number of rows cannot be negative")
    check_items(count)
    draw = Random(seed).gauss
    return tuple([draw(mean, deviation) for _ in range(count)])


def _sample(seed: float, array: Array, count: int | None = None) -> Array:
    parts = parts_of(array)
    if count is not None and not 0 <= count <= len(parts):
        raise InvalidParameterError(f"sample size must be between 0 and {len(parts)}")
    chosen = Random(seed).sample(parts, len(parts) if count is None else count)
    return of_parts(array, chosen, firsts_of(array)[0] if count is None and parts else 1)


for _code, _draw in (("int4", _integer), ("int8", _integer), ("numeric", _decimal)):
    define(f"DRAWN_RANDOM(float8, {_code}, {_code}) -> {_code} since=4", duckdb="{udf}", evaluate=_draw)
for _count in range(3):
    define(f"DRAWN_RANDOM_NORMAL(float8{', float8' * _count}) -> float8 since=4", duckdb="{udf}", evaluate=_normal)
define("DRAWN_ARRAY_SAMPLE(float8, anyarray, int4) -> anyarray since=4", duckdb="{python}", evaluate=_sample)
define("DRAWN_ARRAY_SHUFFLE(float8, anyarray) -> anyarray since=4", duckdb="{python}", evaluate=_sample)
define("DRAWN_NORMAL_VALUES(float8, int4, float8, float8) -> float8[] since=5", duckdb="{udf}", evaluate=_normal_values)
