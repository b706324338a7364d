"""Decodes the lines of a script: by the given encoding, else by its byte-order mark, else as UTF-8."""

import codecs
import io
from collections.abc import Iterator
from typing import IO

from dsdb.errors import DataError
from dsdb.files.encodings import UTF8, encoding_of

_WIDE_MARKS = (codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE)
_HINT = "Give its encoding: --encoding windows-1252 is what Windows uses in western Europe and America."


class ScriptLines:
    """The lines of a script file, which know how many of them were read."""

    def __init__(self, name: str, lines: Iterator[str]) -> None:
        self._name = name
        self._lines = lines
        self._number = 0
        self._begun = 1

    def __iter__(self) -> Iterator[str]:
        return self

    def __next__(self) -> str:
        line = next(self._lines)
        self._number += 1
        return line

    def begin_statement(self) -> None:
        """Remember that a statement begins on the last line."""
        self._begun = self._number

    def place(self, sql: str, position: int | None) -> str:
        """Return the file, and the line of a position in the current statement, or the statement's first line."""
        return f"{self._name}:{self._begun + sql[: position - 1 if position else 0].count(chr(10))}"


def script_lines(file: IO[bytes], encoding: str | None = None) -> Iterator[str]:
    """Yield the lines of a script.  Raises DataError if it is not text, ProgrammingError for an unknown encoding."""
    name = getattr(file, "name", None)
    is_named = isinstance(name, str) and name not in ("-", "<stdin>")
    lines = _decoded_lines(file, str(name) if is_named else "standard input", encoding)
    return ScriptLines(str(name), lines) if is_named else lines


def _decoded_lines(file: IO[bytes], name: str, encoding: str | None) -> Iterator[str]:
    known = UTF8 if encoding is None else encoding_of(encoding)
    lines: Iterator[bytes] = iter(file)
    first = next(lines, b"")
    if first.startswith(_WIDE_MARKS) or known.startswith(("utf-16", "utf-32")):
        # A line end has several bytes there.
        try:
            text = (first + b"".join(lines)).decode("utf-16" if first.startswith(_WIDE_MARKS) else known)
        except UnicodeError as error:
            raise DataError(f"{name}: {error}", sqlstate="22021", hint=_HINT) from None
        yield from io.StringIO(text, newline=None)
        return
    line, number = first.removeprefix(codecs.BOM_UTF8), 1
    while line:
        try:
            text = line.decode(known)
        except UnicodeDecodeError as error:
            place = len(line[: error.start].decode(known, "replace")) + 1
            shown = line[max(0, error.start - 20) : error.end + 20].strip().decode(known, "backslashreplace")
            raise DataError(f"{name}, line {number}, character {place}: no {known}: {shown}", sqlstate="22021", hint=_HINT) from None
        yield text.removesuffix("\r\n") + "\n" if text.endswith("\r\n") else text
        line, number = next(lines, b""), number + 1
