"""Gives the integer keys of joins a gap, so that DuckDB joins them through an array instead of a hash table.

    … FROM sales, items WHERE item = id
        ─▶  … FROM (SELECT *, xor(item, 85) AS item_key FROM sales), (SELECT *, xor(id, 85) AS id_key FROM items) WHERE item_key = id_key

DuckDB takes the array for unique keys that lie close together.  That is five times as fast, and the joined columns become dictionaries.
But without statistics it refuses keys that have no gap at all (DuckDB 2.0.1), as those of a sequence or the days of a year.  It also
needs columns on both sides of the equality.

Invariants:
- Two keys are equal, or NULL, exactly if their columns are.
- All equalities of integers between the items of a SELECT change, or none.  So DuckDB still derives the same further ones.
"""

from collections import Counter
from collections.abc import Mapping, Sequence
from dataclasses import replace

from dsdb.sql.duckdb.casts import duckdb_type
from dsdb.sql.ir.relational import CteReference, Derived, DuckdbRows, Item, JoinSide, Output, Relational, Select, TableInput
from dsdb.sql.ir.rewriting import free_columns, rewritten
from dsdb.sql.ir.scalars import And, ColumnRef, Comparator, Scalar, column_for, comparator_of, conjuncts_of, duckdb_text
from dsdb.sql.types.sql_type import BIGINT, INT, SMALLINT

FLIPPED_BITS = 0b101_0101
"""Flipping these moves a key by less than 128, and tears nearly every interval that does not begin and end at a multiple of 128."""


def with_gaps_in_keys(select: Relational) -> Relational:
    """Rewrite a SELECT that is about to be printed.  Return other nodes as they are."""
    if not isinstance(select, Select) or not select.joins or select.is_star:
        return select
    places = {name: at for at, item in enumerate(select.items) if _can_take_keys(item) for name in item.columns}
    conditions = [select.where, *[join.on for join in select.joins if join.side is JoinSide.INNER]]
    equalities = {each: sides for condition in conditions for each in conjuncts_of(condition) if (sides := _sides(each, places))}
    # The array serves only joins by one key.
    if 1 not in Counter([frozenset([places[side.name] for side in sides]) for sides in equalities.values()]).values():
        return select
    return _joined_by_keys(select, equalities)


def _joined_by_keys(select: Select, equalities: Mapping[Scalar, Sequence[ColumnRef]]) -> Select:
    """Add keys with gaps to the items of a SELECT, and let some equalities compare these.  equalities: each with its operands."""
    keys = {side.name: _key_of(side) for sides in equalities.values() for side in sides}

    def by_keys(node: Scalar) -> Scalar | None:
        if node in equalities:
            return node.with_operands([column_for(keys[side.name].name, side) for side in equalities[node]])
        return None if isinstance(node, And) else node

    joins = [join._replace(on=join.on and rewritten(join.on, by_keys)) if join.side is JoinSide.INNER else join for join in select.joins]
    changed = replace(select, joins=tuple(joins), where=select.where and rewritten(select.where, by_keys))
    return changed.with_items([_with_keys(item, keys) for item in select.items])


def _can_take_keys(item: Item) -> bool:
    return isinstance(item, TableInput | DuckdbRows | CteReference) or (isinstance(item, Derived) and not free_columns(item))


def _sides(condition: Scalar, places: Mapping[str, int]) -> list[ColumnRef] | None:
    """Return the operands of an equality between integer columns of two items.  places: the item of each column."""
    operands = condition.operands if comparator_of(condition) is Comparator.EQ else ()
    sides = [each for each in operands if isinstance(each, ColumnRef) and each.name in places and each.type in (SMALLINT, INT, BIGINT)]
    return sides if len({places[side.name] for side in sides}) == 2 else None


def _key_of(column: ColumnRef) -> Output:
    flipped = f"xor(CAST({column.name} AS {duckdb_type(column.type)}), {FLIPPED_BITS})"
    return Output(f"{column.name}_key", duckdb_text(flipped, column.type))


def _with_keys(item: Item, keys: Mapping[str, Output]) -> Item:
    own = tuple([keys[name] for name in item.columns if name in keys])
    return Derived(Select(own, item, is_star=True), f"{own[0].name}s") if own else item
