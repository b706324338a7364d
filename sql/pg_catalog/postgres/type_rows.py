"""Rows of the tables about types: pg_type, pg_enum, pg_range and pg_cast, and those of domains in pg_constraint."""

from collections.abc import Iterator

from dsdb.sql.bind.definitions.domains import check_text
from dsdb.sql.catalog.code.casts import CastDescriptor
from dsdb.sql.catalog.code.composite_types import CompositeDescriptor
from dsdb.sql.catalog.code.domains import DomainCheck, DomainDescriptor
from dsdb.sql.catalog.code.range_types import RangeTypeDescriptor, declared_subtype
from dsdb.sql.catalog.descriptors import TableDescriptor
from dsdb.sql.catalog.object_ids import (
    ROOT_OID,
    collation_oid,
    domain_check_oids,
    label_oid,
    object_oid,
    role_oid,
    schema_oid,
    table_ids_of_part,
    type_oid,
)
from dsdb.sql.catalog.options.operator_classes import ordering_class
from dsdb.sql.catalog.stored.row_types import row_type_of
from dsdb.sql.catalog.virtual.information_schema import INFORMATION_DOMAINS, INFORMATION_SCHEMA
from dsdb.sql.catalog.virtual.own_types import OWN_TYPE_NAMES, ROW_TYPES
from dsdb.sql.catalog.virtual.system_tables import is_virtual
from dsdb.sql.ddl.types.composites import Composite
from dsdb.sql.ddl.types.domains import Domain
from dsdb.sql.ddl.types.enums import Enum
from dsdb.sql.ddl.types.ranges import RangeType
from dsdb.sql.functions.casts import CastContext, cast_context, cast_function
from dsdb.sql.pg_catalog.catalog_view import (
    PG_CATALOG_OID,
    SCHEMA_OIDS,
    CatalogView,
    Fields,
    Rows,
    composites,
)
from dsdb.sql.pg_catalog.postgres.access_lists import object_list
from dsdb.sql.pg_catalog.postgres.operator_rows import reference_oid
from dsdb.sql.text.names import array_name
from dsdb.sql.types.builtin.ranges import MULTIRANGE_READER, RANGE_FAMILIES, family_of
from dsdb.sql.types.sql_type import DEFINITIONS, RECORD, SqlType, TypeName, array_of
from dsdb.sql.types.type_ids import (
    ENTRIES,
    ENUM_FUNCTIONS,
    EXTENSION_OF_TYPE,
    TYPE_ENTRIES,
    TYPE_IDS,
    TypeEntry,
    array_entry,
    entry_of,
    type_modifier,
)
from dsdb.storage.datum import Datum

_CASTS_FROM = 13_100
_ELEMENTS = {"int2vector": TypeName.SMALLINT, "oidvector": TypeName.OID, "name": TypeName.INTERNAL_CHAR}
"""Types that take subscripts although they are no array types, with the types of their items."""
_ELEMENTS |= {each.entry.name: each.part_type.name for each in DEFINITIONS.values() if each.part_type is not None}
_DELIMITERS = {oid: each.delimiter for each in DEFINITIONS.values() for oid in (each.entry.oid, each.entry.array)}
_ENUM: Fields = {"typtype": "e", "typcategory": "E", **dict(zip(("typinput", "typoutput", "typreceive", "typsend"), ENUM_FUNCTIONS))}
"""What pg_type says of each enum type, where it differs from anyenum."""
_CONTEXTS = {CastContext.IMPLICIT: "i", CastContext.ASSIGNMENT: "a", CastContext.EXPLICIT: "e"}
_READER, _RECEIVER = 2_597, 2_598
"""Oids of the functions domain_in and domain_recv."""


def type_rows(view: CatalogView) -> Rows:
    """Yield pg_type."""
    yield from _row_types(view)
    if not view.lists_non_relations:
        return
    for labels in view.database.types:
        type_ = SqlType(TypeName.ENUM, labels=labels)
        oid, array = type_oid(type_), type_oid(array_of(type_))
        owner_id = view.database.owner_of_type(labels.type_id)
        owner_id = view.database.owner_id if owner_id is None else owner_id
        place: Fields = {"typnamespace": schema_oid(labels.schema_id), "typowner": role_oid(owner_id)}
        rights: Fields = {"typacl": object_list(view, "T", Enum(view.place, labels)), "typarray": array}
        yield _type(ENTRIES[TypeName.ENUM]) | _ENUM | place | rights | {"oid": oid, "typname": labels.name}
        own: Fields = {"oid": array, "typname": array_name(labels.name), "typelem": oid}
        yield _type(array_entry(ENTRIES[TypeName.ENUM])) | place | own
    yield from _domain_types(view)
    yield from _range_types(view)
    yield from _own_types(view)
    for entry in TYPE_ENTRIES:
        place = {"typnamespace": view.extension_schema_oid(EXTENSION_OF_TYPE.get(entry.oid))}
        yield _type(entry) | place | {"typelem": TYPE_IDS[_ELEMENTS[entry.name]] if entry.name in _ELEMENTS else 0}
        if entry.array:
            yield _type(array_entry(entry)) | place | {"typelem": entry.oid}


