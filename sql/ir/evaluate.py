"""Compiles bound scalar expressions to Python source, which evaluates them on single rows without DuckDB.

    a + 1 > $1 AND b        v1 = None if row[at_0] is None else add(row[at_0], constant_1)
                            v2 = None if v1 is None or parameters[at_2] is None else v1 > parameters[at_2]
                            if v2 is not False: …

A `ScalarWriter` writes these statements into any function.  `compile_scalar` makes a function of them alone.

Invariants:
- Results equal Postgres's: three-valued logic, integers checked for overflow, exact decimals.  All errors are SqlErrors.
- AND, OR, CASE and COALESCE evaluate from left to right and stop when the result is known.
- Every expression that `is_evaluable` accepts can be compiled.  One that is too long, deep or wide is cut into functions.

Not supported: aggregates, window functions, sub-queries, and functions that only DuckDB has.
"""

from collections.abc import Callable, Iterator, Mapping, Sequence
from functools import partial
from typing import Any, Self, TypeAlias

from dsdb.sql.functions import FunctionKind
from dsdb.sql.functions.casts import cast_function, comparison_key
from dsdb.sql.functions.domains import TESTED_ITEMS
from dsdb.sql.ir.properties import is_volatile
from dsdb.sql.ir.relational import SubQuery, own_nodes
from dsdb.sql.ir.rewriting import find_nodes, with_draws_as_columns
from dsdb.sql.ir.scalars import (
    ORDER_COMPARATORS,
    TESTED,
    AggregateCall,
    And,
    Call,
    Case,
    Cast,
    CellValue,
    ChosenParameter,
    Coalesce,
    ColumnRef,
    Comparator,
    Comparison,
    Constant,
    DuckdbText,
    InList,
    IsNull,
    Let,
    LetValue,
    Not,
    Or,
    Parameter,
    Scalar,
    call_of,
    comparator_of,
    constant_of,
    flattened,
    let_name,
    type_of,
)
from dsdb.sql.ir.sharing import free_let_values
from dsdb.storage.datum import Datum
from dsdb.storage.python_source import Source, tuple_of

Evaluator: TypeAlias = Callable[[Sequence[Any], Sequence[Any]], Any]
"""(row, parameters) → datum."""

LOOKED_UP_BRANCHES_MIN = 8
"""A CASE with fewer branches tests one after another."""
OPERANDS_MAX = 32
"""More operands of one node, or values of one row, are evaluated by a loop over functions.  Deeper nodes get a function too."""

_PENDING = object()
"""The value of a CASE that has not found its branch yet."""
_OPERATORS = {Comparator.EQ: "==", Comparator.NE: "!=", Comparator.LT: "<", Comparator.LE: "<=", Comparator.GT: ">", Comparator.GE: ">="}
_LEAF = "leaf"
"""The attribute of an evaluator that only returns a parameter or a constant: this node."""


def compile_scalar(bound: Scalar, columns: Mapping[str, int]) -> Callable[[Sequence[Datum], Sequence[Datum]], Datum]:
    """Compile a bound expression to a function of (row, parameters).

    columns: the position of each DuckDB name in the row.  The parameters are the client's values, then those of STATEMENT_VALUES.

    Raises: KeyError if `columns` lacks a column.
    """
    evaluate: Evaluator
    # The planner asks for many of these, and calls most of them once.
    if isinstance(bound, Constant | Parameter):
        held: Any = bound.value if isinstance(bound, Constant) else bound.number - 1
        evaluate = (lambda row, parameters: held) if isinstance(bound, Constant) else lambda row, parameters: parameters[held]
        vars(evaluate)[_LEAF] = bound
        return evaluate
    source = Source("evaluate", "row, parameters")
    source.line(f"return {ScalarWriter(source, [('row', columns)]).value(bound)}")
    compiled: Evaluator = source.function()
    return compiled


def compile_row(scalars: Sequence[Scalar], columns: Mapping[str, int]) -> Callable[[Sequence[Datum], Sequence[Datum]], tuple[Datum, ...]]:
    """Do the same as `compile_scalar` for several expressions.  The function returns their values."""
    source = Source("evaluate", "row, parameters")
    source.line(f"return {ScalarWriter(source, [('row', columns)]).row(scalars)}")
    evaluate: Callable[[Sequence[Datum], Sequence[Datum]], tuple[Datum, ...]] = source.function()
    return evaluate


