"""Parses the operators of JSON, arrays and ranges, which sqlglot knows only in part, and at other precedences.

    a ->> 'x'                   ─▶  a #> '->>' #>> 'x'  ─▶  JSONExtractScalar(a, 'x')
    a OPERATOR(pg_catalog.->) b ─▶  a -> b
    a ? 'x'                     an operator, since a value comes before it and after it
    a = ?                       a parameter

sqlglot parses `#>` and `#>>` as plain operators with PostgreSQL's precedence.  So each operator becomes a pair of these, with its name
between them, and the parsed pair becomes the operator's node.

Invariants:
- The tree has a JSONBExtract or JSONBExtractScalar only for the operators `#>` and `#>>`.
"""

from itertools import pairwise

from sqlglot import exp
from sqlglot.dialects.dialect import Dialect
from sqlglot.tokenizer_core import Token, TokenType

from dsdb.sql.parse.word_reader import keyword, keywords

_NODES: dict[str, type[exp.Expr]] = {
    "->": exp.JSONExtract,
    "->>": exp.JSONExtractScalar,
    "#>": exp.JSONBExtract,
    "#>>": exp.JSONBExtractScalar,
    "@>": exp.ArrayContainsAll,
    "<@": exp.ArrayContainedBy,
    "&&": exp.ArrayOverlaps,
    "?|": exp.JSONBContainsAnyTopKeys,
    "?&": exp.JSONBContainsAllTopKeys,
    "#-": exp.JSONBDeleteAtPath,
    "@?": exp.JSONBPathExists,
}
"""The syntax node of each operator.  `?`, `@@` and those of IMAGE_OPERATORS are an `exp.Operator`, which prints as OPERATOR(?)."""
OPERATOR_NODES = {class_: name for name, class_ in _NODES.items()}
IMAGE_OPERATORS: dict[str, type[exp.Expr]] = {"*=": exp.EQ, "*<>": exp.NEQ, "*<": exp.LT, "*<=": exp.LTE, "*>": exp.GT, "*>=": exp.GTE}
"""The operators that compare rows by how they are stored, each with its comparison."""
DISTANCE_OPERATORS = frozenset({"<->", "<#>", "<=>", "<+>", "<~>", "<%>"})
_TRIGRAM_OPERATORS = ("<%", "%>", "<<%", "%>>", "<<->", "<->>", "<<<->", "<->>>")
_RANGE_OPERATORS = ("&<", "&>", "-|-")
_HSTORE_OPERATORS = ("#=", "#<#", "#<=#", "#>#", "#>=#")
UNINDEXED_OPERATORS = ("^@>", "^<@", "^~")
"""Those that the extension ltree has for testing its indexes."""
_WITH_MARK = ("?", "?|", "?&", "@?", "@", "?@>", "?<@", "?~", "?@")
"""Operators of which the tokenizer takes a part for a parameter."""
_SPLIT = {"<<=", ">>=", *_TRIGRAM_OPERATORS, *DISTANCE_OPERATORS, *_HSTORE_OPERATORS, *UNINDEXED_OPERATORS, "@@@"}
"""Operators that the tokenizer may read as several tokens."""
_SPLIT_BEGINNINGS = frozenset({name[:length] for name in _SPLIT for length in range(1, len(name))})
_NAMES = frozenset({*_NODES, *IMAGE_OPERATORS, *_SPLIT, *_RANGE_OPERATORS, *_WITH_MARK, "@@"})
_TYPES = Dialect.get_or_raise("postgres").parser_class.TYPE_TOKENS - {TokenType.NULL, TokenType.INTERVAL}
_NAMED = _TYPES | {TokenType.VAR, TokenType.IDENTIFIER, TokenType.STRING, TokenType.NUMBER}
_ENDS_VALUE = _NAMED | {TokenType.R_PAREN, TokenType.R_BRACKET}
_BEGINS_VALUE = _NAMED | {TokenType.L_PAREN, TokenType.PLACEHOLDER, TokenType.PARAMETER, TokenType.ARRAY, TokenType.CASE}
_BEGINS_VALUE |= {TokenType.ANY, TokenType.ALL, TokenType.NULL}


