"""Indexes and exclusion constraints find each pair of shapes for which an operator is true."""

import math
from itertools import product
from random import Random

import pytest

from dsdb.sql.functions import OVERLOADS
from dsdb.sql.table.inverted.classes import class_for
from dsdb.sql.table.inverted.operator_class import EVERYTHING, AtLeast, Need
from dsdb.sql.table.inverted.shapes import extents
from dsdb.sql.table.inverted.stored_entries import stored_bounds, stored_entries
from dsdb.sql.types.builtin.geometry import GEOMETRIC_TYPES
from dsdb.sql.types.sql_type import SqlType
from dsdb.sql.types.text_format import parse_text

NUMBERS = {"point": 2, "box": 4, "polygon": 6, "circle": 3}


def spans(need: Need) -> list[tuple[bytes, bytes]]:
    assert need != EVERYTHING
    return [stored_bounds(0, part) for part in (need.parts if isinstance(need, AtLeast) else [need])]


@pytest.mark.parametrize("scale", [1e-6, 1e-3, 1.0, 1_024.0, 1e15, 1e300])
def test_no_match_is_missed(scale: float) -> None:
    chance, values, matches, skipped = Random(1), [], 0, 0
    for code, count in [*NUMBERS.items()] * 12:
        numbers = [chance.randint(-3, 3) * scale + chance.choice((0, 0, 9e-7, -4e-7)) for _ in range(count)]
        numbers[0] = chance.choice([math.inf, math.nan, *numbers * 5])
        type_ = SqlType(GEOMETRIC_TYPES[code].name)
        values.append((code, parse_text(",".join(map(str, [*numbers[:-1], abs(numbers[-1])])), type_), class_for("box_ops", type_)))
    for (code, value, class_), (other_code, other, _) in product(values, values):
        tests = [OVERLOADS.get(f"{symbol}({code},{other_code})") for symbol in ("&&", "@>", "<@", "~=")]
        if not any(tests):
            continue
        pairs = product(stored_entries(0, class_.entries(value)), spans(class_.searches["&&", 0](other)))
        is_found = any(low <= entry <= high for entry, (low, high) in pairs)
        skipped += not is_found
        if any(test.evaluate(value, other) for test in tests if test):
            matches += 1
            firsts, lasts = zip(extents(value)[0], extents(other)[0])
            assert is_found, (value, other)
            assert max(firsts) <= min(lasts), (value, other)
    assert matches > len(values)
    assert skipped
