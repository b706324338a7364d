"""Limits on the length and complexity of a statement, checked before it is parsed.

The parser, the binder and the engine recurse with the depth of an expression: ten thousand nested sub-queries would overflow the C stack
and end the process.  One pass over the tokens bounds the depth before any of them runs.

Invariants:
- The tree of an accepted token list is at most about CHAIN_MAX + NESTING_MAX nodes deep.  Chains of AND and OR can be longer, because
  the binder balances them.

Not here: the values of most limits (`dsdb.sql.resources.limits`), and limits on the rows and bytes of results (`execute`).
"""

from collections.abc import Sequence

from sqlglot.tokenizer_core import Token, TokenType

from dsdb.sql.errors import CharacterError, ProgramLimitError, StatementTooComplexError
from dsdb.sql.resources.limits import CHAIN_MAX, CONNECTOR_MAX, NESTING_MAX, SET_OPERATION_MAX, TEXT_BYTES_MAX, TOKENS_MAX
from dsdb.sql.resources.memory_budget import TOKEN_BYTES, UNCOUNTED_TOKENS, Holding
from dsdb.sql.text.keywords import word_set

NUMBER_CHARS_MAX = 1_000
"""Longest number, in characters.  NUMERIC holds no more digits, and Python takes minutes to convert millions of them."""
EXPONENT_MAX = 1_000
"""Largest exponent of a number, positive or negative, for the same reason."""

_OPENERS, _CLOSERS = word_set("( [ { CASE"), word_set(") ] } END")
_CONNECTORS = word_set("AND OR")
_SET_OPERATIONS = word_set("UNION INTERSECT EXCEPT")
_CLAUSES = word_set(", SELECT FROM WHERE BY HAVING LIMIT OFFSET WHEN THEN ELSE AND OR")
_OPERATORS = word_set(":: . NOT IS LIKE ILIKE COLLATE ISNULL NOTNULL IN BETWEEN")


def check_text(sql: str) -> None:
    """Check the length of a text in bytes, and that it has no NUL, which no name or text can hold.

    Raises: ProgramLimitError, CharacterError.
    """
    if "\0" in sql:
        raise CharacterError('invalid byte sequence for encoding "UTF8": 0x00', position=sql.index("\0") + 1)
    if len(sql) > TEXT_BYTES_MAX or (len(sql) * 4 > TEXT_BYTES_MAX and len(sql.encode("utf-8", "surrogatepass")) > TEXT_BYTES_MAX):
        raise ProgramLimitError(f"statement text is longer than {TEXT_BYTES_MAX} bytes", hint="send the rows in several statements")


def check_token_count(count: int) -> None:
    """Check that a statement with so many tokens is allowed, and that the session has the memory for it.

    Raises: ProgramLimitError, OutOfMemoryError.
    """
    if count > TOKENS_MAX:
        raise ProgramLimitError(f"statement has more than {TOKENS_MAX} tokens", hint="send it in several statements")
    if count > UNCOUNTED_TOKENS:
        holding = Holding()
        holding.cover_or_fail((count - UNCOUNTED_TOKENS) * TOKEN_BYTES, "the long statement needs")
        holding.close()


def check_depth(tokens: Sequence[Token], words: Sequence[str]) -> None:
    """Check that the tree of a token list will not be too deep to walk.  words: the keyword of each token.

    Raises: StatementTooComplexError (with the position of the first token over the limit).
    """
    if len(tokens) <= NESTING_MAX:
        return
    # One frame per open parenthesis: [operators in the current item, ANDs and ORs in the current condition, set operations in the frame].
    frames: list[list[int]] = [[0, 0, 0]]
    path_weight = 0
    for token, word in zip(tokens, words):
        frame = frames[-1]
        if word in _OPENERS:
            frames.append([0, 0, 0])
            if len(frames) > NESTING_MAX + 1:
                raise _too_complex(f"nested deeper than {NESTING_MAX} levels", token)
        elif word in _CLOSERS:
            if len(frames) > 1:
                path_weight -= frames.pop()[0]
        elif word == ";":
            frames, path_weight = [[0, 0, 0]], 0
        elif word in _OPERATORS or token.token_type is TokenType.OPERATOR:
            frame[0] += 1
            path_weight += 1
            if path_weight > CHAIN_MAX:
                raise _too_complex(f"an expression of more than {CHAIN_MAX} operators", token)
        elif word in _CLAUSES:
            path_weight -= frame[0]
            frame[0] = 0
            frame[1] = frame[1] + 1 if word in _CONNECTORS else 0
            if frame[1] > CONNECTOR_MAX:
                raise _too_complex(f"more than {CONNECTOR_MAX} conditions joined by AND and OR", token)
        elif word in _SET_OPERATIONS:
            frame[2] += 1
            if frame[2] > SET_OPERATION_MAX:
                raise _too_complex(f"more than {SET_OPERATION_MAX} set operations", token)


def _too_complex(what: str, token: Token) -> StatementTooComplexError:
    return StatementTooComplexError(f"statement is too complex: {what}", position=token.start + 1)
