"""Parses SQL text: sqlglot reads PostgreSQL's dialect, and modules of this package read the statements that only dsdb has.

    text ─▶ limits ─▶ tokens ─▶ limits ─▶ dsdb's own statements (SHOW, TRUNCATE, EXPLAIN, SPLIT AT, …)
                                       └▶ sqlglot's parser ─▶ folded names, numbered parameters

Two rewrites of the token list simplify the tree.  First, sqlglot would translate functions of other databases; here each call is an
`exp.Anonymous` with the name as written, in lower case, except special syntax such as CAST, EXTRACT, POSITION, SUBSTRING, TRIM, OVERLAY
and CURRENT_DATE.  Second, `?` becomes `$1`, `$2`, … in the order of the text.

Invariants:
- Names are in lower case unless they were quoted.
- Every parameter is `exp.Parameter(this=Literal)`, numbered from 1.
- `meta["start"]` of identifiers and calls is the offset of their token, counted from 0; `position_of` counts from 1.

Not here: which clauses are supported (the binders reject the others).
"""

from typing import TypeAlias

import msgspec
from sqlglot import exp
from sqlglot.dialects.dialect import Dialect
from sqlglot.errors import ParseError, TokenError
from sqlglot.tokenizer_core import Token, TokenType

from dsdb.sql.errors import ProgramLimitError, SqlSyntaxError
from dsdb.sql.parse.alter_statements import AlterStatement, parse_alter
from dsdb.sql.parse.analyze_statement import AnalyzeStatement, parse_analyze, parse_vacuum
from dsdb.sql.parse.cluster_statements import ClusterStatement, parse_cluster
from dsdb.sql.parse.constraint_words import SetConstraints, without_default_words
from dsdb.sql.parse.copy_statement import CopyStatement, parse_copy
from dsdb.sql.parse.dialect import tokenizer
from dsdb.sql.parse.dialect.grammar import Parser
from dsdb.sql.parse.feed_statements import FeedStatement, parse_feed
from dsdb.sql.parse.missing_syntax import (
    FOREIGN_TYPES,
    mark_catalog_calls,
    put_schema_before_call,
    with_argument_names,
    with_array_brackets,
    with_bit_types,
    with_method_first,
    with_null_treatment,
    with_similar_substrings,
    with_values_in_parentheses,
    without_catalog_names,
    without_lateral_rows,
    without_read_only,
)
from dsdb.sql.parse.object_statements import OBJECT_VERBS, ObjectStatement, parse_object
from dsdb.sql.parse.objects.collation_statements import join_collation_names
from dsdb.sql.parse.objects.definition import Definition
from dsdb.sql.parse.objects.statements import parse_definition
from dsdb.sql.parse.operators.names import join_operators, mark_operators, name_operators
from dsdb.sql.parse.operators.normal_forms import call_normal_tests, with_normal_forms
from dsdb.sql.parse.operators.precedence import apply_precedence, join_negated_matches
from dsdb.sql.parse.queries.recursion_clauses import attach_recursion_clauses, with_recursion_clauses
from dsdb.sql.parse.queries.values_cells import attach_cells, read_cells, without_rows
from dsdb.sql.parse.range_statements import ConfigureStatement, is_configure, parse_configure
from dsdb.sql.parse.refusals import refuse_kind, refuse_verb, refused_form
from dsdb.sql.parse.roles.grant_statements import RightsStatement, parse_rights
from dsdb.sql.parse.roles.policy_statements import PolicyStatement, parse_policy
from dsdb.sql.parse.roles.role_statements import RoleStatement, parse_role
from dsdb.sql.parse.sequence_options import with_identity_options
from dsdb.sql.parse.sequence_statements import SequenceStatement, parse_sequence
from dsdb.sql.parse.session.cursors import (
    CloseStatement,
    CursorOptions,
    FetchStatement,
    parse_close,
    parse_declare,
    parse_fetch,
)
from dsdb.sql.parse.session.explain_options import ExplainOptions, parse_explain_options
from dsdb.sql.parse.session.notifications import CHANNEL_VERBS, ChannelStatement, parse_channel_statement
from dsdb.sql.parse.session.prepared import (
    DeallocateStatement,
    ExecuteStatement,
    parse_deallocate,
    parse_execute,
    parse_prepare,
)
from dsdb.sql.parse.session.procedure_calls import CallStatement, DoStatement, parse_call, parse_do
from dsdb.sql.parse.session.settings import DiscardStatement, SetStatement, ShowStatement, parse_discard, parse_set, parse_show
from dsdb.sql.parse.sqlglot_log import without_warnings
from dsdb.sql.parse.statement_tokens import split_statements, tokenize_statements
from dsdb.sql.parse.stored_escapes import with_stored_escapes
from dsdb.sql.parse.syntax_errors import check_lists, parse_failure
from dsdb.sql.parse.table_statements import TableStatement, parse_table_statement
from dsdb.sql.parse.tables.key_order import take_key_order
from dsdb.sql.parse.tables.lock_statement import LockStatement, parse_lock
from dsdb.sql.parse.tables.storage_clauses import StorageClauses
from dsdb.sql.parse.temporary_words import as_create_table, mark_temporary, take_temporary
from dsdb.sql.parse.text_limits import check_depth, check_text
from dsdb.sql.parse.token_fixes import fix_literals, rewrite_typed_literals
from dsdb.sql.parse.transaction_statements import (
    TRANSACTION_VERBS,
    TransactionStatement,
    parse_transaction,
    take_as_of,
)
from dsdb.sql.parse.transfer.backup_statements import BACKUP_VERBS, BackupCommand, parse_backup
from dsdb.sql.parse.transfer.import_statement import ImportStatement, parse_import
from dsdb.sql.parse.transfer.schedule_statements import SCHEDULE_VERBS, ScheduleStatement, parse_schedule
from dsdb.sql.parse.view_statements import ViewStatement, parse_view
from dsdb.sql.parse.word_reader import DESCENDING, NAME_MARK, TYPE_MARK, TableName, Words, keyword, syntax_error, word_set
from dsdb.sql.parse.writes.forms import take_overriding, with_merge_forms
from dsdb.sql.parse.writes.part_targets import parse_with_parts
from dsdb.sql.parse.writes.parts import IS_OVERRIDING
from dsdb.sql.resources.limits import PARAMETERS_MAX
from dsdb.sql.text.fingerprint import Literals


