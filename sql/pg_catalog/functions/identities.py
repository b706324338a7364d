"""Names the object at an address of pg_depend for pg_describe_object() and pg_identify_object(), and finds the address of a name.

    (pg_constraint, 2147492352, 0) ─▶ its row ─▶ the row of its table ─▶ "constraint t_pkey on table t"

Invariants:
- It reads the rows of pg_catalog, so it names built-in objects and those of users alike, and exactly those that clients can see.
"""

from collections.abc import Callable, Sequence
from functools import partial
from typing import Any, NamedTuple

from dsdb.sql.catalog.virtual.pg_catalog import CATALOG_TABLES, PG_CATALOG, TABLE_OID
from dsdb.sql.errors import InvalidParameterError, UndefinedObjectError
from dsdb.sql.pg_catalog.catalog_view import CatalogView
from dsdb.sql.pg_catalog.reg_types import read_object, write_object
from dsdb.sql.pg_catalog.virtual_tables import rows_with
from dsdb.sql.text.names import quoted_name
from dsdb.sql.types.sql_type import TEXT, array_of
from dsdb.sql.types.text_format import format_text

_Row = Any
"""A row by the names of its columns."""


class Identity(NamedTuple):
    """The names of an object.

    description: for people, with the schemas that search_path lacks.  identity: with all schemas.  parts, arguments: its address.
    name: None unless it finds the object within its schema.
    """

    kind: str
    description: str
    identity: str
    parts: Sequence[str]
    arguments: Sequence[str] = ()
    schema: str | None = None
    name: str | None = None


_RELATIONS = {"r": "table", "i": "index", "S": "sequence", "t": "toast table", "v": "view", "m": "materialized view", "c": "composite type"}
_RELATIONS |= {"p": "table", "I": "index"}
_ROUTINES = {"a": "aggregate", "p": "procedure"}
_DEFAULT_RIGHTS = {"r": "relations", "S": "sequences", "f": "functions", "T": "types", "n": "schemas"}
_KEYWORD_TYPES = frozenset(
    {"bit", "bool", "bpchar", "float4", "float8", "int2", "int4", "int8", "interval", "numeric", "varbit", "varchar"}
    | {"time", "timetz", "timestamp", "timestamptz"}
)
"""Types whose SQL names are keywords, which need no schema."""


def row_with(view: CatalogView, table: str, oid: int) -> _Row:
    """Return the row with an oid from a table of pg_catalog; None if it has none."""
    return next(iter(rows_with(view, CATALOG_TABLES[table], "oid", oid)), None)


def _schema(view: CatalogView, oid: int) -> str:
    return next((name for known, name in view.schemas() if known == oid), "pg_toast")


def _dotted(*parts: str) -> str:
    return ".".join(map(quoted_name, parts))


def _visible(view: CatalogView, schema: str, name: str) -> str:
    return quoted_name(name) if schema == PG_CATALOG or schema in view.names.current_schemas() else _dotted(schema, name)


def _named(view: CatalogView, table: str, oid: int) -> Identity:
    """Return the identity of an object that another one refers to."""
    found = identity_of(view, CATALOG_TABLES[table].table_id, oid, 0)
    assert found is not None, (table, oid)
    return found


def _global(kind: str, column: str, _: CatalogView, row: _Row) -> Identity:
    name = row[column]
    return Identity(kind, f"{kind} {name}", quoted_name(name), [name], name=name)


def _member(kind: str, prefix: str, view: CatalogView, row: _Row) -> Identity:
    schema, name = _schema(view, row[f"{prefix}namespace"]), row[f"{prefix}name"]
    return Identity(kind, f"{kind} {_visible(view, schema, name)}", _dotted(schema, name), [schema, name], (), schema, name)


def _of_method(kind: str, prefix: str, view: CatalogView, row: _Row) -> Identity:
    own, method = _member(kind, prefix, view, row), _named(view, "pg_am", row[f"{prefix}method"])
    texts = f"{own.description} for {method.description}", f"{own.identity} USING {method.identity}"
    return Identity(kind, *texts, [*method.parts, *own.parts], (), own.schema, own.name)


def _relation(view: CatalogView, row: _Row) -> Identity:
    kind = _RELATIONS[row["relkind"]]
    return _member(kind, "rel", view, row)._replace(description=f"{kind} {write_object(view, 'regclass', row['oid'])}")


def _column(view: CatalogView, table: Identity, oid: int, number: int) -> Identity | None:
    row = next((each for each in rows_with(view, CATALOG_TABLES["pg_attribute"], "attrelid", oid) if each["attnum"] == number), None)
    if row is None:
        return None
    name = str(row["attname"])
    texts = f"column {name} of {table.description}", f"{table.identity}.{quoted_name(name)}"
    return Identity(f"{table.kind} column", *texts, [*table.parts, name], (), table.schema, table.name)


