"""Compares every column of `pg_catalog` and `information_schema` with PostgreSQL's, over one schema that has one of everything.

    python -m tests.differential.catalogue [TABLE…]          prints the differences

    read all tables ─▶ run catalogue_schema.sql ─▶ read them again ─▶ oids become names ─▶ rows are paired by their keys

Rows that the schema adds must exist on both sides.  Rows that were there before, such as built-in types, are compared if both have them.
`catalogue_differences` lists what may differ, with reasons.  Then catalogue_functions.sql compares the functions that describe objects.
"""

import re
import sys
from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from functools import cache
from pathlib import Path
from typing import Any, NamedTuple

import psycopg
from psycopg.conninfo import make_conninfo

from dsdb.node.embedded import open_embedded
from dsdb.sql.catalog.virtual.information_schema import INFORMATION_TABLES
from dsdb.sql.catalog.virtual.pg_catalog import CATALOG_TABLES, FUNCTION_TABLES, NEWER_TABLES
from tests.differential.catalogue_differences import COLUMNS, EXTRA_COLUMNS, ROWS, TABLES
from tests.differential.postgres import IS_NEWER, run_postgres

Row = dict[str, str | None]
SCHEMA = Path(__file__).with_name("catalogue_schema.sql")
FUNCTIONS = SCHEMA.with_name("catalogue_functions.sql")
DATABASE = "described"
OF_EXTENSIONS = {"pg_stat_statements", "pg_stat_statements_info"}
"""PostgreSQL has these tables only with an extension."""
PG_TABLES = NEWER_TABLES if IS_NEWER else CATALOG_TABLES
SOURCES = {
    **{name: f"pg_catalog.{name}{'()' * (name in FUNCTION_TABLES)}" for name in PG_TABLES if name not in OF_EXTENSIONS},
    **{name: f"information_schema.{name}" for name in INFORMATION_TABLES},
}
NAMES = {
    "pg_am": ("amname",), "pg_attrdef": ("adrelid", "adnum"), "pg_authid": ("rolname",), "pg_class": ("relnamespace", "relname"),
    "pg_collation": ("collname",), "pg_constraint": ("conrelid", "conname"), "pg_database": ("datname",),
    "pg_default_acl": ("defaclrole", "defaclnamespace", "defaclobjtype"), "pg_enum": ("enumtypid", "enumlabel"),
    "pg_language": ("lanname",), "pg_namespace": ("nspname",), "pg_opclass": ("opcmethod", "opcname"),
    "pg_operator": ("oprname", "oprleft", "oprright"), "pg_opfamily": ("opfmethod", "opfname"), "pg_policy": ("polrelid", "polname"),
    "pg_proc": ("proname", "proargtypes"), "pg_rewrite": ("ev_class", "rulename"), "pg_tablespace": ("spcname",),
    "pg_trigger": ("tgrelid", "tgname"), "pg_type": ("typnamespace", "typname"), "pg_cast": ("castsource", "casttarget"),
    **({"pg_auth_members": ("roleid", "member")} if IS_NEWER else {}),
}  # fmt: skip
"""The columns that identify an object, for the tables whose rows have oids."""
VIEW_OIDS = {"relid": "pg_class", "indexrelid": "pg_class", "datid": "pg_database", "usesysid": "pg_authid", "grosysid": "pg_authid",
             "grolist": "pg_authid"}  # fmt: skip
"""The tables that columns of views refer to.  PostgreSQL itself lists those of tables."""
CLASSES = {"objid": "classid", "refobjid": "refclassid", "objoid": "classoid"}
"""Columns of oids, and the columns that name their tables."""
VIEW_KEY = re.compile(r".*(name|schema)$|word$|grantee$|privilege_type$|(collection_type_identifier|dependent_column|abbrev)$")
TREES = {"adbin": "adrelid", "conbin": "conrelid", "indexprs": "indrelid", "indpred": "indrelid", "polqual": "polrelid",
         "polwithcheck": "polrelid"}  # fmt: skip
"""Columns of expressions, which clients read through pg_get_expr(), and the columns of their tables."""
_OF_USERS = " WHERE table_schema NOT IN ('pg_catalog', 'information_schema')"
"""`completeness` compares the columns of the catalogue itself."""


class Difference(NamedTuple):
    """A value or row that differs.  column: empty for a row that one side lacks."""

    table: str
    column: str
    key: str
    ours: object
    theirs: object

    def __str__(self) -> str:
        return f"{self.table}.{self.column} [{self.key}]: dsdb {self.ours!r}, PostgreSQL {self.theirs!r}"