class SplitAtStatement(msgspec.Struct, frozen=True, kw_only=True):
    """ALTER kind name action [VALUES (…), (…)].  rows: unbound expressions; each row is a prefix of the key."""

    table: TableName
    rows: tuple[tuple[exp.Expr, ...], ...]
    kind: str = "TABLE"
    """Or INDEX."""
    action: str = "SPLIT AT"
    """Or UNSPLIT AT, or UNSPLIT ALL."""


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


SessionCommand: TypeAlias = ShowStatement | SetStatement | DiscardStatement | DeallocateStatement | FetchStatement | CloseStatement
"""Commands that concern the session alone."""
Command: TypeAlias = (
    SessionCommand
    | ChannelStatement
    | ObjectStatement
    | Definition
    | RoleStatement
    | RightsStatement
    | PolicyStatement
    | ViewStatement
    | SequenceStatement
    | SplitAtStatement
    | ConfigureStatement
    | SetConstraints
    | ClusterStatement
    | FeedStatement
    | BackupCommand
    | ScheduleStatement
    | CopyStatement
    | ImportStatement
    | AnalyzeStatement
    | AlterStatement
    | TableStatement
    | LockStatement
    | DoStatement
)
"""Statements that are typed values once they are parsed.  Their names are looked up when they run."""
OwnStatement: TypeAlias = (
    Command | CallStatement | TransactionStatement | ExplainStatement | PrepareStatement | ExecuteStatement | DeclareStatement
)


