"""Parses ALTER TABLE and the other statements that change tables: ALTER INDEX, COMMENT ON, REINDEX, DROP INDEX.

    ALTER TABLE t ADD COLUMN a int DEFAULT 1, DROP b        ─▶ AlterStatement(actions=(AddElement, DropColumn))
                  └──────── definitions are parsed as in CREATE TABLE

Invariants:
- Each word is either read or refused.
"""

from collections.abc import Callable, Sequence
from typing import TypeAlias

import msgspec
from sqlglot import exp
from sqlglot.tokenizer_core import Token, TokenType

from dsdb.sql.catalog.code.triggers import FIRING_WORDS, Firing
from dsdb.sql.errors import FeatureNotSupportedError
from dsdb.sql.errors.definitions import INHERITANCE_HINT, PARTITION_HINT
from dsdb.sql.parse.constraint_words import parse_timing
from dsdb.sql.parse.objects.collation_statements import collation_parts
from dsdb.sql.parse.sequence_options import parse_identity_changes, parse_identity_options
from dsdb.sql.parse.tables.alter_actions import (
    AddElement,
    AddIdentity,
    AddIndexConstraint,
    AlterAction,
    AlterConstraint,
    ClusterOn,
    DropColumn,
    DropConstraint,
    DropGenerated,
    KeepAsItIs,
    Rename,
    SetColumnStorage,
    SetDefault,
    SetFiring,
    SetIdentity,
    SetLogged,
    SetNotNull,
    SetOwner,
    SetParameters,
    SetReplicaIdentity,
    SetRowSecurity,
    SetSchema,
    SetStatistics,
    SetType,
    ValidateConstraint,
)
from dsdb.sql.parse.tables.storage_clauses import parse_parameters, take_access_method, take_tablespace
from dsdb.sql.parse.word_reader import TableName, Words, keyword, keywords

Parse: TypeAlias = Callable[[list[Token]], exp.Expr]
"""Parses the tokens of a statement."""


class AlterStatement(msgspec.Struct, frozen=True, kw_only=True):
    """ALTER TABLE | INDEX | VIEW | … name action [, …].  kind: these words."""

    kind: str
    name: TableName
    actions: tuple[AlterAction, ...]
    if_exists: bool = False


_RANGE_FORMS = ("SPLIT", "UNSPLIT", "SCATTER", "CONFIGURE")
_KINDS = ("TABLE", "INDEX", "VIEW", "MATERIALIZED VIEW")


def parse_alter(words: Words, parse: Parse) -> AlterStatement | None:
    """Parse the words after ALTER.  Return None if they are another statement.  Raises SqlSyntaxError, FeatureNotSupportedError."""
    begin = words.index
    kind = next((kind for kind in _KINDS if words.take(*kind.split())), None)
    if kind is None:
        return None
    if_exists = words.take("IF", "EXISTS")
    if words.peek() == "ONLY" and not _is_last(words, words.index + 1):
        words.index += 1
    name = words.name()
    words.take("*")
    if words.peek() in _RANGE_FORMS:
        words.index = begin
        return None
    actions = [_action(words, kind, parse)]
    # PostgreSQL takes RENAME and SET SCHEMA alone only.
    while not isinstance(actions[-1], Rename | SetSchema) and words.take(","):
        if words.peek() == "RENAME":
            raise words.error()
        actions.append(_action(words, kind, parse))
    words.end()
    return AlterStatement(kind=kind, name=name, actions=tuple(actions), if_exists=if_exists)


def _is_last(words: Words, index: int) -> bool:
    return index >= len(words.tokens)


def _action(words: Words, kind: str, parse: Parse) -> AlterAction:
    if words.take("RENAME"):
        return _rename(words, kind)
    if words.take("SET", "SCHEMA"):
        return SetSchema(name=words.word())
    if words.take("OWNER", "TO"):
        return SetOwner(name=words.word())
    if kind == "TABLE":
        if words.take("ADD"):
            return _add(words, parse)
        if words.take("DROP"):
            return _drop(words)
        if words.take("VALIDATE", "CONSTRAINT"):
            return ValidateConstraint(name=words.word())
        if words.take("ALTER", "CONSTRAINT"):
            return _alter_constraint(words)
        if (switch := _switch(words)) is not None:
            return switch
    if kind in ("TABLE", "MATERIALIZED VIEW") and words.take("ALTER"):
        words.take("COLUMN")
        return _alter_column(words, words.word(), parse)
    if (storage := _parameters(words, None) if kind == "VIEW" else _storage(words)) is not None:
        return storage
    raise _unsupported(words, kind)


def _alter_constraint(words: Words) -> AlterConstraint:
    name, timing = words.word(), parse_timing(words)
    return AlterConstraint(name=name, is_deferrable=timing.is_deferrable, is_deferred=timing.is_deferred)