def text_rows(connection: psycopg.Connection[Any], query: str) -> list[Row]:
    """Return the rows of a query as the server's texts."""
    result = connection.execute(query).pgresult
    names = [result.fname(column).decode() for column in range(result.nfields)]
    values = ([result.get_value(row, column) for column in range(result.nfields)] for row in range(result.ntuples))
    return [{name: None if value is None else value.decode() for name, value in zip(names, row)} for row in values]


class Side:
    """The catalogue of one server at one moment, with names for oids."""

    def __init__(self, connection: psycopg.Connection[Any], references: Mapping[tuple[str, str], str]) -> None:
        self._references = references
        self._rows = {name: text_rows(connection, _query(name)) for name in SOURCES if name not in TABLES or name in NAMES}
        self._objects = {name: {row["oid"]: row for row in self._rows[name]} for name in NAMES}
        self._names: dict[tuple[str, str], str] = {}

    def keys(self, table: str, key: Sequence[str]) -> set[str]:
        """Return the keys of a table's rows."""
        return {" ".join(str(self._value(table, column, row)) for column in key) for row in self._rows[table]}

    def rows(self, table: str, key: Sequence[str]) -> dict[str, Row]:
        """Return the rows of a table by key."""
        named = [{column: self._value(table, column, row) for column in row} for row in self._rows[table]]
        return {" ".join(str(row[column]) for column in key): row for row in named}

    def _value(self, table: str, column: str, row: Row) -> str | None:
        value = row[column]
        if value is not None and (column == "specific_name" or (table, column) == ("routine_routine_usage", "routine_name")):
            return value.rpartition("_")[0]  # it ends with the oid
        if value is not None and column == "object_name" and row["object_type"] == "ROUTINE":
            return value.rpartition("_")[0]
        if column in CLASSES and CLASSES[column] in row:
            target = self._objects["pg_class"].get(row[CLASSES[column]], {}).get("relname")
        elif column == "oid":
            target = "pg_authid" if table == "pg_roles" else table
        else:
            target = self._references.get((table, column), VIEW_OIDS.get(column))
        return (
            value if value is None or target not in NAMES else re.sub(r"^\d+|(?<=[{, ])\d+", lambda oid: self._name(target, oid[0]), value)
        )

    def _name(self, table: str, oid: str) -> str:
        if (table, oid) not in self._names:
            row = self._objects[table].get(oid)
            self._names[table, oid] = oid if row is None else ".".join(str(self._value(table, column, row)) for column in NAMES[table])
        return self._names[table, oid]


def _query(table: str) -> str:
    columns = [column.name for column in (PG_TABLES.get(table) or INFORMATION_TABLES[table]).columns if not column.hidden]
    items = [
        f"pg_get_expr({name}, {TREES[name]}) AS {name}" if name in TREES else f'"{name}"' for name in columns if name not in EXTRA_COLUMNS
    ]
    return f"SELECT {', '.join(items)} FROM {SOURCES[table]}" + (_OF_USERS if table in ("columns", "tables", "views") else "")


def _references(postgres: psycopg.Connection[Any]) -> dict[tuple[str, str], str]:
    query = "SELECT fktable::text, fkcols[1], pktable::text FROM pg_get_catalog_foreign_keys() WHERE pkcols = '{oid}'"
    return {(table, column): target for table, column, target in postgres.execute(query)}


def _keys(postgres: psycopg.Connection[Any]) -> dict[str, list[str]]:
    """Return the columns that pair the rows of each table."""
    keys = dict(
        postgres.execute(
            "SELECT conrelid::regclass::text, array_agg(attname::text ORDER BY attnum)"
            " FROM pg_constraint JOIN pg_attribute ON attrelid = conrelid AND attnum = ANY (conkey)"
            " WHERE contype = 'p' AND connamespace = 'pg_catalog'::regnamespace GROUP BY 1"
        ).fetchall()
    )
    for name, table in (PG_TABLES | INFORMATION_TABLES).items():
        columns = [column.name for column in table.columns if not column.hidden and column.name not in EXTRA_COLUMNS]
        keys.setdefault(name, [column for column in columns if VIEW_KEY.match(column) and "udt" not in column] or columns)
    keys |= dict.fromkeys(("udt_privileges", "role_udt_grants"), ("udt_schema", "udt_name", "grantee"))
    return keys | {"data_type_privileges": ["object_schema", "object_name", "object_type", "dtd_identifier"]}


