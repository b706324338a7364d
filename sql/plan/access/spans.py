"""Key spans of a filter: the parts of a primary index that can hold rows which satisfy a conjunction.

    a = 1 AND b IN (2, 3) AND c > $1 AND d = 5     key (a, b, c, d)
    └ equal ┘ └── equal ─┘  └ range ┘  └ residual: no key column narrows behind a range

`key_access` reads the form of the conditions, once for each text.  `KeyAccess.spans` computes the spans for given parameters.
`key_direction` tells whether their rows, forwards or backwards, satisfy an ORDER BY.  It ignores a key column that is pinned to one value;
one with several values ends the match.

Invariants:
- The spans hold exactly the rows that satisfy the conditions taken from the conjunction; all others stay in the residual.
- Spans are disjoint and ascending.  A NULL value gives none; IS NULL pins the column to NULL.
"""

import itertools
import math
from collections.abc import Callable, Iterator, Mapping, Sequence
from decimal import Decimal
from typing import TypeAlias

import msgspec
from sqlglot import exp

from dsdb.sql.bind.bound import call_of, has_value, type_of
from dsdb.sql.bind.call_clauses import sort_keys
from dsdb.sql.bind.scalars.evaluate import compile_scalar, is_evaluable
from dsdb.sql.bind.scalars.inlining import row_maker
from dsdb.sql.catalog.descriptors import TableDescriptor
from dsdb.sql.catalog.stored.collation_versions import has_other_version
from dsdb.sql.errors import NumericOutOfRangeError
from dsdb.sql.parse.trees import find
from dsdb.sql.ports.table_scan import ColumnBound
from dsdb.sql.table.table_rows import TableRows, rows_of
from dsdb.sql.types.key_forms import compare_alike, keeps_keys
from dsdb.sql.types.sql_type import SqlType, TypeName
from dsdb.storage.datum import Datum
from dsdb.storage.encoding.key_codec import Bound
from dsdb.storage.errors import ValueRangeError
from dsdb.storage.keys import Span, point_span

SPANS_MAX = 4_096
"""Spans of one access; where IN lists multiply to more, the last column stays in the residual."""

Value: TypeAlias = Callable[[Sequence[Datum], Sequence[Datum]], Datum]
"""A compiled scalar without columns: (no row, parameters) → datum."""


class _Limit(msgspec.Struct, frozen=True):
    value: Value
    inclusive: bool

    def bound(self, parameters: Sequence[Datum]) -> Bound:
        return Bound(self.value((), parameters), self.inclusive)


