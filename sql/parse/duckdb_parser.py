"""Parses a statement of DuckDB's dialect with sqlglot's parser, and refuses every tree that may mean something else than its text.

That parser serves many dialects, and is lenient.  So a statement must pass four checks:

- DuckDB's own parser accepts the text.
- Each node and each of its arguments is in a list.
- Each word and literal of the text is in the tree, or is a keyword of the listed syntax.
- Operators without parentheses nest as DuckDB's precedence says.

Calls stay `Anonymous`, because sqlglot's classes for functions merge names and drop arguments.
"""

import re
from collections import Counter
from collections.abc import Callable, Sequence
from functools import cache, partial
from typing import TYPE_CHECKING, Any, ClassVar

from dsdb.sql.errors import FeatureNotSupportedError, SqlSyntaxError, StatementTooComplexError
from dsdb.sql.parse.trees import Fact
from dsdb.sql.text.scanner import substituted, unquoted, written
from dsdb.sqlglot_copy import DuckDB, DuckDBParser, ParseError, SqlglotError, Token, TokenType, binary_range_parser, exp

if TYPE_CHECKING:
    import duckdb  # a client needs only the trees, and does not load it

RETREATS_PER_TOKEN_MAX = 200
"""The parser backtracks, which may take exponential time."""

_WRITTEN = Fact[str]("written_in_duckdb_dialect")
_TAIL = "with_ order limit offset"
_NODES = f"""
Select: expressions from_ joins where group having qualify windows distinct sample {_TAIL}
Union Intersect Except: this expression distinct by_name {_TAIL}
Subquery: this alias pivots sample {_TAIL}
Values: expressions alias {_TAIL}
Pivot: this expressions using group unpivot into fields alias include_nulls columns pivot_column_naming {_TAIL}
Table: this db catalog alias pivots ordinality sample
Join: this on using side kind method
With: expressions recursive
CTE: this alias materialized
TableAlias: this columns
TableSample: method size percent
Lateral: this alias ordinality
Alias PivotAlias: this alias
Unnest: expressions alias offset
Group: expressions all
Distinct: expressions on
Ordered: this desc nulls_first
Limit Offset: expression limit_options
Fetch: direction count limit_options
LimitOptions: rows percent
Window: this alias over partition_by order spec
WindowSpec: kind start start_side end end_side exclude
Insert: this expression by_name alternative conflict returning with_
OnConflict: expressions action conflict_keys where
Update: this expressions from_ where returning with_
Delete: this using where returning with_
Star: except_ replace rename
Column: this table db catalog
Identifier: this quoted
Literal: this is_string
Summarize Describe: this table kind
Interval: this unit fraction_in_string
Cast TryCast: this to safe
DataType: this expressions nested kind
Map: keys values
Case: this ifs default
If: this true false
In: this expressions query field
Between: this low high
Like ILike Is: this expression negate
DPipe: this expression safe
Trim: this expression position
Substring: this start length
StrPosition: this substr
AtTimeZone: this zone
Comprehension: this expression iterator condition
Lambda: this expressions colon
Anonymous Order Bracket Schema UnpivotColumns: this expressions
Tuple Struct Array Rollup Cube GroupingSets Returning: expressions
From Where Having Qualify Paren Not Neg Boolean Var Placeholder RawString DataTypeParam: this
Exists Any All IgnoreNulls RespectNulls ToMap PositionalColumn BitwiseNot: this
PropertyEQ ArrayContainsAll ArrayOverlaps Glob BitwiseLeftShift BitwiseRightShift: this expression
And Or EQ NEQ LT LTE GT GTE NullSafeEQ NullSafeNEQ Add Sub Mul Div IntDiv Mod Pow BitwiseAnd BitwiseOr: this expression
Dot Slice Filter WithinGroup Extract Escape RegexpLike SimilarTo StartsWith JSONExtract JSONExtractScalar: this expression
Null CurrentDate CurrentTimestamp CurrentUser:
"""
_ARGUMENTS = {name: line.partition(":")[2].split() for line in _NODES.splitlines() for name in line.partition(":")[0].split()}
_KEYWORDS = """
all and any array as asc at between by case cast conflict cube current_date current_timestamp current_user delete desc describe distinct
else end escape except exclude exists extract false fetch filter first for from group grouping having if ignore ilike in include insert
intersect interval into is isnull join lambda last lateral like limit materialized name not notnull null nulls offset on only or order
ordinality partition percent pivot pivot_longer pivot_wider position qualify recursive rename replace respect returning rollup row rows
sample select set sets similar some substring summarize table then time to trim true try_cast union unknown unnest unpivot update using
value values when where window with within zone glob map tablesample
"""
_LEVELS = (
    *(
        "JSONExtract",
        "Or",
        "And",
        "Not",
        "Is NullSafeEQ NullSafeNEQ",
        "EQ NEQ LT LTE GT GTE",
        "In Between Like ILike SimilarTo Glob Escape",
    ),
    "DPipe ArrayContainsAll ArrayOverlaps "
    "BitwiseAnd BitwiseOr BitwiseLeftShift BitwiseRightShift BitwiseNot RegexpLike StartsWith JSONExtractScalar",
    *("Add Sub", "Mul Div IntDiv Mod", "Pow", "AtTimeZone", "Neg"),
    "Bracket",
)
_PRECEDENCE = {name: level for level, names in enumerate(_LEVELS) for name in names.split()}
_POSTFIXES = (TokenType.DCOLON, TokenType.DOT, TokenType.L_BRACKET, TokenType.ARROW, TokenType.DARROW)
_SPECIAL_CALLS = ("CAST", "TRY_CAST", "EXTRACT", "SUBSTRING", "TRIM", "POSITION")
_QUOTED_NAME = re.compile('"#+"')
_FILE_CALL = re.compile(r"(?:read_\w+|parquet_scan) ?\(.*\)", re.IGNORECASE | re.DOTALL)
_FILE_ALIAS = re.compile(r"(?P<function>\w+) ?\(|(?:.*[/\\])?(?P<stem>[^./\\]+)\.[^/\\]*$")
"""In the name of a client's file: the function that reads it, or its name without folders and extensions."""


