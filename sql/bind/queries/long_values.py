"""Binds the cells of a long VALUES once for each shape, over a table of parameters.

    cells of a column     shape         the table's columns      the bound value
    lower('A')            lower(…)      1  'A'                   CASE variant WHEN 1 THEN lower(first)
    now()                 now()         2  NULL                               WHEN 2 THEN now()
    lower('B')            lower(…)      1  'B'                                ELSE first END
    'c'                   …             0  'c'

A shape is the text of a cell without its literals and parameters.  Each column has its own shapes, so NULLs in many columns do not
multiply them.  The literals that differ within a shape are bound as in a shared plan (`literal_parameters`).  If the binder needs their
values, the cells are grouped by these values, at worst one cell a group.

Invariants:
- A row has the values that binding its own text would give.
- Errors come from binding the exact text of a cell, and so have its position.
- The binder sees no value of a literal that it binds for several cells: the tree has a unique placeholder for each.
"""

import re
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import closing, contextmanager
from functools import lru_cache, partial
from itertools import repeat
from typing import Any, NamedTuple

from dsdb.sql.bind.literal_parameters import (
    KIND,
    VALUE,
    ClientParameter,
    LiteralMismatchError,
    LiteralParameters,
    apply_steps_to_many,
    literal_nodes,
    placeholder,
    read_literals,
)
from dsdb.sql.bind.queries.scope import BoundQuery, QueryScope, RelationColumn
from dsdb.sql.bind.queries.state import Clause, QueryState
from dsdb.sql.bind.scalars.coerce import coerce_exactly, common_type, is_unknown, without_fixed_length
from dsdb.sql.bind.scalars.collations import has_collation
from dsdb.sql.errors import SqlError
from dsdb.sql.ir.evaluate import is_evaluable
from dsdb.sql.ir.properties import is_effect, is_volatile
from dsdb.sql.ir.relational import ParameterTable, Select, SubQuery, ValuesList
from dsdb.sql.ir.rewriting import has_node, has_query, nodes_in, rewritten
from dsdb.sql.ir.scalars import (
    CellValue,
    ChosenParameter,
    ColumnRef,
    Comparator,
    Constant,
    Parameter,
    Scalar,
    case_of,
    comparison,
    constant,
    constant_of,
    nullable_of,
    type_of,
)
from dsdb.sql.parse.parser import parse_general
from dsdb.sql.parse.tokenizer import check_token_count
from dsdb.sql.parse.trees import START, copy_of, find, find_all, walk
from dsdb.sql.parse.values_cells import ValuesCells
from dsdb.sql.text.fingerprint import ESCAPE_STRING, PLAIN_STRING, joined
from dsdb.sql.types.modifiers import shared_type
from dsdb.sql.types.sql_type import INT, SqlType
from dsdb.sqlglot_copy import exp
from dsdb.storage.datum import Datum

_LITERAL = re.compile(
    rf"""( {PLAIN_STRING} | (?<![\w$.])(?: {ESCAPE_STRING} | \$[0-9]{{1,9}}+(?![\w$.])
        | (?:[0-9]{{1,400}}+(?:\.[0-9]{{0,400}}+)?|\.[0-9]{{1,400}}+)(?:[eE][+-]?[0-9]{{1,3}}+)?(?![\w$.]) ))""",
    re.VERBOSE | re.DOTALL,
)
"""Matches a string, a number or a parameter.  A match within a comment or a name does no harm, because the parser makes no node of it."""
_OPENING = "VALUES ("
_CACHED_CHARS_MAX = 300
"""The trees of shapes up to this length are kept."""


class _Cells(NamedTuple):
    """Cells of one shape.  rows: the number of each; literals: for each place between the pieces, the text that each cell has there."""

    pieces: tuple[str, ...]
    rows: Sequence[int]
    literals: Sequence[Sequence[str]]

    def some(self, places: Sequence[int]) -> "_Cells":
        """Return the cells at some places."""
        return _Cells(self.pieces, [self.rows[at] for at in places], [[texts[at] for at in places] for texts in self.literals])

    def rows_except(self, places: Sequence[int]) -> Sequence[int]:
        """Return the rows of the cells at all other places."""
        omitted = set(places)
        return [row for at, row in enumerate(self.rows) if at not in omitted] if omitted else self.rows

    def divided(self, keys: Iterable[object]) -> "list[_Cells]":
        """Return the groups of cells with equal keys."""
        groups: dict[object, list[int]] = {}
        for at, key in enumerate(keys):
            groups.setdefault(key, []).append(at)
        return [self] if len(groups) == 1 else list(map(self.some, groups.values()))


