"""Parses SQL text into statements.

    text ─▶ limits ─▶ tokens ─▶ a query or a change of rows: a tree (`dialect`)
                             └▶ any other statement: a typed node (`commands`), whose expressions, types and queries are trees

Invariants:
- Each token is either read or refused.
- Names are in lower case unless they were quoted.
- Every parameter is `exp.Parameter(this=Literal)`, numbered from 1.
- `meta["start"]` of identifiers and calls is the offset of their token, counted from 0; `position_of` counts from 1.

Not here: which clauses are supported (the binders reject the others).
"""

from collections.abc import Callable
from typing import TypeAlias

import msgspec

from dsdb.large_imports import deferrable_imports
from dsdb.sql.errors import FeatureNotSupportedError, SqlSyntaxError, StatementTooComplexError, WrongObjectTypeError
from dsdb.sql.parse.admin.show import ShowStatement
from dsdb.sql.parse.commands import SimpleStatement, parse_command
from dsdb.sql.parse.dialect.grammar import Parser
from dsdb.sql.parse.phrases import is_string, take_text
from dsdb.sql.parse.schema.tables import CreateTableStatement, select_into
from dsdb.sql.parse.session.calls import CallStatement, ExecuteStatement
from dsdb.sql.parse.session.cursors import CursorOptions, take_cursor_options
from dsdb.sql.parse.session.explain_options import ExplainOptions, take_explain_options
from dsdb.sql.parse.tokenizer import check_text, split_statements, tokenize
from dsdb.sql.parse.trees import CHAIN_POSITION, START, least_position, own_position
from dsdb.sql.parse.values_cells import attach_cells, read_cells, without_rows
from dsdb.sql.text.comments import Commented
from dsdb.sql.text.fingerprint import AssignedLiterals, Literals
from dsdb.sql.text.keywords import word_set
from dsdb.sqlglot_copy import exp

with deferrable_imports():
    from dsdb.sql.parse.session.result_partitions import parse_token
    from dsdb.sql.parse.stored_escapes import with_stored_escapes

_ROW_VERBS = word_set("SELECT WITH VALUES TABLE ( INSERT UPDATE DELETE MERGE")
_NAMED, _TOKENS = (exp.Column, exp.Table, exp.Parameter), (exp.Identifier, exp.Literal)


class ExplainStatement(msgspec.Struct, frozen=True, kw_only=True):
    """EXPLAIN [ANALYZE] [(options)] statement."""

    statement: "ParsedStatement"
    options: ExplainOptions


class PrepareStatement(msgspec.Struct, frozen=True, kw_only=True):
    """PREPARE.  types: the declared types of the first parameters; None for `unknown`, which lets the query decide."""

    name: str
    types: tuple[exp.DataType | None, ...]
    statement: "ParsedStatement"


class DeclareStatement(msgspec.Struct, frozen=True, kw_only=True):
    """DECLARE … CURSOR FOR query."""

    options: CursorOptions
    query: "ParsedStatement"


class DialectStatement(msgspec.Struct, frozen=True):
    """A statement that is parsed when it runs, in the dialect that its session has then."""


OwnStatement: TypeAlias = SimpleStatement | ExplainStatement | PrepareStatement | DeclareStatement | DialectStatement


class ParsedStatement(msgspec.Struct, frozen=True, kw_only=True):
    """One statement.

    text: its part of the parsed text.  parameters: the highest parameter number.
    cell_rows: the rows of long VALUES that the tree has as cells (`values_cells`).  tokens: how many the parser has read.
    as_of: the text after AS OF SYSTEM TIME, which the tree lacks.
    start: the offset of its text when it was parsed.  literals: if the tree is that of another text of its fingerprint (`text_cache`).
    key: identifies it in the cache of plans, if its text does not.
    offset: of the parsed text in the client's, if that was a script (`scripts`).
    """

    text: str
    tree: exp.Expr | OwnStatement
    parameters: int = 0
    cell_rows: int = 0
    tokens: int = 0
    offset: int = 0
    as_of: str | None = None
    start: int = 0
    literals: Literals | None = None
    key: object = None
    general: "tuple[ParsedStatement, AssignedLiterals] | None" = None
    """If the tree is that of a general text: its statement, and the values of its parameters."""
    partition: str | None = None
    """The token after READ PARTITION."""
    drop_notice: object = None
    """A long statement has a `DropNotice`, so that the garbage collector frees its tree soon after its last use."""
    commented: Commented | None = None
    """The client's text, if that was parsed without its comments."""
    written: str = ""
    """Its part of that text, if there were comments between tokens."""

    @property
    def client_text(self) -> str:
        """Its text as the client has written it."""
        return self.written or self.text

    def client_position(self, position: int | None) -> int | None:
        """Return the position of an error in the client's text, for one in the parsed text."""
        own = position if self.commented is None else self.commented.source_position(position)
        return own and own + self.offset

    @property
    def is_query_or_write(self) -> bool:
        """Whether it is a query, INSERT, UPDATE, DELETE or MERGE."""
        return isinstance(self.tree, exp.Expr)

    @property
    def row_tree(self) -> exp.Expr | None:
        """The tree of a query or a change of rows, or of the query in CREATE TABLE … AS."""
        tree = self.tree
        return tree if isinstance(tree, exp.Expr) else tree.query if isinstance(tree, CreateTableStatement) else None


