"""Parses a long text one statement at a time, as if the client had sent each alone.

So the limits count for each statement, and the statements of a dump that differ only in their literals share a tree and a plan.

Invariants:
- All statements are parsed before the first runs, as in PostgreSQL.  Their memory counts for the session until it drops them.
"""

from collections.abc import Awaitable, Callable, Iterator, Sequence
from itertools import islice

import msgspec

from dsdb.scheduler import turn
from dsdb.sql.errors import SqlError
from dsdb.sql.parse.parser import DialectStatement, ParsedStatement
from dsdb.sql.parse.tokenizer import UNCOUNTED_TOKENS, check_text
from dsdb.sql.resources.memory_budget import TOKEN_BYTES, Holding
from dsdb.sql.resources.worker_thread import SYNCHRONOUS_CHARS_MAX, run_in_thread
from dsdb.sql.text.dialects import follows_dialect, with_numbered_parameters
from dsdb.sql.text.scanner import statement_spans

STATEMENT_BYTES = 600
"""Memory of a statement that shares its tree."""
TREE_TOKEN_BYTES = 400
"""Memory of a parsed tree for each token."""
SPLIT_STATEMENTS_MAX = 1_000
"""Statements that a worker thread finds at a time."""
STATEMENTS_BETWEEN_PAUSES = 50
"""Statements that need no parser take some microseconds each."""


class _Script(list[ParsedStatement]):
    """Statements with their memory."""

    def __init__(self) -> None:
        self._holding = Holding()
        self._tree_bytes = 0
        self._tokens_max = 0
        """Of the longest statement.  Only one at a time has a plan."""

    def add(self, statement: ParsedStatement, offset: int, *, is_shared: bool) -> None:
        """Append a statement.  Raises OutOfMemoryError."""
        self.append(msgspec.structs.replace(statement, offset=offset))
        self._tree_bytes += STATEMENT_BYTES + (0 if is_shared else TREE_TOKEN_BYTES * statement.tokens)
        self._tokens_max = max(self._tokens_max, statement.tokens)
        size = self._tree_bytes + (TOKEN_BYTES - TREE_TOKEN_BYTES) * self._tokens_max - TOKEN_BYTES * UNCOUNTED_TOKENS
        self._holding.cover_or_fail(size, "the statements of the text need")


async def parse_script(
    text: str, cached: Callable[[str], Sequence[ParsedStatement] | None], parse: Callable[[str], Awaitable[Sequence[ParsedStatement]]]
) -> Sequence[ParsedStatement]:
    """Return the statements of a text.  cached, parse: give those of a part of it.  Raises as `parse_statements` does."""
    script, spans = _Script(), statement_spans(text)
    is_single = text.find(";", 0, len(text) - 2) < 0
    found = [(0, len(text))] if is_single else await run_in_thread(_next_spans, spans)
    while found:
        for start, end in found:
            known = cached(part := text[start:end])
            try:
                statements = known or await parse(part)
            except SqlError as error:
                error.position = error.position and error.position + start
                raise
            for statement in statements:
                script.add(statement, start, is_shared=bool(known))
            if not known or len(script) % STATEMENTS_BETWEEN_PAUSES == 0:
                await turn()
        found = await run_in_thread(_next_spans, spans) if len(found) == SPLIT_STATEMENTS_MAX else []
    return script


async def parse_in_dialect(text: str, parse: Callable[[str], Awaitable[Sequence[ParsedStatement]]]) -> Sequence[ParsedStatement]:
    """Return the statements of a text, but leave those unparsed to which the setting `dialect` applies."""

    async def parse_part(part: str) -> Sequence[ParsedStatement]:
        found = by_dialect(part) if len(part) <= SYNCHRONOUS_CHARS_MAX else await run_in_thread(by_dialect, part)
        return await parse(part) if found is None else [found]

    return await parse_script(text, lambda _: None, parse_part)


def by_dialect(text: str) -> ParsedStatement | None:
    """Return the only statement of a text as a `DialectStatement`; None if the setting does not apply to it.  Raises SqlErrors."""
    check_text(text)
    spans = list(islice(statement_spans(text), 2))
    if len(spans) != 1 or not follows_dialect(own := text[slice(*spans[0])]):
        return None
    parameters = 0 if own[:7].lower() == "prepare" else with_numbered_parameters(own)[1]
    return ParsedStatement(text=own, tree=DialectStatement(), parameters=parameters)


def _next_spans(spans: Iterator[tuple[int, int]]) -> list[tuple[int, int]]:
    return list(islice(spans, SPLIT_STATEMENTS_MAX))
