"""Compares what dsdb has with PostgreSQL's own lists, and keeps the list of what is absent true.

    python -m tests.differential.completeness          rewrites sql/catalog/absent.txt and docs/sql/absent.md

    names in PostgreSQL's catalogue ─▶ those that dsdb lacks ─▶ each keeps its reason, and a new one gets NOT_YET ─▶ list ─▶ page

Functions are all that a user can call: the documented ones, those that PostgreSQL's views call, and some more.  The functions behind
operators, casts, indexes, aggregates and the forms of types do not count.  A *call* is an overload of a function that dsdb has by name.

Not here: the comparison of the catalogue's rows (`catalogue`).
"""

import textwrap
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any

import psycopg

from dsdb.node.embedded import open_embedded
from dsdb.sql.bind.scalars.calls import is_built_in
from dsdb.sql.catalog.absent import LIST_FILE, Absent, absent
from dsdb.sql.catalog.code.triggers import BUILT_IN_FUNCTIONS
from dsdb.sql.catalog.virtual.pg_catalog import CALLABLE_TABLES
from tests.differential.catalogue_differences import COLUMN_TYPES, EXTRA_COLUMNS
from tests.differential.postgres import run_postgres

Connection = psycopg.Connection[Any]
ROOT = Path(__file__).parents[2]
LIST, PAGE = ROOT / "sql" / "catalog" / LIST_FILE, ROOT / "docs/sql/absent.md"
NOT_YET = "dsdb does not have them yet."
OF_EXTENSIONS = "functions of extensions"
"""The kind that PostgreSQL's catalogue does not list.  A name leaves it when dsdb gets the function."""
NEWER = "newer functions"
"""The kind that only PostgreSQL 18 has."""
KINDS = ("relations", "types", "functions", NEWER, "calls", OF_EXTENSIONS, "settings", "roles")
_LINE_LENGTH = 140
_SPECIAL_CALLS = frozenset({"session_user", "json_to_record", "json_to_recordset", "jsonb_to_record", "jsonb_to_recordset"})
"""Functions that have a syntax of their own, or stand only in FROM."""

_RELATIONS = """
    SELECT nspname, relname, array_agg(attname::text ORDER BY attnum), array_agg(typname::text ORDER BY attnum)
    FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace JOIN pg_attribute ON attrelid = c.oid JOIN pg_type t ON t.oid = atttypid
    WHERE nspname IN ('pg_catalog', 'information_schema') AND relkind IN ('r', 'v') AND attnum > 0 GROUP BY 1, 2"""
_TYPES = "SELECT typname FROM pg_type WHERE typtype IN ('b', 'd', 'm', 'r') AND typcategory <> 'A'"
_ROLES = r"SELECT rolname FROM pg_roles WHERE rolname LIKE 'pg\_%'"
_FUNCTIONS = r"""
    SELECT proname, ARRAY(SELECT typname::text FROM unnest(proargtypes) WITH ORDINALITY a (id, n) JOIN pg_type t ON t.oid = id ORDER BY n),
           pronamespace::regnamespace::text, prokind = 'f' AND provariadic = 0
    FROM pg_proc p
    WHERE oid IN (SELECT (regexp_matches(ev_action::text, ':funcid (\d+) [^:]*:funcresulttype \d+ :funcretset \w+ :funcvariadic \w+'
                                         || ' :funcformat 0', 'g'))[1]::oid FROM pg_rewrite)
       OR proname IN ('array_cat', 'bound_box', 'inet_merge', 'inet_same_family', 'path', 'starts_with')  -- documented, and used below
       OR NOT (proargtypes::oid[] || prorettype) && '{internal, cstring, language_handler}'::regtype[]::oid[]
          AND coalesce(obj_description(oid, 'pg_proc'), '') !~ '^(implementation of|I/O|deprecated|aggregate .*function)'
          AND proname !~ '^(RI_FKey|binary_upgrade)_|_(validator|canonical|subdiff)$'
          AND oid NOT IN (SELECT amproc FROM pg_amproc UNION SELECT castfunc FROM pg_cast WHERE proname <> 'text')
          AND oid NOT IN (SELECT unnest(ARRAY[aggtransfn, aggfinalfn, aggcombinefn, aggmtransfn, aggminvtransfn]) FROM pg_aggregate)"""