def _type_name(view: CatalogView, oid: int) -> str:
    row = row_with(view, "pg_type", oid)
    if row is None:
        return view.type_text(oid)
    if row["typelem"] and row["typlen"] < 0 and row["typname"].startswith("_"):
        return f"{_type_name(view, row['typelem'])}[]"
    schema = _schema(view, row["typnamespace"])
    return view.type_text(oid) if schema == PG_CATALOG and row["typname"] in _KEYWORD_TYPES else _dotted(schema, row["typname"])


def _type(view: CatalogView, row: _Row) -> Identity:
    name = _type_name(view, row["oid"])
    return _member("type", "typ", view, row)._replace(description=f"type {view.type_text(row['oid'])}", identity=name, parts=[name])


def _routine(view: CatalogView, row: _Row) -> Identity:
    own, types = _member("function", "pro", view, row), [_type_name(view, oid) for oid in row["proargtypes"]]
    texts = f"function {write_object(view, 'regprocedure', row['oid'])}", f"{own.identity}({','.join(types)})"
    return Identity(_ROUTINES.get(row["prokind"], own.kind), *texts, own.parts, types, own.schema)


def _operator(view: CatalogView, row: _Row) -> Identity:
    schema, name, oids = _schema(view, row["oprnamespace"]), row["oprname"], [oid for oid in (row["oprleft"], row["oprright"]) if oid]
    left, types = "" if row["oprleft"] else "NONE,", [_type_name(view, oid) for oid in oids]
    texts = f"operator {write_object(view, 'regoperator', row['oid'])}", f"{quoted_name(schema)}.{name}({left}{','.join(types)})"
    return Identity("operator", *texts, [schema, name], types, schema)


def _cast(view: CatalogView, row: _Row) -> Identity:
    oids = row["castsource"], row["casttarget"]
    source, target = [_type_name(view, oid) for oid in oids]
    return Identity("cast", f"cast from {' to '.join(map(view.type_text, oids))}", f"({source} AS {target})", [source], [target])


def _part(kind: str, name_column: str, table_column: str, view: CatalogView, row: _Row) -> Identity:
    name, table = row[name_column], _named(view, "pg_class", row[table_column])
    return Identity(kind, f"{kind} {name} on {table.description}", f"{quoted_name(name)} on {table.identity}", [*table.parts, name])


def _constraint(view: CatalogView, row: _Row) -> Identity:
    schema, name = _schema(view, row["connamespace"]), row["conname"]
    if row["conrelid"]:
        return _part("constraint", "conname", "conrelid", view, row)._replace(kind="table constraint", schema=schema)
    domain = _type_name(view, row["contypid"])
    return Identity("domain constraint", f"constraint {name}", f"{quoted_name(name)} on {domain}", [domain], [name], schema)


def _default(view: CatalogView, row: _Row) -> Identity:
    column = _column(view, _named(view, "pg_class", row["adrelid"]), row["adrelid"], row["adnum"])
    assert column is not None, row
    return Identity("default value", f"default value for {column.description}", f"for {column.identity}", column.parts)


def _default_rights(view: CatalogView, row: _Row) -> Identity:
    role, letter = _named(view, "pg_authid", row["defaclrole"]), row["defaclobjtype"]
    schemas = [_schema(view, row["defaclnamespace"])] if row["defaclnamespace"] else []
    description = " in schema ".join([f"default privileges on new {_DEFAULT_RIGHTS[letter]} belonging to {role.description}", *schemas])
    owner = " in schema ".join([f"for role {role.identity}", *map(quoted_name, schemas)])
    identity = f"{owner} on {_DEFAULT_RIGHTS[letter].replace('relations', 'tables')}"
    return Identity("default acl", description, identity, [*role.parts, *schemas], [letter])


_KINDS: dict[str, tuple[str, Callable[[CatalogView, _Row], Identity]]] = {
    **{
        table: (kind, partial(_global, kind, column))
        for table, kind, column in (
            ("pg_am", "access method", "amname"),
            ("pg_authid", "role", "rolname"),
            ("pg_database", "database", "datname"),
            ("pg_extension", "extension", "extname"),
            ("pg_language", "language", "lanname"),
            ("pg_namespace", "schema", "nspname"),
            ("pg_publication", "publication", "pubname"),
            ("pg_tablespace", "tablespace", "spcname"),
        )
    },
    **{
        table: (kind, partial(function, kind, prefix))
        for table, function, kind, prefix in (
            ("pg_collation", _member, "collation", "coll"),
            ("pg_opclass", _of_method, "operator class", "opc"),
            ("pg_opfamily", _of_method, "operator family", "opf"),
            ("pg_statistic_ext", _member, "statistics object", "stx"),
            ("pg_ts_config", _member, "text search configuration", "cfg"),
            ("pg_ts_dict", _member, "text search dictionary", "dict"),
            ("pg_ts_parser", _member, "text search parser", "prs"),
            ("pg_ts_template", _member, "text search template", "tmpl"),
        )
    },
    "pg_attrdef": ("default value", _default),
    "pg_cast": ("cast", _cast),
    "pg_class": ("relation", _relation),
    "pg_constraint": ("constraint", _constraint),
    "pg_default_acl": ("default acl", _default_rights),
    "pg_operator": ("operator", _operator),
    "pg_policy": ("policy", partial(_part, "policy", "polname", "polrelid")),
    "pg_proc": ("routine", _routine),
    "pg_rewrite": ("rule", partial(_part, "rule", "rulename", "ev_class")),
    "pg_trigger": ("trigger", partial(_part, "trigger", "tgname", "tgrelid")),
    "pg_type": ("type", _type),
}
"""By the table that lists them: the kind of an object that does not exist, and the function that names one that does."""
_TABLE_NAMES = {CATALOG_TABLES[name].table_id: name for name in _KINDS}
_TABLES_OF_KINDS = {
    **{kind: table for table, (kind, _) in _KINDS.items()},
    **dict.fromkeys(_RELATIONS.values(), "pg_class"),
    **dict.fromkeys(("function", *_ROUTINES.values()), "pg_proc"),
    **dict.fromkeys(("table constraint", "domain constraint"), "pg_constraint"),
}
_NAME_COLUMNS = {"pg_authid": "rolname", "pg_class": "relname", "pg_collation": "collname", "pg_operator": "oprname", "pg_proc": "proname"}


