"""The order in which a dump creates the objects of a database, and the parts of tables that it adds only after all rows.

    types and routines that need no table ▸ tables ▸ views, and the other types and routines          each after all that it needs

Invariants:
- A table first lacks what could need it in turn, or read rows that are not there yet: see `first_forms`.
- A domain first lacks what needs it in turn: see `first_domains`.
- Routines come as early as they can, because nobody knows which others their bodies call while rows are loaded.
"""

from collections.abc import Iterable, Iterator, Mapping

import msgspec

from dsdb.sql.bind.definitions.showing.table_text import declared_sequence
from dsdb.sql.catalog.code.domains import DomainDescriptor
from dsdb.sql.catalog.descriptors import ColumnDescriptor, IndexDescriptor, TableDescriptor
from dsdb.sql.catalog.stored.texts import ids_in, routine_ids_in
from dsdb.sql.ddl.objects.catalog_object import CatalogObject, Place
from dsdb.sql.ddl.objects.graph import ObjectGraph
from dsdb.sql.ddl.objects.relations import Table

_replace = msgspec.structs.replace


class CreationOrder:
    """Orders the objects of a database.  declared: the tables whose CREATE TABLE makes a sequence, by the id of that."""

    def __init__(self, place: Place, tables: Iterable[TableDescriptor], declared: Mapping[int, TableDescriptor]) -> None:
        self._catalog, self._declared = place.catalog, declared
        self.graph = ObjectGraph(place)
        self._needs = self._needs_in(self.graph)
        self.first_forms = {table.table_id: self._first_form(table) for table in tables}
        """The tables as CREATE TABLE makes them, by id."""
        bare = {("table", number): _bare(table) for number, table in self.first_forms.items()}
        domains = [each for each in place.catalog.members(place.database.database_id) if isinstance(each, DomainDescriptor)]
        self.first_domains = {each.type_id: first for each in domains if (first := self._first_domain(each)) != each}
        """The domains that CREATE DOMAIN cannot make as a whole, as it makes them, by id."""
        catalog = place.catalog.with_objects({**bare, **{("domain", number): each for number, each in self.first_domains.items()}})
        self._first_needs = self._needs_in(ObjectGraph(place._replace(catalog=catalog)))
        self._made: set[int] = set()

    def _needs_in(self, graph: ObjectGraph) -> dict[int, list[int]]:
        """Return the ids of what each object needs, with its parts.  A sequence that a table declares stands for that table."""
        found: dict[int, list[int]] = {}
        for each in graph.objects:
            if each.DUMPED_AS not in ("sequence", "policy", "trigger", "ttl"):
                ids = [need.object_id for need in each.needs() if need.object_id in graph.by_id]
                found.setdefault(each.object_id or each.stored_in[1], []).extend(
                    self._declared[number].table_id if number in self._declared else number for number in ids
                )
        return found

    def needs(self, each: CatalogObject) -> list[CatalogObject]:
        """Return the objects that one needs to be created."""
        return [self.graph.by_id[number] for number in dict.fromkeys(self._first_needs.get(each.object_id, ())) if number != each.object_id]

    def needs_table(self, number: int) -> bool:
        """Tell whether the object with an id is a table or view, or needs one, directly or not."""
        return any(isinstance(self.graph.by_id.get(found), Table) for found in self._reached(number))

    def _reached(self, number: int) -> Iterator[int]:
        """Yield an id, and those of all objects that it needs, directly or not."""
        following, seen = [number], {number}
        while following:
            yield (found := following.pop())
            following += [needed for needed in self._needs.get(found, ()) if needed not in seen]
            seen.update(following)

    def _first_domain(self, domain: DomainDescriptor) -> DomainDescriptor:
        """Return a domain without the default and the constraints that need it in turn, such as by a function's argument."""

        def must_wait(text: str | None) -> bool:
            return any(domain.type_id in self._reached(number) for number in ids_in(text or ""))

        checks = tuple([check for check in domain.checks if not must_wait(check.expression)])
        return _replace(domain, default=None if must_wait(domain.default) else domain.default, checks=checks)

    def with_needs(self, objects: Iterable[CatalogObject]) -> Iterator[CatalogObject]:
        """Yield objects, each after those that it needs, except for those that an earlier call has yielded."""
        path: list[tuple[CatalogObject | None, Iterator[CatalogObject]]] = [(None, iter(objects))]
        while path:
            needed = next(path[-1][1], None)
            if needed is None:
                yield from filter(None, [path.pop()[0]])
            elif needed.object_id not in self._made:
                self._made.add(needed.object_id)
                path.append((needed, iter(self.needs(needed))))

    def _first_form(self, table: TableDescriptor) -> TableDescriptor:
        """Return a table without the defaults and checks that name relations or routines, and the indexes that need other tables."""
        catalog, declared = self._catalog, self._declared

        def must_wait(text: str | None) -> bool:
            return bool(routine_ids_in(text or "")) or any(self.needs_table(each) or each in declared for each in ids_in(text or ""))

        def column(each: ColumnDescriptor) -> ColumnDescriptor:
            is_borrowed = (
                each.identity is not None and each.identity.sequence_id in declared and not declared_sequence(table, each, catalog)
            )
            return _replace(each, default=None, identity=None) if not each.hidden and (is_borrowed or must_wait(each.default)) else each

        def is_first(index: IndexDescriptor) -> bool:
            ids = [number for text in (index.predicate, *[key.text for key in index.expressions]) for number in ids_in(text or "")]
            return index.is_valid and not any(catalog.member(number) and self.needs_table(number) for number in ids)

        checks = [_replace(each, is_valid=False) if must_wait(each.expression) else each for each in table.checks]
        columns, indexes = tuple(map(column, table.columns)), tuple(filter(is_first, table.indexes))
        return _replace(table, columns=columns, checks=tuple(checks), indexes=indexes)


def _bare(table: TableDescriptor) -> TableDescriptor:
    """Return the first form of a table without the constraints that CREATE TABLE leaves out."""
    return _replace(table, foreign_keys=(), checks=tuple([check for check in table.checks if check.is_valid]))
