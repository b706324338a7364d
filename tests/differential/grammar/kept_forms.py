"""The forms that PostgreSQL refuses and dsdb keeps, as the manual lists them, each with PostgreSQL's spelling.

A form excuses a statement only if PostgreSQL parses the statement once that form is replaced.
"""

import re
from collections.abc import Iterator

from dsdb.sql.text.keywords import COLUMN_NAMES, TOLERATED

_ROW = r"\((?:[^()]|" * 5 + r"\([^()]*\)" + r")*\)" * 5
"""Matches a row of VALUES, with up to five levels of parentheses in it."""
_FORMS = (
    (r"\bIN \( \)", "IN (NULL)"),
    (r"(?<!ARRAY )\[", "ARRAY ["),
    (r"\?", "$1"),
    (r"(\b(?:VALUES|SET|BY)\b.*?) ,(?=$| (?:;|WHERE|FROM|HAVING|ORDER|LIMIT|OFFSET|FOR|RETURNING|ON|UNION|INTERSECT|EXCEPT)\b)", r"\1"),
    (r"\bIN \[([^]]*)\]", r"IN (\1)"),
    (r"\bARRAY \(", "ROW ("),
    (r"\bANY (?!\()", ""),
    (r"\bANY ARRAY \( \[", "ANY ( ARRAY ["),  # three of the forms above together
    (r"(?<=[])]) (\[[^]]*\]|\. \S+)", ""),
    (r"(?<!IS )\bNOT NULL\b", "NOTNULL"),
    (r"\bAS '[^']*'", "AS a"),
    (r"(?<!AS )\b(YEAR|MONTH|DAY|HOUR|MINUTE|SECOND|FILTER|OVER|WITHIN|WITHOUT|PRECISION|VARYING|CHAR|CHARACTER)\b", r"AS \1"),
    (r"(FROM|,) ROW \(", r"\1 coalesce ("),
    (r"\bARRAY , \[", "AS a , ARRAY ["),
    (r"\bFILTER \(", "FILTER ( WHERE"),
    (r"\bJOIN\b", "CROSS JOIN"),
    (r"\b(FROM|JOIN) \( ((?:[^()]|\([^()]*\))*)\)", r"\1 \2"),
    (r"\bVALUES (?!\()", "SELECT "),
    (rf"(\bFROM|\bJOIN|\bUSING|,) (VALUES {_ROW}(?: , {_ROW})*)", r"\1 ( \2 )"),
    (r"\bCROSS JOIN\b", "JOIN"),
    (r"\)(?= (?:[,)]|WHERE|GROUP|ORDER|LIMIT|JOIN|ON|FOR)|$)", ") AS a"),
    (r"(\(|\)|\bAS|\bFOR|\bUNION|\bALL|\bINTERSECT|\bEXCEPT|\bINTO \S+(?: \. \S+)*) FROM\b", r"\1 SELECT * FROM"),
    (r"\bFETCH( FIRST| NEXT)?( \d+| \([^()]*\))?( ROWS?)?( ONLY| WITH TIES)?", "LIMIT 1"),
    (r"\bINSERT (?!INTO)", "INSERT INTO "),
    (r"\bVALUES ([^( ]+|\( \))", "VALUES ( 1 )"),
    (r"\( \) (VALUES|SELECT|OVERRIDING)\b", r"\1"),
    (r"(CREATE [\w ]*?TABLE [^;]*?) ((?:\( )?SELECT)\b", r"\1 AS \2"),
    (r"\bGENERATED AS IDENTITY\b", "GENERATED ALWAYS AS IDENTITY"),
    (r"(\bON (?:DELETE|UPDATE) (?:SET |NO )?\w+) (MATCH \w+)", r"\2 \1"),
    (r"((?:NOT )?DEFERRABLE|INITIALLY \w+|NOT VALID) (ON (?:DELETE|UPDATE) (?:SET |NO )?\w+)", r"\2 \1"),
    (r"^(CREATE (?:UNIQUE )?INDEX [^(]*)(\(.*?\))(?= WHERE| WITH| INCLUDE| NULLS|$)", r"\1( ( ROW \2 ) )"),
    (r"\) USING HASH\b", ")"),
    (r"^VACUUM ANALYZE VERBOSE\b", "VACUUM"),
    (r"^RESET SESSION\b", "RESET"),
    (r"^(REINDEX .*\b(?:DATABASE|SYSTEM)(?: CONCURRENTLY)?)$", r"\1 a"),  # as in PostgreSQL 16
    (r"(\bGENERATED ALWAYS AS \((?:[^()]|\([^()]*\))*\))(?! STORED)", r"\1 STORED"),  # virtual, as in PostgreSQL 18
)
"""Patterns over tokens with single blanks between them, and their replacements."""


def in_postgres_forms(text: str) -> Iterator[str]:
    """Yield the text with one of these forms replaced, for each that it has."""
    for pattern, replacement in _FORMS:
        for found in re.finditer(pattern, text, re.IGNORECASE):
            yield text[: found.start()] + found.expand(replacement) + text[found.end() :]


def with_quoted_names(text: str) -> Iterator[str]:
    """Yield the text with one keyword in quotes, for each that dsdb may take as a name.  This excuses it only if PostgreSQL runs it."""
    for found in re.finditer(r"\w+", text):
        if found[0].upper() in TOLERATED | COLUMN_NAMES:
            yield f'{text[: found.start()]}"{found[0].lower()}"{text[found.end() :]}'