class ParsedStatement(msgspec.Struct, frozen=True, kw_only=True):
    """One statement.

    text: its part of the text that the client sent.  parameters: the highest parameter number.
    cell_rows: the rows of long VALUES that the tree has as cells (`values_cells`).  tokens: how many the parser has read.
    as_of: the text after AS OF SYSTEM TIME, which the tree lacks.
    start: the offset of its text when it was parsed.  literals: if the tree is that of another text of its fingerprint (`text_cache`).
    key: identifies it in the cache of plans, if its text does not.
    offset: of the parsed text in the client's, if that was a script (`scripts`); positions of errors lack it.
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

    @property
    def is_general(self) -> bool:
        """Whether the general parser has read it: a query, a change of rows, CREATE TABLE or CREATE INDEX."""
        return isinstance(self.tree, exp.Expr)


_DIALECT = Dialect.get_or_raise("postgres")
_DIALECT.INDEX_OFFSET = 0  # keep subscripts as written; sqlglot would subtract 1 from some
_PARSER = _DIALECT.parser_class
exp.Values.arg_types["with_"] = False  # sqlglot accepts WITH only before nodes that have this optional part
_SPECIAL_SYNTAX = word_set(
    "CAST EXTRACT POSITION SUBSTRING TRIM OVERLAY FILTER OVER WITHIN VALUES IN EXISTS ANY ALL SOME UNNEST ARRAY ROW NOT AND OR AS ON "
    "CASE LIKE USING CHAR VARCHAR CHARACTER NCHAR BPCHAR DECIMAL NUMERIC FLOAT BIT TIME TIMESTAMP TIMESTAMPTZ INTERVAL KEY CHECK "
    "UNIQUE REFERENCES DEFAULT PARTITION INSERT"
)
_FREE_WORDS = word_set(
    "ALTER ANTI ASOF AUTO_INCREMENT AUTOINCREMENT BEGIN CACHE COMMENT COMMIT COPY DATABASE DELETE DESCRIBE DROP EXECUTE FILE FUNCTION KEEP "
    "KILL LOAD LOCK NAMESPACE OVERWRITE PARTITIONED_BY PERCENT PIVOT PRAGMA PROCEDURE QUALIFY REGEXP RENAME REVOKE RLIKE ROLLBACK SCHEMA "
    "SEMI SESSION SETTINGS SHOW STRAIGHT_JOIN TEMP TEMPORARY TRIGGER TYPE UNCACHE UNKNOWN UNPIVOT USE VIEW VOLATILE"
)
"""Keywords of sqlglot that can only be names before a parenthesis in PostgreSQL."""
_KNOWN_CALLS = (frozenset(_PARSER.FUNCTIONS) | frozenset(_PARSER.FUNCTION_PARSERS) | _FREE_WORDS) - _SPECIAL_SYNTAX
_QUOTED_SYNTAX = word_set(
    "bool int2 int4 int8 float4 float8 numeric text varchar bpchar char name bytea uuid json jsonb date time timestamp timestamptz timetz "
    "interval bit varbit oid regclass regtype regproc regprocedure regnamespace regrole regoper regoperator regconfig regdictionary "
    "regcollation smallint int integer bigint real decimal boolean money inet xml point extract overlay substring unnest"
)
"""Built-in types and functions that sqlglot must recognize in quotes too."""
_ROW_VERBS = word_set("SELECT WITH VALUES INSERT UPDATE DELETE MERGE (")
_PARSED_VERBS = _ROW_VERBS | word_set("CREATE DROP ALTER TABLE")


def position_of(node: exp.Expr | None) -> int | None:
    """Return the position of a node's first token in the text, counted in characters from 1, or None if it is unknown."""
    if node is None:
        return None
    first = node
    while isinstance(first, exp.Binary) and isinstance(first.this, exp.Expr):
        # The leftmost operand comes first.  Walking the whole of a long chain, for each of its operators, would take seconds.
        first = first.this
    if first is not node and (position := position_of(first)) is not None:
        return position
    starts = [int(child.meta["start"]) for child in node.walk() if child._meta and "start" in child.meta]
    return min(starts) + 1 if starts else None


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
    parser = Parser(tokenizer.tokenize(name), name)
    found = parser.type_name()
    parser.end()
    return found


