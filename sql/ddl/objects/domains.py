"""Domains and their constraints as kinds of objects."""

from collections.abc import Iterable, Iterator
from typing import Self

import msgspec

from dsdb.sql.bind.definitions.domains import create_domain_text, unchecked_constraint_texts
from dsdb.sql.bind.definitions.stored_texts import without_path
from dsdb.sql.catalog.catalog_editor import CatalogEditor
from dsdb.sql.catalog.code.domains import DomainCheck, DomainDescriptor
from dsdb.sql.catalog.object_ids import domain_check_oids
from dsdb.sql.catalog.stored.needed_ids import needed_ids
from dsdb.sql.catalog.stored.texts import ids_in
from dsdb.sql.ddl.objects.catalog_object import AUTOMATIC, Address, CatalogObject, Need, Place
from dsdb.sql.ddl.objects.user_types import MemberType
from dsdb.sql.text.names import quoted_name


class Domain(MemberType[DomainDescriptor]):
    """A domain."""

    WORDS = ("TYPE", "DOMAIN")
    DESCRIPTOR = DomainDescriptor

    def written(self, *, for_grant: bool = False) -> str:
        """Return its kind and name."""
        return f"DOMAIN {self.named(is_qualified=bool(self.schema_id))}"

    def definition(self) -> str:
        """Return CREATE DOMAIN."""
        return create_domain_text(self.held, without_path(self.place.names))

    def later_statements(self) -> Iterator[str]:
        """Yield its constraints that are NOT VALID."""
        yield from unchecked_constraint_texts(self.held, without_path(self.place.names))

    def comment_statements(self) -> Iterator[str]:
        """Yield the statements for its comment, and those of its constraints."""
        yield from super().comment_statements()
        for oid, check in domain_check_oids(self.held):
            yield from DomainConstraint(self, oid, check).comment_statements()

    def needs(self) -> Iterator[Need]:
        """Yield its schema, its base and what its default names.  It outlives what its constraints name."""
        return iter((*CatalogObject.needs(self), *map(Need, needed_ids(msgspec.structs.replace(self.held, checks=())))))


class DomainConstraint(CatalogObject):
    """A CHECK constraint of a domain."""

    noun = "constraint"

    def __init__(self, domain: Domain, oid: int, check: DomainCheck) -> None:
        self.domain, self.oid, self.check = domain, oid, check
        self.place, self.stored_in, self.name, self.comment = domain.place, domain.stored_in, check.name, check.comment

    @classmethod
    def every(cls, place: Place) -> Iterable[Self]:
        """List those of all domains."""
        return [cls(domain, oid, check) for domain in Domain.every(place) for oid, check in domain_check_oids(domain.held)]

    @property
    def key(self) -> tuple[object, ...]:
        """Its domain and name."""
        return (DomainConstraint, self.domain.object_id, self.name)

    @property
    def address(self) -> Address:
        """Its row of pg_constraint."""
        return Address("pg_constraint", self.oid)

    @property
    def description(self) -> str:
        """Its name."""
        return f"constraint {self.name}"

    def written(self, *, for_grant: bool = False) -> str:
        """Return its name and that of its domain."""
        return f"CONSTRAINT {quoted_name(self.name)} ON {self.domain.written()}"

    def needs(self) -> Iterator[Need]:
        """Yield its domain, and all that its expression names."""
        return iter((Need(self.domain.object_id, AUTOMATIC), *map(Need, sorted(ids_in(self.check.expression)))))

    def remove(self, editor: CatalogEditor) -> None:
        """Remove it from its domain."""
        if (domain := editor.current(self.domain.held)) is not None:
            editor.put(msgspec.structs.replace(domain, checks=tuple([each for each in domain.checks if each.name != self.name])))
