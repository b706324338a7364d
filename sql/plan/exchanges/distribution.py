"""The distribution of some rows over the tasks of a stage."""

import enum
from collections.abc import Collection, Iterable
from typing import NamedTuple

from dsdb.sql.ir.properties import is_awaited, is_volatile
from dsdb.sql.ir.relational import Item, Output, SubQuery, own_nodes
from dsdb.sql.ir.scalars import AggregateCall, ColumnRef, Comparator, Scalar, column_for, comparator_of
from dsdb.sql.types.sql_type import SqlType
from dsdb.storage.datum import Kind


class Place(enum.Enum):
    """Which tasks have a row."""

    EVERYWHERE = enum.auto()
    """Each task has all rows."""
    ONE_NODE = enum.auto()
    """The rows must be computed by a stage with one task."""
    DIVIDED = enum.auto()
    """Exactly one task has each row."""


class Distribution(NamedTuple):
    """Where rows are.  keys: divided rows lie where the hash of these values says; each key is a set of values that are equal."""

    place: Place
    keys: tuple[frozenset[Scalar], ...] = ()

    @property
    def is_divided(self) -> bool:
        """Whether several tasks share the rows."""
        return self.place is Place.DIVIDED

    def keeps_together(self, values: Collection[Scalar]) -> bool:
        """Tell whether one task has all rows that agree in some values."""
        return not self.is_divided or (bool(self.keys) and not any(key.isdisjoint(values) for key in self.keys))

    def through(self, outputs: Collection[Output]) -> "Distribution":
        """Return the distribution of the outputs that are computed from each row."""
        keys = [frozenset(column_for(name, value) for name, value in outputs if value in key) for key in self.keys]
        return Distribution(self.place, tuple(keys) if all(keys) else ())


EVERYWHERE, ONE_NODE, DIVIDED = Distribution(Place.EVERYWHERE), Distribution(Place.ONE_NODE), Distribution(Place.DIVIDED)


def hashed_by(values: Iterable[Scalar]) -> Distribution:
    """Return the distribution after a repartition by some values."""
    return Distribution(Place.DIVIDED, tuple([frozenset({value}) for value in values]))


class Rows(NamedTuple):
    """A planned item of FROM.  columns: those that its readers need; size: its expected rows."""

    item: Item
    columns: tuple[str, ...]
    distribution: Distribution
    size: float


def is_key(value: Scalar) -> bool:
    """Tell whether an exchange can compute a value from a row, and values that SQL takes for equal have the same hash."""
    nodes = own_nodes(value)
    if any(isinstance(node, SubQuery | AggregateCall) or is_volatile(node) or is_awaited(node) for node in nodes):
        return False
    return _has_one_form(value.type) and any(isinstance(node, ColumnRef) for node in nodes)


def equal_keys(condition: Scalar) -> tuple[Scalar, Scalar] | None:
    """Return the operands of an equality if a repartition by each of them brings the matching rows together."""
    if comparator_of(condition) is not Comparator.EQ:
        return None
    left, right = condition.operands
    return (left, right) if hash_alike(left, right) else None


def hash_alike(left: Scalar, right: Scalar) -> bool:
    """Tell whether two values are keys, and have the same hash if they are equal."""
    one, other = left.type, right.type
    are_alike = one == other or (one.is_integer and other.is_integer) or (one.is_text and other.is_text)
    return are_alike and is_key(left) and is_key(right)


def _has_one_form(type_: SqlType) -> bool:
    return type_.has_plain_equality and type_.kind not in (Kind.ARRAY, Kind.ROW, Kind.INTERVAL, Kind.FLOAT) and not type_.has_key_bytes
