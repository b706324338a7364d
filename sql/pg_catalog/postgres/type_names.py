"""Reads the names of types, for regtype and for the signatures of regprocedure and regoperator."""

import re

from dsdb.sql.bind.type_names import type_from
from dsdb.sql.catalog.object_ids import type_oid
from dsdb.sql.catalog.virtual.own_types import OWN_TYPE_OIDS
from dsdb.sql.catalog.virtual.pg_catalog import PG_CATALOG
from dsdb.sql.errors import FeatureNotSupportedError, InvalidTextError, SqlError, UndefinedObjectError
from dsdb.sql.parse.parser import parse_type
from dsdb.sql.pg_catalog.postgres.shown import Shown
from dsdb.sql.text.names import checked_name_parts, name_parts
from dsdb.sql.types.type_ids import TYPE_ENTRIES

_ENTRIES = {each.name: each for each in TYPE_ENTRIES if each.category in "PX"}
"""The pseudo-types by name.  No expression can name some of them, such as cstring."""
_SIGNATURE = re.compile(r'(?P<name>(?:"[^"]*"|[^"(])+)\((?P<types>.*)\)\s*', re.DOTALL)
_TYPE = re.compile(r'(?:"[^"]*"|\([^)]*\)|[^,])+')
"""An item in a list of types."""


def read_type(shown: Shown, text: str) -> int:
    """Return the oid of a type that is written as in SQL.  Raises SqlSyntaxError, UndefinedObjectError, InsufficientPrivilegeError."""
    *schemas, name = parts = name_parts(text.removesuffix("[]"))
    shown.names.check_usage(parts, shown.access)
    entry = _ENTRIES.get(name) if schemas in ([], [PG_CATALOG]) else None
    if entry is not None and (oid := entry.array if text.endswith("[]") else entry.oid):
        return oid
    own = next(filter(None, [OWN_TYPE_OIDS.get((schema, name)) for schema in schemas[-1:] or (PG_CATALOG, *shown.names.path)]), None)
    if own is not None and not text.endswith("[]") and (schemas or shown.names.type((name,)) is None):
        return own
    try:
        return type_oid(type_from(parse_type(text), shown.names.type))
    except (UndefinedObjectError, FeatureNotSupportedError):
        raise UndefinedObjectError(f'type "{text}" does not exist') from None
    except SqlError as error:
        error.position = None  # it is one in another text
        raise


def read_arguments(shown: Shown, text: str, *, takes_none: bool = False) -> tuple[tuple[str, ...], tuple[int, ...]]:
    """Return the name and the oids of the types in a text such as `f(integer, text)`.  takes_none: NONE stands for 0.  Raises SqlErrors."""
    found = _SIGNATURE.fullmatch(text)
    if found is None:
        raise InvalidTextError(f"expected a {'right' if '(' in text else 'left'} parenthesis")
    types = [each.strip() for each in _TYPE.findall(found["types"].strip())]
    return checked_name_parts(found["name"]), tuple(
        [0 if takes_none and each.lower() == "none" else read_type(shown, each) for each in types]
    )
