"""Finds the relations of a database by keys that are derived from their descriptors, such as the ids that they need.

Invariants:
- An answer depends only on the catalogue that is given.  Keys are derived again only for descriptors that the last one did not have.
- A kept state is never changed, so threads need no lock.
"""

from collections.abc import Callable, Iterable, Mapping
from typing import NamedTuple, TypeAlias

from dsdb.sql.catalog.catalog import Catalog, pause_after
from dsdb.sql.catalog.descriptors import SequenceDescriptor, TableDescriptor
from dsdb.sql.catalog.large_objects import users_own

DATABASES_MAX = 16
"""Databases for which an index keeps its state, and so their descriptors."""
RelationDescriptor: TypeAlias = TableDescriptor | SequenceDescriptor


class _State(NamedTuple):
    """All descriptors are given by `id`, which none loses while `held` has it."""

    held: Mapping[int, RelationDescriptor] = {}
    keys: Mapping[int, frozenset[int]] = {}
    by_key: Mapping[int, frozenset[int]] = {}


class RelationIndex:
    """An index for one way to derive keys.  candidates: picks the relations that can have a key."""

    def __init__(self, candidates: Callable[[Iterable[RelationDescriptor]], list[RelationDescriptor]] = list) -> None:
        self._candidates = candidates
        self._states: dict[int, _State] = {}
        """By database id, the latest one last."""

    def finder(
        self, catalog: Catalog, database_id: int, keys_of: Callable[[RelationDescriptor], Iterable[int]]
    ) -> Callable[[int], list[RelationDescriptor]]:
        """Return a function that lists the relations with a key, oldest first.  keys_of: must look at the descriptor alone."""
        known, relations = (
            self._states.get(database_id, _State()),
            self._candidates(users_own(catalog, database_id, catalog.unordered_relations(database_id))),
        )
        held, keys, by_key = dict(zip(map(id, relations), relations)), dict(known.keys), dict(known.by_key)
        toggled: dict[int, list[int]] = {}
        for number in known.held.keys() - held.keys():
            for key in keys.pop(number):
                toggled.setdefault(key, []).append(number)
        for number in held.keys() - known.held.keys():
            keys[number] = frozenset(keys_of(held[number]))
            for key in keys[number]:
                toggled.setdefault(key, []).append(number)
        for key, numbers in toggled.items():
            if left := by_key.pop(key, frozenset()).symmetric_difference(numbers):
                by_key[key] = left
        others = [each for each in self._states.items() if each[0] != database_id]
        if database_id not in self._states:
            others = [each for each in others if catalog.has_database(each[0])]
        self._states = dict([*others[1 - DATABASES_MAX :], (database_id, _State(held, keys, by_key))])
        return lambda key: sorted([held[number] for number in by_key.get(key, ())], key=_id_of)

    async def finder_in_slices(
        self, catalog: Catalog, database_id: int, keys_of: Callable[[RelationDescriptor], Iterable[int]]
    ) -> Callable[[int], list[RelationDescriptor]]:
        """Do as `finder`, and let other tasks run while it derives keys."""
        known, derived = self._states.get(database_id, _State()), dict[int, frozenset[int]]()
        for relation in self._candidates(users_own(catalog, database_id, catalog.unordered_relations(database_id))):
            if id(relation) not in known.held:
                derived[id(relation)] = frozenset(keys_of(relation))
                await pause_after(len(derived))
        return self.finder(catalog, database_id, lambda relation: derived.get(id(relation)) or keys_of(relation))


def _id_of(relation: RelationDescriptor) -> int:
    return relation.table_id if isinstance(relation, TableDescriptor) else relation.sequence_id