def parse_general(sql: str, *, is_stored: bool = False) -> list[ParsedStatement]:
    """Do the same as `parse_statements`, but parse the rows of long VALUES too."""
    groups = list(tokenizer.split_statements(tokenizer.tokenize(sql)))
    if all(keyword(own[0]) in _ROW_VERBS for own in groups):
        return [_parse_rows(own, sql, is_stored=is_stored) for own in groups]
    tokens = fix_literals(tokenize_statements(sql), sql)
    check_depth(tokens, [keyword(token).split(" ")[-1] for token in tokens])
    return [msgspec.structs.replace(_parse_tokens(own, sql), start=own[0].start, tokens=len(own)) for own in split_statements(tokens)]


def _parse_rows(tokens: list[Token], sql: str, *, is_stored: bool = False) -> ParsedStatement:
    parser = Parser(tokens, sql, is_stored=is_stored)
    tree = as_create_table(parser.row_statement())
    parser.end()
    return ParsedStatement(
        text=parser.text_from(0), tree=tree, parameters=parser.parameters, as_of=parser.as_of, start=tokens[0].start, tokens=len(tokens)
    )


def _parse_tokens(tokens: list[Token], sql: str) -> ParsedStatement:
    text = sql[tokens[0].start : tokens[-1].end + 1]
    verb = keyword(tokens[0])
    if verb in _ROW_VERBS and text.upper().startswith(verb):
        return _parse_rows(tokenizer.tokenize(" " * tokens[0].start + text), sql)
    if verb == "EXECUTE":
        tokens, parameters = _number_parameters(tokens)
        execute = parse_execute(Words(tokens), lambda rest: _parse_tree(rest, sql))
        return ParsedStatement(text=text, tree=execute, parameters=parameters)
    if verb == "CALL":
        tokens, parameters = _number_parameters(tokens)
        return ParsedStatement(text=text, tree=parse_call(Words(tokens), lambda rest: _parse_tree(rest, sql)), parameters=parameters)
    own = parse_do(Words(tokens)) if verb == "DO" else _parse_own(tokens, sql, verb)
    if isinstance(own, ExplainStatement | DeclareStatement):
        inner = own.statement if isinstance(own, ExplainStatement) else own.query
        return ParsedStatement(text=text, tree=own, parameters=inner.parameters, as_of=inner.as_of)
    if own is not None:
        return ParsedStatement(text=text, tree=own)
    refuse_verb(tokens)
    if verb not in _PARSED_VERBS:
        raise syntax_error(tokens[0])
    if verb in ("CREATE", "ALTER", "DROP"):
        refuse_kind(tokens)
    check_lists(tokens)
    tokens, as_of = take_as_of(tokens, verb)
    on_commit, descending, storage = None, set[int](), None
    if verb == "CREATE":
        tokens, on_commit = take_temporary(tokens)
        storage = StorageClauses(tokens)
        tokens, descending = take_key_order(without_default_words(with_identity_options(storage.tokens)))
        tokens = with_null_treatment(with_method_first(tokens))
    inserts: dict[int, bool] = {}
    if verb in ("INSERT", "MERGE", "WITH"):
        tokens, inserts = take_overriding(_without_source_parentheses(tokens) if verb == "INSERT" else with_merge_forms(tokens))
    tokens, parameters = _number_parameters(tokens)
    tree = parse_with_parts(tokens, lambda part: _parse_tree(part, sql)) if verb in ("INSERT", "WITH") else _parse_tree(tokens, sql)
    if isinstance(tree, exp.Command):
        raise refused_form(tokens)
    if storage is not None:
        storage.put_into(tree)
    elif verb in ("SELECT", "WITH", "(") and isinstance(tree, exp.Query) and any(token.token_type is TokenType.INTO for token in tokens):
        tree = as_create_table(tree)
    if inserts:
        _mark_overriding(tree, inserts)
    if descending:
        _mark_descending(tree, descending)
    if on_commit is not None:
        mark_temporary(tree, on_commit)
    return ParsedStatement(text=text, tree=tree, parameters=parameters, as_of=as_of)


