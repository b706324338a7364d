"""Cuts lines into statements, and describes an error with the place in its statement."""

import re
from typing import NamedTuple

from dsdb.driver.statement_text import error_line
from dsdb.errors import Error
from dsdb.sql.text.scanner import after_comments, first_part, is_in_body

_END = re.compile(r"[;\\]")
"""Ends a statement, or begins a backslash command."""


class QuitShell(Exception):
    """The user wants to end."""


class BackslashCommand(NamedTuple):
    """A command of the shell: its text up to the end of the line, and the incomplete statement before it."""

    text: str
    statement: str


def is_farewell(line: str) -> bool:
    """Return whether a line is `exit` or `quit`, which end the shell as in psql."""
    return line.strip().rstrip(";").rstrip().lower() in ("exit", "quit")


class StatementSplitter:
    """Cuts lines into statements at `;`, and finds backslash commands, but not inside quotes, comments and the bodies of routines.

    Takes whole lines, keeps the incomplete statement at their end, and reads each line once.
    """

    def __init__(self) -> None:
        self._pieces: list[str] = []
        # `Part.reopening` of the literal, name or comment that is open at the end of the text.
        self._inside = ""

    def feed(self, lines: str) -> list[str | BackslashCommand]:
        """Take whole lines; return the statements that they complete, without their `;`, and backslash commands."""
        found: list[str | BackslashCommand] = []
        text, start, self._inside = self._inside + lines, len(self._inside), ""
        at = 0
        part = first_part(text, at)
        while (sign := _END.search(text, at, len(text) if part is None else part.start)) is not None or part is not None:
            if sign is not None and sign[0] == ";" and is_in_body("".join([*self._pieces, text[start : sign.start()]])):
                at = sign.end()
            elif sign is not None:
                self._pieces.append(text[start : sign.start()])
                at = start = sign.end() if sign[0] == ";" else text.find("\n", sign.end()) + 1 or len(text)
                statement = self.take_rest()
                found.append(statement if sign[0] == ";" else BackslashCommand(text[sign.start() : at].strip(), statement))
            elif part is not None:
                at, self._inside = part.end, part.reopening
            if part is not None and part.start < at:
                part = first_part(text, at)
        if self._pieces or text[start:].strip():
            self._pieces.append(text[start:])
        return [each for each in found if each]

    @property
    def is_within_quotes(self) -> bool:
        """Whether the text ends inside a literal or a quoted name."""
        return bool(self._inside) and not self._inside.startswith("/*")

    @property
    def is_blank(self) -> bool:
        """Whether the incomplete statement is only space and comments."""
        return not self._inside and after_comments(text := "".join(self._pieces)) == len(text)

    @property
    def is_empty(self) -> bool:
        """Whether the next line begins a statement."""
        return not self._pieces

    def put_back(self, statement: str) -> None:
        """Continue an incomplete statement that a backslash command did not use."""
        self._pieces = [statement + "\n"] if statement else []

    def take_rest(self) -> str:
        """Return the incomplete statement, and forget it."""
        rest = "" if self.is_blank else "".join(self._pieces).strip()
        self._pieces, self._inside = [], ""
        return rest


def describe_error(error: Error, sql: str) -> str:
    """Describe an error: message, the line with a caret unless the statement has a password, detail, hint."""
    lines = [f"ERROR {error.sqlstate}: {error.message}" if error.sqlstate else f"ERROR: {error.message}"]
    if line := error_line(sql, error.position):
        lines.append(line)
    if error.detail:
        lines.append(f"DETAIL: {error.detail}")
    if error.hint:
        lines.append(f"HINT: {error.hint}")
    return "\n".join(lines)