def with_prepared_query(text: str, tree: CreateTableStatement, query: ParsedStatement) -> ParsedStatement:
    """Return CREATE TABLE … AS with the query in place of its EXECUTE.  Raises WrongObjectTypeError, FeatureNotSupportedError."""
    if not isinstance(query.tree, exp.Query | exp.Values):
        raise WrongObjectTypeError("prepared statement is not a SELECT")
    if query.as_of is not None:
        raise FeatureNotSupportedError("AS OF SYSTEM TIME is only supported in queries")
    return msgspec.structs.replace(query, text=f"{text}: {query.text}", tree=msgspec.structs.replace(tree, query=query.tree, call=None))


def position_of(node: exp.Expr | None) -> int | None:
    """Return the position of a node's first token in the text, counted in characters from 1, or None if it is unknown."""
    if node is None:
        return None
    first = node
    while isinstance(first, exp.Binary) and isinstance(left := first.args.get("this"), exp.Expr):
        if CHAIN_POSITION.is_on(first):
            return CHAIN_POSITION.get(first)
        # The leftmost operand comes first.  Walking the whole of a long chain, for each of its operators, would take seconds.
        first = left
    # Most nodes begin with a name or a literal.
    if type(first) in _NAMED and not START.is_on(first):
        parts = first.args
        token = parts.get("catalog") or parts.get("db") or parts.get("table") or parts.get("this")
    else:
        token = first
    if token is not None and type(token) in _TOKENS and (start := START.get(token)) is not None:
        return start + 1
    names = first.parts if isinstance(first, exp.Column) and not START.is_on(first) else None
    if names and (position := own_position(names[0])) is not None:
        return position
    if first is not node and (position := position_of(first)) is not None:
        return position
    return least_position(node)


def parse_statements(sql: str) -> list[ParsedStatement]:
    """Parse statements separated by semicolons, without the empty ones.

    Raises: SqlSyntaxError, ProgramLimitError, StatementTooComplexError, FeatureNotSupportedError (for statements that only Postgres has).
    """
    check_text(sql)
    if lists := read_cells(sql):
        first, *others = parse_general(without_rows(sql, lists))
        if attach_cells(first.tree, lists):
            text = sql[first.start : max(first.start + len(first.text), lists[-1].end)]
            parameters, rows = max(first.parameters, *[each.parameters for each in lists]), sum(each.row_count for each in lists)
            return [msgspec.structs.replace(first, text=text, parameters=parameters, cell_rows=rows), *others]
    return parse_general(sql)


def parse_stored(sql: str) -> ParsedStatement:
    """Parse the stored text of a statement, such as the query of a view.  Raises as `parse_statements` does."""
    check_text(sql)
    return parse_general(with_stored_escapes(sql), is_stored=True)[0]


def parse_body(sql: str) -> list[ParsedStatement]:
    """Parse SQL in the body of a stored routine.  A released version may have stored one that CREATE would refuse now."""
    try:
        return parse_general(sql)
    except SqlSyntaxError:
        return parse_general(sql, is_stored=True)


