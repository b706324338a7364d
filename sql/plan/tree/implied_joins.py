"""Finds the joins that follow from others, so that the search can join two small tables before the large one that links them.

    FROM a JOIN events e ON e.k = a.id JOIN b ON b.id = e.k     ─▶   a.id = b.id

Only joins by a unique column are added.  Others, such as one by a tenant that all tables have, would mostly multiply the rows.

Invariants:
- A plan leaves out an equality only if those that it has tested imply it.  Its estimate would otherwise count a join twice.
"""

import itertools
from collections.abc import Iterable, Sequence, Set

from dsdb.sql.ir.relational import Derived, Item, Select, TableInput
from dsdb.sql.ir.scalars import ColumnRef, Comparator, Scalar, comparator_of, comparison
from dsdb.sql.plan.rewrites.context import have_one_equality
from dsdb.sql.plan.tree.scans import key_columns
from dsdb.sql.plan.tree.scope import Scope
from dsdb.sql.types.sql_type import BOOL

EQUAL_COLUMNS_MAX = 4
"""More equal columns get no further joins, because each of these is another order for the search to try."""


class ImpliedJoins:
    """The equalities between the columns of some inner items."""

    def __init__(self, items: Sequence[Item], conditions: Iterable[Scalar], scope: Scope) -> None:
        owners = {name: item for item in items for name in item.columns}
        self._pairs = {id(each): pair for each in conditions if (pair := _joined_columns(each, owners)) is not None}
        columns = {each.name: each for pair in self._pairs.values() for each in pair}
        written = [{one.name, other.name} for one, other in self._pairs.values()]
        self.added: list[Scalar] = []
        """The implied ones."""
        for names in equal_sets(written):
            for one, other in itertools.combinations(sorted(names), 2) if len(names) <= EQUAL_COLUMNS_MAX else ():
                is_new = {one, other} not in written and owners[one] is not owners[other]
                if is_new and (_is_unique(one, owners[one], scope) or _is_unique(other, owners[other], scope)):
                    self.added.append(comparison(Comparator.EQ, columns[one], columns[other]).with_type(BOOL, nullable=True))
                    self._pairs[id(self.added[-1])] = columns[one], columns[other]

    def redundant(self, due: Sequence[Scalar], joined: Set[str]) -> list[bool]:
        """Tell for each condition of a join whether it follows from those before it, and from the joins that gave some columns."""
        names = {key: {one.name, other.name} for key, (one, other) in self._pairs.items()}
        tested, found = [pair for pair in names.values() if pair <= joined], []
        for pair in [names.get(id(each)) for each in due]:
            found.append(pair is not None and any(pair <= equal for equal in equal_sets(tested)))
            tested += [] if pair is None else [pair]
        return found


def equal_sets(pairs: Iterable[set[str]]) -> list[set[str]]:
    """Return the sets of names that some pairs link."""
    found: list[set[str]] = []
    for pair in pairs:
        linked = [names for names in found if not pair.isdisjoint(names)]
        found = [*[names for names in found if names not in linked], pair.union(*linked)]
    return found


def _joined_columns(condition: Scalar, owners: dict[str, Item]) -> tuple[ColumnRef, ColumnRef] | None:
    one, other = condition.operands if comparator_of(condition) is Comparator.EQ else (None, None)
    if not (isinstance(one, ColumnRef) and isinstance(other, ColumnRef) and one.name in owners and other.name in owners):
        return None
    return (one, other) if owners[one.name] is not owners[other.name] and have_one_equality(one.type, other.type) else None


def _is_unique(name: str, item: Item, scope: Scope) -> bool:
    if isinstance(item, TableInput):
        source = scope.planning.sources[item.name]
        return source.is_stored and source.tree is None and key_columns(source) == (name,)
    return isinstance(item, Derived) and isinstance(item.query, Select) and item.query.is_distinct and len(item.columns) == 1
