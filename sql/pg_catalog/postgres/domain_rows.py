"""What pg_type and pg_constraint say of domains."""

from collections.abc import Iterator

from dsdb.sql.bind.definitions.domains import check_text
from dsdb.sql.catalog.code.domains import DomainCheck, DomainDescriptor
from dsdb.sql.catalog.object_ids import collation_oid, domain_check_oids, schema_oid, table_ids_of_part, type_oid
from dsdb.sql.pg_catalog.postgres.shown import Shown
from dsdb.sql.types.sql_type import SqlType
from dsdb.sql.types.type_ids import type_modifier
from dsdb.storage.datum import Datum

_READER, _RECEIVER = 2_597, 2_598
"""Oids of the functions domain_in and domain_recv."""


def domains(shown: Shown) -> list[DomainDescriptor]:
    """List the domains of the database."""
    return [each for each in shown.catalog.members(shown.database.database_id) if isinstance(each, DomainDescriptor)]


def domain_fields(shown: Shown, domain: DomainDescriptor) -> dict[str, Datum]:
    """Return the columns of pg_type in which a domain differs from its base."""
    base = domain.base
    default = None if domain.default is None else shown.display().of_domain(domain.default, base)
    own: dict[str, Datum] = {"typnotnull": domain.is_required, "typdefault": default, "typdefaultbin": default}
    return base_fields(base) | own


def base_fields(base: SqlType) -> dict[str, Datum]:
    """Return those of them that follow from the base."""
    return {
        "typtype": "d",
        "typispreferred": False,
        "typinput": _READER,
        "typreceive": _RECEIVER,
        "typbasetype": type_oid(base),
        "typtypmod": type_modifier(base),
        "typndims": int(base.is_array and base.domain is None),
        "typcollation": collation_oid(base),
    }


def domain_constraint_rows(shown: Shown) -> Iterator[dict[str, Datum]]:
    """Yield the rows of pg_constraint."""
    for domain in domains(shown):
        for oid, check in domain_check_oids(domain):
            yield {
                "oid": oid,
                "conname": check.name,
                "connamespace": schema_oid(domain.schema_id),
                "contype": "c",
                "contypid": type_oid(domain.defined_type),
                "conrelid": 0,
                "convalidated": check.is_valid,
                "conislocal": True,
                "conbin": shown.display().of_domain(check.expression, domain.base),
                **dict.fromkeys(("confupdtype", "confdeltype", "confmatchtype"), " "),
            }


def domain_check(shown: Shown, oid: int) -> tuple[DomainDescriptor, DomainCheck] | None:
    """Find the constraint with an oid."""
    for domain in map(shown.catalog.member, table_ids_of_part(oid)):
        if isinstance(domain, DomainDescriptor) and (check := dict(domain_check_oids(domain)).get(oid)) is not None:
            return domain, check
    return None


def domain_check_definition(shown: Shown, oid: int, *, is_pretty: bool) -> str | None:
    """Return pg_get_constraintdef() of a domain's constraint; None for another oid."""
    found = domain_check(shown, oid)
    return None if found is None else check_text(*found, shown.display(is_pretty=is_pretty))