def _switch(words: Words) -> AlterAction | None:
    """Parse an action on row security or triggers; None if it is another one."""
    for switch in (("ENABLE",), ("DISABLE",), ("FORCE",), ("NO", "FORCE")):
        if words.take(*switch, "ROW"):
            words.expect("LEVEL", "SECURITY")
            return SetRowSecurity(is_on=switch[0] in ("ENABLE", "FORCE"), is_forcing="FORCE" in switch)
    for firing, said in FIRING_WORDS.items():
        if words.take(*said.split(), "TRIGGER"):
            group = words.peek() if firing in (Firing.ORIGIN, Firing.DISABLED) and words.peek() in ("ALL", "USER") else None
            name = words.word()
            return SetFiring(firing=firing, name=None if group else name, includes_keys=group == "ALL")
    return None


def _storage(words: Words) -> AlterAction | None:
    """Parse an action on how PostgreSQL stores a table or index; None if it is another one."""
    if (parameters := _parameters(words, None)) is not None:
        return parameters
    if words.take("SET", "LOGGED"):
        return SetLogged(is_logged=True)
    if words.take("SET", "UNLOGGED"):
        return SetLogged(is_logged=False)
    if words.take("CLUSTER", "ON"):
        return ClusterOn(index=words.word())
    if words.take("SET", "WITHOUT", "CLUSTER"):
        return ClusterOn(index=None)
    if words.take("REPLICA", "IDENTITY"):
        for kind in ("DEFAULT", "FULL", "NOTHING"):
            if words.take(kind):
                return SetReplicaIdentity(kind=kind[0].lower())
        words.expect("USING", "INDEX")
        return SetReplicaIdentity(kind="i", index=words.word())
    if words.take("SET", "TABLESPACE"):
        take_tablespace(words)
    elif words.take("SET", "ACCESS", "METHOD"):
        take_access_method(words)
    elif not words.take("SET", "WITHOUT", "OIDS"):
        return None
    return KeepAsItIs()


def _parameters(words: Words, column: str | None) -> SetParameters | None:
    verb = words.peek()
    if verb not in ("SET", "RESET") or words.after(1) != "(":
        return None
    words.index += 1
    return SetParameters(parameters=parse_parameters(words), is_reset=verb == "RESET", column=column)


def _unsupported(words: Words, kind: str) -> Exception:
    """Return the error for an action that is not read here."""
    known = ("SET", "RESET", "ENABLE", "DISABLE", "CLUSTER", "INHERIT", "NO", "OF", "NOT", "FORCE", "REPLICA", "ATTACH", "DETACH", "ALTER")
    if words.peek() not in known:
        return words.error()
    # After these words comes a name, which is no part of the action.
    count = 1 if words.peek() in ("INHERIT", "OF") else 2
    following = ["ALTER", "COLUMN"] if words.peek() == "ALTER" else keywords(words.tokens[words.index : words.index + count])
    wanted = " ".join(word for word in following if word.isalpha())
    hint = PARTITION_HINT if "PARTITION" in wanted else INHERITANCE_HINT if "INHERIT" in wanted else None
    return FeatureNotSupportedError(f"ALTER {kind} ... {wanted} is not supported", hint=hint, position=words.tokens[words.index].start + 1)


def _rename(words: Words, kind: str) -> Rename:
    if words.take("TO"):
        return Rename(kind="relation", new_name=words.word())
    if kind == "INDEX":
        raise words.error()
    what = "constraint" if words.take("CONSTRAINT") else "column"
    if what == "column" and words.peek() == "COLUMN":
        words.index += 1
    name = words.word()
    words.expect("TO")
    return Rename(kind=what, name=name, new_name=words.word())


def _add(words: Words, parse: Parse) -> AddElement | AddIndexConstraint:
    is_column = words.take("COLUMN")
    if_not_exists = words.take("IF", "NOT", "EXISTS")
    element = _rest_of_action(words)
    is_constraint = not is_column and not if_not_exists and element and keyword(element[0]) in _CONSTRAINTS
    if not is_constraint:
        return AddElement(element=_definition(element, words, parse), if_not_exists=if_not_exists)
    using = _using_index(element)
    if using is not None:
        return using
    is_valid = keywords(element[-2:]) != ["NOT", "VALID"]
    return AddElement(element=_definition(element if is_valid else element[:-2], words, parse), is_valid=is_valid)


_CONSTRAINTS = ("CONSTRAINT", "CHECK", "UNIQUE", "PRIMARY", "PRIMARY KEY", "FOREIGN", "FOREIGN KEY", "EXCLUDE", "LIKE")


def _using_index(tokens: list[Token]) -> AddIndexConstraint | None:
    """Read UNIQUE or PRIMARY KEY USING INDEX; None for other constraints."""
    words = Words(tokens)
    words.index = 0
    name = words.word() if words.take("CONSTRAINT") else None
    is_primary = words.take("PRIMARY", "KEY") or words.take("PRIMARY KEY")
    if not (is_primary or words.take("UNIQUE")) or not words.take("USING", "INDEX"):
        return None
    found = AddIndexConstraint(name=name, index=words.word(), is_primary=is_primary)
    if parse_timing(words).is_deferrable:
        raise FeatureNotSupportedError(
            "an existing index cannot become a DEFERRABLE constraint", hint="Add the constraint with its columns, and drop the index."
        )
    words.end()
    return found


