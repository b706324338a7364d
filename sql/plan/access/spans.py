"""Key spans of a filter: the parts of a primary index that can hold rows which satisfy a conjunction.

    a = 1 AND b IN (2, 3) AND c > $1 AND d = 5     key (a, b, c, d)
    └ equal ┘ └── equal ─┘  └ range ┘  └ residual: no key column narrows behind a range

    a = 1 AND (b > $1 OR b = $1 AND c > $2)        two branches: a = 1 AND b > $1, and a = 1 AND b = $1 AND c > $2
    (a < 5 OR a > 9) AND a <> 2                    four branches, one for each pair; three of them have rows

`key_access` reads the constraints of the conditions, once for each plan.  `KeyAccess.spans` computes the spans for given parameters,
and `KeyAccess.finder` generates a function that does the same for a plan that runs often.  That function also tests the value of an
outer row once: with `a = outer.x AND a <> 1`, it gives no span if `outer.x` is 1.

Invariants:
- The spans have all rows that satisfy the conjunction.  A row in them satisfies it if it satisfies the residual.
- Spans are disjoint and ascending.  A NULL value gives none; IS NULL pins the column to NULL.

Not here: the forms of conditions (`constraints`), and the order of the rows (`key_order`).
"""

from __future__ import annotations  # each plan makes closures, which would evaluate and keep theirs

import itertools
import math
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import ExitStack, suppress
from decimal import Decimal
from functools import cached_property, partial
from typing import Any, TypeAlias

import msgspec

from dsdb.sql.catalog.descriptors import TableDescriptor
from dsdb.sql.errors import NumericOutOfRangeError, SqlError
from dsdb.sql.ir.evaluate import ScalarWriter, compile_scalar, leaf_of, row_maker
from dsdb.sql.ir.properties import has_unseen_spellings, is_harmless
from dsdb.sql.ir.relational import own_nodes
from dsdb.sql.ir.rewriting import column_names
from dsdb.sql.ir.scalars import Comparator, Comparison, InList, Or, Parameter, Scalar, comparison, conjunction, conjuncts_of, disjuncts_of
from dsdb.sql.plan.access.constraints import (
    NULL_VALUE,
    Compared,
    Conjunct,
    Constraint,
    ConstraintReader,
    Items,
    Value,
    fixed_value,
    values_for,
)
from dsdb.sql.plan.access.monotonic import Limit, monotonic_column
from dsdb.sql.ports.stages import ColumnBound
from dsdb.sql.table.table_rows import TableRows, rows_of
from dsdb.sql.types.sql_type import SqlType, TypeName
from dsdb.storage.datum import Datum
from dsdb.storage.encoding import key_parts
from dsdb.storage.encoding.key_codec import PRESENT, Bound, KeyCodec
from dsdb.storage.errors import ValueRangeError
from dsdb.storage.keys import Span, joined_spans, key_after, point_span, prefix_end
from dsdb.storage.python_source import Source, tuple_of

SPANS_MAX = 4_096
"""Spans of one access; where IN lists multiply to more, the last column stays in the residual."""
_DEPTH_MAX = 4
"""ORs inside the branches of others that are still divided into branches."""
_COMBINED_BRANCHES_MAX = 8
"""Several ORs narrow one access only if their branches have at most so many combinations."""
_BOUNDING_BRANCHES_MAX = 16
"""Longest OR from which the bounds of blocks are computed."""
_SEARCHES_MAX = 64
"""Longest IN whose values each become a branch, because a search must find their bounds."""
_WRITTEN_BRANCHES_MAX = 4
"""Branches that a generated function has."""

_Extent: TypeAlias = tuple[Any, Any]
"""The least and the greatest value that a column may have, each None if there is no such bound."""


