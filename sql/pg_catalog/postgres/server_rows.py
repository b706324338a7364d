"""Rows of the tables about the server: schemas, databases, collations, time zones, extensions, keywords and the like."""

import datetime
import functools
import zoneinfo
from collections.abc import Iterator

from dsdb.sql.catalog.code.collations import CollationDescriptor
from dsdb.sql.catalog.code.extensions import EXTENSIONS, FORMER_EXTENSION, SYSTEM_EXTENSION, Extension, ExtensionDescriptor
from dsdb.sql.catalog.code.routines import LANGUAGE_OIDS
from dsdb.sql.catalog.descriptors import DatabaseDescriptor
from dsdb.sql.catalog.object_ids import DATABASE_OWNER, PUBLIC_OID, ROOT_OID, object_oid, role_oid, schema_oid
from dsdb.sql.catalog.options.access_methods import ACCESS_METHODS
from dsdb.sql.catalog.options.tablespaces import PG_DEFAULT, users_tablespaces
from dsdb.sql.catalog.roles import PUBLIC_ID, ROOT_ID, Grant, Right
from dsdb.sql.catalog.virtual.pg_catalog import CATALOG_TABLES, PG_CATALOG
from dsdb.sql.catalog.virtual.system_tables import SYSTEM_SCHEMA, SYSTEM_TABLES
from dsdb.sql.ddl.core.objects import CatalogObject
from dsdb.sql.pg_catalog.catalog_view import PG_CATALOG_OID, SCHEMA_OIDS, UTF8, CatalogView, Fields, Rows, Wanted
from dsdb.sql.pg_catalog.postgres.access_lists import access_list
from dsdb.sql.pg_catalog.postgres.search_rows import TEMPLATE_OIDS
from dsdb.sql.resources.slices import pause, slices
from dsdb.sql.text.keywords import LABELS_AFTER_AS
from dsdb.sql.types.collation import (
    BUILTIN_LOCALES,
    DEFAULT_NAME,
    DEFAULT_OID,
    Collation,
    built_in_collations,
    built_in_oid,
    icu_version,
    is_of_icu,
    order_of,
)
from dsdb.sql.types.sql_type import DEFINITIONS
from dsdb.sql.types.times.calendar import SECOND_MICROSECONDS
from dsdb.sql.types.times.time_zone import abbreviated_zone
from dsdb.sql.types.times.zone_abbreviations import CHANGING, FIXED, OF_SUMMER

_BUILT_IN: Fields = {"collnamespace": PG_CATALOG_OID, "collowner": ROOT_OID}
_DATABASE_GRANTS = DatabaseDescriptor(database_id=0, name="").grants
_USAGE = (Grant(PUBLIC_ID, Right.USAGE),)
_DEFAULT_COLLATION: Fields = {"collprovider": "d", "collisdeterministic": True, "collencoding": -1}
_ZONE_VALUES = 20
"""Reading a time zone takes as long as so many values."""
_ACCESS_METHODS = (("heap", 2, "t"), *[(name, method.oid, "i") for name, method in ACCESS_METHODS.items()])


def namespace_rows(view: CatalogView) -> Rows:
    """Yield pg_namespace."""
    owned = {object_oid(schema.schema_id): (schema.owner_id, schema.grants) for schema in view.catalog.schemas(view.database.database_id)}
    owned[PUBLIC_OID] = (view.public_owner_id, view.database.public_grants)
    for oid, name in view.schemas():
        owner_id, grants = owned.get(oid, (ROOT_ID, _USAGE))
        yield {"oid": oid, "nspname": name, "nspowner": role_oid(owner_id), "nspacl": access_list(view, "n", owner_id, grants)}


def initial_privilege_rows(view: CatalogView) -> Rows:
    """Yield pg_init_privs: the rights on the schemas of a new database, and on members of extensions.  pg_dump writes others."""
    public = {PUBLIC_OID: DATABASE_OWNER.role_id} if view.database.has_public else {}
    for oid, owner_id in (dict.fromkeys(SCHEMA_OIDS.values(), ROOT_ID) | public).items():
        place: Fields = {"objoid": oid, "classoid": CATALOG_TABLES["pg_namespace"].table_id}
        yield place | {"privtype": "e" if oid == SCHEMA_OIDS[SYSTEM_SCHEMA] else "i", "initprivs": access_list(view, "n", owner_id, _USAGE)}
    for each in view.members(ExtensionDescriptor):
        extension = EXTENSIONS[each.name]
        for routine in [found for found in _members_in("pg_proc", each, view) if found.name in extension.private_routines]:
            place = {"objoid": object_oid(routine.object_id), "classoid": CATALOG_TABLES["pg_proc"].table_id}
            yield place | {"privtype": "e", "initprivs": access_list(view, "f", ROOT_ID, (), is_always=True)}
        for relation in _members_in("pg_class", each, view):
            grants = extension.first_grants(relation.name, is_routine=False)
            place = {"objoid": object_oid(relation.object_id), "classoid": CATALOG_TABLES["pg_class"].table_id}
            yield place | {"privtype": "e", "initprivs": access_list(view, "r" if relation.noun == "table" else "s", ROOT_ID, grants)}


