"""Finds the columns with lexemes that a newer PostgreSQL has stemmed.  dsdb has the stemmers of PostgreSQL 15 to 17.

    to_tsvector('english', 'added')      PostgreSQL 18: 'add'      dsdb: 'ad'

A search in dsdb would miss a row whose lexemes were copied.  Each server computes generated columns and indexes by itself, so searches find
those, but their values differ.
"""

from collections.abc import Sequence
from typing import NamedTuple

from dsdb.cli.migrate.relations import TABLE, Relation
from dsdb.cli.migrate.servers import Server
from dsdb.sql.text.names import quoted_name

NEWER_STEMMERS_SINCE = 18
_COLUMNS = """
    WITH lexemes AS (SELECT oid, typarray FROM pg_type WHERE typoutput IN ('tsvectorout'::regproc, 'tsqueryout'::regproc))
    SELECT attrelid, attname, attgenerated <> '' FROM pg_attribute
    WHERE atttypid IN (SELECT oid FROM lexemes UNION SELECT typarray FROM lexemes) AND NOT attisdropped ORDER BY attrelid, attnum"""


class StemmedColumn(NamedTuple):
    """A column of `tsvector` or `tsquery`, also as a domain or an array.  Both names are quoted."""

    table: str
    name: str
    is_generated: bool


def stemmed_columns(source: Server, relations: Sequence[Relation]) -> list[StemmedColumn]:
    """Return the columns in which PostgreSQL may have other stems than dsdb."""
    if source.version < NEWER_STEMMERS_SINCE:
        return []
    tables = {one.oid: one.name for one in relations if one.kind == TABLE}
    found = source.rows(_COLUMNS)
    return [StemmedColumn(tables[oid], quoted_name(name), is_generated) for oid, name, is_generated in found if oid in tables]