class KeyAccess(msgspec.Struct, frozen=True, kw_only=True, dict=True):
    """How a conjunction narrows a primary index.

    equal: for each pinned key column, in key order, its possible values.  lower, upper: of the next key column.
    taken: the conditions that narrow the spans.  residual: those that the spans do not decide.  bounding: the constraints of these.
    """

    table: TableDescriptor
    equal: tuple[tuple[Value, ...], ...]
    lower: tuple[Limit, ...]
    upper: tuple[Limit, ...]
    taken: tuple[Scalar, ...]
    residual: tuple[Scalar, ...]
    bounding: tuple[Constraint, ...]
    is_bounded: bool
    """Whether the next key column is constrained, if only by IS NOT NULL."""
    branches: tuple[KeyAccess, ...] = ()
    """One for each branch of an OR, with the other conditions.  Their spans take the place of its own."""
    skipped: int | None = None
    """The place in `equal` of a column without a condition.  A scan must find its values first (`with_skipped`)."""
    columns: Mapping[str, int] = {}
    """The position in the table of each column that the conditions may name."""

    @cached_property
    def is_point(self) -> bool:
        """Whether it pins whole keys, so that each combination of values is one row at most."""
        if self.branches:
            return all(branch.is_point for branch in self.branches)
        is_whole = len(self.equal) == len(self.table.primary.columns) and self.skipped is None
        return is_whole and NULL_VALUE not in itertools.chain(*self.equal)

    @property
    def is_narrowed(self) -> bool:
        """Whether a condition narrows the spans."""
        return bool(self.taken)

    @property
    def has_array(self) -> bool:
        """Whether an array pins a column, so that there may be any number of spans."""
        return any(each.has_array for each in self.branches) if self.branches else Items in map(type, itertools.chain(*self.equal))

    @property
    def is_single(self) -> bool:
        """Whether it finds one row at most."""
        return not self.branches and self.is_point and all(map(is_one_value, self.equal))

    @property
    def has_one_span(self) -> bool:
        """Whether it has one span at most."""
        return not self.branches and all(map(is_one_value, self.equal)) and not self.is_scattered

    @property
    def is_scattered(self) -> bool:
        """Whether the rows after the pinned columns lie in several buckets, each with an order of its own."""
        buckets = rows_of(self.table).buckets if self.table.primary.buckets else None
        return buckets is not None and len(self.equal) < buckets.hashed

    @property
    def rank(self) -> tuple[bool, int, int]:
        """Order accesses by how much they narrow, as far as this is known without statistics."""
        if self.branches:
            return min(branch.rank for branch in self.branches)
        return self.is_point, len(self.equal), bool(self.lower) + bool(self.upper)

    @property
    def next_position(self) -> int | None:
        """Return the table position of the key column behind the pinned ones; None if there is none, or it is bounded."""
        key = rows_of(self.table).key_positions
        return None if self.is_bounded or self.branches or len(self.equal) == len(key) else key[len(self.equal)]

    def with_skipped(self, values: Sequence[Datum]) -> KeyAccess:
        """Give the skipped column its values, of which one may be NULL."""
        found = tuple([NULL_VALUE if value is None else fixed_value(value) for value in values])
        equal = tuple([found if place == self.skipped else own for place, own in enumerate(self.equal)])
        return msgspec.structs.replace(
            self, equal=equal, skipped=None, branches=tuple([each.with_skipped(values) for each in self.branches])
        )

    def between(self, least: Datum, most: Datum, condition: Scalar) -> KeyAccess:
        """Bound the last pinned column instead of pinning it.  condition: the one that pinned it, which then remains."""
        lower, upper = (lambda _: Bound(least, True),), (lambda _: Bound(most, True),)
        residual = (*self.residual, condition)
        return msgspec.structs.replace(self, equal=self.equal[:-1], lower=lower, upper=upper, is_bounded=True, residual=residual)

    def prefixes(self, parameters: Sequence[Datum]) -> list[tuple[Datum, ...]]:
        """Return the combinations of the pinned columns' values, without NULLs but those of IS NULL; in no order, perhaps repeated.

        Those of a skipped column's access end before that column.
        """
        return list(itertools.product(*[_choices(values, (), parameters) for values in self.equal[: self.skipped]]))

    def count_prefixes(self, parameters: Sequence[Datum]) -> int:
        """Return how many combinations there are at most, in all branches, without making them."""
        if self.branches:
            return sum(branch.count_prefixes(parameters) for branch in self.branches)
        return math.prod(sum(len(values_for(value, parameters)) for value in values) for values in self.equal)

    def bounds(self, parameters: Sequence[Datum]) -> tuple[ColumnBound, ...]:
        """Return bounds of other columns, by which a scan may skip blocks; the conditions stay in the residual."""
        extents = [(each.position, _extent(each, self.table, parameters)) for each in self.bounding]
        for position, branches in self._bounding_branches:
            # The query may never evaluate the value of a later branch.
            with suppress(SqlError):
                extents.append((position, _hull([[_extent(each, self.table, parameters) for each in own] for own in branches])))
        found = []
        for position, sides in extents:
            if sides != (None, None):
                column = self.table.columns[position]
                is_decimal = column.type.name is TypeName.DECIMAL
                low, high = [str(side) if is_decimal and side is not None else side for side in sides]
                found.append(ColumnBound(column.column_id, low, high, is_decimal))
        return tuple(found)

    @cached_property
    def _bounding_branches(self) -> list[tuple[int, list[list[Constraint]]]]:
        """The position of each column that all branches of a residual OR constrain, with the constraints of each branch on it."""
        found = []
        for node in self.residual:
            if isinstance(node, Or) and len(disjuncts_of(node)) <= _BOUNDING_BRANCHES_MAX and not _among([node], self.taken):
                found += _constraints_of_branches(ConstraintReader(self.table, self.columns), node)
        return found

    def spans(self, parameters: Sequence[Datum]) -> tuple[Span, ...]:
        """Return the spans for these parameters.  Raises NumericOutOfRangeError on a value that no key can hold."""
        if not (self.equal or self.is_bounded or self.branches):
            return (rows_of(self.table).span,)
        spans = sorted({span for _, span in self._pieces(parameters, 0)})
        return tuple(joined_spans(spans) if self.branches else spans)

    def sorted_spans(self, parameters: Sequence[Datum], merged: int) -> list[tuple[int, Span]]:
        """Return the spans, each with the offset in its keys of the columns after the first `merged` ones.  Raises as `spans` does."""
        pieces = itertools.groupby(sorted(set(self._pieces(parameters, merged))), lambda piece: piece[0])
        return [(len(head), span) for head, own in pieces for span in joined_spans([span for _, span in own])]

    def _pieces(self, parameters: Sequence[Datum], merged: int) -> Iterator[tuple[bytes, Span]]:
        """Yield spans that may overlap, each with the bytes of its keys up to the end of the first `merged` columns."""
        rows = rows_of(self.table)
        try:
            for branch in self.branches or [self]:
                ends = branch._ends(parameters)
                for prefix in branch.prefixes(parameters):
                    for start in rows.starts(prefix):
                        if not (span := branch._span(rows, start, prefix, ends)).is_empty:
                            yield rows.key_codec.encode_prefix(prefix[:merged], start) if merged else start, span
        except ValueRangeError as error:
            raise NumericOutOfRangeError(f'a value compared with the primary key of table "{self.table.name}": {error}') from error

    def _ends(self, parameters: Sequence[Datum]) -> list[tuple[Bound | None, ...]]:
        return list(itertools.zip_longest([limit(parameters) for limit in self.lower], [limit(parameters) for limit in self.upper]))

    def _span(self, rows: TableRows, start: bytes, prefix: tuple[Datum, ...], ends: Sequence[tuple[Bound | None, ...]]) -> Span:
        """Return the span of keys that begin with `start`, which ends before their columns.  ends: pairs of a lower and an upper bound."""
        codec = rows.key_codec
        if not self.is_bounded:
            is_whole = len(prefix) == len(codec.columns) and None not in prefix
            return point_span(codec.encode(prefix, start)) if is_whole else codec.span_of_prefix(prefix, start)
        span, *others = [codec.span_between(prefix, low, high, start) for low, high in ends or [(None, None)]]
        for other in others:
            span = span.clipped(other)
        return span

    def find(self, parameters: Sequence[Datum]) -> Sequence[Any]:
        """Return the ascending keys of a point access, or else the spans.  Raises as `spans` does."""
        spans = self.spans(parameters)
        return [span.start for span in spans] if self.is_point else spans

    def finder(self) -> Callable[[Sequence[Datum]], Sequence[Any]]:
        """Compile `find`."""
        source = Source("find", "parameters")
        source.line(f"return {self.write_finder(ScalarWriter(source), 'parameters')}")
        find: Callable[[Sequence[Datum]], Sequence[Any]] = source.function()
        return find

    def write_finder(self, writer: ScalarWriter, parameters: str) -> str:
        """Write the body of `finder`, and return the variable with its result.  Like a codec, it leaves the uncommon cases to `spans`.

        parameters: the expression of all parameters, also of those that the writer has as `arguments`.
        """
        source, rows, boxes = writer.source, rows_of(self.table), self.branches or (self,)
        defined = f"{source.bind(self.find, 'define')}({parameters})"
        is_common = rows.buckets is None and type(rows.key_codec) is KeyCodec and len(boxes) <= _WRITTEN_BRANCHES_MAX
        if not is_common or not all((box.equal or box.is_bounded) and NULL_VALUE not in itertools.chain(*box.equal) for box in boxes):
            return source.assign(defined, "found")
        found = source.assign("[]", "found")
        with source.block("try"):
            for box in boxes:
                box._write_box(writer, parameters, found, is_point=self.is_point)
        source.line(f"except {source.bind(key_parts.REFUSALS, 'refusals')}: {found} = {defined}")
        if not self.has_one_span:
            source.line(f"{found} = sorted({{*{found}}})" if self.is_point else f"{found} = {source.bind(joined_spans, 'join')}({found})")
        return found

    @property
    def is_correlated(self) -> bool:
        """Whether an outer row narrows the spans."""
        return _has_outer_column(*self.taken)

    @property
    def tests_outer_values(self) -> bool:
        """Whether the values of an outer row may fail the residual before any row is read."""
        return bool(self.residual) and _has_outer_column(*self.taken, *self.residual)

    def _tests_of_pinned(self) -> Iterator[tuple[int, Value]]:
        """Yield the residual of each pinned column, as a function of its value, and the column's place in `equal`."""
        tests = list(filter(is_harmless, self.residual)) if self.tests_outer_values else []
        for place, position in enumerate(rows_of(self.table).key_positions[: len(self.equal)] if tests else ()):
            own, type_ = {name: 0 for name, at in self.columns.items() if at == position}, self.table.columns[position].type
            condition = conjunction([each for each in tests if (names := column_names([each])) and names <= own.keys()])
            # Only then is the pinned value the datum that the rows have.
            if condition is not None and type_.has_plain_equality and not (type_.has_key_bytes or has_unseen_spellings(type_)):
                yield place, compile_scalar(condition, own)

    def _write_box(self, writer: ScalarWriter, parameters: str, found: str, *, is_point: bool) -> None:
        """Write the code that adds the keys or spans of an access without branches to a list."""
        source, rows, limits = writer.source, rows_of(self.table), (*self.lower, *self.upper)
        bind, prefix = source.bind, source.bind(rows.prefix, "prefix")

        def term(value: Value) -> str:
            return source.assign(writer.called(value) if leaf_of(value) else f"{bind(value, 'evaluate')}((), {parameters})")

        def key(*values: str) -> str:
            return f"{prefix} + {rows.key_codec.term(values, bind)}"

        compared = [each for each in limits if isinstance(each, Compared)]
        is_compared = len(compared) == len(limits) and len(self.lower) < 2 and len(self.upper) < 2
        ends = [term(each.value) for each in compared] if is_compared else [source.assign(f"{bind(self._ends, 'ends')}({parameters})")]
        terms = [term(values[0]) if is_one_value(values) else source.local() for values in self.equal]
        with ExitStack() as blocks:
            for name, values in zip(terms, self.equal):
                if not is_one_value(values):
                    choices = partial(_choices, values) if Items in map(type, values) else row_maker(values)
                    blocks.enter_context(source.block(f"for {name} in {bind(choices, 'values')}((), {parameters})"))
            blocks.enter_context(source.block(f"if {' and '.join([f'{each} is not None' for each in (*terms, *ends)]) or 'True'}"))
            if is_point:
                source.line(f"{found}.append({key(*terms)})")
                return
            for place, test in self._tests_of_pinned():
                blocks.enter_context(source.block(f"if {bind(test, 'test')}(({terms[place]},), {parameters})"))
            after = bind(key_after if len(terms) == len(rows.key_codec.columns) else prefix_end, "after")
            if not self.is_bounded:
                source.line(f"start = {key(*terms)}; end = {after}(start)")
            elif is_compared:
                present = f"{key(*terms)} + {PRESENT!r}"
                sides = {False: present, True: f"{after}({present})"}
                for at, (limit, end) in enumerate(zip(compared, ends)):
                    is_end = (at >= len(self.lower)) != rows.key_codec.columns[len(terms)].descending
                    sides[is_end] = f"{after}({key(*terms, end)})" if limit.is_inclusive == is_end else key(*terms, end)
                source.line(f"start, end = {sides[False]}, {sides[True]}")
            else:
                source.line(f"start, end = {bind(partial(self._span, rows), 'span')}({prefix}, {tuple_of(terms)}, {ends[0]})")
            source.line(f"if start < end: {found}.append({bind(partial(tuple.__new__, Span), 'span')}((start, end)))")