def refusal(what: str) -> FeatureNotSupportedError:
    """Return the error for something that might not give DuckDB's answer."""
    return FeatureNotSupportedError(
        f"{what} is not supported in the duckdb dialect", hint="SET dialect = 'postgresql' has all of dsdb's SQL."
    )


class _VerbatimDuckDB(DuckDB):
    """Leaves subscripts and paths of JSON as they are written."""

    INDEX_OFFSET = 0

    def to_json_path(self, path: Any) -> Any:
        return path


def _noting_text(production: Callable[..., Any]) -> Any:
    def parse(parser: Any, *arguments: Any, **options: Any) -> Any:
        first, node = parser._curr, production(parser, *arguments, **options)
        return _WRITTEN.set(node, parser.sql[first.start : parser._prev.end + 1]) if isinstance(node, exp.Expr) else node

    return parse


class _Parser(DuckDBParser):
    FUNCTIONS: ClassVar[Any] = {}
    FUNCTION_PARSERS: ClassVar[Any] = {name: DuckDBParser.FUNCTION_PARSERS[name] for name in _SPECIAL_CALLS}
    ARRAY_CONSTRUCTORS: ClassVar[Any] = {"ARRAY": exp.Array}
    # sqlglot would turn these forms into its classes for functions too.
    EXTRACT_FUNCTIONS: ClassVar[Any] = {}
    RANGE_PARSERS: ClassVar[Any] = {**DuckDBParser.RANGE_PARSERS, TokenType.SIMILAR_TO: binary_range_parser(exp.SimilarTo)}
    ADD_JOIN_ON_TRUE = False
    retreats_left = 0

    _parse_expression = _noting_text(DuckDBParser._parse_expression)
    _parse_function = _noting_text(DuckDBParser._parse_function)
    _parse_named_window = _noting_text(DuckDBParser._parse_named_window)
    _parse_types = _noting_text(DuckDBParser._parse_types)

    def _retreat(self, index: int) -> None:
        self.retreats_left -= 1
        if self.retreats_left < 0:
            raise StatementTooComplexError("the statement is nested too deeply")
        super()._retreat(index)

    def _warn_unsupported(self) -> None:
        raise refusal("this statement")

    def _parse_star_ops(self) -> Any:
        if self._match_text_seq("COLUMNS", advance=False):
            return exp.Anonymous(this="unpack", expressions=[self._parse_function()])
        return super()._parse_star_ops()

    def _parse_lambda(self, alias: bool = False) -> Any:
        # An argument `x -> 'key'` is a member of JSON.
        if [token.token_type for token in self._tokens[self._index + 1 : self._index + 3]] == [TokenType.ARROW, TokenType.STRING]:
            return self._parse_disjunction()
        return super()._parse_lambda(alias)

    def _parse_in(self, this: Any, alias: bool = False) -> Any:
        # A NULL in a list is no match, unlike one between parentheses.
        if self._match(TokenType.L_BRACKET, advance=False):
            return exp.In(this=this, field=self._parse_bitwise())
        return super()._parse_in(this, alias)

    def _parse_simplified_pivot(self, is_unpivot: bool | None = None) -> Any:
        pivot = super()._parse_simplified_pivot(is_unpivot)
        pivot.set("order", self._parse_order())
        pivot.set("limit", self._parse_limit())
        pivot.set("offset", self._parse_offset())
        return pivot


