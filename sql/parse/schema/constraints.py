"""Parses the constraints of tables.  One in the definition of a column gives the same node as one that names the column.

Not here: NOT NULL (`tables`), and what the names mean (`dsdb.sql.bind.definitions.constraints`).
"""

from itertools import count, takewhile
from typing import NamedTuple, TypeAlias

import msgspec

from dsdb.sql.catalog.descriptors import ForeignKeyAction
from dsdb.sql.errors import FeatureNotSupportedError, SqlSyntaxError
from dsdb.sql.parse.cursor import NO_NAME, TableName
from dsdb.sql.parse.dialect.grammar import Parser
from dsdb.sql.parse.schema.indexes import (
    ColumnName,
    CreateIndexStatement,
    IndexKey,
    take_hash,
    take_included,
    take_index_key,
    take_key_columns,
    take_nulls_distinct,
)
from dsdb.sql.parse.schema.storage import StorageParameter, take_tablespace, take_with
from dsdb.sql.text.keywords import word_set
from dsdb.sqlglot_copy import exp

NOT_VALID, NO_INHERIT, DEFERRABLE = "NOT VALID", "NO INHERIT", "DEFERRABLE"
ENFORCED, NOT_ENFORCED = "ENFORCED", "NOT ENFORCED"
_NO_CONSTRAINT = word_set("CHECK CONSTRAINT DEFAULT NOT NULL SELECT UNIQUE")
"""Lenient: all other reserved words may name a constraint.  With these, the name was forgotten."""
_DEFERRED = "INITIALLY DEFERRED"
_TIMINGS = (DEFERRABLE, "NOT DEFERRABLE", _DEFERRED, "INITIALLY IMMEDIATE")


class Timing(NamedTuple):
    """When a constraint is checked."""

    is_deferrable: bool = False
    is_deferred: bool = False


class Unique(msgspec.Struct, frozen=True, kw_only=True):
    """UNIQUE, or PRIMARY KEY if is_key: (columns) [INCLUDE (included)] [USING method] [WITH (parameters)]."""

    name: str | None
    is_key: bool
    columns: tuple[ColumnName, ...]
    included: tuple[ColumnName, ...]
    nulls_distinct: bool
    method: str
    parameters: tuple[StorageParameter, ...]
    timing: Timing
    tablespace: str = ""


class Check(msgspec.Struct, frozen=True, kw_only=True):
    """CHECK (condition) [NO INHERIT] [NOT VALID] [[NOT] ENFORCED]."""

    name: str | None
    condition: exp.Expr
    is_valid: bool
    is_no_inherit: bool = False
    is_enforced: bool = True


class ForeignKey(msgspec.Struct, frozen=True, kw_only=True):
    """FOREIGN KEY (columns) REFERENCES parent [(parent_columns)] ….  position: of the parent's name; is_full: MATCH FULL."""

    name: str | None
    columns: tuple[ColumnName, ...]
    parent: TableName
    parent_columns: tuple[ColumnName, ...]
    position: int
    is_full: bool
    on_delete: ForeignKeyAction
    delete_columns: tuple[str, ...]
    """After ON DELETE SET NULL or SET DEFAULT."""
    on_update: ForeignKeyAction
    timing: Timing
    is_valid: bool
    is_enforced: bool = True


class Exclusion(msgspec.Struct, frozen=True, kw_only=True):
    """EXCLUDE [USING method] (key WITH operator, …) ….  index: all but the operators and the timing, without a name or a table."""

    name: str | None
    position: int
    index: CreateIndexStatement
    operators: tuple[str, ...]
    timing: Timing
    has_period: bool = False
    """Whether it was written as UNIQUE (…, column WITHOUT OVERLAPS), or if is_key as such a PRIMARY KEY."""
    is_key: bool = False


Constraint: TypeAlias = Unique | Check | ForeignKey | Exclusion
"""A new constraint.  Its name is None for a default one."""


def is_constraint(parser: Parser) -> bool:
    """Tell whether the next element of a table is a constraint.  Lenient: CHECK, PRIMARY and FOREIGN may name a column."""
    word, following = parser.peek(), parser.after(1)
    if word in ("CHECK", "EXCLUDE"):
        return following in ("(", "USING")
    return word in ("CONSTRAINT", "UNIQUE") or (word, following) in (("PRIMARY", "KEY"), ("FOREIGN", "KEY"), ("NOT", "NULL"))


def take_constraint_name(parser: Parser) -> str | None:
    """Take `[CONSTRAINT name]`."""
    return parser.word(_NO_CONSTRAINT) if parser.take("CONSTRAINT") else None


