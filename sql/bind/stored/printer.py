"""Prints parsed queries and expressions as SQL: the only source of stored texts, and of the definitions that clients are shown.

sqlglot's generator translates between dialects, and changes the meaning of some trees: it prints `a !~ 'x' IS NULL` as
`NOT a ~ 'x' IS NULL`.

Invariants:
- The parser reads the result of `exact_text` back as the same tree.  Otherwise there is no result, but an error.

Not here: scalar expressions (`expression_printer`), and which names objects have in a text (`object_names`).
"""

import re
from collections.abc import Iterator
from functools import lru_cache

from dsdb.sql.bind.stored.expression_printer import BREAK, ExpressionPrinter, Level, Style
from dsdb.sql.errors import FeatureNotSupportedError, SqlSyntaxError
from dsdb.sql.parse.dialect.chains import set_operation_chain
from dsdb.sql.parse.dialect.nodes import CYCLE, ROW_VERSIONS, OverridingInsert, is_from_item, without_parentheses
from dsdb.sql.parse.parser import parse_expression, parse_stored
from dsdb.sql.parse.trees import copy_of, find_all
from dsdb.sql.parse.writes import target_of
from dsdb.sqlglot_copy import exp

_QUANTIFIERS = {None: "", True: "ALL ", False: "DISTINCT "}
"""The word after GROUP BY, by sqlglot's value for it."""
_NESTED_BLANKS = 8
"""Indentation of each level of sub-queries in PostgreSQL's styles."""


def expression_text(tree: exp.Expr, style: Style = Style.PLAIN, level: Level = Level.OR) -> str:
    """Print an expression, in parentheses unless it binds as tightly as `level`."""
    return _with_breaks(_Printer(style).operand(tree, level))


def nested_text(tree: exp.Expr, style: Style) -> str:
    """Print an expression with the indentation that it would have in a query."""
    printer = _Printer(style)
    printer.indent = _NESTED_BLANKS
    return _with_breaks(printer.operand(tree, Level.OR))


def line_text(tree: exp.Expr, style: Style) -> str:
    """Print an expression without line breaks."""
    return re.sub(f" *{BREAK} *", " ", _Printer(style).text(tree)).lstrip(" ")


def query_text(tree: exp.Expr, style: Style = Style.PLAIN, indent: int = 0) -> str:
    """Print a query.  In PostgreSQL's styles it has several lines, and begins with a blank."""
    printer = _Printer(style)
    printer.indent = indent
    return _with_breaks(printer.query(tree))


def lock_words(lock: exp.Expr) -> str:
    """Return the words of a parsed locking clause."""
    if lock.args.get("update"):
        return "FOR NO KEY UPDATE" if lock.args.get("key") else "FOR UPDATE"
    return "FOR KEY SHARE" if lock.args.get("key") else "FOR SHARE"


def _with_breaks(text: str) -> str:
    return re.sub(f" *{BREAK}", "\n", text) if BREAK in text else text


def parse_query(text: str) -> exp.Expr:
    """Parse the text of a query."""
    tree = parse_stored(text).tree
    assert isinstance(tree, exp.Expr), text
    return tree


def exact_text(tree: exp.Expr, *, is_query: bool = False) -> str:
    """Print a tree to be stored.  Raises FeatureNotSupportedError if the parser would read another tree from the text."""
    text = query_text(tree) if is_query else expression_text(tree)
    try:
        is_exact = list(_shape(tree)) == list(_shape(parse_query(text) if is_query else parse_expression(text)))
    except SqlSyntaxError:
        is_exact = False
    if not is_exact:
        raise FeatureNotSupportedError("this syntax is not supported in a stored definition", detail=f"It would be stored as {text}")
    return text


def is_same_expression(text: str | None, other: str | None) -> bool:
    """Tell whether two stored texts spell the same expression, or both are missing."""
    return text == other or expression_key(text) == expression_key(other)


@lru_cache(256)
def expression_key(text: str | None) -> tuple[object, ...] | None:
    """Return a key that is equal for all stored texts of an expression.  They can differ by the version that printed them."""
    return text if text is None else tuple(_shape(parse_expression(text)))