def _mark_descending(tree: exp.Expr, offsets: set[int]) -> None:
    for key in tree.find_all(exp.PrimaryKey):
        for part in key.expressions:
            part.meta[DESCENDING] = (position_of(part) or 0) - 1 in offsets


def _mark_overriding(tree: exp.Expr, inserts: dict[int, bool]) -> None:
    """Mark each INSERT by the last such word before its table, or in MERGE before its columns or values."""
    for node in tree.find_all(exp.Insert):
        position = position_of(node.this or node.expression)
        node.meta[IS_OVERRIDING] = inserts[max([start for start in inserts if position is None or start < position])]


def _without_source_parentheses(tokens: list[Token]) -> list[Token]:
    """Remove the parentheses of `INSERT INTO t (VALUES …)`, which sqlglot would parse as a list of columns."""
    for index, token in enumerate(tokens[: _INSERT_HEAD_TOKENS_MAX - 1]):
        if token.token_type is TokenType.L_PAREN:
            if tokens[index + 1].token_type is not TokenType.VALUES:
                return tokens
            depth = 0
            for end in range(index, len(tokens)):
                depth += {TokenType.L_PAREN: 1, TokenType.R_PAREN: -1}.get(tokens[end].token_type, 0)
                if not depth:
                    return [*tokens[:index], *tokens[index + 1 : end], *tokens[end + 1 :]]
            return tokens
    return tokens


_INSERT_HEAD_TOKENS_MAX = 10
"""The first parenthesis of an INSERT is among this many tokens."""


def _parse_tree(tokens: list[Token], sql: str) -> exp.Expr:
    tokens = join_collation_names(tokens)
    tokens, has_forms = (formed := with_normal_forms(tokens)), formed is not tokens
    tokens, has_clauses = (with_clauses := with_recursion_clauses(tokens)), with_clauses is not tokens
    tokens = with_bit_types(with_array_brackets(with_values_in_parentheses(without_read_only(with_similar_substrings(tokens)))))
    qualified = with_argument_names(rewrite_typed_literals(join_negated_matches(without_lateral_rows(tokens))))
    tokens = _mark_names(without_catalog_names(qualified))
    has_catalog_calls = len(tokens) < len(qualified)
    tokens, has_operators = (named := name_operators(tokens)), named is not tokens
    try:
        with without_warnings():
            trees = _PARSER(dialect=_DIALECT).parse(tokens, sql)
    except ParseError as error:
        raise parse_failure(tokens, error.errors[0] if error.errors else {}) from error
    except TokenError as error:
        raise SqlSyntaxError(f"syntax error: {error}") from error
    if len(trees) != 1 or trees[0] is None:
        raise syntax_error(tokens[0])
    tree = apply_precedence(join_operators(trees[0]) if has_operators else trees[0], tokens)
    if has_forms:
        call_normal_tests(tree)
    _fold(tree)
    if has_clauses:
        attach_recursion_clauses(tree)
    if has_catalog_calls:
        mark_catalog_calls(tree, qualified)
    return tree


def _number_parameters(tokens: list[Token]) -> tuple[list[Token], int]:
    """Replace `?` by `$n`.  Return the tokens and the highest parameter number."""
    highest = 0
    tokens = mark_operators(tokens)
    marks = [token for token in tokens if token.token_type is TokenType.PLACEHOLDER]
    numbered: list[Token] = []
    for index, token in enumerate(tokens):
        kind = token.token_type
        if kind is TokenType.PLACEHOLDER:
            highest += 1
            numbered.append(Token(TokenType.PARAMETER, "$", token.line, token.col, token.start, token.end))
            numbered.append(Token(TokenType.NUMBER, str(highest), token.line, token.col, token.start, token.end))
            continue
        if kind is TokenType.PARAMETER:
            following = tokens[index + 1] if index + 1 < len(tokens) else token
            if token.text != "$" or following.token_type is not TokenType.NUMBER or not following.text.isdigit():
                raise syntax_error(token)
            if marks:
                raise SqlSyntaxError("parameters are written either ? or $1, not both in one statement", position=token.start + 1)
            if len(following.text) > 9 or int(following.text) > PARAMETERS_MAX:
                raise ProgramLimitError(
                    f"there is no parameter ${following.text[:20]}: a statement has at most {PARAMETERS_MAX}", position=token.start + 1
                )
            if not int(following.text):
                raise SqlSyntaxError(f"there is no parameter ${following.text}", position=token.start + 1)
            highest = max(highest, int(following.text))
        numbered.append(token)
    return numbered, highest


