"""The list of all kinds of objects, and the dependencies between the objects of a database.

Invariants:
- The graph is derived from one version of the catalogue when a statement needs it.  It is never stored, so it cannot be out of date.
"""

from collections.abc import Iterator
from functools import cached_property

from dsdb.sql.bind.statements.session import Session, current_database, names_of
from dsdb.sql.catalog.catalog import Catalog
from dsdb.sql.catalog.rights import Access
from dsdb.sql.catalog.roles import Right
from dsdb.sql.catalog.system_tables import VIRTUAL_SCHEMAS
from dsdb.sql.execute.objects.kinds.catalog_object import NORMAL, CatalogObject, Place, check_schema_right
from dsdb.sql.execute.objects.kinds.containers import Database, PublicSchema, Schema
from dsdb.sql.execute.objects.kinds.members import Routine
from dsdb.sql.execute.objects.kinds.relations import Sequence, Table
from dsdb.sql.execute.objects.kinds.table_parts import Check, Column, Default, ForeignKey, Index, ViewQuery
from dsdb.sql.execute.objects.kinds.table_rules import Policy, Trigger
from dsdb.sql.execute.objects.kinds.user_types import Enum
from dsdb.sql.parse.objects.object_names import ObjectName

KINDS: tuple[type[CatalogObject], ...] = (
    PublicSchema,
    Schema,
    Enum,
    Routine,
    Table,
    Sequence,
    Column,
    Default,
    Check,
    ForeignKey,
    Index,
    ViewQuery,
    Policy,
    Trigger,
)
"""The kinds of objects in a database.  Dumps have them in this order, as far as dependencies allow."""


def place_of(catalog: Catalog, session: Session) -> Place:
    """Return the session's database in a version of the catalogue."""
    return Place(catalog, current_database(catalog, session), names_of(catalog, session), session)


def find_object(name: ObjectName, place: Place) -> CatalogObject:
    """Find the object that a statement names, in a schema that the user may use.  Raises SqlErrors."""
    path = name.table or name.parts
    place.names.check_database(path)
    if len(path) > 1 and path[-2] not in VIRTUAL_SCHEMAS:
        schema = place.names.schema(path[-2])
        access = Access(place.catalog, place.session.current_user)
        check_schema_right(0 if schema is None else schema.schema_id, Right.USAGE, place, access)
    kinds = [kind for kind in (Database, *KINDS) if name.kind in kind.WORDS]
    for kind in kinds:
        if (found := kind.find(name, place)) is not None:
            return found
    raise kinds[0].missing(name, place)


class ObjectGraph:
    """The objects of a database, and their dependencies."""

    def __init__(self, place: Place) -> None:
        self.place = place

    @cached_property
    def objects(self) -> list[CatalogObject]:
        """All objects, in the order of KINDS."""
        return [each for kind in KINDS for each in kind.every(self.place)]

    @cached_property
    def by_id(self) -> dict[int, CatalogObject]:
        """The objects that have ids."""
        return {each.object_id: each for each in self.objects if each.object_id}

    @cached_property
    def _users(self) -> dict[int, list[tuple[CatalogObject, str]]]:
        users: dict[int, list[tuple[CatalogObject, str]]] = {}
        for each in self.objects:
            for need in each.needs():
                users.setdefault(need.object_id, []).append((each, need.strength))
        return users

    def dependents(self, needed: CatalogObject) -> list[tuple[CatalogObject, str]]:
        """Return the objects that directly depend on one, oldest first, each with the strength."""
        found = [(user.whole or user, strength) for user, strength in self._direct(needed)]
        return sorted(found, key=lambda pair: pair[0].object_id or pair[0].stored_in[1])

    def _direct(self, needed: CatalogObject) -> Iterator[tuple[CatalogObject, str]]:
        if isinstance(needed, Column):
            column = (needed.table.table_id, needed.held.column_id)
            for user in {each.key: each for each, _ in self._users.get(column[0], ())}.values():
                yield from ((user, need.strength) for need in user.needed_columns() if (need.object_id, need.column_id) == column)
        elif needed.object_id:
            yield from self._users.get(needed.object_id, ())
            yield from ((user, NORMAL) for user in needed.unlisted_dependents(self.objects))
