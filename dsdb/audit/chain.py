"""The lines of an audit log, chained by hashes: whoever changes, adds or removes a line breaks the chain there.

    hash₁ {"previous":"000…","kind":"begin",…}        hashₙ = SHA-256(hashₙ₋₁ + JSON of line n)
    hash₂ {"at":"2026-12-21 20:15:00.123456","user":"ann","kind":"log-in",…}

Invariants:
- The first line of a file has the last hash of the file before it, so the chain goes on over several files.

The chain does not show that its last lines are missing.  To prove that, keep the last hash elsewhere.
"""

import hashlib
from collections.abc import Iterable
from typing import Any

import msgspec

FIRST_HASH = "0" * 64
"""Stands before the first line of a new log."""


class BrokenChainError(Exception):
    """A line does not follow from the one before it.  The message names it."""


class CheckedFile(msgspec.Struct, frozen=True):
    """Result of a check.  begin, end: the hashes before the first and of the last line."""

    lines: int
    begin: str
    end: str


def chained(previous: str, record: dict[str, Any]) -> tuple[str, bytes]:
    """Return the hash and the line of a record."""
    text = msgspec.json.encode(record)
    found = hashlib.sha256(previous.encode() + text).hexdigest()
    return found, b"%s %s\n" % (found.encode(), text)


def check_lines(lines: Iterable[bytes]) -> CheckedFile:
    """Check the lines of a file.  Raises BrokenChainError."""
    begin = previous = ""
    number = 0
    for number, line in enumerate(lines, start=1):
        given, _, text = line.rstrip(b"\n").partition(b" ")
        if number == 1:
            begin = previous = _previous(text)
        if not line.endswith(b"\n") or hashlib.sha256(previous.encode() + text).hexdigest().encode() != given:
            raise BrokenChainError(f"line {number} was changed, or lines before it were added or removed")
        previous = given.decode()
    if not number:
        raise BrokenChainError("the file is empty")
    return CheckedFile(number, begin, previous)


def _previous(text: bytes) -> str:
    try:
        return str(msgspec.json.decode(text)["previous"])
    except msgspec.DecodeError, KeyError, TypeError:
        raise BrokenChainError("line 1 is not the begin of an audit log") from None
