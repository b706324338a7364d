"""Arrays of any shape as datums.

    {1,2,3}              (1, 2, 3)                                           flat: one dimension, which begins at 1
    {{1,2},{3,4}}        ShapedArray((1, 2, 3, 4), lengths=(2, 2), firsts=(1, 1))
    [0:1]={7,8}          ShapedArray((7, 8), lengths=(2,), firsts=(0,))

Both forms iterate over all items, with the last subscript varying fastest.  So code that only searches an array needs no second case, and
code that makes an array of another uses `map_items`.

Invariants:
- An array has one form: a flat or empty one is a tuple.  So arrays are equal if their datums are.

Not here: the form in rows, Arrow and DuckDB (`encoding.array_header`).
"""

from collections.abc import Callable, Iterable, Iterator, Sequence
from typing import Any, TypeAlias

import msgspec

DIMENSIONS_MAX = 6
"""As in PostgreSQL."""

Numbers: TypeAlias = tuple[int, ...]


class ShapedArray[T](msgspec.Struct, frozen=True):
    """An array that is not flat.  lengths, firsts: the size and the first subscript of each dimension.

    It is no tuple, and a map in msgpack, so that no reader takes it for a flat array.
    """

    items: tuple[T, ...]
    lengths: Numbers
    firsts: Numbers

    def __len__(self) -> int:
        return len(self.items)

    def __iter__(self) -> Iterator[T]:
        return iter(self.items)

    def __getitem__(self, index: Any) -> Any:
        return self.items[index]


Array: TypeAlias = tuple[Any, ...] | ShapedArray[Any]


def make_array(items: Iterable[Any], lengths: Sequence[int], firsts: Sequence[int] | None = None) -> Array:
    """Return the datum of an array.  lengths: their product is the number of items.  firsts: None if all are 1."""
    own, begins = tuple(items), (1,) * len(lengths) if firsts is None else tuple(firsts)
    return ShapedArray(own, tuple(lengths), begins) if own and begins != (1,) else own


def lengths_of(array: Array) -> Numbers:
    """Return the size of each dimension.  An empty array has no dimension."""
    return array.lengths if isinstance(array, ShapedArray) else (len(array),) if array else ()


def firsts_of(array: Array) -> Numbers:
    """Return the first subscript of each dimension."""
    return array.firsts if isinstance(array, ShapedArray) else (1,) if array else ()


def shape_key(array: Array) -> Numbers:
    """Return the key that orders arrays with equal items, as PostgreSQL does."""
    lengths = lengths_of(array)
    return (len(lengths), *lengths, *firsts_of(array))


def shaped_like(array: Iterable[Any], items: Iterable[Any]) -> Array:
    """Return an array of the same shape with other items."""
    return ShapedArray(tuple(items), array.lengths, array.firsts) if isinstance(array, ShapedArray) else tuple(items)


def map_items(function: Callable[[Any], Any], array: Iterable[Any]) -> Array:
    """Apply a function to each item that is not NULL, and keep the shape."""
    return shaped_like(array, [None if item is None else function(item) for item in array])


def from_wire(value: Any) -> Array:
    """Return the array that msgpack has decoded without knowing its type, from a trusted sender.  A datum stays as it is."""
    if type(value) is dict:
        return make_array(value["items"], value["lengths"], value["firsts"])
    return value if type(value) is ShapedArray else tuple(value)


def nested(array: Array, join: Callable[[list[Any]], Any] = lambda parts: parts) -> Any:
    """Return the items as lists of lists, one level for each dimension.  join: makes something else of each list."""
    parts = list(array)
    for length in reversed(array.lengths[1:] if isinstance(array, ShapedArray) else ()):
        parts = [join(parts[at : at + length]) for at in range(0, len(parts), length)]
    return join(parts)


def from_nested(value: Sequence[Any], is_list: Callable[[Any], bool] = lambda part: isinstance(part, list)) -> Array:
    """Undo `nested`.  Raises ValueError unless the lists of each level have one length, or if there are too many levels."""
    parts, lengths = list(value), [len(value)]
    while any(map(is_list, parts)):
        if not all(map(is_list, parts)) or len(set(map(len, parts))) > 1:
            raise ValueError("multidimensional arrays must have sub-arrays with matching dimensions")
        if len(lengths) == DIMENSIONS_MAX:
            raise ValueError(f"number of array dimensions exceeds the maximum allowed ({DIMENSIONS_MAX})")
        lengths.append(len(parts[0]))
        parts = [item for part in parts for item in part]
    return make_array(parts, lengths)