def _has_outer_column(*conditions: Scalar) -> bool:
    return any(isinstance(node, Parameter) and node.outer_column is not None for node in own_nodes(*conditions))


def _choices(values: Sequence[Value], _: Sequence[Datum], parameters: Sequence[Datum]) -> list[Datum]:
    """Return the values of a pinned column, without NULLs but that of IS NULL."""
    return [found for value in values for found in values_for(value, parameters) if found is not None or value is NULL_VALUE]


def is_one_value(values: Sequence[Value]) -> bool:
    """Tell whether a pinned column has the same value in all rows."""
    return len(values) == 1 and not isinstance(values[0], Items)


def _constraints_of_branches(reader: ConstraintReader, node: Or) -> list[tuple[int, list[list[Constraint]]]]:
    """Group the constraints of an OR's branches by the columns that all of them constrain; none if the OR is a constraint itself."""
    if reader.read(node)[1] is not None:
        return []
    branches = [[found for _, found in map(reader.read, conjuncts_of(each)) if found is not None] for each in disjuncts_of(node)]
    positions = set.intersection(*[{each.position for each in own} for own in branches])
    return [(at, [[each for each in own if each.position == at] for own in branches]) for at in sorted(positions)]


def _extent(constraint: Constraint, table: TableDescriptor, parameters: Sequence[Datum]) -> _Extent:
    type_ = table.columns[constraint.position].type
    values = [_boundable(each, type_.unkeyed) for value in constraint.values for each in values_for(value, parameters)]
    if values:
        return (None, None) if None in values else (min(values), max(values))
    ends = [limit and limit(parameters) for limit in (constraint.lower, constraint.upper)]
    low, high = [None if end is None else _boundable(end.value, type_) for end in ends]
    return low, high