def has_function(name: str) -> bool:
    """Tell whether dsdb has a built-in function."""
    return is_built_in(name) or name in CALLABLE_TABLES or name in BUILT_IN_FUNCTIONS or name in _SPECIAL_CALLS


def _names(connection: Connection, query: str) -> set[str]:
    return {name for (name,) in connection.execute(query)}


def _lacks_call(ours: Connection, schema: str, name: str, types: Sequence[str]) -> bool:
    arguments = ", ".join([f"NULL::{each[1:]}[]" if each[0] == "_" else f'NULL::"{each}"' for each in types])
    try:
        ours.execute(f'EXPLAIN SELECT * FROM {schema}."{name}"({arguments})')
    except psycopg.Error as error:
        return isinstance(error, psycopg.errors.UndefinedFunction)
    return False


def listed_names(kind: str) -> set[str]:
    """Return the names of one kind that the list has now."""
    return {name for each in absent() for name in each.names.get(kind, ())}


def lacking_newer(programs: Path) -> set[str]:
    """Return the functions that dsdb lacks, and PostgreSQL has gained since 15.  programs: the folder of version 18."""
    with run_postgres(programs) as target, psycopg.connect(target) as postgres:
        return {name for name, *_ in postgres.execute(_FUNCTIONS) if not has_function(name)} - listed_names("functions")


def lacking(ours: Connection, postgres: Connection) -> dict[str, set[str]]:
    """Return the names of all that dsdb lacks, by kind."""
    relations = [{(schema, name) for schema, name, *_ in side.execute(_RELATIONS)} for side in (ours, postgres)]
    functions = postgres.execute(_FUNCTIONS).fetchall()
    types = _names(ours, _TYPES)
    known = types | {f"_{name}" for name in types}
    plain = [
        (schema, name, given) for name, given, schema, is_plain in functions if is_plain and is_built_in(name) and known.issuperset(given)
    ]
    settings = "SELECT lower(name) FROM pg_settings"
    return {
        "relations": {f"{schema}.{name}" for schema, name in relations[1] - relations[0]},
        "types": _names(postgres, _TYPES) - types,
        "functions": {name for name, *_ in functions if not has_function(name)},
        "calls": {f"{name}({','.join(given)})" for schema, name, given in plain if _lacks_call(ours, schema, name, given)},
        **{kind: {name for name in listed_names(kind) if not has_function(name)} for kind in (NEWER, OF_EXTENSIONS)},
        "settings": _names(postgres, settings) - _names(ours, settings),
        "roles": _names(postgres, _ROLES) - _names(ours, _ROLES),
    }


def column_faults(ours: Connection, postgres: Connection) -> Iterator[str]:
    """Yield what differs in the columns of the relations that both have: their names, order and types."""
    own = {(schema, name): (columns, types) for schema, name, columns, types in ours.execute(_RELATIONS)}
    for schema, name, columns, types in postgres.execute(_RELATIONS):
        our_columns, our_types = own.get((schema, name), (columns, types))
        if [column for column in our_columns if column not in EXTRA_COLUMNS] != columns:
            yield f"{name}: dsdb has the columns {our_columns}, PostgreSQL {columns}"
            continue
        for column, our_type, type_ in zip(columns, our_types, types):
            if our_type not in (type_, COLUMN_TYPES.get(type_)):
                yield f"{name}.{column}: dsdb has the type {our_type}, PostgreSQL {type_}"


