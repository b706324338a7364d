"""Finds the comment by which an application names its trace, as sqlcommenter writes it.

    SELECT * FROM t WHERE id = $1 /*route='%2Fcart',traceparent='00-5bd66ef5095369c7b0d1f8f4bd33716a-c532cb4098ac3dd2-01'*/

Such a comment differs in each run.  So the examples of statistics and the slow statements have the text without it.

Invariants:
- Only a real comment counts, and no text in a literal.  In a text that is too long for the caches, only one at either end counts.

Not here: keeping comments of any kind out of the caches' keys (`comments`).
"""

import re
from typing import NamedTuple
from urllib.parse import unquote

from dsdb.sql.text.fingerprint import SCANNED_CHARS_MAX
from dsdb.sql.text.scanner import comment_spans

TRACE_KEY = "traceparent"
"""A text without this word has no such comment."""
COMMENT_CHARS_MAX = 2_000

_HEADER = re.compile(r"\b(traceparent|tracestate)\s*=\s*'([^']*)'")
_FIRST_COMMENT = re.compile(r"\s*/\*.*?\*/", re.DOTALL)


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
        return _split_short(text)
    first, end = _FIRST_COMMENT.match(text[:COMMENT_CHARS_MAX]), text[-COMMENT_CHARS_MAX:].rstrip("; \t\r\n")
    last = end[end.rfind("/*") :] if end.endswith("*/") else ""
    return TracedText(text, last if TRACE_KEY in last or first is None else first[0])


def _split_short(text: str) -> TracedText:
    bare, comment = text, ""
    for start, end in reversed(comment_spans(text)):
        if text.find(TRACE_KEY, start, end) >= 0:
            before, comment, after = bare[:start], text[start:end], bare[end:]
            bare = before.ljust(end) + after if after.strip("; \t\r\n") else before.rstrip(" \t\r\n")
    return TracedText(bare, comment)