def _column_differences(ours: psycopg.Connection[Any], postgres: psycopg.Connection[Any]) -> Iterator[Difference]:
    for table, source in SOURCES.items():
        names = [[column.name for column in side.execute(f"SELECT * FROM {source} LIMIT 0").description] for side in (ours, postgres)]
        if [name for name in names[0] if name not in EXTRA_COLUMNS] != [name for name in names[1] if name not in EXTRA_COLUMNS]:
            yield Difference(table, "*", "names of columns", *names)


def _statements(script: Path) -> list[str]:
    return script.read_text().partition("\n")[2].split(";\n")[:-1]


def _outcome(connection: psycopg.Connection[Any], statement: str) -> Counter[str]:
    try:
        return Counter(map(str, text_rows(connection, statement)))
    except psycopg.Error as error:
        return Counter([str(error.sqlstate)])


def _function_differences(ours: psycopg.Connection[Any], postgres: psycopg.Connection[Any]) -> Iterator[Difference]:
    for statement in _statements(FUNCTIONS):
        own, theirs = _outcome(ours, statement), _outcome(postgres, statement)
        if own != theirs:
            yield Difference("functions", "", statement[:100], sorted(own - theirs), sorted(theirs - own))


def _row_differences(table: str, before: Sequence[set[str]], after: Sequence[Mapping[str, Row]]) -> Iterator[Difference]:
    ours, theirs = after
    for key in sorted(ours.keys() | theirs.keys()):
        if key in ours and key in theirs:
            yield from (
                Difference(table, name, key, value, theirs[key][name]) for name, value in ours[key].items() if value != theirs[key][name]
            )
        elif key not in before[0] and key not in before[1]:
            yield Difference(table, "", key, key in ours, key in theirs)


def is_known(found: Difference) -> bool:
    """Say whether `catalogue_differences` lists a difference."""
    patterns = (pattern for table, pattern in ROWS if table in (found.table, "*"))
    return _is_known_column(f"{found.table}.{found.column}") or any(re.search(pattern, found.key) for pattern in patterns)


@cache
def _is_known_column(name: str) -> bool:
    return any(re.fullmatch(each, name) for each in COLUMNS)


def differences(our_target: str, postgres_target: str) -> list[Difference]:
    """Create the schema in a new database of both servers, and return all that differs."""
    with psycopg.connect(postgres_target, autocommit=True) as postgres:
        # In dsdb the first superuser, who owns all built-in objects, is `root`.
        postgres.execute("UPDATE pg_authid SET rolname = 'root', rolreplication = false WHERE oid = 10")
    targets = [make_conninfo(target, user="root") for target in (our_target, postgres_target)]
    for target in targets:
        with psycopg.connect(target, autocommit=True) as connection:
            connection.execute(f"CREATE DATABASE {DATABASE}")
    options = {"dbname": DATABASE, "autocommit": True, "prepare_threshold": None}
    with psycopg.connect(targets[0], **options) as ours, psycopg.connect(targets[1], **options) as postgres:
        references, keys = _references(postgres), _keys(postgres)
        before = [Side(connection, references) for connection in (ours, postgres)]
        for statement in _statements(SCHEMA):
            ours.execute(statement)
            postgres.execute(statement)
        after = [Side(connection, references) for connection in (ours, postgres)]
        found = [*_column_differences(ours, postgres), *_function_differences(ours, postgres)]
    for table in SOURCES:
        if table not in TABLES:
            key = keys[table]
            found += _row_differences(table, [side.keys(table, key) for side in before], [side.rows(table, key) for side in after])
    return found


def compare() -> list[Difference]:
    """Start both servers, and return the differences that are not known.  Raises NoPostgresError."""
    with run_postgres() as postgres:
        node = open_embedded(None, "18" if IS_NEWER else None)
        try:
            found = differences(f"host=127.0.0.1 port={node.address[1]} dbname=defaultdb", postgres)
        finally:
            node.close()
    return [each for each in found if not is_known(each)]


if __name__ == "__main__":
    unknown = [each for each in compare() if len(sys.argv) == 1 or each.table in sys.argv[1:]]
    print(*unknown, f"{len(unknown)} differences", sep="\n")
    sys.exit(bool(unknown))