def leaf_of(evaluator: Evaluator) -> Constant | Parameter | None:
    """Return the constant or the parameter that an evaluator only returns; None for other evaluators."""
    return getattr(evaluator, _LEAF, None)


def row_maker(operands: Sequence[Evaluator | int]) -> Callable[[Sequence[Any], Sequence[Any]], tuple[Any, ...]]:
    """Return a function that calls some evaluators, from left to right, and gives their values.  A number stands for that column."""
    if len(operands) > OPERANDS_MAX:
        return lambda row, parameters: tuple([row[each] if isinstance(each, int) else each(row, parameters) for each in operands])
    source = Source("evaluate", "row, parameters")
    writer = ScalarWriter(source)
    terms = [f"row[{source.bind(each, 'at')}]" if isinstance(each, int) else writer.called(each, "row") for each in operands]
    source.line(f"return {tuple_of(terms)}")
    evaluate: Callable[[Sequence[Any], Sequence[Any]], tuple[Any, ...]] = source.function()
    return evaluate


def is_evaluable(bound: Scalar) -> bool:
    """Return whether `compile_scalar` can compile an expression."""
    for node in own_nodes(bound):
        if isinstance(node, SubQuery | AggregateCall):
            return False
        if isinstance(node, Call) and node.compute is None and (node.overload.kind is FunctionKind.SET or node.overload.evaluate is None):
            return False
    return True


def is_fixed(bound: Scalar) -> bool:
    """Return whether an expression can be evaluated once for all rows: it has no column, and no call such as random()."""
    nodes = own_nodes(bound)
    if not is_evaluable(bound) or any(isinstance(node, ColumnRef | CellValue | DuckdbText) or is_volatile(node) for node in nodes):
        return False
    return LetValue not in map(type, nodes) or not free_let_values(bound)


class Written(Scalar, frozen=True, eq=False):
    """Stands for a Python expression, which is evaluated wherever the node is written."""

    text: str