def take_constraint(parser: Parser, name: str | None, column: ColumnName | None = None) -> Constraint:
    """Take a constraint after its name.  column: the one in whose definition it stands."""
    if parser.take("CHECK"):
        condition = parser.wrapped(parser.scalar)
        if column is None:
            marks = take_marks(parser, "CHECK", NOT_VALID, NO_INHERIT, ENFORCED, NOT_ENFORCED)
        else:
            marks = _take_column_marks(parser, NO_INHERIT, ENFORCED, NOT_ENFORCED)
        return Check(
            name=name,
            condition=condition,
            is_valid=NOT_VALID not in marks,
            is_no_inherit=NO_INHERIT in marks,
            is_enforced=NOT_ENFORCED not in marks,
        )
    if parser.peek() in ("UNIQUE", "PRIMARY"):
        return _unique(parser, name, column)
    if column is None and parser.peek() == "EXCLUDE":
        return _exclusion(parser, name)
    return _foreign_key(parser, name, column)


def _unique(parser: Parser, name: str | None, column: ColumnName | None) -> Unique | Exclusion:
    if is_key := not parser.take("UNIQUE"):
        parser.expect("PRIMARY", "KEY")
    nulls_distinct = is_key or take_nulls_distinct(parser)
    if column is None and _list_has(parser, "WITHOUT", "OVERLAPS"):
        if not nulls_distinct:
            raise FeatureNotSupportedError("NULLS NOT DISTINCT is not supported with WITHOUT OVERLAPS")
        return _key_with_period(parser, name, is_key=is_key)
    if column is None:
        columns = take_key_columns(parser, has_order=is_key)
    else:
        columns = (column._replace(is_descending=is_key and parser.take_one("ASC", "DESC") == "DESC"),)
    included = take_included(parser)
    method = take_hash(parser) if is_key and not parser.take("USING", "BTREE") else ""
    parameters = take_with(parser)
    tablespace = take_tablespace(parser, "USING", "INDEX")
    marks = (
        take_marks(parser, "PRIMARY KEY" if is_key else "UNIQUE", DEFERRABLE) if column is None else _take_column_marks(parser, *_TIMINGS)
    )
    return Unique(
        name=name,
        is_key=is_key,
        columns=columns,
        included=included,
        nulls_distinct=nulls_distinct,
        method=method or "btree",
        tablespace=tablespace,
        parameters=parameters,
        timing=timing_of(marks),
    )


def _list_has(parser: Parser, *words: str) -> bool:
    """Tell whether the list of columns that follows has some words in a row.  "" stands for the name of a column."""
    listed = list(takewhile(lambda word: word not in (")", ""), map(parser.after, count())))
    runs = zip(*[listed[at:] for at in range(len(words))])
    return any(all(found == word if word else found != "," for found, word in zip(run, words)) for run in runs)


def _key_with_period(parser: Parser, name: str | None, *, is_key: bool) -> Exclusion:
    def key() -> IndexKey:
        column = exp.Column(this=parser.identifier())
        return IndexKey(value=column, operator_class="", class_options=(), is_descending=False, has_other_nulls=False)

    position = parser.position()
    parser.expect("(")
    keys = tuple(parser.listed(key))
    parser.expect("WITHOUT", "OVERLAPS", ")")
    if len(keys) < 2:
        raise SqlSyntaxError("constraint using WITHOUT OVERLAPS needs at least two columns")
    index = _exclusion_index(parser, position, "gist", keys)
    timing = timing_of(take_marks(parser, "PRIMARY KEY" if is_key else "UNIQUE", DEFERRABLE))
    operators = (*["="] * (len(keys) - 1), "&&")
    return Exclusion(name=name, position=position, index=index, operators=operators, timing=timing, has_period=True, is_key=is_key)