class KeyAccess(msgspec.Struct, frozen=True, kw_only=True):
    """How a conjunction narrows a primary index.

    equal: for each pinned key column, in key order, its possible values; lower, upper: of the next key column; is_point: all key
    columns are pinned, so that each combination is one row at most; residual: the conditions that remain; bounding: those of them
    that bound a column.
    """

    table: TableDescriptor
    equal: tuple[tuple[Value, ...], ...]
    lower: tuple[_Limit, ...]
    upper: tuple[_Limit, ...]
    residual: tuple[exp.Expr, ...]
    bounding: "tuple[_Condition, ...]" = ()
    taken: tuple[exp.Expr, ...] = ()
    """The conditions that the spans decide."""
    listed: tuple[tuple[Value, ...], ...] | None = None
    """The combinations of the first columns' values, if not all of them are wanted, as in `(a, b) IN ((1, 2), (3, 4))`."""
    has_null: bool = False
    """Whether IS NULL pins a column."""
    is_present: bool = False
    """Whether IS NOT NULL bounds the next key column."""

    @property
    def is_point(self) -> bool:
        """Return whether it pins whole keys."""
        return len(self.equal) == len(self.table.primary.columns) and not self.has_null

    @property
    def has_array(self) -> bool:
        """Whether an array pins a column, so that there may be any number of spans."""
        return any(isinstance(value, Items) for values in self.equal for value in values)

    @property
    def is_single(self) -> bool:
        """Whether it finds one row at most."""
        return self.is_point and not self.has_array and all(len(values) == 1 for values in self.equal)

    @property
    def is_scattered(self) -> bool:
        """Whether the rows after the pinned columns lie in several buckets, each with an order of its own."""
        buckets = rows_of(self.table).buckets
        return buckets is not None and len(self.equal) < buckets.hashed

    @property
    def rank(self) -> tuple[bool, int, int]:
        """Order accesses by how much they narrow, as far as this is known without statistics."""
        return self.is_point, len(self.equal), bool(self.lower) + bool(self.upper)

    @property
    def next_position(self) -> int | None:
        """Return the table position of the key column behind the pinned ones; None if there is none, or it is bounded."""
        is_bounded = self.lower or self.upper or self.is_present
        return None if is_bounded else self.ordered_position

    @property
    def ordered_position(self) -> int | None:
        """Return the table position of the key column that orders the rows after the pinned ones; None if all are pinned."""
        key = rows_of(self.table).key_positions
        return None if len(self.equal) == len(key) else key[len(self.equal)]

    def looked_up(self, values: Sequence[Datum]) -> "KeyAccess":
        """Restrict the column at `next_position` to some values."""
        chosen = tuple([_constant(value) for value in values])
        return msgspec.structs.replace(self, equal=(*self.equal, chosen))

    def between(self, least: Datum, most: Datum, condition: exp.Expr) -> "KeyAccess":
        """Bound the last pinned column instead of pinning it.  condition: the one that pinned it, which then remains."""
        lower, upper = (_Limit(_constant(least), inclusive=True),), (_Limit(_constant(most), inclusive=True),)
        return msgspec.structs.replace(self, equal=self.equal[:-1], lower=lower, upper=upper, residual=(*self.residual, condition))

    def prefixes(self, parameters: Sequence[Datum]) -> list[tuple[Datum, ...]]:
        """Return the combinations of the pinned columns' values, without NULLs but those of IS NULL; in no order, perhaps repeated."""
        choices = [
            [found for value in values for found in values_for(value, parameters) if found is not None or value is NULL_VALUE]
            for values in self.equal
        ]
        if self.listed is None:
            return list(itertools.product(*choices))
        rows = [tuple([value((), parameters) for value in row]) for row in self.listed]
        rest = list(itertools.product(*choices[len(self.listed[0]) :]))
        return [(*row, *more) for row in rows if None not in row for more in rest]

    def count_prefixes(self, parameters: Sequence[Datum]) -> int:
        """Return how many combinations `prefixes` returns at most, without making them."""
        return math.prod(sum(len(values_for(value, parameters)) for value in values) for values in self.equal)

    def bounds(self, parameters: Sequence[Datum]) -> tuple[ColumnBound, ...]:
        """Return bounds of other columns, by which a scan may skip blocks; the conditions stay in the residual."""
        found = []
        for condition in self.bounding:
            column = self.table.columns[condition.position]
            values = [_boundable(found, column.type) for value in condition.values for found in values_for(value, parameters)]
            if not values or any(value is None for value in values):
                continue
            least, most = min(values), max(values)  # type: ignore[type-var]  # all of the column's kind
            low = None if condition.operator.startswith("<") else least
            high = None if condition.operator.startswith(">") else most
            is_decimal = column.type.name is TypeName.DECIMAL
            sides = [str(side) if is_decimal and side is not None else side for side in (low, high)]
            found.append(ColumnBound(column.column_id, sides[0], sides[1], is_decimal))  # type: ignore[arg-type]  # int or str, as checked
        return tuple(found)

    def spans(self, parameters: Sequence[Datum]) -> tuple[Span, ...]:
        """Return the spans for these parameters.  Raises NumericOutOfRangeError on a value that no key can hold."""
        rows = rows_of(self.table)
        try:
            return tuple(sorted({span for prefix in self.prefixes(parameters) for span in self._below(rows, prefix, parameters)}))
        except ValueRangeError as error:
            raise NumericOutOfRangeError(f'a value compared with the primary key of table "{self.table.name}": {error}') from error

    def key_finder(self) -> Callable[[Sequence[Datum]], list[bytes]]:
        """Return a function from parameters to the ascending keys of a point access.  It raises as `spans` does."""
        rows = rows_of(self.table)

        def of_spans(parameters: Sequence[Datum]) -> list[bytes]:
            return [span.start for span in self.spans(parameters)]

        values = [value for choices in self.equal for value in choices]
        is_plain = self.listed is None and rows.buckets is None
        if not self.is_point or not is_plain or any(isinstance(value, Items) for value in values):
            return of_spans
        encode, start, values_of = rows.key_codec.encode, rows.prefix, row_maker(values)

        def of_one_row(parameters: Sequence[Datum]) -> list[bytes]:
            key = values_of((), parameters)
            try:
                return [] if None in key else [encode(key, start)]
            except ValueRangeError:
                return of_spans(parameters)

        def of_one_column(parameters: Sequence[Datum]) -> list[bytes]:
            try:
                return sorted({encode((found,), start) for found in values_of((), parameters) if found is not None})
            except ValueRangeError:
                return of_spans(parameters)

        return of_one_row if all(len(choices) == 1 for choices in self.equal) else of_one_column if len(self.equal) == 1 else of_spans

    def _below(self, rows: TableRows, prefix: tuple[Datum, ...], parameters: Sequence[Datum]) -> list[Span]:
        if not prefix and not self.lower and not self.upper and not self.is_present:
            return [rows.span]
        return [span for start in rows.starts(prefix) for span in self._after(start, rows, prefix, parameters)]

    def _after(self, start: bytes, rows: TableRows, prefix: tuple[Datum, ...], parameters: Sequence[Datum]) -> list[Span]:
        """Return the spans of keys that begin with `start`, which ends before their columns."""
        codec = rows.key_codec
        if self.is_point:
            return [point_span(codec.encode(prefix, start))]
        if not self.lower and not self.upper:
            return [codec.span_between(prefix, None, None, start) if self.is_present else codec.span_of_prefix(prefix, start)]
        # One call takes a lower and an upper bound together.
        lower = [limit.bound(parameters) for limit in self.lower]
        upper = [limit.bound(parameters) for limit in self.upper]
        spans = [codec.span_between(prefix, low, high, start) for low, high in itertools.zip_longest(lower, upper)]
        narrowed = spans[0]
        for span in spans[1:]:
            narrowed = narrowed.clipped(span)
        return [] if narrowed.is_empty else [narrowed]