class ScalarWriter:
    """Writes the statements that evaluate scalars into a function.

    Its methods return *terms*: names, or items such as `row[at_0]`, which are cheap and may be read any number of times.
    """

    __slots__ = ("_nesting", "arguments", "columns", "parameters", "rows", "source")

    def __init__(self, source: Source, rows: Sequence[tuple[str, Mapping[str, int]]] = (), parameters: str = "parameters") -> None:
        self.source = source
        self.rows = list(rows)
        """Variables that hold tuples, each with the positions of its columns.  Later ones hide earlier ones."""
        self.columns: dict[str, str] = {}
        """The terms of other columns.  They hide those of `rows`."""
        self.parameters = parameters
        """The variable with the parameters.  Results that depend only on these are cached while it holds the same object."""
        self.arguments: dict[int, str] = {}
        """The terms of parameters, by number, that are not read from this variable."""
        self._nesting = 0

    def value(self, node: Scalar) -> str:
        """Write a scalar, and return the term of its value.  Raises KeyError for an unknown column."""
        if not node.operands:
            return self.write(node)
        rest, draws = with_draws_as_columns(node)
        if not draws:
            return self.write(node)
        return self.with_columns(rest, {name: self.write(draw) for name, draw in draws.items()})

    def with_columns(self, node: Scalar, terms: Mapping[str, str]) -> str:
        """Write a scalar that reads some terms as further columns."""
        before, self.columns = self.columns, {**self.columns, **terms}
        term = self.write(node)
        self.columns = before
        return term

    def row(self, scalars: Sequence[Scalar]) -> str:
        """Write scalars from left to right, and return the expression of the tuple of their values."""
        return self._tuple(scalars, type(self).value)

    def called(self, evaluator: Evaluator, row: str = "()") -> str:
        """Write the call of an evaluator.  It sees none of `arguments`, unless it is a leaf."""
        if (leaf := leaf_of(evaluator)) is not None:
            return self.write(leaf)
        return self.source.assign(f"{self.source.bind(evaluator, 'evaluate')}({row}, {self.parameters})")

    def column(self, name: str) -> str:
        """Return the term of a column."""
        if name in self.columns:
            return self.columns[name]
        for row, positions in reversed(self.rows):
            if name in positions:
                return f"{row}[{self.source.bind(positions[name], 'at')}]"
        raise KeyError(name)

    def write(self, node: Scalar) -> str:
        """Write a part of a scalar."""
        if isinstance(node, ColumnRef | CellValue | LetValue):
            return self.column(node.name)
        if isinstance(node, Parameter):
            return self.arguments.get(node.number) or f"{self.parameters}[{self.source.bind(node.number - 1, 'at')}]"
        if isinstance(node, Constant):
            return self.source.bind(node.value)
        if isinstance(node, Written):
            return self.source.assign(node.text)
        if node.operands and (self._nesting > OPERANDS_MAX or self.source.is_full):
            return self.source.assign(self._call_of(self.source.bind(self._part(node), "part")))
        self._nesting += 1
        term = self._operation(node)
        self._nesting -= 1
        return term

    def _operation(self, node: Scalar) -> str:
        return _WRITERS[type(node)](self, node)

    # ---- Functions for parts ----

    def _inputs(self) -> list[str]:
        return [*[row for row, _ in self.rows], *self.columns.values(), *self.arguments.values(), self.parameters]

    def _inner(self, inputs: str) -> Self:
        """Return the writer of a new function."""
        return type(self)(Source("part", inputs))

    def _call_of(self, function: str) -> str:
        """Return the expression that calls a `_function`."""
        return f"{function}({', '.join(self._inputs())})"

    def _function(self, write: Callable[[Self], str]) -> object:
        """Compile a function that sees the same columns and parameters."""
        names = [f"a{at}" for at in range(len(self._inputs()))]
        inner, unused = self._inner(", ".join(names)), iter(names)
        inner.rows = [(next(unused), positions) for _, positions in self.rows]
        inner.columns, inner.arguments = {name: next(unused) for name in self.columns}, {at: next(unused) for at in self.arguments}
        inner.parameters = next(unused)
        inner.source.line(f"return {write(inner)}")
        return inner.source.function()

    def _part(self, node: Scalar) -> object:
        return self._function(lambda inner: inner.write(node))

    def _tuple(self, scalars: Sequence[Scalar], write: Callable[[Self, Scalar], str]) -> str:
        if len(scalars) <= OPERANDS_MAX:
            return tuple_of([write(self, node) for node in scalars])
        chunks = [scalars[at : at + OPERANDS_MAX] for at in range(0, len(scalars), OPERANDS_MAX)]
        functions = [self._function(partial(type(self)._tuple, scalars=chunk, write=write)) for chunk in chunks]
        source, part, values = self.source, self.source.local("part"), self.source.assign("[]", "values")
        with source.block(f"for {part} in {source.bind(functions, 'parts')}"):
            source.line(f"{values} += {self._call_of(part)}")
        return source.assign(f"tuple({values})")

    def _in_turn(self, groups: Sequence[Sequence[Scalar]], is_open: str) -> Iterator[Sequence[Scalar]]:
        """Yield groups of operands, each within a block that runs only while a condition holds.  Many become one, within a loop."""
        source = self.source
        if len(groups) <= OPERANDS_MAX:
            for group in groups:
                with source.block(f"if {is_open}"):
                    yield group
            return
        parts, functions = [source.local("part") for _ in groups[0]], [tuple(map(self._part, group)) for group in groups]
        with source.block(f"for {tuple_of(parts)} in {source.bind(functions, 'parts')}"):
            source.line(f"if not ({is_open}): break")
            yield [Written(self._call_of(part), type=node.type) for part, node in zip(parts, groups[0])]

    # ---- The kinds of nodes ----

    def _strict(self, nodes: Sequence[Scalar], terms: Sequence[str], expression: str, result: str = "") -> str:
        """Assign an expression, or NULL if one of the terms is."""
        tests = [f"{term} is None" for node, term in zip(nodes, terms) if not isinstance(node, Constant) or node.value is None]
        result = result or self.source.local()
        self.source.line(f"{result} = None if {' or '.join(tests)} else {expression}" if tests else f"{result} = {expression}")
        return result

    def _converted(self, node: Scalar, function: Callable[[Any], Any] | None) -> str:
        term = self.write(node)
        return term if function is None else self._strict([node], [term], f"{self.source.bind(function, 'convert')}({term})")

    def _call(self, node: Call) -> str:
        source, overload, operands = self.source, node.overload, node.operands
        if node.domain_test is not None:
            return self._domain_test(node, node.domain_test)
        if node.compute is not None:
            return source.assign(f"{source.bind(node.compute, 'compute')}({self._tuple(operands, type(self).write)}, {self.parameters})")
        assert overload.evaluate is not None, overload.key
        evaluate = overload.evaluate([each.type for each in operands], node.type) if overload.typed else overload.evaluate
        function = source.bind(evaluate, "function")
        if len(operands) > OPERANDS_MAX:
            values = self._tuple(operands, type(self).write)
            return source.assign(f"None if None in {values} else {function}(*{values})" if overload.strict else f"{function}(*{values})")
        terms, result = [self.write(each) for each in operands], source.local()
        call = f"{function}({', '.join(terms)})"
        if overload.inline is not None:
            call = overload.inline.format(*terms, result=result, call=call)
        return self._strict(operands if overload.strict else (), terms, call, result)

    def _domain_test(self, node: Call, test: Scalar) -> str:
        """Write the check of a domain's value, or of an array's items."""
        source, (value, _, *passed) = self.source, node.operands
        holds = source.bind(compile_scalar(test, {f"{TESTED}{at or ''}": at for at in range(1 + len(passed))}), "holds")
        term, *others = [self.write(each) for each in (value, *passed)]
        if call_of(node) != TESTED_ITEMS:
            source.line(f"{holds}({tuple_of([term, *others])}, {self.parameters})")
            return term
        item = source.local("item")
        return source.assign(f"all({holds}({tuple_of([item, *others])}, {self.parameters}) for {item} in {term} or ())")

    def _connector(self, node: And | Or) -> str:
        decisive, (first, *others) = isinstance(node, Or), flattened(node, type(node))
        result = self.source.assign(self.write(first))
        for (operand,) in self._in_turn([(each,) for each in others], f"{result} is not {decisive}"):
            term = self.write(operand)
            self.source.line(f"if {term} is {decisive} or {term} is None: {result} = {term}")
        return result

    def _coalesce(self, node: Coalesce) -> str:
        result = self.source.assign(self.write(node.operands[0]))
        for (operand,) in self._in_turn([(each,) for each in node.operands[1:]], f"{result} is None"):
            self.source.line(f"{result} = {self.write(operand)}")
        return result

    def _case(self, node: Case) -> str:
        source = self.source
        if len(node.conditions) >= LOOKED_UP_BRANCHES_MIN and compares_one_column(node) and self._are_parameters(node.conditions):
            key, items = pair_key(node.operands[0]), [each.operands[1] for each in node.conditions]
            tested, values = self._converted(node.operands[0].operands[0], key), source.bind(list(map(self._part, node.results)), "parts")
            return source.assign(self._call_of(f"{values}[{self._places(items, key)}[0].get({tested}, -1)]"))
        pending = source.bind(_PENDING, "pending")
        result = source.assign(pending)
        for condition, value in self._in_turn(node.branches, f"{result} is {pending}"):
            with source.block(f"if {self.write(condition)}"):
                source.line(f"{result} = {self.write(value)}")
        with source.block(f"if {result} is {pending}"):
            source.line(f"{result} = {self.write(node.default)}")
        return result

    def _comparison(self, node: Comparison) -> str:
        key = pair_key(node)
        terms = one, other = [self._converted(each, key) for each in node.operands]
        if node.operator in _OPERATORS:
            return self._strict(node.operands, terms, f"{one} {_OPERATORS[node.operator]} {other}")
        same = f"{one} is {other} if {one} is None or {other} is None else {one} == {other}"
        return self.source.assign(same if node.operator is Comparator.NOT_DISTINCT else f"not ({same})")

    def _in_list(self, node: InList) -> str:
        source, (tested, *items) = self.source, node.operands
        key = next(filter(None, [comparison_key(type_, only_equality=True) for type_ in dict.fromkeys(map(type_of, node.operands))]), None)
        term = self._converted(tested, key)
        if all(isinstance(item, Constant | Parameter) for item in items) and self._are_parameters(items):
            places = source.assign(self._places(items, key), "places")
            return self._strict([tested], [term], f"{term} in {places}[0] or {places}[1]")
        result = self._strict([tested], [term], "False")
        for (item,) in self._in_turn([(each,) for each in items], f"{term} is not None and not {result}"):
            other = self._converted(item, key)
            source.line(f"{result} = None if {other} is None else {other} == {term} or {result}")
        return result

    def _are_parameters(self, nodes: Sequence[Scalar]) -> bool:
        """Tell whether all parameters in some scalars are in the variable `parameters`."""
        return not self.arguments or not any(isinstance(each, Parameter) and each.number in self.arguments for each in own_nodes(*nodes))

    def _places(self, items: Sequence[Scalar], key: Callable[[Any], Any] | None) -> str:
        """Return the expression of `_ItemPlaces.of`."""
        places = _ItemPlaces(items, key)
        if all(isinstance(item, Constant) for item in items):
            return self.source.bind(places.of(()), "places")
        return f"{self.source.bind(places.of, 'places')}({self.parameters})"

    def _cast(self, node: Cast) -> str:
        return self._converted(node.operands[0], cast_function(node.operands[0].type, node.type, explicit=node.is_explicit))

    def _let(self, node: Let) -> str:
        return self.with_columns(node.body, {let_name(at): self.write(value) for at, value in enumerate(node.values)})

    def _not(self, node: Not) -> str:
        term = self.write(node.operands[0])
        return self._strict(node.operands, [term], f"not {term}")