def _foreign_key(parser: Parser, name: str | None, column: ColumnName | None) -> ForeignKey:
    if column is None:
        parser.expect("FOREIGN", "KEY")
        if _list_has(parser, ",", "PERIOD", ""):
            raise FeatureNotSupportedError("a foreign key with PERIOD is not supported", position=parser.position())
    columns = take_key_columns(parser) if column is None else (column,)
    parser.expect("REFERENCES")
    position, parent = parser.position(), parser.name()
    parent_columns = take_key_columns(parser) if parser.peek() == "(" else ()
    match, on_delete, on_update, delete_columns, marks = "", None, None, tuple[str, ...](), set[str]()
    # Lenient: the clauses may come in any order.
    while True:
        if column is None:
            marks = marks or take_marks(parser, "FOREIGN KEY", DEFERRABLE, NOT_VALID, ENFORCED, NOT_ENFORCED)
        else:
            marks = marks or _take_column_marks(parser, *_TIMINGS, ENFORCED, NOT_ENFORCED)
        if not match and parser.take("MATCH"):
            if (match := parser.expect_one("FULL", "PARTIAL", "SIMPLE")) == "PARTIAL":
                raise FeatureNotSupportedError("MATCH PARTIAL is not supported for foreign keys")
        elif on_delete is None and parser.take("ON", "DELETE"):
            on_delete, delete_columns = _action(parser)
        elif on_update is None and parser.take("ON", "UPDATE"):
            on_update, listed = _action(parser)
            if listed:
                raise FeatureNotSupportedError(f"a column list with {on_update} is only supported for ON DELETE actions")
        else:
            break
    return ForeignKey(
        name=name,
        columns=columns,
        parent=parent,
        parent_columns=parent_columns,
        position=position,
        is_full=match == "FULL",
        on_delete=on_delete or ForeignKeyAction.NO_ACTION,
        delete_columns=delete_columns,
        on_update=on_update or ForeignKeyAction.NO_ACTION,
        timing=timing_of(marks),
        is_valid=NOT_VALID not in marks,
        is_enforced=NOT_ENFORCED not in marks,
    )


def _action(parser: Parser) -> tuple[ForeignKeyAction, tuple[str, ...]]:
    for action in ForeignKeyAction:
        if parser.take(*action.split()):
            return action, parser.columns() if action.startswith("SET") else ()
    raise parser.error()


def _exclusion(parser: Parser, name: str | None) -> Exclusion:
    def element() -> tuple[IndexKey, str]:
        key = take_index_key(parser)
        parser.expect("WITH")
        return key, parser.operator_symbol().replace("!=", "<>")

    position = parser.position()
    parser.expect("EXCLUDE")
    method = parser.word(NO_NAME) if parser.take("USING") else "btree"
    keys, operators = zip(*parser.wrapped_list(element))
    index = _exclusion_index(parser, position, method, keys)
    if parser.take("WHERE"):
        index = msgspec.structs.replace(index, predicate=parser.wrapped(parser.scalar))
    timing = timing_of(take_marks(parser, "EXCLUDE", DEFERRABLE))
    return Exclusion(name=name, position=position, index=index, operators=operators, timing=timing)


def _exclusion_index(parser: Parser, position: int, method: str, keys: tuple[IndexKey, ...]) -> CreateIndexStatement:
    included, parameters = take_included(parser), take_with(parser)
    return CreateIndexStatement(
        name="",
        table=(),
        position=position,
        method=method,
        keys=keys,
        included=included,
        nulls_distinct=True,
        parameters=parameters,
        tablespace=take_tablespace(parser, "USING", "INDEX"),
        predicate=None,
        is_unique=False,
        if_not_exists=False,
    )


def take_marks(parser: Parser, kind: str, *allowed: str) -> set[str]:
    """Take marks such as DEFERRABLE and NOT VALID, in any order.  Raises FeatureNotSupportedError for one not allowed."""
    marks = set[str]()
    while mark := next((each for each in (*_TIMINGS, NOT_VALID, NO_INHERIT, ENFORCED, NOT_ENFORCED) if parser.take(*each.split())), None):
        marks.add(mark)
    if timing_of(marks).is_deferrable:
        marks.add(DEFERRABLE)
    for mark in (DEFERRABLE, NOT_VALID, NO_INHERIT, ENFORCED, NOT_ENFORCED):
        if mark in marks and mark not in allowed:
            raise FeatureNotSupportedError(f"{kind} constraints cannot be marked {mark}")
    return marks


def _take_column_marks(parser: Parser, *allowed: str) -> set[str]:
    """A column's constraint has fewer marks, and each once."""
    marks = set[str]()
    while mark := next((each for each in allowed if each not in marks and parser.take(*each.split())), None):
        marks.add(mark)
    if marks >= {ENFORCED, NOT_ENFORCED}:
        raise SqlSyntaxError("multiple ENFORCED/NOT ENFORCED clauses not allowed")
    return marks


def timing_of(marks: set[str]) -> Timing:
    """Return when a constraint with some marks is checked.  Raises SqlSyntaxError."""
    if marks >= {_DEFERRED, "NOT DEFERRABLE"}:
        raise SqlSyntaxError("constraint declared INITIALLY DEFERRED must be DEFERRABLE")
    if marks >= {DEFERRABLE, "NOT DEFERRABLE"} or marks >= {_DEFERRED, "INITIALLY IMMEDIATE"} or marks >= {ENFORCED, NOT_ENFORCED}:
        raise SqlSyntaxError("conflicting constraint properties")
    return Timing(DEFERRABLE in marks or _DEFERRED in marks, _DEFERRED in marks)
