"""Finds the functions that a subscription would call, and that name objects without their schema.

A subscription writes without the application's `search_path`: PostgreSQL's with an empty one, and dsdb's with `public`.  It fires no
ordinary trigger and computes no default, but evaluates checks, generated columns, indexes and partition keys.

A body is not parsed.  A name counts if an object of a user has it, and if it stands where such an object could.
"""

import re
from collections.abc import Iterator, Sequence
from typing import NamedTuple

from dsdb.cli.migrate.relations import Relation, is_users_schema
from dsdb.cli.migrate.servers import Server
from dsdb.sql.text.names import name_parts
from dsdb.sql.text.scanner import Kind, replaced

_NAME = r'(?:"(?:[^"]|"")+"|[^\W\d][\w$]*)'
_WHOLE = rf"(?<![\w$.\"])({_NAME}(?:\s*\.\s*{_NAME})?)(?![\w$.\"])"
_USES = {
    "function": (rf"{_WHOLE}\s*\(",),
    "relation": (rf"\b(?:from|join|table)\s+(?:only\s+)?{_WHOLE}", rf"\bfrom\s+[\w$.\"\s,]+,\s*{_WHOLE}", rf"{_WHOLE}\s*%\s*rowtype"),
    "type": (rf"::\s*{_WHOLE}", rf"\bas\s+{_WHOLE}\s*[)\[]", rf"(?:\bdeclare|;)\s+(?!(?:return|end|begin)\b){_NAME}\s+{_WHOLE}\s*[;:=\[]"),
}
"""Where a name of each kind stands."""
_CATALOGUES = {"function": ("pg_proc", "pro"), "relation": ("pg_class", "rel"), "type": ("pg_type", "typ")}
_CALLED_FOR_ROWS = """
    SELECT DISTINCT refobjid, coalesce(c.conrelid, i.indrelid, a.adrelid, objid) FROM pg_depend
    LEFT JOIN pg_constraint c ON classid = 'pg_constraint'::regclass AND c.oid = objid
    LEFT JOIN pg_index i ON classid = 'pg_class'::regclass AND i.indexrelid = objid
    LEFT JOIN pg_attrdef a ON classid = 'pg_attrdef'::regclass AND a.oid = objid
    WHERE refclassid = 'pg_proc'::regclass AND (c.oid IS NOT NULL OR classid = 'pg_class'::regclass
        OR (a.adrelid, a.adnum) IN (SELECT attrelid, attnum FROM pg_attribute WHERE attgenerated <> ''))"""
"""Each function with its table, or with 0 for a domain."""


class PathUser(NamedTuple):
    """A function that relies on the `search_path`.  names: what it or its callees name without a schema, each with its schema."""

    signature: str
    names: dict[str, str]


class _Routine(NamedTuple):
    signature: str
    schema: str
    name: str
    body: str
    callees: list[int]
    """Those that the catalogue knows, because the body is stored parsed."""


def path_users(source: Server, relations: Sequence[Relation]) -> Iterator[PathUser]:
    """Yield the functions that writing the rows of some tables calls, and that rely on the `search_path`."""
    tables = {0} | {one.oid for one in relations}
    called = sorted({function for function, table in source.rows(_CALLED_FOR_ROWS) if table in tables})
    if not called:
        return
    routines, schemas = _routines(source), {kind: _schemas_by_name(source, *names) for kind, names in _CATALOGUES.items()}
    for first in called:
        names: dict[str, str] = {}
        reached = [first]
        for routine in (routines[oid] for oid in reached if oid in routines):
            callees = list(routine.callees)
            for kind, parts in _named_in(routine.body):
                schema = parts[0] if len(parts) > 1 else schemas[kind].get(parts[0])
                if len(parts) == 1 and schema is not None:
                    names[parts[0]] = schema
                if kind == "function" and schema is not None:
                    callees += [oid for oid, other in routines.items() if (other.schema, other.name) == (schema, parts[-1])]
            reached += [oid for oid in dict.fromkeys(callees) if oid not in reached]
        if names:
            yield PathUser(routines[first].signature, names)


def _routines(source: Server) -> dict[int, _Routine]:
    """Return the functions in SQL and PL/pgSQL that run with the `search_path` of their caller."""
    found = source.rows(f"""
        SELECT p.oid, p.oid::regprocedure::text, nspname, proname, coalesce(prosrc, ''),
            ARRAY(SELECT refobjid FROM pg_depend WHERE classid = p.tableoid AND objid = p.oid AND refclassid = p.tableoid)
        FROM pg_proc p JOIN pg_namespace n ON n.oid = pronamespace JOIN pg_language l ON l.oid = prolang
        WHERE {is_users_schema(source)} AND lanname IN ('sql', 'plpgsql')
        AND NOT EXISTS (SELECT FROM unnest(proconfig) setting WHERE setting ~ '^search_path=')""")
    return {oid: _Routine(*rest) for oid, *rest in found}


def _schemas_by_name(source: Server, catalogue: str, prefix: str) -> dict[str, str]:
    """Return the schema of each name that only users have given; `public` if several have it."""
    return dict(
        source.rows(f"""
        SELECT {prefix}name, nspname FROM {catalogue} JOIN pg_namespace n ON n.oid = {prefix}namespace WHERE {is_users_schema(source)}
        AND {prefix}name NOT IN (SELECT {prefix}name FROM {catalogue} WHERE {prefix}namespace = 'pg_catalog'::regnamespace)
        ORDER BY nspname = 'public', nspname""")
    )


def _named_in(body: str) -> Iterator[tuple[str, tuple[str, ...]]]:
    """Yield the kind and the parts of each name in a body.  Literals count, because EXECUTE runs them."""
    text = replaced(body, lambda part: " " if part.kind is Kind.COMMENT else body[part.start : part.end])
    for kind, patterns in _USES.items():
        for pattern in patterns:
            for found in re.finditer(pattern, text, re.IGNORECASE):
                if parts := name_parts(found[1]):
                    yield kind, parts