def identity_of(view: CatalogView, table_oid: int, oid: int, column: int) -> Identity | None:
    """Return the names of an object; None if it does not exist.  Raises InvalidParameterError."""
    table = _TABLE_NAMES.get(table_oid)
    if table is None:
        raise InvalidParameterError(f"unrecognized object class: {table_oid}")
    # Only superusers may read pg_authid, and everybody may know the names of roles.
    row = row_with(view, "pg_roles" if table == "pg_authid" else table, oid)
    found = None if row is None else _KINDS[table][1](view, row)
    return _column(view, found, oid, column) if found is not None and column and table == "pg_class" else found


def describe_object(view: CatalogView, table_oid: int, oid: int, column: int) -> str | None:
    """Answer pg_describe_object().  The address of zeros stands for no object."""
    found = identity_of(view, table_oid, oid, column) if table_oid or oid else None
    return None if found is None else found.description


def identify_object(view: CatalogView, table_oid: int, oid: int, column: int) -> tuple[str | None, ...]:
    """Return the fields of pg_identify_object()."""
    found = identity_of(view, table_oid, oid, column)
    if found is None:
        return _KINDS[_TABLE_NAMES[table_oid]][0], None, None, None
    return found.kind, found.schema and quoted_name(found.schema), found.name and quoted_name(found.name), found.identity


def object_address(view: CatalogView, table_oid: int, oid: int, column: int) -> tuple[str | None, ...]:
    """Return the fields of pg_identify_object_as_address() as texts."""
    found = identity_of(view, table_oid, oid, column)
    if found is None:
        return _KINDS[_TABLE_NAMES[table_oid]][0], None, None
    return found.kind, *[format_text(tuple(texts), array_of(TEXT)) for texts in (found.parts, found.arguments)]


def address_of(view: CatalogView, kind: str, parts: Sequence[str], arguments: Sequence[str]) -> tuple[str, ...]:
    """Return the fields of pg_get_object_address() as texts.  Raises InvalidParameterError, UndefinedObjectError."""
    if not parts or None in (*parts, *arguments):
        raise InvalidParameterError("an address needs at least one name, and has no NULL")
    table = _TABLES_OF_KINDS.get(kind.removesuffix(" column"))
    if table is None:
        raise InvalidParameterError(f'unrecognized object type "{kind}"')

    def type_names(texts: Sequence[str]) -> list[str]:
        return [_type_name(view, read_object(view, "regtype", text)) for text in texts]

    table_oid = CATALOG_TABLES[table].table_id
    if table == "pg_type":
        return str(table_oid), str(read_object(view, "regtype", parts[0])), "0"
    is_column, names = kind.endswith(" column"), type_names(parts) if kind in ("cast", "domain constraint") else list(parts)
    given = type_names(arguments) if table in ("pg_cast", "pg_operator", "pg_proc") else list(arguments)
    # Naming a row takes several look-ups, so the long tables are searched by name first.
    name = (_NAME_COLUMNS[table], names[-2 if is_column and names[1:] else -1]) if table in _NAME_COLUMNS else (TABLE_OID, table_oid)
    rows: list[_Row] = rows_with(view, CATALOG_TABLES["pg_roles" if table == "pg_authid" else table], *name)
    attributes = CATALOG_TABLES["pg_attribute"]
    places: list[tuple[int, Any]] = [(row["oid"], 0) for row in rows]
    if is_column:
        places = [(oid, each["attnum"]) for oid, _ in places for each in rows_with(view, attributes, "attrelid", oid)]
    found = [(identity, *place) for place in places if (identity := identity_of(view, table_oid, *place)) is not None]
    for wanted in (names, *[[schema, *names] for schema in (PG_CATALOG, *view.names.current_schemas())]):
        for identity, oid, column in found:
            if (identity.kind, list(identity.parts), list(identity.arguments)) == (kind, wanted, given):
                return str(table_oid), str(oid), str(column)
    raise UndefinedObjectError(f'{kind} "{".".join(parts)}" does not exist')
