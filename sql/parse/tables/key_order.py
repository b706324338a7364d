"""Reads the directions of a primary key's columns."""

from sqlglot.tokenizer_core import Token, TokenType

from dsdb.sql.parse.word_reader import keywords


def take_key_order(tokens: list[Token]) -> tuple[list[Token], set[int]]:
    """Remove ASC and DESC from PRIMARY KEY (…), where sqlglot does not accept them.  Also return the offsets of the descending columns."""
    kept: list[Token] = []
    descending: set[int] = set()
    is_key = False
    for index, token in enumerate(tokens):
        if token.token_type is TokenType.L_PAREN:
            is_key = " ".join(keywords(tokens[max(index - 2, 0) : index])).endswith("PRIMARY KEY")
        elif token.token_type is TokenType.R_PAREN:
            is_key = False
        follows_name = is_key and kept[-1].token_type is not TokenType.L_PAREN and kept[-1].token_type is not TokenType.COMMA
        if follows_name and token.token_type is TokenType.DESC:
            descending.add(kept[-1].start)
        elif not follows_name or token.token_type is not TokenType.ASC:
            kept.append(token)
    return kept, descending