_WITHOUT_MEANING = frozenset({"quoted", "typed", "offset", "value_constructor", "limit_options", "direction"})
"""Plain parts of nodes in which two spellings of the same thing differ."""


def _shape(tree: exp.Expr) -> Iterator[object]:
    """Yield the significant parts of a tree, node by node."""
    printer, pending = _Printer(Style.POSTGRES), [tree]
    while pending:
        node = without_parentheses(pending.pop())
        if isinstance(node, exp.DataType):
            yield printer.type_name(node)
        elif isinstance(node, exp.Literal):
            yield (node.is_string, node.name)
        elif isinstance(node, exp.Extract | exp.Collate):
            word, value = (node.this, node.expression) if isinstance(node, exp.Extract) else (node.expression, node.this)
            yield (node.key, word.name.lower())
            pending.append(value)
        else:
            yield node.key
            for name, value in sorted(node.args.items()):
                parts = value if isinstance(value, list) else [value]
                if parts and isinstance(parts[0], exp.Expr) and name != "limit_options":
                    yield (name, len(parts))
                    pending += parts
                elif value and name not in _WITHOUT_MEANING and str(value).upper() != "BOTH":
                    yield (name, value if isinstance(node, exp.Identifier | exp.Anonymous) else str(value).upper())


class _Printer(ExpressionPrinter):
    """Prints queries.  PostgreSQL's styles begin a line for each clause and column, with the indentation of its pg_get_viewdef()."""

    def __init__(self, style: Style) -> None:
        super().__init__(style)
        self.has_lines = style is not Style.PLAIN
        self._margin = 0
        """Indentation of the query that is being printed."""

    def query(self, node: exp.Expr) -> str:
        """Print a sub-query without its parentheses."""
        outer, self._margin = self._margin, self.indent
        self.indent += _NESTED_BLANKS
        text = self.body(node)
        self.indent, self._margin = self._margin, outer
        return text

    def body(self, node: exp.Expr) -> str:
        """Print a query with all its clauses."""
        text = self._with(node.args["with_"]) if node.args.get("with_") else self._line(None)
        match node:
            case exp.Select():
                text += self._select(node)
            case exp.SetOperation():
                text = self._set_operations(node, text)
            case exp.Values():
                text += f"VALUES {self._rows(node)}"
            case exp.Insert() | exp.Update() | exp.Delete() | exp.Merge():
                return text + self._write(node)
            case _:
                text += f"({self.query(node.this)})"
        return text + self._ending(node)

    def _set_operations(self, node: exp.SetOperation, start: str) -> str:
        """Print a chain of set operations after its WITH, or after white space."""
        chain, is_plain = set_operation_chain(node), self.style is Style.PLAIN
        kinds = [link.key.upper() + ("" if link.args.get("distinct") else " ALL") for link in chain]
        first = 0 if is_plain else max([at + 1 for at, kind in enumerate(kinds) if kind != kinds[-1]], default=0)
        text = self._branch(chain[first].this)
        for link, kind in zip(chain[first:], kinds[first:]):
            left = link.this
            while is_plain and link is not chain[0] and isinstance(left, exp.Subquery):
                text, left = f"({text})", left.this
            is_nested, right = text.endswith(f"{self._line(0)})") and not is_plain, self._branch(link.expression)
            text += f"{' ' if is_nested else self._line(0)}{kind}{self._line(0)}{right.lstrip() if is_plain else right}"
        return f"{start}{text.lstrip(' ')}" if text[0] != "(" or is_plain else start[:-1] + text

    def _branch(self, node: exp.Expr) -> str:
        """Print one side of a set operation.  PostgreSQL puts another one into parentheses."""
        if self.style is Style.PLAIN:
            return self.body(node)
        while isinstance(node, exp.Subquery) and not _has_clauses(node):
            node = node.this
        if _has_clauses(node):
            return f"({self.body(node)})"
        if not isinstance(node, exp.SetOperation):
            return self.body(node)
        return f"({self._line(_NESTED_BLANKS)}{self.query(node)}{self._line(0)})"

    def _line(self, blanks: int | None) -> str:
        """Return the white space before a clause.  blanks: its indentation; None for the first clause."""
        if self.style is Style.PLAIN:
            return "" if blanks is None else " "
        if blanks == _NESTED_BLANKS:
            return self.new_line(self._margin + blanks)
        return " " if blanks is None else self.new_line(self._margin) + " " * blanks

    def _recursion_clause(self, node: exp.Expr) -> str:
        names = f"{', '.join(map(self.name, node.this.expressions))} SET {self.name(node.expression)}"
        if node.args["kind"] != CYCLE:
            return f" SEARCH {node.args['kind']} FIRST BY {names}"
        to, default = node.args["to"], node.args["default"]
        marks = "" if (to, default) == (exp.true(), exp.false()) else f" TO {self.text(to)} DEFAULT {self.text(default)}"
        return f" CYCLE {names}{marks} USING {self.name(node.args['using'])}"

    def _with(self, node: exp.With) -> str:
        parts = []
        for each in node.expressions:
            how = {None: "", True: "MATERIALIZED ", False: "NOT MATERIALIZED "}[each.args.get("materialized")]
            edge = self._line(_NESTED_BLANKS).strip(" ") and self._line(_NESTED_BLANKS)
            parts.append(f"{self._alias(each.args['alias'])} AS {how}({edge}{self.query(each.this)}{edge})")
            parts[-1] += "".join([self._recursion_clause(each.args[name]) for name in ("search", "cycle") if each.args.get(name)])
        return f"{self._line(None)}WITH {'RECURSIVE ' if node.args.get('recursive') else ''}{', '.join(parts)}{self._line(1)}"

    def _select(self, node: exp.Select) -> str:
        args, text = node.args, "SELECT"
        if (distinct := args.get("distinct")) is not None:
            on = distinct.args.get("on")
            text += " DISTINCT" if on is None else f" DISTINCT ON ({self._keys(on.expressions if isinstance(on, exp.Tuple) else [on])})"
        if node.expressions:
            first, *others = map(self._output, node.expressions)
            text += f" {first}" + "".join([f",{each}" if each.startswith(BREAK) else f",{self._line(4)}{each}" for each in others])
        if args.get("from_"):
            text += f"{self._line(3)}FROM {self._joined(args['from_'].this, args.get('joins') or [])}"
        if args.get("where"):
            text += f"{self._line(2)}WHERE {self.text(args['where'].this)}"
        if args.get("group"):
            text += f"{self._line(2)}GROUP BY {_QUANTIFIERS[args['group'].args.get('all')]}{self._keys(args['group'].expressions)}"
        if args.get("having"):
            text += f"{self._line(1)}HAVING {self.text(args['having'].this)}"
        if args.get("windows"):
            text += f"{self._line(2)}WINDOW " + ", ".join([f"{self.name(each.this)} AS {self.window(each)}" for each in args["windows"]])
        return text

    def _keys(self, nodes: list[exp.Expr]) -> str:
        return ", ".join(map(self.sort_key, nodes))

    def _output(self, node: exp.Expr) -> str:
        return f"{self.text(node.this)} AS {self.name(node.args['alias'])}" if isinstance(node, exp.Alias) else self.text(node)

    def _rows(self, node: exp.Values) -> str:
        comma = ", " if self.style is Style.PLAIN or isinstance(node.parent, exp.Insert) else ","
        rows = [row.expressions if isinstance(row, exp.Tuple) else [row] for row in node.expressions]
        return ", ".join([f"({comma.join(map(self.text, row))})" for row in rows])

    def _ending(self, node: exp.Expr) -> str:
        """Print ORDER BY, OFFSET, LIMIT and the locking clauses."""
        return self._limits(node) + "".join([f"{self._line(1)}{self._lock(each)}" for each in node.args.get("locks") or ()])

    def _lock(self, node: exp.Expr) -> str:
        tables = f" OF {', '.join(map(self._source, node.expressions))}" if node.expressions else ""
        return lock_words(node) + tables + {True: " NOWAIT", False: " SKIP LOCKED", None: ""}[node.args.get("wait")]

    def _limits(self, node: exp.Expr) -> str:
        order, limit, offset = (node.args.get(name) for name in ("order", "limit", "offset"))
        text = "" if order is None else f"{self._line(2)}{self.text(order)}"
        skipped = "" if offset is None else f"{self._line(1)}OFFSET {self.operand(offset.expression)}"
        if isinstance(limit, exp.Fetch):
            count, options = limit.args.get("count"), limit.args.get("limit_options")
            end = "WITH TIES" if options is not None and options.args.get("with_ties") else "ONLY"
            if end == "ONLY" and self.style is not Style.PLAIN:
                return f"{text}{skipped}{self._line(1)}LIMIT {1 if count is None else self.operand(count)}"
            return f"{text}{skipped}{self._line(1)}FETCH FIRST {'' if count is None else self.operand(count, Level.ATOM) + ' '}ROWS {end}"
        return text + skipped + ("" if limit is None else f"{self._line(1)}LIMIT {self.operand(limit.expression)}")

    # ---- Writes ----

    def _write(self, node: exp.Expr) -> str:
        args, target = node.args, self._item(target_of(node), is_written=True)
        match node:
            case exp.Insert():
                source = " DEFAULT VALUES" if args.get("default") else f" {self.body(node.expression)}"
                text = f"INSERT INTO {target}{self._columns(node)}{source}{self._conflict(args.get('conflict'))}"
            case exp.Update():
                text = f"UPDATE {target} {self._set(node)}" + (f" FROM {self._item(args['from_'].this)}" if args.get("from_") else "")
            case exp.Delete():
                text = f"DELETE FROM {target}" + (f" USING {', '.join(map(self._item, args['using']))}" if args.get("using") else "")
            case _:
                whens = "".join(map(self._when, args["whens"].expressions))
                text = f"MERGE INTO {target} USING {self._item(args['using'])} ON {self.text(args['on'])}{whens}"
        return text + self._where(args.get("where")) + (self._returning(args["returning"]) if args.get("returning") else "")

    def _returning(self, node: exp.Expr) -> str:
        aliases = ", ".join([f"{word.upper()} AS {self.name(node.args[word])}" for word in ROW_VERSIONS if node.args.get(word)])
        return f"{self._line(2)}RETURNING {aliases and f'WITH ({aliases}) '}{', '.join(map(self._output, node.expressions))}"

    def _columns(self, insert: exp.Expr) -> str:
        listed = insert.this.expressions if isinstance(insert.this, exp.Schema | exp.Tuple) else []
        names = ", ".join([self.name(each) if isinstance(each, exp.Identifier) else self.text(each) for each in listed])
        return (names and f" ({names})") + (
            f" OVERRIDING {insert.args['overridden']} VALUE" if isinstance(insert, OverridingInsert) else ""
        )

    def _set(self, node: exp.Expr) -> str:
        return "SET " + ", ".join([f"{self.text(each.this)} = {self.operand(each.expression)}" for each in node.expressions])

    def _where(self, clause: exp.Expr | None) -> str:
        return f"{self._line(2)}WHERE {self.text(clause.this)}" if clause else ""

    def _conflict(self, node: exp.Expr | None) -> str:
        if not node:
            return ""
        args = node.args
        keys = ", ".join([self.operand(key.this, Level.ATOM) for key in args.get("conflict_keys") or ()])
        target = f" ON CONSTRAINT {self.name(args['constraint'])}" if args.get("constraint") else keys and f"({keys})"
        action = f"DO UPDATE {self._set(node)}" if node.expressions else "DO NOTHING"
        return f" ON CONFLICT{target}{self._where(args.get('index_predicate'))} {action}{self._where(args.get('where'))}"

    def _when(self, node: exp.Expr) -> str:
        then, condition = node.args["then"], node.args.get("condition")
        if isinstance(then, exp.Insert):
            values = then.expression.expressions
            action = f"INSERT{self._columns(then)} " + (f"VALUES ({self.listed(values)})" if values else "DEFAULT VALUES")
        else:
            action = f"UPDATE {self._set(then)}" if isinstance(then, exp.Update) else then.name.upper()
        head = f"WHEN {'' if node.args.get('matched') else 'NOT '}MATCHED{' BY SOURCE' if node.args.get('source') else ''}"
        return f"{self._line(4)}{head}{f' AND {self.text(condition)}' if condition else ''} THEN {action}"

    # ---- FROM ----

    def _joined(self, first: exp.Expr, joins: list[exp.Join]) -> str:
        """Print an item of FROM and those that follow it."""
        before, text = "", self._item(first)
        for join in joins:
            words = [str(join.args[name]) for name in ("method", "side", "kind") if join.args.get(name)]
            on, using = join.args.get("on"), join.args.get("using")
            if not words and on is None and not using:
                before, text = f"{before}{text},{self._line(4)}", self._item(join.this)
                continue
            if self.style is not Style.PLAIN:
                words = [word for word in words if word not in ("INNER", "OUTER")]
            text += f"{self._line(5)}{' '.join([*words, 'JOIN'])} {self._item(join.this)}"
            if on is not None:
                text += f" ON ({self.text(on)})" if self.style is Style.POSTGRES else f" ON {self.text(on)}"
            if using:
                text += f" USING ({', '.join(map(self.name, using))})" + (f" AS {self._alias(join.args['alias'])}" if join.alias else "")
            text = f"({text})" if self.style is Style.POSTGRES else text
        return before + text

    def _item(self, node: exp.Expr, *, is_written: bool = False) -> str:
        """Print an item of FROM with the joins that are nested in it.  is_written: its alias needs AS."""
        if node.args.get("joins"):
            alone = copy_of(node)
            alone.set("joins", None)
            return self._joined(alone, node.args["joins"])
        text, alias = self._source(node), node.args.get("alias")
        if self.style is not Style.PLAIN and _is_lateral_call(node):
            text = f"LATERAL {text}"
        if node.args.get("ordinality"):
            text += " WITH ORDINALITY"
        if alias is not None:
            text += f"{' AS ' if self.style is Style.PLAIN or is_written or not alias.name else ' '}{self._alias(alias)}"
        if (sample := node.args.get("sample")) is not None:
            text += f" TABLESAMPLE {sample.args['method'].name.lower()} ({self.text(sample.args['percent'])})"
        return text

    def _source(self, node: exp.Expr) -> str:
        match node:
            case exp.Table() if node.args.get("rows_from"):
                return f"ROWS FROM({', '.join(map(self._item, node.args['rows_from']))})"
            case exp.Table():
                parts = [part for name in ("catalog", "db", "this") if (part := node.args.get(name)) is not None]
                name = ".".join([self.name(part) if isinstance(part, exp.Identifier) else self.text(part) for part in parts])
                return f"ONLY {name}" if node.args.get("only") else name
            case exp.Lateral():
                return f"LATERAL {self._item(node.this)}"
            case exp.Subquery() if is_from_item(node.this) or node.this.args.get("alias") or _has_joins(node.this):
                inner = self._item(node.this)
                return inner if self.style is Style.POSTGRES and node.this.args.get("joins") else f"({inner})"
            case exp.Subquery():
                return f"({self.query(node.this)})"
            case exp.Values():
                return f"({self.query(node)})"
        return self.text(node)

    def _alias(self, node: exp.Expr) -> str:
        columns = [
            f"{self.name(each.this)} {self.type_name(each.args['kind'])}" if isinstance(each, exp.ColumnDef) else self.name(each)
            for each in node.args.get("columns") or ()
        ]
        return (self.name(node.this) if node.name else "") + (f"({', '.join(columns)})" if columns else "")


def _is_lateral_call(item: exp.Expr) -> bool:
    """Tell whether an item of FROM calls a function with a column of an earlier item."""
    joined = item.parent.parent if isinstance(item.parent, exp.Join) else None
    if not isinstance(item, exp.Table) or not isinstance(item.this, exp.Anonymous) or not isinstance(joined, exp.Select):
        return False
    earlier = {each.this.alias_or_name for each in (joined.args["from_"], *joined.args["joins"])}
    return any(column.table in earlier for column in find_all(item.this, exp.Column))


def _has_clauses(query: exp.Expr) -> bool:
    """Tell whether a query has clauses that need parentheses in a set operation."""
    return any(query.args.get(name) for name in ("with_", "order", "limit", "offset", "locks"))


def _has_joins(node: exp.Expr) -> bool:
    """Tell whether a node is an item of FROM with joins after it, rather than a query with joins inside it."""
    return bool(node.args.get("joins")) and not isinstance(node, exp.Select)