def _row_types(view: CatalogView) -> Rows:
    """Yield the composite types and the row types of tables and views, with their arrays."""
    holders: list[TableDescriptor | CompositeDescriptor] = [table for table in view.tables() if not is_virtual(table)]
    row: Fields = _type(entry_of(RECORD)) | {"typtype": "c", "typcategory": "C"}
    rows: Fields = _type(entry_of(array_of(RECORD))) | {"typtype": "b", "typcategory": "A"}
    for desc in (*holders, *composites(view)):
        type_ = row_type_of(desc) if isinstance(desc, TableDescriptor) else desc.defined_type
        oid, array = type_oid(type_), type_oid(array_of(type_))
        place: Fields = {"typnamespace": schema_oid(desc.schema_id), "typowner": role_oid(desc.owner_id)}
        rights: Fields = {} if isinstance(desc, TableDescriptor) else {"typacl": object_list(view, "T", Composite(view.place, desc))}
        yield row | place | rights | {"oid": oid, "typname": desc.name, "typarray": array, "typrelid": object_oid(type_.row_type_id)}
        yield rows | place | {"oid": array, "typname": array_name(desc.name), "typelem": oid}


def _own_types(view: CatalogView) -> Rows:
    """Yield the types of the catalogue itself.  They have no arrays."""
    for domain in INFORMATION_DOMAINS.values():
        own: Fields = {"oid": domain.oid, "typname": domain.name, "typnamespace": SCHEMA_OIDS[INFORMATION_SCHEMA], "typarray": 0}
        yield _type(entry_of(domain.base)) | base_fields(domain.base) | own
    row: Fields = _type(entry_of(RECORD)) | {"typtype": "c", "typcategory": "C", "typarray": 0}
    for oid, table in ROW_TYPES.items():
        if view.relation(table.table_id) is None:
            continue
        yield row | {"oid": oid, "typname": table.name, "typnamespace": SCHEMA_OIDS[OWN_TYPE_NAMES[oid][0]], "typrelid": table.table_id}


def _domain_types(view: CatalogView) -> Rows:
    """Yield the domains, with their arrays."""
    for domain in view.members(DomainDescriptor):
        type_, base = domain.defined_type, domain.defined_type.base
        oid, array = type_oid(type_), type_oid(array_of(type_))
        place: Fields = {"typnamespace": schema_oid(domain.schema_id), "typowner": role_oid(domain.owner_id)}
        category = "A" if base.is_array else "E" if base.labels is not None else "C" if base.is_row else entry_of(base).category
        category = category if base.subtype is None else "R"
        own: Fields = {"oid": oid, "typname": domain.name, "typarray": array, "typcategory": category}
        own["typacl"] = object_list(view, "T", Domain(view.place, domain))
        yield _type(entry_of(base)) | place | own | domain_fields(view, domain)
        own = {"oid": array, "typname": array_name(domain.name), "typelem": oid, "typtype": "b", "typcategory": "A"}
        yield _type(array_entry(entry_of(base))) | place | own


def _range_types(view: CatalogView) -> Rows:
    """Yield users' ranges and multiranges, with their arrays."""
    for desc in view.members(RangeTypeDescriptor):
        oid, array = type_oid(desc.defined_type), type_oid(array_of(desc.defined_type))
        like = entry_of(RANGE_FAMILIES[-1].multiple if desc.is_multirange else RANGE_FAMILIES[-1].single)
        place: Fields = {"typnamespace": schema_oid(desc.schema_id), "typowner": role_oid(desc.owner_id)}
        own: Fields = {"oid": oid, "typname": desc.name, "typarray": array, "typacl": object_list(view, "T", RangeType(view.place, desc))}
        yield _type(like) | place | own
        yield _type(array_entry(like)) | place | {"oid": array, "typname": array_name(desc.name), "typelem": oid}