def mark_operators(tokens: list[Token]) -> list[Token]:
    """Tell operators such as `?` and `@` from parameters, and write OPERATOR(name) as the operator itself."""
    tokens = _with_whole_operators(tokens)
    kinds = {token.token_type for token in tokens}
    if kinds.isdisjoint((TokenType.OPERATOR, TokenType.PLACEHOLDER, TokenType.PARAMETER, TokenType.STAR)):
        return tokens
    kept: list[Token] = []
    index = 0
    while index < len(tokens):
        found = _operator_at(tokens, index, is_after_value=bool(kept) and kept[-1].token_type in _ENDS_VALUE)
        if found is None:
            kept.append(tokens[index])
            index += 1
        else:
            operator, index = found
            kept += operator
    return kept


def _with_whole_operators(tokens: list[Token]) -> list[Token]:
    """Join adjacent tokens that spell one operator, the longest if there are several."""
    begins = [index for index, token in enumerate(tokens) if token.text in _SPLIT_BEGINNINGS]
    for index in reversed(begins):
        for parts in (tokens[index : index + 3], tokens[index : index + 2]):
            if "".join(keywords(parts)) in _SPLIT and all(left.end + 1 == right.start for left, right in pairwise(parts)):
                joined = _joined(parts)
                joined.token_type = TokenType.LR_ARROW
                tokens = [*tokens[:index], joined, *tokens[index + len(parts) :]]
                break
    return tokens


def _operator_at(tokens: list[Token], index: int, *, is_after_value: bool) -> tuple[list[Token], int] | None:
    """Return the operator that begins at a token, and the index after it; None if none of these begins there."""
    first = tokens[index]
    if first.token_type is TokenType.OPERATOR and index + 1 < len(tokens) and tokens[index + 1].token_type is TokenType.L_PAREN:
        end = next((place for place in range(index, len(tokens)) if tokens[place].token_type is TokenType.R_PAREN), index)
        start = max([place for place in range(index, end) if keyword(tokens[place]) in ("(", ".")], default=end) + 1
        # Operators such as `!~` stay two tokens, which `precedence` joins.
        parts = tokens[start:end]
        return ([_joined(parts)] if "".join(keywords(parts)) in _NAMES else parts, end + 1) if parts else None
    if first.token_type is TokenType.STAR and "".join(keywords(pair := tokens[index : index + 2])) in IMAGE_OPERATORS:
        return ([_joined(pair)], index + 2) if first.end + 1 == pair[1].start else None
    if not is_after_value:
        return None
    # The tokenizer reads `?|`, `?&` and `@?` as two tokens each, because a parameter may stand before or after an operator.
    for length in (2, 1):
        parts = tokens[index : index + length]
        is_joined = all(left.end + 1 == right.start for left, right in pairwise(parts))
        is_known = "".join(keywords(parts)) in _WITH_MARK and is_joined
        if is_known and index + length < len(tokens) and tokens[index + length].token_type in _BEGINS_VALUE:
            return [_joined(parts)], index + length
    return None


def _joined(parts: list[Token]) -> Token:
    first, text = parts[0], "".join([part.text for part in parts])
    kind = TokenType.QMARK_PIPE if text in _WITH_MARK else first.token_type
    return Token(kind, text, first.line, first.col, first.start, parts[-1].end)


def name_operators(tokens: list[Token]) -> list[Token]:
    """Replace each operator by a pair that sqlglot parses as plain operators, with the name between them."""
    if not any(token.text in _NAMES and keyword(token) in _NAMES for token in tokens):
        return tokens
    named: list[Token] = []
    for token in tokens:
        if keyword(token) in _NAMES and named and named[-1].token_type is TokenType.WITH:
            # The operator of an EXCLUDE constraint, which the binder refuses.
            named.append(Token(TokenType.EQ, "=", token.line, token.col, token.start, token.end))
        elif keyword(token) in _NAMES:
            for kind, text in ((TokenType.HASH_ARROW, "#>"), (TokenType.STRING, token.text), (TokenType.DHASH_ARROW, "#>>")):
                named.append(Token(kind, text, token.line, token.col, token.start, token.end))
        else:
            named.append(token)
    return named


def join_operators(tree: exp.Expr) -> exp.Expr:
    """Replace the pairs in a parsed tree by the nodes of their operators."""
    for node in list(tree.find_all(exp.JSONBExtractScalar)):
        pair, right = node.this, node.args["expression"]
        name = pair.args["expression"].name
        made = exp.Operator(this=pair.this, operator=name, expression=right)
        if node is tree:
            tree = made
        else:
            node.replace(made)
    return tree
