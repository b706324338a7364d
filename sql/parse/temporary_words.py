"""Takes TEMPORARY and ON COMMIT out of CREATE statements, which the general parser reads in few places only.  Also reads SELECT INTO."""

from sqlglot import exp
from sqlglot.tokenizer_core import Token

from dsdb.sql.errors import InvalidTableDefinitionError
from dsdb.sql.parse.tables.storage_clauses import UNLOGGED
from dsdb.sql.parse.word_reader import keywords

_ENDINGS = {("PRESERVE", "ROWS"): "", ("DELETE", "ROWS"): "delete rows", ("DROP",): "drop"}
_MARK = "temporary"


def take_temporary(tokens: list[Token]) -> tuple[list[Token], str | None]:
    """Return the tokens without these words, and `TableDescriptor.on_commit`; None if the object is not temporary.

    Raises InvalidTableDefinitionError for ON COMMIT without TEMPORARY.
    """
    words = keywords(tokens)
    head = 2 if words[1:2] and words[1] in ("LOCAL", "GLOBAL") else 1
    is_temporary = len(words) > head + 1 and words[head] in ("TEMP", "TEMPORARY") and words[head + 1] == "TABLE"
    on_commit = ""
    depth = 0
    for at, word in enumerate(words):
        depth += (word == "(") - (word == ")")
        if depth or words[at : at + 2] != ["ON", "COMMIT"]:
            continue
        for ending, value in _ENDINGS.items():
            if tuple(words[at + 2 : at + 2 + len(ending)]) == ending:
                if not is_temporary:
                    raise InvalidTableDefinitionError("ON COMMIT can only be used on temporary tables")
                on_commit = value
                tokens = tokens[:at] + tokens[at + 2 + len(ending) :]
                break
        break
    if not is_temporary:
        return tokens, None
    return [tokens[0], *tokens[head + 1 :]], on_commit


def mark_temporary(tree: exp.Expr, on_commit: str) -> None:
    """Mark a CREATE as that of a temporary object."""
    tree.meta[_MARK] = on_commit


def as_create_table(tree: exp.Expr) -> exp.Expr:
    """Return SELECT … INTO [TEMPORARY | UNLOGGED] name as the equal CREATE TABLE … AS, and other statements as they are."""
    first = tree
    while isinstance(first, exp.SetOperation | exp.Subquery):
        first = first.this
    into = first.args.get("into") if isinstance(first, exp.Select) else None
    if into is None or not isinstance(into.this, exp.Table):
        return tree
    into.pop()
    create = exp.Create(this=into.this, kind="TABLE", expression=tree)
    create.meta[UNLOGGED] = bool(into.args.get("unlogged"))
    if into.args.get("temporary"):
        mark_temporary(create, "")
    return create


def temporary_of(tree: exp.Expr) -> str | None:
    """Return `TableDescriptor.on_commit` of a CREATE; None if its object is not temporary."""
    if tree._meta and _MARK in tree._meta:
        return str(tree._meta[_MARK])
    named = tree.this.find(exp.Table) if isinstance(tree.this, exp.Expr) else None
    return "" if named is not None and named.db == "pg_temp" else None