def _hull(branches: Sequence[Sequence[_Extent]]) -> _Extent:
    """Return the extent of the values that lie within all extents of some branch."""
    lows: list[Any] = [max([low for low, _ in own if low is not None], default=None) for own in branches]
    highs: list[Any] = [min([high for _, high in own if high is not None], default=None) for own in branches]
    return None if None in lows else min(lows), None if None in highs else max(highs)


def _boundable(value: Datum, column_type: SqlType) -> Any:
    """Return a value of a type whose bounds blocks store in SQL's order; None for other types."""
    name = column_type.name
    if isinstance(value, bool) or column_type.has_key_bytes or (name is TypeName.DECIMAL and column_type.precision is None):
        return None
    if isinstance(value, Decimal):
        return value if value.is_finite() else None
    if isinstance(value, int):
        return value if column_type.is_integer or name in (TypeName.DATE, TypeName.TIMESTAMP, TypeName.TIMESTAMPTZ) else None
    return value if isinstance(value, str) and name in (TypeName.TEXT, TypeName.VARCHAR) else None


# ---- From conditions to an access ----


def key_access(table: TableDescriptor, conjuncts: Sequence[Scalar], columns: Mapping[str, int]) -> KeyAccess:
    """Find how bound conjuncts pin or bound a prefix of the primary key.  columns: as of `ConstraintReader`."""
    return primary_access(ConstraintReader(table, columns), conjuncts)


