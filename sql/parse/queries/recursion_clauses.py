"""Reads the SEARCH and CYCLE clauses of a query in WITH RECURSIVE, of which sqlglot knows only some forms.

    q AS (…) CYCLE a, b SET m TO 1 DEFAULT 0 USING p    ─▶  q AS (…), <cycle>(a, b, m, p) AS (SELECT 1, 0), for sqlglot

Afterwards each such query of WITH becomes the argument "search" or "cycle" of the one before it.
"""

from sqlglot import exp
from sqlglot.tokenizer_core import Token, TokenType

from dsdb.sql.parse.word_reader import Words

DEPTH, BREADTH, CYCLE = "DEPTH", "BREADTH", "CYCLE"
_MARK = "\0"
"""Begins the names of these queries.  No name of a user has it."""


def with_recursion_clauses(tokens: list[Token]) -> list[Token]:
    """Write the clauses as queries of WITH.  Return the same list if there are none.  Raises SqlSyntaxError."""
    if not any(token.token_type is TokenType.WITH for token in tokens):
        return tokens
    words, kept = Words(tokens), tokens[:1]
    while words.peek():
        clause = _read_clause(words) if kept[-1].token_type is TokenType.R_PAREN else []
        kept += clause or [tokens[words.index]]
        words.index += not clause
    return tokens if kept == tokens else kept


def _read_clause(words: Words) -> list[Token]:
    near, constants = words.tokens[words.index], list[Token]()
    is_search = words.peek() == "SEARCH" and words.after(1) in (DEPTH, BREADTH) and words.after(2) == "FIRST"
    if not is_search and not (words.peek() == CYCLE and words.after(2) in ("SET", ",") and _has_set(words)):
        return []

    def made(kind: TokenType, text: str) -> Token:
        return Token(kind, text, near.line, near.col, near.start, near.start)

    def name() -> list[Token]:
        return [made(TokenType.IDENTIFIER, words.word()), comma]

    kind, comma = words.after(1) if is_search else CYCLE, made(TokenType.COMMA, ",")
    words.expect(*(("SEARCH", kind, "FIRST", "BY") if is_search else (CYCLE,)))
    names = name()
    while words.take(","):
        names += name()
    words.expect("SET")
    names += name()
    if not is_search:
        if words.take("TO"):
            constants = [*_until(words, "DEFAULT"), comma, *_until(words, "USING")]
        else:
            words.expect("USING")
        names += name()
    opening, closing = made(TokenType.L_PAREN, "("), made(TokenType.R_PAREN, ")")
    query = [made(TokenType.SELECT, "SELECT"), *(constants or [made(TokenType.TRUE, "TRUE"), comma, made(TokenType.FALSE, "FALSE")])]
    head = [comma, made(TokenType.IDENTIFIER, _MARK + kind), opening, *names[:-1], closing]
    return [*head, made(TokenType.ALIAS, "AS"), opening, *query, closing]


def _has_set(words: Words) -> bool:
    """Tell whether a list of names and SET follow the next word.  Otherwise that is a name itself, as in `count(*) cycle, a, b`."""
    count = 2
    while words.after(count) == ",":
        count += 2
    return words.after(count) == "SET"


def _until(words: Words, end: str) -> list[Token]:
    begin = words.index
    while words.peek() not in (end, "", ","):
        words.index += 1
    words.expect(end)
    return words.tokens[begin : words.index - 1]


def attach_recursion_clauses(tree: exp.Expr) -> None:
    """Move the clauses of `with_recursion_clauses` to their queries, in place."""
    for cte in [cte for cte in tree.find_all(exp.CTE) if cte.alias.startswith(_MARK)]:
        assert cte.parent is not None and cte.index, "a clause follows its query"  # noqa: PT018
        kind, names, owner = cte.alias.removeprefix(_MARK), list(cte.args["alias"].columns), cte.parent.expressions[cte.index - 1]
        to, default = cte.pop().this.expressions
        more = {"using": names.pop(), "to": to, "default": default} if kind == CYCLE else {}
        clause = exp.RecursiveWithSearch(kind=kind, expression=names.pop(), this=exp.Tuple(expressions=names), **more)
        owner.set("cycle" if kind == CYCLE else "search", clause)
