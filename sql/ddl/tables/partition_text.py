"""SQL text for partition keys and bounds, and for the condition that a bound implies, as PostgreSQL spells them.

Values have the formats that are in force.
"""

import itertools
from collections.abc import Callable, Sequence
from typing import TypeAlias

from dsdb.sql.bind.definitions.deparse.display import Display
from dsdb.sql.catalog.catalog import Catalog
from dsdb.sql.catalog.descriptors import TableDescriptor
from dsdb.sql.catalog.object_ids import object_oid
from dsdb.sql.catalog.partitioning import MAXVALUE, MINVALUE, PartitionBound
from dsdb.sql.catalog.row_layouts import layout_column
from dsdb.sql.table.partitions.levels import bound_of, level_of
from dsdb.sql.table.partitions.tree import operands_of
from dsdb.sql.text.names import quoted_name, quoted_text
from dsdb.sql.types.sql_type import SqlType
from dsdb.sql.types.text_format import format_text
from dsdb.storage.encoding.row_codec import decode_datum

TypeNamer: TypeAlias = Callable[[SqlType], str]


def partition_key_text(table: TableDescriptor, display: Display) -> str:
    """Return what follows PARTITION BY."""
    assert table.partition_key is not None, table.name
    parts = [quoted_name(each.text) if each.is_column else display.key(each.text, table) for each in operands_of(table)]
    classes = [name and f" {display.operator_class(name)}" for name in table.partition_key.operator_classes or [""] * len(parts)]
    return f"{table.partition_key.strategy.name} ({', '.join(map(''.join, zip(parts, _collate_clauses(table), classes)))})"


def _collate_clauses(table: TableDescriptor) -> list[str]:
    assert table.partition_key is not None, table.name
    return [name and f" COLLATE {quoted_name(name)}" for name in table.partition_key.collations or [""] * len(table.partition_key.columns)]


def bound_text(partition: TableDescriptor, parent: TableDescriptor) -> str:
    """Return FOR VALUES …, or DEFAULT."""
    bound, types = bound_of(partition), parent.partition_types()
    if bound.is_default:
        return "DEFAULT"
    if bound.modulus:
        return f"FOR VALUES WITH (modulus {bound.modulus}, remainder {bound.remainder})"
    if bound.values:
        return f"FOR VALUES IN ({', '.join([_value(each, types[0]) for each in bound.values])})"
    lower, upper = [", ".join(map(_value, end, types)) for end in (bound.lower, bound.upper)]
    return f"FOR VALUES FROM ({lower}) TO ({upper})"


def _value(stored: bytes | int | None, type_: SqlType, cast: str = "") -> str:
    """Spell a value of a bound.  cast: follows it if it is in quotes."""
    if not isinstance(stored, bytes):
        return "NULL" if stored is None else "MINVALUE" if stored == MINVALUE else "MAXVALUE"
    value, name = decode_datum(layout_column(0, type_), stored), type_.definition.entry.name
    if isinstance(value, bool):
        return str(value).lower()
    text = format_text(value, type_)
    is_bare = text[:1].isdigit() and (name == "int4" or (name == "numeric" and "." in text))
    return text if is_bare else quoted_text(text) + cast


def bounds_condition(partition: TableDescriptor, catalog: Catalog, display: Display, type_name: TypeNamer) -> str | None:
    """Return the condition on the rows of a partition; None if it admits all."""
    path, parts = [*reversed(catalog.ancestors(partition.table_id)), partition], list[str]()
    for parent, member in itertools.pairwise(path):
        conditions, bound = _Conditions(parent, display, type_name), bound_of(member)
        others = (
            [bound_of(each) for each in level_of(parent, catalog.partitions(parent.table_id)).partitions[:-1]] if bound.is_default else []
        )
        parts += conditions.of_default(others) if bound.is_default else conditions.of(bound)
    return _joined("AND", parts) if parts else None


def _joined(word: str, parts: Sequence[str]) -> str:
    return parts[0] if len(parts) == 1 else f"({f' {word} '.join(parts)})"


class _Conditions:
    """Spells the conditions of one table's partitions, as conjuncts."""

    def __init__(self, parent: TableDescriptor, display: Display, type_name: TypeNamer) -> None:
        self._parent, self._types = parent, parent.partition_types()
        self._keys = [quoted_name(each.text) if each.is_column else display.expression(each.text, parent) for each in operands_of(parent)]
        clauses = _collate_clauses(parent)
        self._casts = [f"::{type_name(each)}{clause}" for each, clause in zip(self._types, clauses)]
        self._operands = [f"({key})::text" if clause else key for key, clause in zip(self._keys, clauses)]

    def _compared(self, at: int, operator: str, value: bytes | int | None) -> str:
        return f"({self._operands[at]} {operator} {_value(value, self._types[at], self._casts[at])})"

    def of(self, bound: PartitionBound) -> list[str]:
        if bound.modulus:
            arguments = [f"'{object_oid(self._parent.table_id)}'::oid", str(bound.modulus), str(bound.remainder), *self._keys]
            return [f"satisfies_hash_partition({', '.join(arguments)})"]
        return self._of_list(bound.values) if bound.values else [*self._not_null(), *self._of_range(bound)]

    def of_default(self, others: Sequence[PartitionBound]) -> list[str]:
        if not others:
            return []
        if others[0].values:
            level = level_of(self._parent, ())
            parts = self._of_list(sorted([value for each in others for value in each.values], key=lambda value: level.encoded((value,))))
        else:
            parts = [*self._not_null(), _joined("OR", [_joined("AND", self._of_range(each) or ["true"]) for each in others])]
        return [f"(NOT {_joined('AND', parts)})"]

    def _not_null(self) -> list[str]:
        return [f"({key} IS NOT NULL)" for key in self._keys]

    def _of_list(self, values: Sequence[bytes | None]) -> list[str]:
        present = [each for each in values if each is not None]
        items = ", ".join([_value(each, self._types[0], self._casts[0]) for each in present])
        tests = [f"({self._operands[0]} = {items if len(present) == 1 else f'ANY (ARRAY[{items}])'})"] if present else []
        return [_joined("OR", [f"({self._keys[0]} IS NULL)", *tests])] if None in values else [*self._not_null(), *tests]

    def _of_range(self, bound: PartitionBound) -> list[str]:
        pairs = list(zip(bound.lower, bound.upper))
        same = next((at for at, (lower, upper) in enumerate(pairs) if lower != upper or not isinstance(lower, bytes)), len(pairs))
        ends = [self._end(bound.lower, same, ">"), self._end(bound.upper, same, "<")]
        return [*[self._compared(at, "=", bound.lower[at]) for at in range(same)], *[_joined("OR", each) for each in ends if each]]

    def _end(self, values: Sequence[bytes | int], first: int, operator: str) -> list[str]:
        """Return the alternatives for one end of a range, after the first parts, which both ends share."""
        found: list[str] = []
        for at in itertools.takewhile(lambda at: isinstance(values[at], bytes), range(first, len(values))):
            following = values[at + 1] if at + 1 < len(values) else MINVALUE
            is_inclusive = following == (MINVALUE if operator == ">" else MAXVALUE)
            equal = [self._compared(earlier, "=", values[earlier]) for earlier in range(first, at)]
            found.append(_joined("AND", [*equal, self._compared(at, operator + "=" * is_inclusive, values[at])]))
        return found
