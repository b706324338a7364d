"""Each array has one list, from which it is read again."""

import math
import random

from dsdb.storage.arrays import Array, make_array, nested
from dsdb.storage.datum import Kind
from dsdb.storage.encoding.array_header import listed, unlisted
from dsdb.storage.encoding.array_lists import as_nested, headers_in, without_headers
from dsdb.storage.encoding.row_arrow import LayoutColumn, array_to_datums, datums_to_arrow
from dsdb.storage.encoding.row_codec import decode_datum, encode_datum

INTEGERS = LayoutColumn(column_id=1, kind=Kind.ARRAY, element=LayoutColumn(column_id=0, kind=Kind.INT))


def drawn(chance: random.Random, dimensions: int, firsts: tuple[int, ...]) -> Array:
    lengths = [chance.randint(0, 3) for _ in range(dimensions)]
    return make_array(chance.choices([None, 0, 7], k=math.prod(lengths)), lengths, chance.choices(firsts, k=dimensions))


def test_arrays_of_any_shape_are_read_again() -> None:
    chance = random.Random(1)
    arrays = [drawn(chance, chance.randint(1, 6), (1, 1, 0, 2, -(2**31), 2**31 - 4)) for _ in range(60)]
    # These flat arrays look like the lists of the others.
    arrays += [listed(array, 0) for array in arrays]
    assert [unlisted(listed(array, 0)) for array in arrays] == arrays
    assert [decode_datum(INTEGERS, encode_datum(INTEGERS, array)) for array in arrays] == arrays
    assert array_to_datums(INTEGERS, datums_to_arrow(INTEGERS, [None, *arrays])) == [None, *arrays]


def test_lists_are_nested_by_their_headers() -> None:
    chance = random.Random(2)
    arrays = [drawn(chance, 3, (1,)) for _ in range(50)]
    lists = datums_to_arrow(INTEGERS, [(1,), None, *arrays]).slice(1)
    headers = headers_in(lists)
    assert as_nested(without_headers(lists, headers), headers, 3).to_pylist() == [None, *map(nested, arrays)]