def parse_duckdb(text: str) -> exp.Expr:
    """Parse one query or change of rows.  Raises SqlSyntaxError, FeatureNotSupportedError, StatementTooComplexError, RecursionError."""
    return parse_with(text, _check_syntax)


def parse_with(text: str, check_syntax: Callable[[str], None]) -> exp.Expr:
    """Do the same with another first check.  A client needs none, because the node makes it."""
    dialect = _VerbatimDuckDB()
    try:
        tokens, parser = _with_wrapped_literals(dialect.tokenize(text)), _Parser(dialect=dialect)
        if any(token.token_type is TokenType.SEMICOLON for token in tokens):
            raise refusal("a semicolon within a statement")
        parser.retreats_left = RETREATS_PER_TOKEN_MAX * len(tokens)
        [tree] = parser.parse(tokens, text)
    except (SqlglotError, AttributeError, IndexError, TypeError, ValueError) as error:
        check_syntax(text)
        near = error.errors[0]["highlight"] if isinstance(error, ParseError) and error.errors else text[:20]
        raise refusal(f'the syntax at or near "{near}"') from None
    if tree is None:
        raise SqlSyntaxError("syntax error at end of input")
    # Only dsdb takes a table as a parameter.
    tables = {f"${table.this.name}" for table in tree.find_all(exp.Table) if isinstance(table.this, exp.Placeholder)}
    check_syntax(substituted(re.compile(r"\$\d+"), text, lambda found: "given" if found[0] in tables else None))
    for select in list(tree.find_all(exp.Select)):
        # If FROM comes first, its first table has the joins.
        if (source := select.args.get("from_")) and (joins := source.this.args.pop("joins", None)):
            select.set("joins", [*joins, *(select.args.get("joins") or ())])
    nodes = list(tree.walk())
    for node in nodes:
        _check_node(node)
    _check_tokens(text, tokens, nodes)
    _name_files(nodes)
    return tree


def _name_files(nodes: Sequence[exp.Expr]) -> None:
    """Make a table of the string after SUMMARIZE, and give a file the alias that it has in DuckDB if the statement uses that."""
    items = [node for node in nodes if isinstance(node, exp.Table | exp.Subquery | exp.Lateral | exp.Unnest)]
    taken = {(id(item.parent_select), item.alias_or_name.lower()) for item in items}
    used = {node.name.lower() for node in nodes if isinstance(node, exp.Identifier) and not isinstance(node.parent, exp.Table)}
    for item in items:
        if isinstance(item, exp.Table) and not item.alias and item.name.lower() not in used and (found := _FILE_ALIAS.match(item.name)):
            alias = (found["function"] or found["stem"]).lower()
            if alias in used and (id(item.parent_select), alias) not in taken:
                item.set("alias", exp.TableAlias(this=exp.to_identifier(alias, quoted=True)))
    for node in nodes:
        if isinstance(node, exp.Summarize) and node.this.is_string:
            node.set("this", exp.table_(node.this.name, quoted=True))


def _with_wrapped_literals(tokens: Sequence[Token]) -> list[Token]:
    """Put the typed literal of `DATE '…'::text` in parentheses, because sqlglot would apply the operator to the string."""
    found: list[Token] = []
    for token in tokens:
        if token.token_type in _POSTFIXES and len(found) > 2 and found[-1].token_type is TokenType.STRING:
            word, type_, text = found[-3:]
            if type_.token_type in _Parser.TYPE_TOKENS:
                found[-2:] = Token(TokenType.L_PAREN, "(", start=type_.start), type_, text, Token(TokenType.R_PAREN, ")", end=text.end)
            elif type_.token_type is TokenType.R_PAREN or word.token_type is TokenType.TIME:
                raise refusal("an operator after a typed literal without parentheses")
        found.append(token)
    return found