class Items(msgspec.Struct, frozen=True):
    """The items of an array parameter, as in `a = ANY ($1)`, among the values of a condition."""

    array: Value
    condition: exp.Expr

    def __call__(self, row: Sequence[Datum], parameters: Sequence[Datum]) -> Datum:
        """Return the array."""
        return self.array(row, parameters)


def values_for(value: Value, parameters: Sequence[Datum]) -> Sequence[Datum]:
    """Return the value for these parameters; for an array each of its items."""
    found = value((), parameters)
    return (found,) if not isinstance(value, Items) else () if found is None else tuple(found)  # type: ignore[arg-type]


def _count(values: Sequence[Value]) -> int:
    """Return how many values count towards SPANS_MAX.  An array has any number, so an access has one array at most."""
    return sum(SPANS_MAX // 2 + 1 if isinstance(value, Items) else 1 for value in values)


def _constant(value: Datum) -> Value:
    return lambda row, parameters: value


NULL_VALUE = _constant(None)
"""The NULL of IS NULL, which unlike the value of a parameter finds rows."""


def key_access(table: TableDescriptor, conjuncts: Sequence[exp.Expr], columns: Mapping[str, int]) -> KeyAccess:
    """Read which bound conjuncts pin or bound a prefix of the primary key.

    columns: the position in `table.columns` of each engine name in the conjuncts that is a column of the table.
    """
    conditions = [_condition(conjunct, table, columns) for conjunct in conjuncts]
    taken: set[int] = set()
    equal: list[tuple[Value, ...]] = []
    lower: list[_Limit] = []
    upper: list[_Limit] = []
    combinations = 1
    key = rows_of(table).key_positions
    listed, is_present = None, False
    for index, conjunct in enumerate(conjuncts):
        listed = _listed(conjunct, table, columns, key)
        if listed is not None:
            taken.add(index)
            combinations = len(listed)
            equal += zip(*listed)
            break
    for position in key[len(equal) :]:
        pinning = [(i, found) for i, found in enumerate(conditions) if found and found.position == position and found.operator == "="]
        pinned, found = min(pinning, key=lambda one: _count(one[1].values), default=(-1, None))
        if found is not None and combinations * _count(found.values) <= SPANS_MAX:
            taken.add(pinned)
            combinations *= _count(found.values)
            equal.append(found.values)
            continue
        for index, bounding in enumerate(conditions):
            if bounding is not None and bounding.position == position and bounding.operator != "=":
                taken.add(index)
                if bounding.operator == _PRESENT:
                    is_present = True
                    continue
                limits = lower if bounding.operator.startswith(">") else upper
                limits.append(_Limit(bounding.values[0], bounding.operator.endswith("=")))
        break
    residual = tuple(conjunct for index, conjunct in enumerate(conjuncts) if index not in taken)
    rest = tuple(
        [
            condition
            for index, condition in enumerate(conditions)
            if index not in taken and condition is not None and condition.operator != _PRESENT and NULL_VALUE not in condition.values
        ]
    )
    return KeyAccess(
        table=table,
        equal=tuple(equal),
        lower=tuple(lower),
        upper=tuple(upper),
        residual=residual,
        bounding=rest,
        taken=tuple([conjuncts[index] for index in sorted(taken)]),
        listed=listed,
        has_null=any(NULL_VALUE in values for values in equal),
        is_present=is_present,
    )


def spans_of(
    table: TableDescriptor, conjuncts: Sequence[exp.Expr], parameters: Sequence[Datum], columns: Mapping[str, int]
) -> tuple[tuple[Span, ...], tuple[exp.Expr, ...]]:
    """Return the spans of a conjunction for these parameters, and its residual."""
    access = key_access(table, conjuncts, columns)
    return access.spans(parameters), access.residual


class _Condition(msgspec.Struct, frozen=True):
    """`column operator value`; `=` with several values is IN."""

    position: int
    operator: str
    values: tuple[Value, ...]


def _listed(
    conjunct: exp.Expr, table: TableDescriptor, columns: Mapping[str, int], key: Sequence[int]
) -> tuple[tuple[Value, ...], ...] | None:
    """Read `a = 1 AND b = 2 OR a = 3 AND b = 4 …`, as `(a, b) IN …` is bound, if a and b begin the key; None for other conditions."""
    rows: list[tuple[Value, ...]] = []
    if not isinstance(conjunct.unnest(), exp.Or):
        return None
    for branch in _parts(conjunct, exp.Or):
        found = [_condition(part, table, columns) for part in _parts(branch, exp.And)]
        values = {each.position: each.values[0] for each in found if each is not None and each.operator == "=" and len(each.values) == 1}
        if len(found) < 2 or len(values) < len(found) or set(values) != set(key[: len(found)]) or (rows and len(rows[0]) != len(found)):
            return None
        rows.append(tuple([values[position] for position in key[: len(found)]]))
        if len(rows) > SPANS_MAX:
            return None
    return tuple(rows) if len(rows) > 1 else None


def _parts(node: exp.Expr, kind: type[exp.Connector]) -> Iterator[exp.Expr]:
    """Return the operands of a chain of ANDs, or of ORs."""
    waiting = [node]
    while waiting:
        node = waiting.pop()
        if isinstance(node, kind):
            waiting += (node.expression, node.this)
        else:
            yield node


_OPERATORS: dict[type[exp.Expr], str] = {exp.EQ: "=", exp.LT: "<", exp.LTE: "<=", exp.GT: ">", exp.GTE: ">="}
_PRESENT = "present"
"""Operator of IS NOT NULL."""
_MIRRORED = {"=": "=", "<": ">", "<=": ">=", ">": "<", ">=": "<="}


def _condition(conjunct: exp.Expr, table: TableDescriptor, columns: Mapping[str, int]) -> _Condition | None:
    operator = _OPERATORS.get(type(conjunct))
    if operator is not None:
        sides = ((conjunct.this, operator, conjunct.expression), (conjunct.expression, _MIRRORED[operator], conjunct.this))
        for column, seen_from_it, value in sides:
            position = _column_position(column, columns)
            if position is not None and _is_comparable(value, table.columns[position].type, operator):
                return _Condition(position, seen_from_it, (compile_scalar(value, {}),))
        return None
    if isinstance(conjunct, exp.In) and conjunct.expressions:
        position = _column_position(conjunct.this, columns)
        values = conjunct.expressions
        if position is not None and all(_is_comparable(value, table.columns[position].type) for value in values):
            return _Condition(position, "=", tuple(compile_scalar(value, {}) for value in values))
        return None
    if (call_of(conjunct)) == "=ANY(any,anyarray)":
        column, array = conjunct.expressions
        position, element = _column_position(column, columns), type_of(array).element
        if (
            position is not None
            and element is not None
            and compare_alike(element, table.columns[position].type, only_equality=True)
            and is_value(array)
        ):
            return _Condition(position, "=", (Items(compile_scalar(array, {}), conjunct),))
        return None
    if isinstance(conjunct, exp.Is) and isinstance(conjunct.expression, exp.Null):
        position = _column_position(conjunct.this, columns)
        return _Condition(position, "=", (NULL_VALUE,)) if position is not None and table.columns[position].nullable else None
    if isinstance(conjunct, exp.Not):
        inner = _condition(conjunct.this, table, columns)
        return _Condition(inner.position, _PRESENT, ()) if inner is not None and inner.values == (NULL_VALUE,) else None
    if isinstance(conjunct, exp.Or):
        left, right = (_condition(side, table, columns) for side in (conjunct.this, conjunct.expression))
        if left and right and left.position == right.position and left.operator == right.operator == "=":
            return _Condition(left.position, "=", left.values + right.values)
    return None


def _column_position(node: exp.Expr, columns: Mapping[str, int]) -> int | None:
    """Return the position of the column that a side of a comparison is, through casts that keep value and order."""
    while isinstance(node, exp.Cast) and keeps_order(type_of(node.this), type_of(node)):
        node = node.this
    return columns.get(node.name) if isinstance(node, exp.Column) else None


def keeps_order(source: SqlType, target: SqlType) -> bool:
    """Return whether a cast changes no datum, or no key."""
    if keeps_keys(source, target):
        return True
    if source.is_integer and target.is_integer:
        return target.name >= source.name
    if source.name is TypeName.REAL and target.name is TypeName.DOUBLE:
        return True
    if source.name is TypeName.DECIMAL and target.name is TypeName.DECIMAL:
        return target.precision is None
    texts = (TypeName.TEXT, TypeName.VARCHAR)
    return source == target or (source.name in texts and target.name in texts and target.length is None and compare_alike(source, target))


def _is_comparable(value: exp.Expr, column_type: SqlType, operator: str = "=") -> bool:
    """Return whether a side is a value that our evaluator can compute, and that is compared as the column's keys are."""
    return compare_alike(type_of(value), column_type, only_equality=operator == "=") and is_value(value)


def is_value(node: exp.Expr) -> bool:
    """Return whether our evaluator can compute a scalar without a row."""
    return has_value(node) or (find(node, exp.Column) is None and is_evaluable(node))


def _boundable(value: Datum, column_type: SqlType) -> Datum:
    """Return a value of a type whose bounds blocks store in SQL's order; None for other types."""
    name = column_type.name
    if isinstance(value, bool) or column_type.has_key_bytes or (name is TypeName.DECIMAL and column_type.precision is None):
        return None
    if isinstance(value, Decimal):
        return value if value.is_finite() else None
    if isinstance(value, int):
        return value if column_type.is_integer or name in (TypeName.DATE, TypeName.TIMESTAMP, TypeName.TIMESTAMPTZ) else None
    return value if isinstance(value, str) and name in (TypeName.TEXT, TypeName.VARCHAR) else None


def key_direction(order: Sequence[exp.Expr], positions: Mapping[str, int], access: KeyAccess) -> bool | None:
    """Return whether an ORDER BY of one table wants the highest key first; None if its order is not the key's.

    order: its elements, without names of outputs (`block_rows.written_out`); positions: of the table's columns, by engine name.
    """
    if has_other_version(access.table.primary) or any(len(values) > 1 or isinstance(values[0], Items) for values in access.equal):
        return None
    table, rows, pinned = access.table, rows_of(access.table), len(access.equal)
    # Rows with a NULL in a unique key may have the same one, and follow each other by the suffix.
    left = [*table.primary.columns, *table.primary.null_suffix][pinned:]
    directions: set[bool] = set()
    for element in order:
        position = positions.get(element.this.name) if isinstance(element.this, exp.Column) else None
        if position is None or not table.columns[position].type.definition.is_key_order:
            return None
        if not compare_alike(type_of(element.this), table.columns[position].type):
            return None
        if position in rows.key_positions[:pinned] or not left:
            # The column is the same in all rows, or follows a whole key.
            continue
        part = left.pop(0)
        [(_, is_descending, nulls_first)] = sort_keys([element])
        # NULL is the largest value in keys, and by default in ORDER BY.
        has_null = table.columns[position].nullable and not (position == access.ordered_position and access.next_position is None)
        is_default = nulls_first == is_descending or not has_null
        if table.columns[position].column_id != part.column_id or not is_default:
            return None
        # A column of the key may descend itself.
        directions.add(is_descending != part.descending)
    return directions.pop() if len(directions) == 1 else None