_WRITERS: dict[type[Scalar], Callable[[ScalarWriter, Any], str]] = {
    Call: ScalarWriter._call,
    And: ScalarWriter._connector,
    Or: ScalarWriter._connector,
    Not: ScalarWriter._not,
    Comparison: ScalarWriter._comparison,
    InList: ScalarWriter._in_list,
    Case: ScalarWriter._case,
    Coalesce: ScalarWriter._coalesce,
    IsNull: lambda writer, node: writer.source.assign(f"{writer.write(node.operands[0])} is None"),
    Let: ScalarWriter._let,
    Cast: ScalarWriter._cast,
    ChosenParameter: lambda writer, node: writer.source.assign(f"{writer.parameters}[{writer.write(node.operands[0])} - 1]"),
}


class _ItemPlaces:
    """A hash table of constants and parameters, which is built once for the parameters of a run."""

    def __init__(self, items: Sequence[Scalar], key: Callable[[Any], Any] | None) -> None:
        self._items, self._key = items, key
        self._last: tuple[Sequence[Any] | None, tuple[dict[Any, int], bool | None]] = (None, ({}, False))

    def of(self, parameters: Sequence[Any]) -> tuple[dict[Any, int], bool | None]:
        """Return the first place of each value's key, and the result of IN for other values."""
        given, found = self._last
        if given is not parameters:
            values = [parameters[item.number - 1] if isinstance(item, Parameter) else constant_of(item) for item in self._items]
            keys = values if (key := self._key) is None else [None if value is None else key(value) for value in values]
            places = dict(zip(reversed(keys), reversed(range(len(keys)))))
            found = places, False if places.pop(None, None) is None else None
            self._last = parameters, found
        return found


