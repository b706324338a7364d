"""Reads parts of statements that sqlglot does not know, many of which dumps of PostgreSQL have.

SELECT pg_catalog.setval('s', 5)                                  the same as setval
CREATE UNIQUE INDEX i ON t (a) NULLS NOT DISTINCT                 a storage parameter, for sqlglot
CREATE INDEX i ON t (a) USING HASH                                the same as ON t USING HASH (a)
SELECT '101'::bit varying(3)                                       varbit(3)
SELECT '{1}'::oid[]
SELECT * FROM (VALUES (1) UNION VALUES (2)) t                     the same as ((VALUES (1)) UNION VALUES (2))
"""

from sqlglot import exp
from sqlglot.dialects.dialect import Dialect
from sqlglot.tokenizer_core import Token, TokenType

from dsdb.sql.parse.word_reader import TYPE_MARK, keyword, keywords, word_set

NULLS_DISTINCT = "nulls_distinct"
"""Name of the storage parameter for NULLS [NOT] DISTINCT."""
IS_BUILT_IN = "is built in"
"""Mark of a parsed call that no user's function may match."""
_ARROWS = (TokenType.FARROW, TokenType.COLON_EQ)
_CATALOG = ("PG_CATALOG", '"pg_catalog"')


def without_catalog_names(tokens: list[Token]) -> list[Token]:
    """Remove `pg_catalog.` before the names of functions."""
    if not any(token.token_type is TokenType.DOT for token in tokens):
        return tokens
    kept: list[Token] = []
    index = 0
    while index < len(tokens):
        is_prefix = keyword(tokens[index]) in _CATALOG and keywords(tokens[index + 1 : index + 4 : 2]) == [".", "("]
        index += 2 if is_prefix and not _is_table_next(kept) else 0
        token = tokens[index]
        if is_prefix and keyword(token) == "POSITION":
            # With its schema it is a plain function, which takes the text first.
            token = Token(TokenType.IDENTIFIER, "position", token.line, token.col, token.start, token.end)
        kept.append(token)
        index += 1
    return kept


def mark_catalog_calls(tree: exp.Expr, tokens: list[Token]) -> None:
    """Mark the calls that had `pg_catalog.` before their names.  tokens: before `without_catalog_names`."""
    starts = {name.start for schema, name in zip(tokens, tokens[2:]) if keyword(schema) in _CATALOG}
    for call in tree.find_all(exp.Anonymous):
        if call.meta.get("start") in starts:
            call.meta[IS_BUILT_IN] = True


def put_schema_before_call(filtered: exp.Filter) -> None:
    """Repair `schema.f(…) FILTER (…)`, where sqlglot gives the schema to the FILTER instead of the call."""
    above = filtered.parent
    if isinstance(above, exp.Column):
        names = [above.args[part] for part in ("catalog", "db", "table") if above.args.get(part)]
    elif isinstance(above, exp.Dot) and filtered.arg_key == "expression":
        names = [above.this]
    else:
        return
    filtered.set("this", exp.Dot.build([*names, filtered.this]))
    above.replace(filtered)


def with_argument_names(tokens: list[Token]) -> list[Token]:
    """Write each named argument as `"name" => value`, and `VARIADIC name => array` as `"name" => VARIADIC array`."""
    for at in [at for at, token in enumerate(tokens) if token.token_type in _ARROWS and at]:
        name, arrow = tokens[at - 1 : at + 1]
        text = name.text if name.token_type is TokenType.IDENTIFIER else name.text.lower()
        pair = [Token(TokenType.IDENTIFIER, text, name.line, name.col, name.start, name.end)]
        pair.append(Token(TokenType.FARROW, "=>", arrow.line, arrow.col, arrow.start, arrow.end))
        before = keywords(tokens[max(at - 2, 0) : at - 1])
        if before == ["VARIADIC"]:
            tokens = [*tokens[: at - 2], *pair, tokens[at - 2], *tokens[at + 1 :]]
        elif before in (["("], [","]) and (name.token_type is TokenType.IDENTIFIER or keyword(name).isidentifier()):
            tokens = [*tokens[: at - 1], *pair, *tokens[at + 1 :]]
    return tokens


def without_lateral_rows(tokens: list[Token]) -> list[Token]:
    """Remove LATERAL before ROWS FROM, whose functions see the items to their left anyway."""
    places = [at for at, token in enumerate(tokens) if token.token_type is TokenType.LATERAL]
    needless = {at for at in places if keywords(tokens[at + 1 : at + 3]) == ["ROWS", "FROM"]}
    return [token for at, token in enumerate(tokens) if at not in needless] if needless else tokens


