"""Finds and replaces the ids in descriptors, in all the structs that they contain.

A field's name says which kind of id it holds.  So a new field of a descriptor is backed up and restored without a change here, unless it
holds an id under a new name; a test finds that.  Stored expressions have ids in their texts (`dsdb.sql.catalog.stored.texts`).

Invariants:
- Ids of columns, indexes and labels count within their table or type, and stay.
- No id passes unchanged for lack of a new one: it could name an unrelated object of the other cluster.
"""

from collections.abc import Callable, Iterator, Mapping
from typing import Any

import msgspec

from dsdb.sql.catalog.code.member import Member
from dsdb.sql.catalog.descriptors import TableDescriptor
from dsdb.sql.catalog.object_ids import descriptor_id
from dsdb.sql.catalog.roles import OWNER_ID
from dsdb.sql.catalog.stored import texts
from dsdb.sql.catalog.stored.needed_ids import needed_ids
from dsdb.sql.catalog.stored_kinds import MEMBER_KINDS
from dsdb.sql.errors import DataCorruptedError

OBJECT_FIELDS = frozenset(
    {"database_id", "schema_id", "table_id", "sequence_id", "type_id", "parent_id", "owner_table_id", "referenced_by", "inherits_from"}
    | {"member_ids"}
    | {kind.ID_FIELD for kind in MEMBER_KINDS.values()}
)
"""Fields with ids of objects of all kinds, which come from one counter.  0 stands for schema `public`."""
ROLE_FIELDS = frozenset({"owner_id", "role_id", "role_ids", "grantor_id", "creator_id", "public_owner_id"})
"""Fields with ids of roles.  Those up to 0 mean the same in every cluster."""


def ids_in(value: object, fields: frozenset[str]) -> Iterator[int]:
    """Yield the ids above 0 that some fields hold, anywhere in a value."""
    if isinstance(value, tuple):
        for item in value:
            yield from ids_in(item, fields)
    elif isinstance(value, msgspec.Struct):
        if isinstance(value, TableDescriptor) and fields is OBJECT_FIELDS:
            yield from (number for stored in texts.texts_of(value) for number in sorted(texts.ids_in(stored.text)))
        if isinstance(value, Member) and fields is OBJECT_FIELDS:
            yield from needed_ids(value)
        for name in value.__struct_fields__:
            held = getattr(value, name)
            if name in fields:
                yield from (number for number in (held if isinstance(held, tuple) else [held]) if number is not None and number > 0)
            else:
                yield from ids_in(held, fields)


class _MissingRoleError(Exception):
    """An entry of a list, such as a grant, concerns a role that has no new id."""


class NewIds:
    """The new ids of objects and roles, by their old ones."""

    def __init__(
        self,
        objects: Mapping[int, int],
        roles: Mapping[int, int],
        owner_id: int,
        replace: Callable[[msgspec.Struct], msgspec.Struct | None],
    ) -> None:
        """owner_id: gets the objects of roles without a new id; replace: returns the new form of a struct, or None to renumber it."""
        self._objects = objects
        self._roles = roles
        self._owner_id = owner_id
        self._replace = replace

    def renumbered[T](self, value: T) -> T:
        """Return a value with new ids, and without the entries of roles that have none.  Raises DataCorruptedError."""
        made: T = self._renumbered(value)
        return made

    def _renumbered(self, value: Any) -> Any:
        if isinstance(value, tuple):
            return tuple(self._items(value))
        if not isinstance(value, msgspec.Struct):
            return value
        replaced = self._replace(value)
        if replaced is not None:
            return replaced
        if isinstance(value, TableDescriptor | Member):
            # The oid of an object that was dropped becomes 0, which names nothing either.
            value = texts.with_new_ids(value, lambda number: self._objects.get(number, descriptor_id(0)))
        return msgspec.structs.replace(value, **{name: self._field(name, getattr(value, name)) for name in value.__struct_fields__})

    def _items(self, items: tuple[Any, ...]) -> Iterator[Any]:
        for item in items:
            try:
                yield self._renumbered(item)
            except _MissingRoleError:
                continue

    def _field(self, name: str, held: Any) -> Any:
        if name not in OBJECT_FIELDS and name not in ROLE_FIELDS:
            return self._renumbered(held)
        if isinstance(held, tuple):
            return tuple([self._field(name, number) for number in held])
        if held is None or held <= 0:
            return held
        if name == "tablespace_id":
            return self._objects.get(held, 0)
        if name in OBJECT_FIELDS:
            if held not in self._objects:
                raise DataCorruptedError(f"the definitions in the backup name an object that they lack: {name} {held}")
            return self._objects[held]
        found = self._roles.get(held, {"owner_id": self._owner_id, "public_owner_id": self._owner_id, "grantor_id": OWNER_ID}.get(name))
        if found is None:
            raise _MissingRoleError
        return found