def pair_key(comparison: Scalar) -> Callable[[Any], Any] | None:
    """Return the key by which a comparison compares its operands; None if their values compare as they are."""
    (left, right), only_equality = comparison.operands, comparator_of(comparison) not in ORDER_COMPARATORS
    return comparison_key(left.type, only_equality=only_equality) or comparison_key(right.type, only_equality=only_equality)


def most_looked_up_branches(scalar: Scalar) -> int:
    """Return the most branches that a CASE in a scalar has which compares one column with values; 0 without such a CASE."""
    return max([len(case.conditions) for case in find_nodes(scalar, Case) if compares_one_column(case)], default=0)


def compares_one_column(case: Case) -> bool:
    """Return whether all conditions of a CASE test one column for equality with a constant or a parameter."""
    return all(_compares_alike(condition, case.operands[0]) for condition in case.conditions)


def _compares_alike(condition: Scalar, first: Scalar) -> bool:
    """Return whether two conditions test the same column, as the same type, for equality with a constant or a parameter."""
    if comparator_of(condition) is not Comparator.EQ or not isinstance(condition.operands[1], Constant | Parameter):
        return False
    tested = condition.operands[0]
    if pair_key(condition) is not pair_key(first) or tested != first.operands[0]:
        return False
    while isinstance(tested, Cast):
        [tested] = tested.operands
    return isinstance(tested, ColumnRef | CellValue)
