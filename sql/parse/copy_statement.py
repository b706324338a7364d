"""Parses COPY t [(columns)] FROM STDIN, the only form of COPY that a node runs.

The client sends the rows with the statement, as Arrow.  Clients, not nodes, read and write files (`dsdb.driver.copying`).
"""

import msgspec

from dsdb.sql.errors import FeatureNotSupportedError
from dsdb.sql.parse.word_reader import TableName, Words

CLIENT_HINT = "Use dsdb sql, dsdb import, dsdb export or cursor.copy, which read and write files on the client."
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


def parse_copy(words: Words) -> CopyStatement:
    """Parse the words after COPY.  Raises SqlSyntaxError, FeatureNotSupportedError (for files, TO and other formats)."""
    if words.peek() == "(":
        raise FeatureNotSupportedError("only clients run COPY (query) TO ...", hint=CLIENT_HINT)
    table = words.name()
    columns = []
    if words.take("("):
        columns.append(words.word())
        while words.take(","):
            columns.append(words.word())
        words.expect(")")
    if words.take("TO"):
        raise FeatureNotSupportedError("only clients run COPY ... TO ...", hint=CLIENT_HINT)
    words.expect("FROM")
    if not words.take("STDIN"):
        raise FeatureNotSupportedError("a node cannot read files for COPY", hint=CLIENT_HINT)
    words.take("WITH")
    if words.take("(", "FORMAT") and (words.word() != "arrow" or not words.take(")")):
        raise FeatureNotSupportedError("a node accepts the rows of COPY ... FROM STDIN only as Arrow", hint=CLIENT_HINT)
    part_of, after = None, 0
    is_upsert = words.take("(", "UPSERT", ")")
    if not is_upsert and words.take("(", "IMPORT"):
        part_of = words.integer()
        words.expect(",", "AFTER")
        after = words.integer()
        words.expect(")")
    words.end()
    return CopyStatement(table=table, columns=tuple(columns), part_of=part_of, after=after, is_upsert=is_upsert)