def _type(entry: TypeEntry) -> Fields:
    return {
        "oid": entry.oid,
        "typname": entry.name,
        "typnamespace": PG_CATALOG_OID,
        "typowner": ROOT_OID,
        "typlen": entry.size,
        "typbyval": entry.size in (1, 2, 4, 8),
        "typtype": "p" if entry.category in "PX" else "b" if entry.category != "R" else "m" if entry.reader == MULTIRANGE_READER else "r",
        "typcategory": entry.category,
        "typispreferred": entry.is_preferred,
        "typisdefined": True,
        "typdelim": _DELIMITERS.get(entry.oid, ","),
        "typarray": entry.array,
        "typinput": entry.reader,
        "typoutput": entry.writer,
        "typreceive": entry.receiver,
        "typsend": entry.sender,
        "typalign": entry.alignment,
        "typstorage": entry.storage,
        "typtypmod": -1,
        "typcollation": entry.collation,
    }


def enum_rows(view: CatalogView) -> Rows:
    """Yield pg_enum: the labels of enum types."""
    for labels in view.database.types:
        for place, label in enumerate(labels.labels, start=1):
            oids = {"oid": label_oid(labels.type_id, place), "enumtypid": object_oid(labels.type_id)}
            yield {**oids, "enumsortorder": float(place), "enumlabel": label}


def range_rows(view: CatalogView) -> Rows:
    """Yield pg_range.  No range has functions of its own."""
    for family in (
        *RANGE_FAMILIES,
        *[family_of(each.defined_type) for each in view.members(RangeTypeDescriptor) if not each.is_multirange],
    ):
        ordering = ordering_class(family.subtype)
        yield {
            "rngtypid": type_oid(family.single),
            "rngsubtype": type_oid(family.subtype),
            "rngmultitypid": type_oid(family.multiple),
            "rngcollation": collation_oid(declared_subtype(family.subtype, view.database.locale)),
            "rngsubopc": 0 if ordering is None else ordering.oid,
        }


def cast_rows(view: CatalogView) -> Rows:
    """Yield pg_cast.  As in PostgreSQL, it leaves out the casts from and to text, which all types have."""
    types = [SqlType(name) for name, each in sorted(DEFINITIONS.items()) if each.entry.category not in "APX"]
    pairs = [(source, target) for source in types for target in types if source != target and source.is_text == target.is_text]
    casts = ((source, target, context) for source, target in pairs if (context := cast_context(source, target)) is not None)
    for oid, (source, target, context) in enumerate(casts, start=_CASTS_FROM):
        how: Fields = {"castcontext": _CONTEXTS[context], "castmethod": "b" if cast_function(source, target) is None else "f"}
        yield how | {"oid": oid, "castsource": type_oid(source), "casttarget": type_oid(target)}
    for own in view.members(CastDescriptor):
        yield {
            "oid": object_oid(own.cast_id),
            "castsource": type_oid(own.source),
            "casttarget": type_oid(own.target),
            "castfunc": reference_oid(own.function),
            "castcontext": _CONTEXTS[own.context],
            "castmethod": "f" if own.function else "b" if own.is_binary else "i",
        }


def domain_fields(view: CatalogView, domain: DomainDescriptor) -> dict[str, Datum]:
    """Return the columns of pg_type in which a domain differs from its base."""
    base = domain.base
    default = None if domain.default is None else view.display().of_domain(domain.default, base)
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


def domain_constraint_rows(view: CatalogView) -> Iterator[dict[str, Datum]]:
    """Yield the rows of pg_constraint."""
    for domain in view.members(DomainDescriptor):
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
                "conbin": view.display().of_domain(check.expression, domain.base),
                **dict.fromkeys(("confupdtype", "confdeltype", "confmatchtype"), " "),
            }


def domain_check(view: CatalogView, oid: int) -> tuple[DomainDescriptor, DomainCheck] | None:
    """Find the constraint with an oid."""
    for domain in map(view.catalog.member, table_ids_of_part(oid)):
        if isinstance(domain, DomainDescriptor) and (check := dict(domain_check_oids(domain)).get(oid)) is not None:
            return domain, check
    return None


def domain_check_definition(view: CatalogView, oid: int, *, is_pretty: bool) -> str | None:
    """Return pg_get_constraintdef() of a domain's constraint; None for another oid."""
    found = domain_check(view, oid)
    return None if found is None else check_text(*found, view.display(is_pretty=is_pretty))
