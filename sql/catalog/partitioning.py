"""The parts of descriptors that make a table partitioned, or a partition.

    events              has a `PartitionKey`, and no rows
    ├─ events_2024      has a `PartitionOf`, and is an ordinary table otherwise
    └─ events_2025      may have both

Invariants:
- A partitioned table does not list its partitions, so its descriptor does not grow with them.  `Catalog.partitions` finds them.
- A partition has the visible columns of its parent, by name and type, in any order.
- The primary index of a partitioned table is that of a hidden row id without a sequence.  Its PRIMARY KEY is an index with `is_key`.

Not here: finding the partition of a row (`dsdb.sql.table.partitions`), and the statements (`dsdb.sql.ddl.tables.partitions`).
"""

import enum

import msgspec

from dsdb.sql.types.sql_type import SqlType

MINVALUE, MAXVALUE = -1, 1
"""The ends of a range that are no values."""


class PartitionStrategy(enum.StrEnum):
    """How a key divides the rows, as in pg_partitioned_table.partstrat."""

    RANGE = "r"
    LIST = "l"
    HASH = "h"


class KeyExpression(msgspec.Struct, frozen=True, array_like=True):
    """An expression in a partition key, like `IndexExpression`."""

    column_id: int
    text: str
    type: SqlType


class PartitionKey(msgspec.Struct, frozen=True, kw_only=True):
    """PARTITION BY.  columns: ids, with those of `expressions`."""

    strategy: PartitionStrategy
    columns: tuple[int, ...]
    expressions: tuple[KeyExpression, ...] = ()
    generation: int = 0
    """Grows whenever the table gets or loses a partition, so that no transaction commits with an older set of them."""
    moves: int = 0
    """Grows if that partition may have rows, which reads of the past would then miss or wrongly find."""
    truncations: int = 0
    """Counts TRUNCATE of the whole table.  A publication through the root sends that, and not TRUNCATE of partitions."""
    collations: tuple[str, ...] = ()
    """As of `IndexDescriptor`.  Released versions left them out, so their tables keep the order in which they have placed their rows."""
    operator_classes: tuple[str, ...] = ()
    """As of `IndexDescriptor`.  Only those for patterns are possible, which order texts by their code points."""


class PartitionBound(msgspec.Struct, frozen=True, kw_only=True):
    """FOR VALUES, or DEFAULT.  Values are encoded by `row_codec.encode_datum`."""

    is_default: bool = False
    values: tuple[bytes | None, ...] = ()
    """After IN."""
    lower: tuple[bytes | int, ...] = ()
    upper: tuple[bytes | int, ...] = ()
    """After FROM and TO: for each part of the key a value, MINVALUE or MAXVALUE."""
    modulus: int = 0
    remainder: int = 0


class PartitionOf(msgspec.Struct, frozen=True, kw_only=True):
    """The place of a partition."""

    parent_id: int
    bound: PartitionBound
    narrowings: int = 0
    """Grows when it admits fewer rows by a change of another table: a new sibling of a default partition, or an attached ancestor."""