def primary_access(constraints: ConstraintReader, conjuncts: Sequence[Scalar]) -> KeyAccess:
    """Do the same with a reader that other paths share."""
    if (key := (primary_access, *map(id, conjuncts))) not in constraints.derived:
        constraints.derived[key] = _access(constraints, list(map(constraints.read, conjuncts)), 0)
    access: KeyAccess = constraints.derived[key]
    return access


def skipping_access(constraints: ConstraintReader, access: KeyAccess) -> KeyAccess | None:
    """Return the access that skips over the column at another's `next_position`; None if no condition narrows it behind that column."""
    if not access.residual or len(access.table.primary.columns) < len(access.equal) + 2 or access.table.primary.buckets:
        return None
    if access.next_position is None or not all(map(is_one_value, access.equal)):
        return None
    key, pinned = rows_of(access.table).key_positions, len(access.equal)
    if key[pinned + 1] not in map(constraints.columns.get, column_names(access.residual)):
        return None
    conjuncts = [*[each for each in access.taken if not _among([each], access.residual)], *access.residual]
    found = _access(constraints, list(map(constraints.read, conjuncts)), 0, skipped=pinned)
    return found if found.rank[1:] > (pinned + 1, 0) else None


def _access(constraints: ConstraintReader, conjuncts: Sequence[Conjunct], depth: int, skipped: int | None = None) -> KeyAccess:
    """Return the best of the access by all constraints, and those by the branches of ORs."""
    best = plain = _box(constraints, conjuncts, skipped)
    if plain.is_point or depth >= _DEPTH_MAX:
        return plain
    used: list[Scalar] = []
    for node, constraint in conjuncts:
        if constraint is not None or (found := _by_branches(constraints, conjuncts, plain, node, (), depth)) is None:
            continue
        if best is plain or found.rank > best.rank:
            best, used = found, [node]
        elif found.rank == best.rank and len(found.branches) * len(best.branches) <= _COMBINED_BRANCHES_MAX:
            # The rank does not tell which of the two narrows more, so both do.
            both = _by_branches(constraints, conjuncts, plain, node, used, depth)
            if both is not None and both.rank >= best.rank and all(_among([each], both.taken) for each in used):
                best, used = both, [*used, node]
    return best