def _drop(words: Words) -> DropColumn | DropConstraint:
    is_constraint = words.take("CONSTRAINT")
    if not is_constraint:
        words.take("COLUMN")
    if_exists = words.take("IF", "EXISTS")
    name = words.word()
    cascade = _takes_cascade(words)
    return (DropConstraint if is_constraint else DropColumn)(name=name, if_exists=if_exists, cascade=cascade)


def _takes_cascade(words: Words) -> bool:
    return words.take("CASCADE") or (words.take("RESTRICT") and False)


def _alter_column(words: Words, column: str, parse: Parse) -> AlterAction:
    begin = words.tokens[words.index - 1]
    if words.take("SET", "DEFAULT"):
        return SetDefault(column=column, expression=_expression(_rest_of_action(words), words, parse))
    if words.take("DROP", "DEFAULT"):
        return SetDefault(column=column, expression=None)
    if words.take("SET", "NOT", "NULL"):
        return SetNotNull(column=column, is_required=True)
    if words.take("DROP", "NOT", "NULL"):
        return SetNotNull(column=column, is_required=False)
    for kind in ("IDENTITY", "EXPRESSION"):
        if words.take("DROP", kind):
            return DropGenerated(column=column, kind=kind.lower(), if_exists=words.take("IF", "EXISTS"))
    if words.take("SET", "STATISTICS"):
        return SetStatistics(column=column, target=-words.integer() if words.take("-") else words.integer())
    for kind in ("STORAGE", "COMPRESSION"):
        if words.take("SET", kind):
            return SetColumnStorage(column=column, name=words.word(), is_compression=kind == "COMPRESSION")
    if (parameters := _parameters(words, column)) is not None:
        return parameters
    if words.peek() == "RESTART" or (words.peek() == "SET" and words.after(1) != "DATA"):
        is_always, options = parse_identity_changes(words)
        return SetIdentity(column=column, is_always=is_always, options=options)
    if words.take("ADD"):
        return _add_identity(words, column)
    if words.take("TYPE") or words.take("SET", "DATA", "TYPE"):
        rest = _rest_of_action(words)
        using = next((at for at, token in enumerate(rest) if keyword(token) == "USING"), len(rest))
        definition = _definition([begin, *rest[:using]], words, parse)
        expression = _expression(rest[using + 1 :], words, parse) if using < len(rest) else None
        if not isinstance(definition, exp.ColumnDef) or definition.kind is None:
            raise words.error()
        clauses = [constraint.kind for constraint in definition.args.get("constraints") or ()]
        if not all(isinstance(clause, exp.CollateColumnConstraint) for clause in clauses) or len(clauses) > 1:
            raise words.error()
        collation = collation_parts(clauses[0].this) if clauses else None
        return SetType(column=column, type=definition.kind, using=expression, collation=collation)
    raise _unsupported(words, "TABLE ... ALTER COLUMN")


def _add_identity(words: Words, column: str) -> AddIdentity:
    words.expect("GENERATED")
    is_always = words.take("ALWAYS")
    if not is_always:
        words.expect("BY", "DEFAULT")
    words.expect("AS", "IDENTITY")
    return AddIdentity(column=column, is_always=is_always, options=parse_identity_options(words))


def _rest_of_action(words: Words) -> list[Token]:
    """Take the tokens up to the next comma outside parentheses."""
    depth, begin = 0, words.index
    while words.index < len(words.tokens):
        kind = words.tokens[words.index].token_type
        if kind is TokenType.COMMA and not depth:
            break
        depth += {TokenType.L_PAREN: 1, TokenType.L_BRACKET: 1, TokenType.R_PAREN: -1, TokenType.R_BRACKET: -1}.get(kind, 0)
        words.index += 1
    return words.tokens[begin : words.index]


def _definition(tokens: Sequence[Token], words: Words, parse: Parse) -> exp.Expr:
    """Parse the definition of a column or constraint, as an element of CREATE TABLE."""
    if not tokens:
        raise words.error()
    tree = parse(_enclosed("CREATE TABLE t (", tokens))
    elements: list[exp.Expr] = tree.this.expressions if isinstance(tree.this, exp.Schema) else []
    if len(elements) != 1:
        raise words.error()
    return elements[0].pop()


def _expression(tokens: Sequence[Token], words: Words, parse: Parse) -> exp.Expr:
    if not tokens:
        raise words.error()
    found: exp.Expr = parse(_enclosed("SELECT (", tokens)).expressions[0]
    return found.unnest().pop()


_WORDS = {
    "CREATE": TokenType.CREATE,
    "TABLE": TokenType.TABLE,
    "SELECT": TokenType.SELECT,
    "t": TokenType.VAR,
    "(": TokenType.L_PAREN,
    ")": TokenType.R_PAREN,
}


def _enclosed(head: str, tokens: Sequence[Token]) -> list[Token]:
    """Put some words before tokens, and a parenthesis behind them.  Errors at these words point to the nearest token of the text."""

    def word(text: str, near: Token) -> Token:
        return Token(_WORDS[text], text, near.line, near.col, near.start, near.end)

    return [*(word(text, tokens[0]) for text in head.split()), *tokens, word(")", tokens[-1])]
