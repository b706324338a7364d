"""Parses COPY and IMPORT as a node runs them.  The client sends the rows, as Arrow: nodes read no files (`dsdb.driver.copying`).

    COPY t [(columns)] FROM STDIN [(UPSERT) | WHERE …]
    COPY t [(columns)] FROM STDIN VALUES [SKIP at most VERBOSITY] [DEFAULT] [WHERE …]      PostgreSQL's ON_ERROR and DEFAULT, for texts

An import is a load that a client can resume: it sends the rows in parts, and they become visible together at the end.

    IMPORT INTO t BEGIN 'source'         starts an import, or finds an earlier one of this source; returns job id, rows received, state
    COPY t (a, b) FROM STDIN (IMPORT 17, AFTER 120000)      sends one part, which is committed
    IMPORT INTO t FINISH 17              makes all rows visible in the table
    IMPORT INTO t FORGET 17              deletes the record, once the client has seen the import finish

The client runs `IMPORT INTO t FROM 'files'` itself, with these statements (`dsdb.driver.resumable_import`).
"""

from enum import Enum

import msgspec

from dsdb.large_imports import deferrable_imports
from dsdb.sql.errors import FeatureNotSupportedError
from dsdb.sql.parse.cursor import TableName
from dsdb.sql.parse.dialect.grammar import Parser
from dsdb.sql.parse.transfer.copy_format import VERBOSITIES, ValueOptions
from dsdb.sqlglot_copy import exp

with deferrable_imports():
    from dsdb.sql.parse.transfer.copy_command import take_head

_CLIENT_HINT = "Use dsdb sql, dsdb import, dsdb export or cursor.copy, which read and write files on the client."
"""Hint of the errors for statements that name files."""


class CopyStatement(msgspec.Struct, frozen=True, kw_only=True):
    """COPY t FROM STDIN.

    columns: the columns sent, in order; () for all.  part_of: job id of the IMPORT that these rows belong to, or None.
    after: number of rows of that import sent before these.  is_upsert: a row replaces the values of the one with its primary key.
    """

    table: TableName
    columns: tuple[str, ...] = ()
    part_of: int | None = None
    after: int = 0
    is_upsert: bool = False
    values: ValueOptions | None = None
    where: exp.Expr | None = None


class ImportVerb(Enum):
    """The step of an import."""

    FIND = "find"
    FINISH = "finish"
    FORGET = "forget"


class ImportStatement(msgspec.Struct, frozen=True, kw_only=True):
    """One step of an import.  source: the client's name for the rows, with FIND.  job_id: with FINISH and FORGET."""

    table: TableName
    verb: ImportVerb
    source: str = ""
    job_id: int = 0


def parse_copy(parser: Parser) -> CopyStatement:
    """Parse the words after COPY.  Raises SqlSyntaxError, FeatureNotSupportedError (for files, TO and other formats)."""
    head = take_head(parser)
    table, columns = head.name, head.columns
    if not head.is_from:
        raise FeatureNotSupportedError(f"only clients run COPY {'...' if table else '(query)'} TO ...", hint=_CLIENT_HINT)
    if not parser.take("STDIN"):
        raise FeatureNotSupportedError("a node cannot read files for COPY", hint=_CLIENT_HINT)
    if parser.take("VALUES"):
        skips_rows = parser.take("SKIP")
        most, verbosity = (parser.integer(), parser.expect_one(*VERBOSITIES).lower()) if skips_rows else (0, "default")
        values = ValueOptions(skips_rows=skips_rows, rejects_max=most, verbosity=verbosity, has_defaults=parser.take("DEFAULT"))
        return CopyStatement(table=table, columns=columns, values=values, where=parser.scalar() if parser.take("WHERE") else None)
    if parser.take("WHERE"):
        return CopyStatement(table=table, columns=columns, where=parser.scalar())
    parser.take("WITH")
    if parser.take("(", "FORMAT") and (parser.word() != "arrow" or not parser.take(")")):
        raise FeatureNotSupportedError("a node accepts the rows of COPY ... FROM STDIN only as Arrow", hint=_CLIENT_HINT)
    part_of, after = None, 0
    is_upsert = parser.take("(", "UPSERT", ")")
    if not is_upsert and parser.take("(", "IMPORT"):
        part_of = parser.integer()
        parser.expect(",", "AFTER")
        after = parser.integer()
        parser.expect(")")
    return CopyStatement(table=table, columns=columns, part_of=part_of, after=after, is_upsert=is_upsert)


def parse_import(parser: Parser) -> ImportStatement:
    """Parse IMPORT INTO.  Raises FeatureNotSupportedError for files."""
    table = parser.name()
    if parser.peek() in ("FROM", "("):
        raise FeatureNotSupportedError("a node cannot read files for IMPORT", hint=_CLIENT_HINT)
    if parser.take("BEGIN"):
        return ImportStatement(table=table, verb=ImportVerb.FIND, source=parser.string())
    return ImportStatement(table=table, verb=ImportVerb[parser.expect_one("FINISH", "FORGET")], job_id=parser.integer())