def _mark_names(tokens: list[Token]) -> list[Token]:
    """Hide from sqlglot the names to which it would give a meaning of its own: its functions, foreign types, and names in quotes."""
    marked = list(tokens)
    for index, token in enumerate(tokens):
        kind, text = token.token_type, token.text
        if kind is TokenType.IDENTIFIER:
            is_hidden = text not in _QUOTED_SYNTAX
        else:
            is_called = index + 1 < len(tokens) and tokens[index + 1].token_type is TokenType.L_PAREN
            is_known = is_called and keyword(token) in _KNOWN_CALLS and tokens[index - 1].token_type is not TokenType.FETCH
            is_foreign = keyword(token) in FOREIGN_TYPES and all(
                each.token_type is not TokenType.STRING for each in tokens[index + 1 : index + 2]
            )
            is_hidden = is_known or is_foreign or (kind is TokenType.VAR and text.startswith(NAME_MARK))
            kind, text = TokenType.VAR, text.lower() if is_hidden else text
        if is_hidden:
            marked[index] = Token(kind, NAME_MARK + text, token.line, token.col, token.start, token.end)
    return marked


def _fold(tree: exp.Expr) -> None:
    """Fold unquoted names to lower case and remove their marks, in place.  Mark subscripts as PostgreSQL's, which printing keeps then."""
    for node in list(tree.walk()):
        if isinstance(node, exp.Table) and isinstance(node.this, exp.Values):
            node.replace(exp.Subquery(**node.args))  # the first item of ((VALUES …) v JOIN …)
        elif isinstance(node, exp.Cast) and isinstance(node.this, exp.Null) and node.to.this is exp.DType.UNKNOWN:
            node.replace(node.this)  # as PostgreSQL prints a NULL that has got no type
        elif isinstance(node, exp.Identifier):
            name = node.this.removeprefix(NAME_MARK).removeprefix(TYPE_MARK)
            node.set("this", name if node.args.get("quoted") else name.lower())
        elif isinstance(node, exp.Var):
            node.set("this", node.name.removeprefix(NAME_MARK))
        elif isinstance(node, exp.Bracket):
            node.set("offset", 1)
        elif isinstance(node, exp.Filter):
            put_schema_before_call(node)
        elif isinstance(node, exp.Anonymous) and node.name.lower() == "all":
            node.replace(exp.All(this=exp.Paren(this=node.expressions[0])))
        elif isinstance(node, exp.Anonymous):
            is_quoted = isinstance(node.this, exp.Identifier)
            name = node.name.removeprefix(NAME_MARK)
            node.set("this", name if is_quoted else name.lower())