def parse_expression(sql: str) -> exp.Expr:
    """Parse the stored text of a scalar expression, such as a DEFAULT or a CHECK.

    Raises: SqlSyntaxError, ProgramLimitError, StatementTooComplexError.
    """
    statement = parse_stored(f"SELECT {sql}")
    assert isinstance(statement.tree, exp.Select), f"not an expression: {sql}"
    expression: exp.Expr = statement.tree.expressions[0].pop()
    return expression


def parse_type(name: str) -> exp.DataType:
    """Parse the name of a type, such as `decimal(10, 2)`.  Raises SqlSyntaxError."""
    return parse_part(name, Parser.type_name)


def parse_part[T](text: str, production: Callable[[Parser], T]) -> T:
    """Parse a text that is one part of a statement.  Raises as `parse_statements` does."""
    parser = Parser(tokenize(text), text)
    found = production(parser)
    parser.end()
    return found


def parse_general(sql: str, *, is_stored: bool = False) -> list[ParsedStatement]:
    """Do the same as `parse_statements`, but parse the rows of long VALUES too."""
    return [
        msgspec.structs.replace(_statement(Parser(own, sql, is_stored=is_stored), _any_tree), start=own[0].start, tokens=len(own))
        for own in split_statements(tokenize(sql))
    ]


def _statement(parser: Parser, production: Callable[[Parser], exp.Expr | OwnStatement]) -> ParsedStatement:
    """Parse all remaining tokens as a statement."""
    try:
        begin, tree = parser.index, production(parser)
    except RecursionError:
        raise StatementTooComplexError("the statement is nested too deeply", position=parser.position()) from None
    parser.end()
    text = parser.text_from(begin)
    if isinstance(tree, exp.Expr | DeclareStatement):
        return ParsedStatement(text=text, tree=tree, parameters=parser.parameters, as_of=parser.as_of, partition=parser.partition)
    if isinstance(tree, ExplainStatement):
        return ParsedStatement(
            text=text, tree=tree, parameters=0 if tree.options.is_generic else tree.statement.parameters, as_of=parser.as_of
        )
    if parser.as_of is not None and not isinstance(tree, PrepareStatement):
        raise FeatureNotSupportedError("AS OF SYSTEM TIME is only supported in queries")
    # In other statements, such as PREPARE and CREATE FUNCTION, a parameter is not one that the client gives.
    has_parameters = isinstance(tree, CallStatement | ExecuteStatement) or (isinstance(tree, CreateTableStatement) and tree.query)
    return ParsedStatement(text=text, tree=tree, parameters=parser.parameters if has_parameters else 0)


def _any_tree(parser: Parser) -> exp.Expr | OwnStatement:
    if parser.peek() in _ROW_VERBS:
        return _row_tree(parser)
    # Before a statement, DESCRIBE means EXPLAIN.
    if parser.peek() == "DESCRIBE" and parser.after(2) in ("", ".") and parser.after(1) != "SELECT":
        parser.expect("DESCRIBE")
        return ShowStatement(subject="columns", table=parser.name())
    if parser.take_one("EXPLAIN", "DESCRIBE"):
        options = take_explain_options(parser)
        if parser.peek() in ("EXPLAIN", "DESCRIBE"):
            raise parser.error()
        return ExplainStatement(options=options, statement=_statement(parser, _any_tree))
    if parser.take("READ", "PARTITION"):
        token, query = take_text(parser), parser.query()
        parser.partition, parser.as_of = token, str(parse_token(token).ts)
        return query
    if parser.take("DECLARE"):
        return DeclareStatement(options=take_cursor_options(parser), query=_statement(parser, Parser.query))
    return _prepare(parser) if parser.take("PREPARE") else parse_command(parser)


def _row_tree(parser: Parser) -> exp.Expr | CreateTableStatement:
    tree = parser.row_statement()
    return select_into(tree) or tree


def _prepare(parser: Parser) -> PrepareStatement:
    name = parser.word()
    if name == "transaction" and is_string(parser):
        raise FeatureNotSupportedError("PREPARE TRANSACTION is not supported")
    types = parser.wrapped_list(lambda: None if parser.take("UNKNOWN") else parser.type_name()) if parser.peek() == "(" else []
    parser.expect("AS")
    return PrepareStatement(name=name, types=tuple(types), statement=_statement(parser, _row_tree))


def table_parts(node: exp.Table) -> tuple[str, ...]:
    """Return the dotted name of a parsed table node."""
    return tuple(part.name for part in node.parts)