def unlisted_functions(ours: Connection, postgres: Connection) -> Iterator[str]:
    """Yield a fault for each of PostgreSQL's functions that dsdb has, but not in pg_proc."""
    for name in sorted({name for name, *_ in postgres.execute(_FUNCTIONS)} - _names(ours, "SELECT proname FROM pg_proc")):
        if has_function(name):
            yield f"pg_proc lacks {name}: add it to sql/ddl/routines/built_in.py"


def renewed(listed: Sequence[Absent], lacked: Mapping[str, set[str]]) -> list[Absent]:
    """Return a list that has exactly the lacking names, each once."""
    left = {kind: set(names) for kind, names in lacked.items()}
    groups = []
    for reason, names in [each for each in listed if each.reason != NOT_YET]:
        kept = {kind: sorted(left[kind].intersection(names.get(kind, ()))) for kind in KINDS}
        left = {kind: left[kind].difference(kept[kind]) for kind in KINDS}
        groups.append((reason, kept))
    groups.append((NOT_YET, {kind: sorted(left[kind]) for kind in KINDS}))
    return [Absent(reason, {kind: names for kind, names in kinds.items() if names}) for reason, kinds in groups if any(kinds.values())]


def list_text(listed: Sequence[Absent]) -> str:
    """Return the text of the list's file."""
    wrap = textwrap.TextWrapper(_LINE_LENGTH, subsequent_indent="    ").fill
    paragraphs = [[reason, *[wrap(f"{kind}: {' '.join(names)}") for kind, names in kinds.items()]] for reason, kinds in listed]
    return "\n\n".join(map("\n".join, paragraphs)) + "\n"


_INTRODUCTION = """\
# Absent from dsdb

These relations, types, functions, settings and predefined roles of PostgreSQL 15 do not exist in dsdb. A comparison with PostgreSQL's
catalogue writes this page (`python -m tests.differential.completeness`), and a test keeps it complete.
[Limits](../limits.md#not-supported) names the missing statements and clauses that applications use most.

A call of an absent function gives `0A000` with the reason. *Calls* are the absent overloads of functions that exist. The functions behind
operators, casts, indexes, aggregates and the binary forms of types, such as `btint4cmp` and `textrecv`, are absent too, and not listed.
*Newer functions* are those of [PostgreSQL 16 to 18](../guides/postgresql.md#features-of-postgresql-16-to-18).
"""


def page(listed: Sequence[Absent]) -> str:
    """Return the manual's page."""
    lines = [_INTRODUCTION]
    for kind in KINDS:
        rows = [(reason, kinds[kind]) for reason, kinds in listed if kind in kinds]
        if rows:
            lines.append(f"## {kind.capitalize()}\n\n| why | absent |\n|---|---|")
            lines += [*[f"| {reason} | {', '.join(f'`{name}`' for name in names)} |" for reason, names in rows], ""]
    return "\n".join(lines)


def compare() -> tuple[list[Absent], list[str]]:
    """Start both servers.  Return the list as it should be, and the faults of columns and of pg_proc.  Raises NoPostgresError."""
    with run_postgres() as target:
        node = open_embedded(None)
        try:
            own = f"host=127.0.0.1 port={node.address[1]} dbname=defaultdb user=root"
            with psycopg.connect(own, autocommit=True) as ours, psycopg.connect(target, autocommit=True) as postgres:
                return renewed(absent(), lacking(ours, postgres)), [*column_faults(ours, postgres), *unlisted_functions(ours, postgres)]
        finally:
            node.close()


def main() -> None:
    """Rewrite the list and the page."""
    listed, faults = compare()
    LIST.write_text(list_text(listed))
    PAGE.write_text(page(listed))
    counts = [f"{sum(len(each.names.get(kind, ())) for each in listed)} {kind}" for kind in KINDS]
    print(*faults, f"absent: {', '.join(counts)}", sep="\n")
    raise SystemExit(bool(faults))


if __name__ == "__main__":
    main()