def _is_table_next(before: list[Token]) -> bool:
    """Tell whether the name of a table follows some tokens, so that a parenthesis after it begins a list of columns."""
    last = keywords(before[-1:])
    if last in (["ON"], ["ONLY"]):
        return keyword(before[0]) == "CREATE" and "INDEX" in keywords(before[1:3])
    return last in (["TABLE"], ["INTO"], ["REFERENCES"], ["EXISTS"])


def with_similar_substrings(tokens: list[Token]) -> list[Token]:
    """Write SUBSTRING(a SIMILAR b ESCAPE c) in its older form, SUBSTRING(a FROM b FOR c)."""
    if not any(token.token_type is TokenType.ESCAPE for token in tokens):
        return tokens
    kept, calls = list(tokens), [""]
    for at, token in enumerate(tokens):
        word = keyword(token)
        if word == "(":
            calls.append(keyword(tokens[at - 1]))
        elif word == ")" and len(calls) > 1:
            calls.pop()
        elif (calls[-1], word) in (("SUBSTRING", "SIMILAR"), ("SIMILAR", "ESCAPE")):
            calls[-1], kind = word, TokenType.FROM if word == "SIMILAR" else TokenType.FOR
            kept[at] = Token(kind, kind.name, token.line, token.col, token.start, token.end)
    return kept


def without_read_only(tokens: list[Token]) -> list[Token]:
    """Remove FOR READ ONLY from the end of a query, which has no effect."""
    return tokens[:-3] if keywords(tokens[-3:]) == ["FOR", "READ", "ONLY"] else tokens


def with_values_in_parentheses(tokens: list[Token]) -> list[Token]:
    """Put VALUES at the beginning of a sub-query into parentheses of its own if more than its rows follows."""
    starts = [
        index
        for index, token in enumerate(tokens)
        if index and token.token_type is TokenType.VALUES and tokens[index - 1].token_type is TokenType.L_PAREN
    ]
    kept = tokens
    for start in reversed(starts):
        end, depth = start + 1, 0
        while end < len(kept) and (depth or kept[end].token_type in (TokenType.L_PAREN, TokenType.COMMA)):
            depth += {TokenType.L_PAREN: 1, TokenType.R_PAREN: -1}.get(kept[end].token_type, 0)
            end += 1
        if end < len(kept) and kept[end].token_type is not TokenType.R_PAREN:
            near = kept[end]
            closing = Token(TokenType.R_PAREN, ")", near.line, near.col, near.start, near.start)
            kept = [*kept[:start], kept[start - 1], *kept[start:end], closing, *kept[end:]]
    return kept


FOREIGN_TYPES = word_set(
    "BINARY BLOB BYTE CLOB DATETIME FIXED GEOGRAPHY GEOMETRY HSTORE IMAGE INT1 INT16 INT32 INT64 LIST LONG LONGTEXT MAP MEDIUMINT "
    "MEDIUMTEXT NUMBER NVARCHAR OBJECT SHORT STR STRING STRUCT TINYINT TINYTEXT INT128 INT256 UINT UINT128 UINT256 VARBINARY VARCHAR2 "
    "VARIANT VECTOR"
)
"""Types of other databases, whose names a user's type or table may have."""


def with_bit_types(tokens: list[Token]) -> list[Token]:
    """Name the types BIT and BIT VARYING so that sqlglot takes a length after `::` too, and OID and its like so that it takes []."""
    kept: list[Token] = []
    for at, token in enumerate(tokens):
        if token.token_type is TokenType.OBJECT_IDENTIFIER and tokens[at + 1 : at + 2] and tokens[at + 1].token_type is TokenType.L_BRACKET:
            token = Token(TokenType.VAR, TYPE_MARK + token.text, token.line, token.col, token.start, token.end)
        is_varying = kept and kept[-1].text == "bit" and kept[-1].token_type is TokenType.VAR and keyword(token) == "VARYING"
        if is_varying or token.token_type is TokenType.BIT:
            near = kept.pop() if is_varying else token
            token = Token(TokenType.VAR, "varbit" if is_varying else "bit", near.line, near.col, near.start, token.end)
        kept.append(token)
    return kept


