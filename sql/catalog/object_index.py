"""Finds the relations and members of a database by keys that are derived from their descriptors, such as the ids that they need.

Schema changes ask such an index instead of looking at all tables.  Only the node that asks derives the keys.

Invariants:
- An answer depends only on the catalogue that is given.  Keys are derived again only for descriptors that the last one did not have.
- A kept state is never changed, so threads need no lock.
"""

import re
from collections.abc import Callable, Collection, Hashable, Iterable, Iterator, Mapping
from typing import Any, NamedTuple, TypeAlias

from dsdb.sql.catalog.catalog import Catalog, key_of, pause_after
from dsdb.sql.catalog.code.member import Member
from dsdb.sql.catalog.code.named_types import id_of_type, types_within
from dsdb.sql.catalog.descriptors import TableDescriptor
from dsdb.sql.catalog.rights import InSchema
from dsdb.sql.catalog.shared_map import SharedMap
from dsdb.sql.catalog.stored.texts import texts_of
from dsdb.sql.types.sql_type import SqlType

DATABASES_MAX = 16
"""Databases for which an index keeps its state, and so the descriptors of one version."""
KeysOf: TypeAlias = Callable[[InSchema], Iterable[Hashable]]
"""Must look at the descriptor alone."""
_NONE: frozenset[Any] = frozenset()


class _State(NamedTuple):
    """The descriptors by id, their keys by id, and their ids by key."""

    objects: SharedMap[int, Any] = SharedMap()
    keys: SharedMap[int, frozenset[Hashable]] = SharedMap()
    by_key: SharedMap[Any, frozenset[int]] = SharedMap()


class Finder(NamedTuple):
    """An index at one version of the catalogue."""

    catalog: Catalog
    by_key: SharedMap[Any, frozenset[int]]

    def objects(self, *keys: Hashable) -> list[InSchema]:
        """List the relations and members that have one of some keys, oldest first."""
        ids = sorted(_NONE.union(*[self.by_key.get(key, _NONE) for key in keys]))
        return [self.catalog.member(number) or self.catalog.objects.get(number, None) for number in ids]

    def tables(self, *keys: Hashable) -> list[TableDescriptor]:
        """List the tables and views among them, by schema and name."""
        return [each for each in self.catalog.in_order(self.objects(*keys)) if isinstance(each, TableDescriptor)]


class ObjectIndex:
    """An index for one way to derive keys.  candidates: picks the descriptors that can have a key."""

    def __init__(self, candidates: Callable[[Iterable[InSchema]], list[InSchema]] = list) -> None:
        self._candidates = candidates
        self._states: dict[int, _State] = {}
        """By database id, the latest one last."""

    def finder(self, catalog: Catalog, database_id: int, keys_of: KeysOf) -> Finder:
        """Bring the index to a version of the catalogue."""
        known = self._states.get(database_id, _State())
        return self._updated(known, catalog, database_id, dict(self._derived(known, catalog, database_id, keys_of)))

    async def finder_in_slices(self, catalog: Catalog, database_id: int, keys_of: KeysOf) -> Finder:
        """Do as `finder`, and let other tasks run while it derives keys."""
        known, derived = self._states.get(database_id, _State()), dict[int, frozenset[Hashable]]()
        count = 0
        for number, keys in self._derived(known, catalog, database_id, keys_of):
            derived[number] = keys
            if keys:
                await pause_after(count := count + 1)
        return self._updated(known, catalog, database_id, derived)

    def _updated(self, known: _State, catalog: Catalog, database_id: int, derived: Mapping[int, frozenset[Hashable]]) -> Finder:
        state, toggled = _State(catalog.objects, SharedMap(known.keys), SharedMap(known.by_key)), dict[Hashable, list[int]]()
        for number, keys in derived.items():
            state.keys.put(number, keys or None)
            for key in keys ^ known.keys.get(number, _NONE):
                toggled.setdefault(key, []).append(number)
        for key, numbers in toggled.items():
            state.by_key.put(key, known.by_key.get(key, _NONE).symmetric_difference(numbers) or None)
        others = [each for each in self._states.items() if each[0] != database_id]
        if database_id not in self._states:
            others = [each for each in others if catalog.has_database(each[0])]
        self._states = dict([*others[1 - DATABASES_MAX :], (database_id, state)])
        return Finder(catalog, state.by_key)

    def _derived(self, known: _State, catalog: Catalog, database_id: int, keys_of: KeysOf) -> Iterator[tuple[int, frozenset[Hashable]]]:
        """Yield the ids of outdated descriptors without keys, and then those of new ones with theirs."""

        def only_in(one: SharedMap[int, Any], other: SharedMap[int, Any]) -> list[InSchema]:
            return self._candidates([each for each in one.values_not_in(other) if each.database_id == database_id])

        yield from ((key_of(old)[1], _NONE) for old in only_in(known.objects, catalog.objects))
        yield from ((key_of(new)[1], frozenset(keys_of(new))) for new in only_in(catalog.objects, known.objects))


_BY_TYPE, _BY_WORD = ObjectIndex(), ObjectIndex()


def tables_with_type(catalog: Catalog, database_id: int, is_wanted: Callable[[SqlType], bool]) -> list[TableDescriptor]:
    """List the tables and views with a column or key of a wanted type, among the types that are or contain those of users."""
    finder = _BY_TYPE.finder(catalog, database_id, _users_types)
    return finder.tables(*filter(is_wanted, finder.by_key))


def _users_types(desc: InSchema) -> list[SqlType]:
    if not isinstance(desc, TableDescriptor):
        return []
    types = [*[column.type for column in desc.columns], *[part.type for index in desc.indexes for part in index.expressions]]
    types += [] if desc.partition_key is None else [part.type for part in desc.partition_key.expressions]
    return [type_ for type_ in types if any(map(id_of_type, types_within(type_)))]


def objects_naming(catalog: Catalog, database_id: int, names: Collection[str]) -> list[TableDescriptor | Member]:
    """List the tables, views and members whose stored texts may have one of some names or labels."""
    finder = _BY_WORD.finder(catalog, database_id, lambda desc: _words(" ".join(stored_texts(desc))))
    # Other characters have several spellings.
    is_plain = all(re.fullmatch(r"\w[-\w .]*", name, re.ASCII) for name in names)
    found = finder.objects(*([max(_words(name), key=len) for name in names] if is_plain else finder.by_key))
    return [each for each in catalog.in_order(found) if isinstance(each, TableDescriptor | Member)]


def tables_naming(catalog: Catalog, database_id: int, names: Collection[str]) -> list[TableDescriptor]:
    """List the tables and views among `objects_naming`."""
    return [each for each in objects_naming(catalog, database_id, names) if isinstance(each, TableDescriptor)]


def _words(text: str) -> list[str]:
    return re.findall(r"\w+|'", text.lower())


def stored_texts(desc: InSchema) -> list[str]:
    """Return the stored texts of any object."""
    texts = [stored.text for stored in texts_of(desc)] if isinstance(desc, TableDescriptor) else []

    def note(text: str) -> str:
        texts.append(text)
        return text

    if isinstance(desc, Member):
        desc.with_texts(note)
    return texts