@cache
def empty_database() -> "duckdb.DuckDBPyConnection":
    """Return a database without tables or access to files.  It never runs a client's text."""
    import duckdb

    return duckdb.connect(config={"threads": 1, "enable_external_access": False, "autoload_known_extensions": False})


def _check_syntax(text: str) -> None:
    import duckdb

    try:
        with empty_database().cursor() as cursor:
            cursor.extract_statements(text)
    except duckdb.Error as error:
        raise SqlSyntaxError(str(error).splitlines()[0].removeprefix("Parser Error: ")) from None


def construct_name(node: exp.Expr) -> str:
    """Name the kind of a node for an error."""
    return re.sub(r"(?<=[a-z])(?=[A-Z])", " ", type(node).__name__).upper()


def _check_node(node: exp.Expr) -> None:
    kind = type(node).__name__
    if kind not in _ARGUMENTS:
        raise refusal(construct_name(node))
    for name, argument in node.args.items():
        if argument and name not in _ARGUMENTS[kind]:
            raise refusal(f"{construct_name(node)} with {name.strip('_').replace('_', ' ').upper()}")
        if kind in _PRECEDENCE and (inner := _PRECEDENCE.get(type(argument).__name__)) is not None:
            is_path = isinstance(argument, exp.JSONExtract) and isinstance(node, exp.JSONExtractScalar)
            if inner < _PRECEDENCE[kind] + (name != "this") and not is_path:
                raise refusal("this order of operators without parentheses")


def _words(text: str) -> list[str]:
    return re.findall(r"\w+", text.upper().replace("_", ""))


def _check_tokens(text: str, tokens: Sequence[Token], nodes: Sequence[exp.Expr]) -> None:
    kept = [argument for node in nodes for argument in node.args.values() if isinstance(argument, str)]
    types = [_WRITTEN.get(node) or "" for node in nodes if isinstance(node, exp.DataType)]
    left, keywords = Counter(_words(" ".join(kept + types))), set(_words(_KEYWORDS))
    if sum(token.token_type is TokenType.PLUS for token in tokens) != sum(isinstance(node, exp.Add) for node in nodes):
        raise refusal("a unary +")
    for token in tokens:
        # sqlglot reads 0x1F as 0 AS x1F.
        if token.token_type is TokenType.NUMBER and re.match(r"[\d_.]*[a-df-z]", text[token.start : token.end + 2], re.IGNORECASE):
            raise refusal("a letter in a number")
        for word in _words(token.text):
            left[word] -= 1
            if left[word] < 0 and word not in keywords:
                raise refusal(f'"{token.text}" at this place')


def output_name(node: exp.Expr) -> str:
    """Return the name that DuckDB gives to an output without an alias.  Raises FeatureNotSupportedError."""
    import duckdb

    text, windows = _WRITTEN.get(node) or "", node.parent.args.get("windows") if node.parent else None
    text = substituted(_QUOTED_NAME, text, partial(_as_call, text))
    try:
        if not windows:
            return str(duckdb.SQLExpression(text).get_name())
        # The name has the definitions of its windows.
        query = f"(SELECT {text} WINDOW {', '.join(map(_WRITTEN.of, windows))})"
        return str(duckdb.SQLExpression(query).get_name()).removeprefix("(SELECT ").removesuffix(")")
    except duckdb.Error:
        raise refusal(f"{construct_name(node)} without an alias") from None


def _as_call(text: str, name: re.Match[str]) -> str | None:
    """Return the call for which a client has put the name of a table; None for other names."""
    call = unquoted(written(text, name))
    return call if _FILE_CALL.fullmatch(call) else None


def shown_name(name: str) -> str:
    """Return the name of a field as DuckDB shows it in a type, with quotes if it needs them."""
    with empty_database().cursor() as cursor:
        return str(cursor.struct_type({name: cursor.sqltype("DATE")})).removeprefix("STRUCT(").removesuffix(" DATE)")


@cache
def duckdb_function_names() -> frozenset[str]:
    """Return the names of all of DuckDB's functions."""
    with empty_database().cursor() as cursor:
        return frozenset(name.lower() for (name,) in cursor.execute("SELECT function_name FROM duckdb_functions()").fetchall())