def _by_branches(
    constraints: ConstraintReader, conjuncts: Sequence[Conjunct], plain: KeyAccess, node: Scalar, others: Sequence[Scalar], depth: int
) -> KeyAccess | None:
    """Return the access by the branches of an OR; None unless each of them narrows it.  others: ORs that divide each branch further."""
    branches: list[KeyAccess] = []
    is_exact, count = True, 0
    for own in _alternatives(node):
        constrained = [(each, found) for each, found in conjuncts if found is not None]
        branch = _access(constraints, [*constrained, *map(constraints.read, (*own, *others))], depth + 1, plain.skipped)
        count += sum(math.prod(map(_count, each.equal)) for each in branch.branches or [branch])
        if count > SPANS_MAX or not (_among(own, branch.taken) and branch.rank >= plain.rank):
            return None
        is_exact &= not _among(own, branch.residual)
        branches.append(branch)
    return _with_branches(plain, node, branches, is_exact=is_exact, conjuncts=[each for each, _ in conjuncts]) if branches else None


def _with_branches(
    plain: KeyAccess, node: Scalar, branches: Sequence[KeyAccess], *, is_exact: bool, conjuncts: Sequence[Scalar]
) -> KeyAccess:
    taken = [each for each in conjuncts if each is node or all(_among([each], branch.taken) for branch in branches)]
    decided = [each for each in taken if (is_exact if each is node else not any(_among([each], branch.residual) for branch in branches))]
    return msgspec.structs.replace(
        plain,
        branches=tuple([each for branch in branches for each in branch.branches or [branch]]),
        taken=tuple(taken),
        residual=tuple([each for each in conjuncts if not _among([each], decided)]),
    )