def with_array_brackets(tokens: list[Token]) -> list[Token]:
    """Write `INT ARRAY` as `INT[]`: after it, sqlglot would take the next column for the size of the array."""
    kept, tokens = list[Token](), _without_array_sizes(tokens)
    for at, token in enumerate(tokens):
        if token.token_type is not TokenType.ARRAY or not kept or kept[-1].token_type not in _ENDS_TYPE:
            kept.append(token)
        elif at + 1 == len(tokens) or tokens[at + 1].token_type is not TokenType.L_BRACKET:
            kinds = ((TokenType.L_BRACKET, "["), (TokenType.R_BRACKET, "]"))
            kept += [Token(kind, text, token.line, token.col, token.start, token.end) for kind, text in kinds]
    return kept


def _without_array_sizes(tokens: list[Token]) -> list[Token]:
    """Write the type of a cast such as `::INT[2][3]` as `INT[][]`.  The sizes mean nothing, and sqlglot would take them for subscripts."""
    if not any(token.token_type is TokenType.L_BRACKET for token in tokens):
        return tokens
    words, dropped, calls = [*keywords(tokens), "", "", ""], set[int](), [""]
    for at, word in enumerate(words):
        if word == "(":
            calls.append(words[at - 1])
        elif word == ")" and len(calls) > 1:
            calls.pop()
        elif word == "::" or (word == "AS" and calls[-1] == "CAST"):
            end = _end_of_type_name(words, at + 2)
            if words[end : end + 2] == ["ARRAY", "["]:
                dropped.add(end)
                end += 1
            while words[end] == "[" and words[end + 1 + (has_size := words[end + 1].isdecimal())] == "]":
                dropped.update([end + 1] * has_size)
                end += 2 + has_size
    return [token for at, token in enumerate(tokens) if at not in dropped]


def _end_of_type_name(words: list[str], at: int) -> int:
    """Return the place after the schema, the further words and the modifiers of a type.  at: the place after its first word."""
    while True:
        if words[at] == "(" and ")" in words[at : at + _MODIFIER_WORDS_MAX]:
            at = words.index(")", at) + 1
        elif words[at] == "." or words[at] in _TYPE_WORDS:
            at += 1 + (words[at] == ".")
        else:
            return at


_TYPE_WORDS = word_set("PRECISION VARYING WITH WITHOUT TIME ZONE YEAR MONTH DAY HOUR MINUTE SECOND TO")
_MODIFIER_WORDS_MAX = 6
"""As in `(5, -2)`."""
_ENDS_TYPE = (Dialect.get_or_raise("postgres").parser_class.TYPE_TOKENS | {TokenType.R_PAREN}) - {TokenType.NULL}


def _is_index(words: list[str]) -> bool:
    return words[1:2] == ["INDEX"] or words[1:3] == ["UNIQUE", "INDEX"]


def with_null_treatment(tokens: list[Token]) -> list[Token]:
    """Write NULLS [NOT] DISTINCT of a CREATE INDEX as a storage parameter."""
    words = keywords(tokens)
    ends = [at for at, word in enumerate(words) if word == "DISTINCT" and words[at - 1 - (words[at - 1] == "NOT")] == "NULLS"]
    if not ends or not _is_index(words):
        return tokens
    end = ends[0]
    begin = end - 1 - (words[end - 1] == "NOT")
    near = tokens[end]

    def token(kind: TokenType, text: str) -> Token:
        return Token(kind, text, near.line, near.col, near.start, near.end)

    value = token(TokenType.NUMBER, str(int(end - begin == 1)))
    parameter = [token(TokenType.VAR, NULLS_DISTINCT), token(TokenType.EQ, "="), value]
    made = [token(TokenType.WITH, "WITH"), token(TokenType.L_PAREN, "("), *parameter, token(TokenType.R_PAREN, ")")]
    return [*tokens[:begin], *made, *tokens[end + 1 :]]


def with_method_first(tokens: list[Token]) -> list[Token]:
    """Move USING HASH of a CREATE INDEX from behind its columns, where PRIMARY KEY has it, to before them."""
    words = keywords(tokens)
    if not _is_index(words) or "USING" not in words or "(" not in words:
        return tokens
    method, columns = words.index("USING"), words.index("(")
    if method < columns or words[method : method + 2] != ["USING", "HASH"]:
        return tokens
    return [*tokens[:columns], *tokens[method : method + 2], *tokens[columns:method], *tokens[method + 2 :]]