class CellColumn:
    """One column of VALUES, bound.  bind: binds a parsed cell, and casts it to the column's type."""

    def __init__(self, state: QueryState, cells: ValuesCells, index: int, bind: Callable[[exp.Expr], Scalar]) -> None:
        self._state, self._bind = state, bind
        self._texts, self._starts = cells.texts[index :: cells.width], cells.starts[index :: cells.width]
        self.table: dict[str, list[Datum]] = {}
        """Its columns in the table of parameters, by DuckDB name."""
        self.bound: list[Scalar] = []
        """A bound cell of each group."""
        self.equal_cells: list[tuple[exp.Expr, Sequence[int]]] = []
        """The parsed cells that were bound with their exact text, each with the numbers of its rows."""
        self._names: list[str] = []
        """Of the table's columns for literals, which all variants share."""
        self._variants: list[Scalar] = []
        """The expressions, numbered from 1.  Variant 0 is a constant in the table."""
        self._variant_of_row: list[Datum] = [0] * cells.row_count
        waiting = _shapes(self._texts)[::-1]
        while waiting:
            count = len(self.bound)
            waiting += reversed(self._bind_cells(waiting.pop()))
            state.cell_nodes += sum(map(len, map(nodes_in, self.bound[count:])))
            check_token_count(state.cell_nodes)

    @property
    def is_nullable(self) -> bool:
        """Whether a cell can be NULL."""
        return any(map(nullable_of, self.bound))

    def value(self, type_: SqlType) -> Scalar:
        """Return the column's value for a row of the table, which is complete after this call."""
        if len(self._variants) == 1 and all(self._variant_of_row):
            return self._variants[0]
        ready = self._column(0, type_)
        if not self._variants:
            return ready
        name = self._state.duckdb_name()
        self.table[name] = self._variant_of_row
        variant = CellValue(name, type=INT, is_nullable=False)
        branches = [
            (comparison(Comparator.EQ, variant, constant(number, INT)), value) for number, value in enumerate(self._variants, start=1)
        ]
        return case_of(branches, ready, type_)

    def _bind_cells(self, cells: _Cells) -> list[_Cells]:
        """Bind cells of one shape.  Return the groups of them that must be bound separately."""
        varying = [at for at, texts in enumerate(cells.literals) if any(text != texts[0] for text in texts)]
        if not varying:
            self._bind_equal(cells.rows)
            return []
        try:
            kinds, values = zip(*[self._read(cells.literals[at]) for at in varying])
        except SqlError:
            return _grouped_by_text(cells)
        mixed = [own for own in kinds if len(set(own)) > 1]
        if len(groups := cells.divided(zip(*mixed, *_repeated_parameters(cells)))) > 1:
            return groups
        try:
            return self._bind_varying(cells, varying, values)
        except LiteralMismatchError:
            # The first cell has an error, or a word such as 'now'.  There may be many of those, so each round halves the others.
            count = len(cells.rows)
            return [cells.some(places) for places in (range(1), range(1, count // 2), range(max(count // 2, 1), count)) if places]
        except SqlError:
            return _grouped_by_text(cells)

    def _read(self, texts: Sequence[str]) -> tuple[Sequence[object], list[Datum]]:
        """Return the kinds and the values of literals.  The kind of a client's parameter is its type.  Raises SqlErrors."""
        kinds, values = read_literals(texts, repeat(KIND))
        if ClientParameter not in map(type, values):
            return kinds, values
        types, given = self._state.context.parameters, self._state.context.given
        return [(types.get(each), each in given) if type(each) is ClientParameter else kind for kind, each in zip(kinds, values)], values

    def _bind_equal(self, rows: Sequence[int]) -> None:
        """Bind cells that have the same text."""
        for at, row in enumerate(rows):
            with _positions_from(self._starts[row]):
                bound = self._bind(node := _parsed(self._texts[row]))
            # A plan runs a sub-query once, so a volatile one cannot serve several rows.
            served = [row] if has_query(bound) and any(map(is_volatile, nodes_in(bound))) else rows[at:]
            self.bound.append(bound)
            self.equal_cells.append((node, served))
            if isinstance(bound, Constant):
                self._fill(0, served, [constant_of(bound)] * len(served))
            else:
                self._add_variant(bound, served)
            if len(served) == len(rows) - at:
                return

    def _bind_varying(self, cells: _Cells, varying: Sequence[int], values: Sequence[Sequence[Any]]) -> list[_Cells]:
        """Bind cells whose literals at some places have other values of the same kinds.  Raises LiteralMismatchError, SqlErrors."""
        types, firsts = self._state.context.parameters, [each[0] for each in values]
        literals = LiteralParameters(self._state.context.parameter_count, list(firsts))
        node = _with_slots(cells, varying, firsts, literals)
        with closing(literals):
            bound = self._bind(node)
        named = {int(each.name) for each in find_all(node, exp.Parameter)}
        needs = [
            (KIND if first in named else VALUE) if type(first) is ClientParameter else slot.need
            for first, slot in zip(firsts, literals.slots)
        ]
        if has_query(bound):
            return _grouped_by_text(cells)  # the conditions of its tables lie outside the tree
        keys = [read_literals(cells.literals[at], repeat(need))[0] for at, need in zip(varying, needs) if need != KIND]
        if keys and len(groups := cells.divided(zip(*keys))) > 1:
            return groups
        results, unfit = apply_steps_to_many(literals.steps, values)
        rows = cells.rows_except(unfit)
        for own in [each for each in values if type(each[0]) is ClientParameter]:
            for number in own:
                types.decide(number, types.get(own[0]))
        self.bound.append(bound)
        self._add_over_table(bound, literals.count, rows, results)
        return [cells.some(unfit)] if unfit else []

    def _add_over_table(self, bound: Scalar, count: int, rows: Sequence[int], results: Sequence[Sequence[Any]]) -> None:
        """Add a bound cell for some rows.  results: their values for each of the literals' parameters, which follow `count` others."""
        if isinstance(bound, Parameter) and bound.literal is not None:
            self._fill(0, rows, results[bound.number - count - 1])
            return
        of_client: dict[int, int] = {each[0]: at for at, each in enumerate(results) if type(each[0]) is ClientParameter}
        places: dict[int, int] = {}

        def replace(node: Scalar) -> Scalar | None:
            if not isinstance(node, Parameter):
                return None
            number = node.number
            if node.literal is not None:
                return self._column(places.setdefault(number - count - 1, len(places)), node.declared_type)
            if number in of_client:
                return ChosenParameter(operands=(self._column(places.setdefault(of_client[number], len(places)), INT),), type=node.type)
            return None

        self._add_variant(rewritten(bound, replace), rows)
        for result, place in places.items():
            self._fill(place, rows, results[result])

    def _add_variant(self, bound: Scalar, rows: Sequence[int]) -> None:
        self._variants.append(bound)
        for row in rows:
            self._variant_of_row[row] = len(self._variants)

    def _name(self, place: int) -> str:
        while len(self._names) <= place:
            self._names.append(self._state.duckdb_name())
            self.table[self._names[-1]] = [None] * len(self._texts)
        return self._names[place]

    def _column(self, place: int, type_: SqlType) -> Scalar:
        return CellValue(self._name(place), type=type_).with_type(type_)

    def _fill(self, place: int, rows: Sequence[int], values: Sequence[Datum]) -> None:
        stored = self.table[self._name(place)]
        if len(rows) == len(stored):
            stored[:] = values
            return
        for row, value in zip(rows, values):
            stored[row] = value


def parameter_table(columns: Iterable[CellColumn], cells: ValuesCells) -> ParameterTable:
    """Return the table for the bound VALUES whose row has the `value` of each column."""
    table = {name: own for each in columns for name, own in each.table.items()}
    # `list` alone would hold the GIL for long.
    rows: list[tuple[Datum, ...]] = [row for row in zip(*table.values())] if table else [()] * cells.row_count  # noqa: C416
    return ParameterTable(tuple(table), rows, cells.parameters)


def parsed_rows(cells: ValuesCells) -> list[list[exp.Expr]]:
    """Parse all cells, for a caller that cannot bind them by their shapes.  Raises as `parse_statements` does."""
    nodes, count = [], 0
    for text, start in zip(cells.texts, cells.starts):
        with _positions_from(start):
            nodes.append(copy_of(_parsed(text)))
        for node in walk(nodes[-1]):
            count += 1
            if START.is_on(node):
                START.set(node, START.of(node) + start - len(_OPENING))
        check_token_count(count)
    return [nodes[at : at + cells.width] for at in range(0, len(nodes), cells.width)]


@contextmanager
def _positions_from(start: int) -> Iterator[None]:
    """Turn the position of an error in a cell that begins at an offset into one in the statement."""
    try:
        yield
    except SqlError as error:
        error.position = error.position and start + max(error.position - len(_OPENING), 1)
        raise


def _shapes(texts: Sequence[str]) -> list[_Cells]:
    """Group the cells of a column by their shapes."""
    if all(_LITERAL.fullmatch(text) for text in texts):
        return [_Cells(("", ""), range(len(texts)), [texts])]
    parts = [_LITERAL.split(text) for text in texts]
    groups: dict[tuple[str, ...], list[int]] = {}
    for row, own in enumerate(parts):
        groups.setdefault(tuple(own[::2]), []).append(row)
    return [
        _Cells(pieces, rows, [[parts[row][at] for row in rows] for at in range(1, 2 * len(pieces) - 1, 2)])
        for pieces, rows in groups.items()
    ]


def _grouped_by_text(cells: _Cells) -> list[_Cells]:
    return cells.divided(zip(*cells.literals))


def _repeated_parameters(cells: _Cells) -> list[list[object]]:
    """Return keys that isolate the cells with a repeated parameter, because its number identifies a parameter's node."""
    columns = [texts for texts in cells.literals if texts[0][0] == "$"]
    return [[len(set(own)) < len(own) and own for own in zip(*columns)]] if len(columns) > 1 else []


def _with_slots(cells: _Cells, varying: Sequence[int], firsts: Sequence[Any], literals: LiteralParameters) -> exp.Expr:
    """Parse the first cell with a placeholder for each varying literal, and give their nodes the slots."""
    texts = [each[0] for each in cells.literals]
    slot_at = {at: index for index, at in enumerate(varying) if type(firsts[index]) is not ClientParameter}
    for at, index in slot_at.items():
        texts[at] = f"'{placeholder(index)}'" if isinstance(firsts[index], str) else placeholder(index)
    tree = copy_of(_parsed(joined(cells.pieces, tuple(texts))))
    nodes = literal_nodes(tree, (_OPENING + cells.pieces[0], *cells.pieces[1:]), texts)
    literals.put_slots([(slot_at[at], node) for at, node in nodes if at in slot_at])
    return tree


def _parsed(text: str) -> exp.Expr:
    """Parse a cell.  The caller must not change the tree."""
    return _parse_short(text) if len(text) <= _CACHED_CHARS_MAX else _parse(text)


def _parse(text: str) -> exp.Expr:
    tree = parse_general(f"{_OPENING}{text})")[0].tree
    assert isinstance(tree, exp.Values), text
    row: exp.Expr = tree.expressions[0]
    return row.expressions[0] if isinstance(row, exp.Tuple) else row


_parse_short = lru_cache(1_024)(_parse)


# ---- VALUES as a query ----


class _ComplexCellError(Exception):
    """A cell is too complex for the fast path, so the caller parses and binds all rows."""


def bind_cells(state: QueryState, cells: ValuesCells, scope: QueryScope) -> BoundQuery | None:
    """Bind VALUES.  Return None if a cell has a sub-query, an outer column, a collation or a row.  Raises SqlErrors.

    Each cell is bound twice: once to find the common type of its column, and again to cast it to that type.
    """

    def bind(node: exp.Expr) -> Scalar:
        # Binding a sub-query a second time would read its tables twice.
        if find(node, exp.Query, exp.Values):
            raise _ComplexCellError
        bound = state.scalar(node, scope, Clause.VALUES)
        # The rows of DuckDB are evaluated before its query runs.
        is_computed = is_evaluable(bound) or any(is_effect(part) and is_volatile(part) for part in nodes_in(bound))
        if not is_computed or has_node(bound, ColumnRef, SubQuery) or has_collation([bound]) or bound.type.is_row:
            raise _ComplexCellError
        return bound

    def bind_as(type_: SqlType, node: exp.Expr) -> Scalar:
        return coerce_exactly(bind(node), type_)

    try:
        written = [CellColumn(state, cells, index, bind).bound for index in range(cells.width)]
    except _ComplexCellError:
        return None
    types, exposed = list(map(_common_type, written)), [shared_type([node.exposed for node in nodes]) for nodes in written]
    bound = [CellColumn(state, cells, index, partial(bind_as, type_)) for index, type_ in enumerate(types)]
    columns = [
        RelationColumn(
            name=f"column{index + 1}",
            duckdb_name=state.duckdb_name(),
            type=type_,
            exposed=exposed[index],
            nullable=each.is_nullable,
            ordinal=index,
        )
        for index, (type_, each) in enumerate(zip(types, bound))
    ]
    name, row = state.query_name(), tuple([each.value(type_) for type_, each in zip(types, bound)])
    values = ValuesList((row,), name, tuple([each.duckdb_name for each in columns]), tuple(types), parameter_table(bound, cells))
    return BoundQuery(tree=Select(first=values, is_star=True), columns=tuple(columns))


def _common_type(nodes: list[Scalar]) -> SqlType:
    """Return the type of a column.  Beside a quoted literal it has no length, because the nodes stand for literals of all lengths."""
    type_ = common_type(list(map(type_of, nodes)), "VALUES")
    return (
        without_fixed_length(type_)
        if any(is_unknown(node) and not (isinstance(node, Constant) and node.value is None) for node in nodes)
        else type_
    )