def _among(nodes: Sequence[Scalar], others: Sequence[Scalar]) -> bool:
    return any(node is other for node in nodes for other in others)


def _alternatives(node: Scalar) -> Sequence[Sequence[Scalar]]:
    """Return the conjuncts of each branch of an OR; none for other conditions.  `a <> 1` is `a < 1 OR a > 1`."""
    if isinstance(node, Comparison) and node.operator is Comparator.NE:
        return [[comparison(operator, *node.operands)] for operator in (Comparator.LT, Comparator.GT)]
    if isinstance(node, InList) and len(node.operands) - 1 <= _SEARCHES_MAX and monotonic_column(node.operands[0]) is not None:
        return [[comparison(Comparator.EQ, node.operands[0], each)] for each in node.operands[1:]]
    return list(map(conjuncts_of, disjuncts_of(node))) if isinstance(node, Or) else ()


def _count(values: Sequence[Value]) -> int:
    """Return how many values count towards SPANS_MAX.  An array has any number, so only one column may have arrays."""
    return len(values) + (SPANS_MAX // 2 if Items in map(type, values) else 0)


def _box(constraints: ConstraintReader, conjuncts: Sequence[Conjunct], skipped: int | None = None) -> KeyAccess:
    """Return the access that pins the first columns of the key, and bounds the next."""
    table, used = constraints.table, set[int]()
    equal: list[tuple[Value, ...]] = []
    bounds: list[Constraint] = []
    combinations = 1
    for place, position in enumerate(rows_of(table).key_positions):
        if place == skipped:
            equal.append(())
            continue
        pinning: list[tuple[int, int, tuple[Value, ...]]] = []
        bounding: dict[int, Constraint] = {}
        for at, (_, found) in enumerate(conjuncts):
            if found is None or found.position != position:
                continue
            if found.values:
                pinning.append((_count(found.values), at, found.values))
            else:
                bounding[at] = found
        if not pinning or combinations * (fewest := min(pinning))[0] > SPANS_MAX:
            used.update(bounding)
            bounds += bounding.values()
            break
        count, at, values = fewest
        used.add(at)
        combinations *= count
        equal.append(values)
    taken: list[Scalar] = []
    residual: list[Scalar] = []
    others: list[Constraint] = []
    for at, (node, found) in enumerate(conjuncts):
        if at in used:
            taken.append(node)
        elif found is not None:
            others.append(found)
        if not (at in used and found is not None and found.is_exact):
            residual.append(node)
    return KeyAccess(
        table=table,
        equal=tuple(equal),
        lower=tuple([each.lower for each in bounds if each.lower]) if bounds else (),
        upper=tuple([each.upper for each in bounds if each.upper]) if bounds else (),
        is_bounded=bool(bounds),
        taken=tuple(taken),
        residual=tuple(residual),
        bounding=tuple(others),
        skipped=skipped,
        columns=constraints.columns,
    )
