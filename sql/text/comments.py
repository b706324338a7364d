"""Takes the comments out of a text, so that the caches of texts and plans, and the statistics, do not depend on them.

    /* job=a17 */ SELECT a /* app */ FROM t -- cart       ─▶       SELECT a FROM t

A comment may name the application's trace, as sqlcommenter writes it.  Spans continue that trace, and slow statements lack the comment:

    SELECT * FROM t WHERE id = $1 /*route='%2Fcart',traceparent='00-5bd66ef5095369c7b0d1f8f4bd33716a-c532cb4098ac3dd2-01'*/

Invariants:
- The bare text has the tokens of the client's text.  A comment that is not closed stays, for the parser to refuse.
- A text that may define something only loses the comments at its ends, because the catalogue or the session stores parts of it.
- In a text that is too long to scan, only a comment at either end names a trace.
"""

import re
from bisect import bisect_right
from functools import lru_cache
from operator import itemgetter
from typing import NamedTuple
from urllib.parse import unquote

import msgspec

from dsdb.sql.text.fingerprint import SCANNED_CHARS_MAX
from dsdb.sql.text.scanner import comment_spans

TRACE_KEY = "traceparent"
"""A text without this word has no such comment."""
COMMENT_CHARS_MAX = 2_000

_HEADER = re.compile(r"\b(traceparent|tracestate)\s*=\s*'([^']*)'")
_FIRST_COMMENT = re.compile(r"\s*/\*.*?\*/", re.DOTALL)
_BLANKS = " \t\r\n"
_DEFINES = re.compile(r"\s*+(?:create|alter|prepare|declare|do)\b", re.IGNORECASE)
_DEFINES_LATER = re.compile(";" + _DEFINES.pattern, re.IGNORECASE)


class Commented(msgspec.Struct, frozen=True, gc=False):
    """A client's text, and the same without its comments.

    shifts: for each gap, the offset in `bare` of what follows it, and how much later that stands in `source`.
    """

    source: str
    bare: str
    shifts: tuple[tuple[int, int], ...]

    def source_offset(self, offset: int) -> int:
        """Return the offset in the client's text for one in the bare text."""
        gaps = bisect_right(self.shifts, offset, key=itemgetter(0))
        return offset + self.shifts[gaps - 1][1] if gaps else offset

    def source_position(self, position: int | None) -> int | None:
        """Do the same for the position of an error, which counts from 1."""
        return position and self.source_offset(position - 1) + 1

    def written(self, start: int, end: int) -> str:
        """Return a span of the bare text as the client has written it."""
        return self.source[self.source_offset(start) : self.source_offset(end - 1) + 1]


def split_comments(text: str) -> Commented:
    """Separate a text from its comments."""
    return _split_short(text) if len(text) <= SCANNED_CHARS_MAX else _split(text)


def _split(text: str) -> Commented:
    kept = _kept_spans(text)
    found = _joined(text, kept)
    if len(kept) > 1 and (_DEFINES.match(found.bare) or _DEFINES_LATER.search(found.bare)):
        return _joined(text, [(kept[0][0], kept[-1][1])])
    return found


_split_short = lru_cache(128)(_split)
"""The statistics ask for the text that the planner has just split."""


def _kept_spans(text: str) -> list[tuple[int, int]]:
    """Return the spans between the comments, without their outer blanks."""
    kept: list[tuple[int, int]] = []
    at = 0
    for comment_start, comment_end in (*comment_spans(text), (len(text), len(text))):
        piece = text[at:comment_start]
        if words := piece.strip(_BLANKS):
            start = at + piece.index(words[0])
            end = start + len(words)
            # Whether a string continues on a later line depends on what stands between its parts.
            if kept and words[0] == "'" == text[kept[-1][1] - 1]:
                start = kept.pop()[0]
            if not kept or comment_start < len(text) or words != ";":
                kept.append((start, end))
        at = comment_end
    return kept


def _joined(text: str, spans: list[tuple[int, int]]) -> Commented:
    if len(spans) == 1:
        [(start, end)] = spans
        return Commented(text, text[start:end], ((0, start),))
    shifts, length = [], 0
    for start, end in spans:
        shifts.append((length, start - length))
        length += end - start + 1
    return Commented(text, " ".join([text[start:end] for start, end in spans]), tuple(shifts))


# ---- Traces ----


class TracedText(NamedTuple):
    """A text without the comments about its trace, and the first of these."""

    text: str
    comment: str

    def headers(self) -> dict[str, str]:
        """Return `traceparent` and `tracestate`, as far as the comment has them."""
        return {name: unquote(value) for name, value in _HEADER.findall(self.comment)}


def split_trace(text: str) -> TracedText:
    """Separate a text from the comments about its trace."""
    if len(text) <= SCANNED_CHARS_MAX:
        return _without_traces(text)
    first, end = _FIRST_COMMENT.match(text[:COMMENT_CHARS_MAX]), text[-COMMENT_CHARS_MAX:].rstrip("; \t\r\n")
    last = end[end.rfind("/*") :] if end.endswith("*/") else ""
    return TracedText(text, last if TRACE_KEY in last or first is None else first[0])


def _without_traces(text: str) -> TracedText:
    bare, comment = text, ""
    for start, end in reversed(comment_spans(text)):
        if text.find(TRACE_KEY, start, end) >= 0:
            before, comment, after = bare[:start], text[start:end], bare[end:]
            bare = before.ljust(end) + after if after.strip("; \t\r\n") else before.rstrip(" \t\r\n")
    return TracedText(bare, comment)