def _parse_own(tokens: list[Token], sql: str, verb: str) -> OwnStatement | None:
    words = Words(tokens)
    if verb in _ROW_VERBS:
        return None
    if verb in TRANSACTION_VERBS:
        return parse_transaction(words, verb)
    if (definition := parse_definition(words, verb, sql)) is not None:
        return definition
    if (feed := parse_feed(words, verb)) is not None:
        return feed
    if (role := parse_role(words, verb)) is not None:
        return role
    if (rights := parse_rights(words, verb, sql)) is not None:
        return rights
    if (policy := parse_policy(words, verb, sql)) is not None:
        return policy
    if verb == "ALTER" and (alter := parse_alter(words, lambda part: _parse_general_tree(part, sql))) is not None:
        return alter
    if (sequence := parse_sequence(words, verb)) is not None:
        return sequence
    if (view := parse_view(words, verb, lambda part: _parse_general_tree(part, sql))) is not None:
        return view
    if (changing := parse_table_statement(words, verb)) is not None:
        return changing
    if verb in ("ALTER", "SET", "RESET", "SHOW", "CANCEL") and (steering := parse_cluster(words, verb)) is not None:
        return steering
    if verb in SCHEDULE_VERBS and (schedule := parse_schedule(words, verb)) is not None:
        return schedule
    if verb in BACKUP_VERBS and (backup := parse_backup(words, verb)) is not None:
        return backup
    if verb == "SHOW":
        return parse_show(words, sql)
    if verb == "COPY":
        return parse_copy(words)
    if verb == "ANALYZE":
        return parse_analyze(words)
    if verb == "LOCK":
        return parse_lock(words)
    if verb == "VACUUM":
        return parse_vacuum(words)
    if verb == "IMPORT":
        return parse_import(words)
    if verb == "PREPARE":
        name, types, statement = parse_prepare(words, lambda rest: _parse_tokens(rest, sql), parse_type, sql)
        return PrepareStatement(name=name, types=types, statement=statement)
    if verb == "DEALLOCATE":
        return parse_deallocate(words)
    if verb == "DECLARE":
        options, query = parse_declare(words, lambda rest: _parse_tokens(rest, sql))
        return DeclareStatement(options=options, query=query)
    if verb in ("FETCH", "MOVE"):
        return parse_fetch(words, is_move=verb == "MOVE")
    if verb == "CLOSE":
        return parse_close(words)
    if verb == "DISCARD":
        return parse_discard(words)
    if verb in CHANNEL_VERBS:
        return parse_channel_statement(words, verb)
    if verb in ("EXPLAIN", "DESCRIBE"):
        return _parse_explain(words, sql)
    if verb in ("SET", "RESET"):
        return parse_set(words, verb)
    if verb in OBJECT_VERBS and (found := parse_object(words, verb)) is not None:
        return found
    if verb == "ALTER" and is_configure(words):
        return parse_configure(words)
    if verb == "ALTER" and any(keyword(token) in ("SPLIT", "UNSPLIT") for token in tokens[2:9]):
        return _parse_split(words, sql)
    return None


def _parse_general_tree(tokens: list[Token], sql: str) -> exp.Expr:
    """Parse a part of a statement that is a statement by itself."""
    tree = _parse_tokens(tokens, sql).tree
    assert isinstance(tree, exp.Expr), "not one of dsdb's own"
    return tree


def _parse_explain(words: Words, sql: str) -> ExplainStatement:
    options = parse_explain_options(words)
    rest = words.tokens[words.index :]
    if words.peek() in ("", "EXPLAIN", "DESCRIBE"):
        raise words.error()
    return ExplainStatement(statement=_parse_tokens(rest, sql), options=options)


def _parse_split(words: Words, sql: str) -> SplitAtStatement:
    kind = "INDEX" if words.peek() == "INDEX" else "TABLE"
    words.expect(kind)
    table = words.name()
    if words.take("UNSPLIT", "ALL"):
        words.end()
        return SplitAtStatement(table=table, rows=(), kind=kind, action="UNSPLIT ALL")
    verb = "UNSPLIT" if words.peek() == "UNSPLIT" else "SPLIT"
    words.expect(verb)
    words.expect("AT")
    rest = words.tokens[words.index :]
    if words.peek() != "VALUES":
        raise words.error()
    tree = _parse_tree(rest, sql)
    if not isinstance(tree, exp.Values):
        raise SqlSyntaxError(f"{verb} AT takes VALUES (...), (...)", position=rest[0].start + 1)
    rows = tuple(tuple(row.expressions) if isinstance(row, exp.Tuple) else (row.unnest(),) for row in tree.expressions)
    return SplitAtStatement(table=table, rows=rows, kind=kind, action=f"{verb} AT")


def table_parts(node: exp.Table) -> tuple[str, ...]:
    """Return the dotted name of a parsed table node."""
    return tuple(part.name for part in node.parts)