def _members_in(listing: str, extension: ExtensionDescriptor, view: CatalogView) -> list[CatalogObject]:
    return [each for each in map(view.object, extension.member_ids) if each is not None and listing == each.LISTED_IN]


def database_rows(view: CatalogView) -> Rows:
    """Yield pg_database.  Only its own sessions see the implicit database."""
    stored = view.catalog.databases()
    for database in stored if view.database in stored else (*stored, view.database):
        yield {
            "oid": object_oid(database.database_id),
            "datname": database.name,
            "datdba": role_oid(database.owner_id),
            "datacl": None
            if database.grants == _DATABASE_GRANTS
            else access_list(view, "d", database.owner_id, database.grants, is_always=True),
            "encoding": UTF8,
            "datlocprovider": "c" if database.icu_locale is None else "i",
            "datistemplate": database.is_template,
            "datallowconn": database.allows_connections,
            "datconnlimit": database.connections_max,
            "dattablespace": view.tablespace_oid(database) or object_oid(PG_DEFAULT.tablespace_id),
            "datcollate": database.lc_collate,
            "datctype": database.lc_ctype,
            "daticulocale": database.icu_locale,
            "datlocale": database.icu_locale,
            "datcollversion": None if database.locale is None or database.locale.of_keys is None else icu_version(),
        }


_KINDS = {"table": "r", "sequence": "S", "schema": "n", "routine": "f", "type": "T"}
_OF_EVERYONE = {"routine": Right.EXECUTE, "type": Right.USAGE}


def default_acl_rows(view: CatalogView) -> Rows:
    """Yield pg_default_acl: rights on objects that will be created."""
    places: dict[tuple[int, str, int | None], list[Grant]] = {}
    for found in view.database.default_grants:
        if not found.schema_id or view.catalog.schema_by_id(found.schema_id) is not None:
            places.setdefault((found.creator_id, found.kind, found.schema_id), []).append(found.grant)
    for number, ((creator_id, kind, schema_id), grants) in enumerate(places.items(), start=1):
        place = 0 if schema_id is None else object_oid(schema_id) if schema_id else PUBLIC_OID
        letter = _KINDS.get(kind, "r")
        if schema_id is None and kind in _OF_EVERYONE and all(grant.role_id != PUBLIC_ID for grant in grants):
            grants.insert(0, Grant(PUBLIC_ID, _OF_EVERYONE[kind]))
        rights = access_list(view, "s" if letter == "S" else letter, creator_id, [each for each in grants if each.rights], is_always=True)
        yield {
            "oid": number,
            "defaclrole": role_oid(creator_id),
            "defaclnamespace": place,
            "defaclobjtype": letter,
            # Rights in one schema add to the others, so they do not contain those of the owner.
            "defaclacl": rights if schema_id is None or rights is None else rights[1:],
        }


def tablespace_rows(view: CatalogView) -> Rows:
    """Yield pg_tablespace."""
    for each in (PG_DEFAULT, *users_tablespaces(view.catalog)):
        named: Fields = {"oid": object_oid(each.tablespace_id), "spcname": each.name, "spcowner": role_oid(each.owner_id)}
        yield named | {"spcacl": access_list(view, "t", each.owner_id, each.grants), "spcoptions": each.parameters or None}


def access_method_rows(_: CatalogView) -> Rows:
    """Yield pg_am."""
    for name, oid, kind in _ACCESS_METHODS:
        yield {"oid": oid, "amname": name, "amtype": kind}


def collation_rows(view: CatalogView) -> Rows:
    """Yield pg_collation."""
    yield {**_BUILT_IN, "oid": DEFAULT_OID, "collname": DEFAULT_NAME, **_DEFAULT_COLLATION}
    yield from map(_built_in_collation, built_in_collations())
    for name, locale in BUILTIN_LOCALES.items() if view.postgres.has_newer_catalog else ():
        own: Fields = {"oid": built_in_oid(name), "collname": name, "collprovider": "b", "colllocale": locale, "collversion": "1"}
        yield _BUILT_IN | own | {"collisdeterministic": True, "collencoding": UTF8}
    for each in view.members(CollationDescriptor):
        place: Fields = {"collnamespace": schema_oid(each.schema_id), "collowner": role_oid(each.owner_id)}
        named: Fields = {"oid": object_oid(each.collation_id), "collname": each.name}
        yield place | named | _collation(each.collation, each.libc_locale)


@functools.cache
def _built_in_collation(collation: Collation) -> Fields:
    name = collation.name
    return {**_BUILT_IN, "oid": built_in_oid(name), "collname": name, **_collation(collation, None if is_of_icu(name) else name)}


def _collation(collation: Collation, libc_locale: str | None) -> Fields:
    return {
        "collprovider": "i" if libc_locale is None else "c",
        "collisdeterministic": collation.is_deterministic,
        "collencoding": -1,
        "collcollate": libc_locale,
        "collctype": libc_locale,
        "colliculocale": collation.locale if libc_locale is None else None,
        "colllocale": collation.locale if libc_locale is None else None,
        "collversion": None if order_of(collation) is None else icu_version(),
    }


async def time_zone_rows(view: CatalogView, wanted: Wanted) -> list[Fields]:
    """Return pg_timezone_names, with the offsets of this moment.  Each zone is read from its file."""
    now = datetime.datetime.fromtimestamp(view.execution.services.now() / SECOND_MICROSECONDS, datetime.UTC)
    rows: list[Fields] = []
    for part in slices([name for name in _zone_names() if name in wanted.get("name", (name,))], _ZONE_VALUES):
        for name in part:
            local = now.astimezone(zoneinfo.ZoneInfo(name))
            offset = (local.utcoffset() or datetime.timedelta()) // datetime.timedelta(microseconds=1)
            rows.append({"name": name, "abbrev": local.tzname(), "utc_offset": (0, 0, offset), "is_dst": bool(local.dst())})
        await pause(part)
    return rows


@functools.cache
def _zone_names() -> list[str]:
    return sorted(zoneinfo.available_timezones())


def keyword_rows(view: CatalogView) -> Rows:
    """Yield pg_get_keywords()."""
    keywords = view.postgres.keywords
    categories = (
        (keywords.unreserved, "U", "unreserved"),
        (keywords.column_names, "C", "unreserved (cannot be function or type name)"),
        (keywords.function_names, "T", "reserved (can be function or type name)"),
        (keywords.reserved, "R", "reserved"),
    )
    for name, code, category in sorted([(word.lower(), code, text) for words, code, text in categories for word in sorted(words)]):
        is_bare = name.upper() not in LABELS_AFTER_AS
        label = "can be bare label" if is_bare else "requires AS"
        yield {"word": name, "catcode": code, "barelabel": is_bare, "catdesc": category, "baredesc": label}


def build_rows(view: CatalogView) -> Rows:
    """Yield pg_config.  Its other rows name the folders and compilers of PostgreSQL's build."""
    yield {"name": "VERSION", "setting": f"PostgreSQL {view.execution.session.setting('server_version')}"}


def zone_abbreviation_rows(view: CatalogView) -> Rows:
    """Yield pg_timezone_abbrevs, with the offsets of this moment."""
    now = view.execution.services.now()
    moment = datetime.datetime.fromtimestamp(now / SECOND_MICROSECONDS, datetime.UTC)
    for name in sorted(FIXED | CHANGING):
        if (zone := abbreviated_zone(name)) is not None:
            is_summer = name in OF_SUMMER or (name in CHANGING and bool(moment.astimezone(zoneinfo.ZoneInfo(CHANGING[name])).dst()))
            yield {"abbrev": name.upper(), "utc_offset": (0, 0, zone.offset_at(now)), "is_dst": is_summer}


def members_of(extension: Extension) -> Iterator[tuple[str, int]]:
    """Yield for each member the table of pg_catalog that lists it, and its oid."""
    if extension is SYSTEM_EXTENSION:
        yield "pg_namespace", SCHEMA_OIDS[SYSTEM_SCHEMA]
        yield from (("pg_class", table.table_id) for table in SYSTEM_TABLES.values())
    if extension.name in TEMPLATE_OIDS:
        yield "pg_ts_template", TEMPLATE_OIDS[extension.name]
    if extension.name in LANGUAGE_OIDS:
        yield "pg_language", LANGUAGE_OIDS[extension.name]
    for type_ in DEFINITIONS.values():
        if type_.extension == extension.name:
            yield from (("pg_type", type_.entry.oid), ("pg_type", type_.entry.array))


def extension_rows(view: CatalogView) -> Rows:
    """Yield pg_extension."""
    for each in view.extensions:
        version = view.postgres.extension_versions.get(each.name, each.extension.version)
        names: Fields = {"oid": each.extension.oid, "extname": each.name, "extversion": version}
        place: Fields = {"extowner": role_oid(each.desc.owner_id), "extnamespace": view.extension_schema_oid(each.name)}
        dumped = tuple([object_oid(relation.object_id) for relation in _members_in("pg_class", each.desc, view)])
        rows: Fields = {"extconfig": dumped, "extcondition": ("",) * len(dumped)} if dumped else {}
        yield names | place | rows | {"extrelocatable": each.extension.is_relocatable}


def available_extension_rows(view: CatalogView) -> Rows:
    """Yield pg_available_extensions, and pg_available_extension_versions."""
    installed = {each.name for each in view.extensions}
    for each in (FORMER_EXTENSION, *EXTENSIONS.values()):
        version = view.postgres.extension_versions.get(each.name, each.version)
        yield {
            "name": each.name,
            "default_version": version,
            "installed_version": version if each.name in installed else None,
            "version": version,
            "installed": each.name in installed,
            "superuser": True,
            "trusted": each.is_trusted,
            "relocatable": each.is_relocatable,
            "schema": None if each.is_relocatable else PG_CATALOG,
            "comment": each.comment,
        }
