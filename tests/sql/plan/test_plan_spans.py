"""Key spans and the remaining condition together select exactly the rows of the whole condition."""

import itertools
from collections.abc import Sequence

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from dsdb.sql.bind.scalars.binder import BindContext, ScopeColumn
from dsdb.sql.bind.scalars.scalar import bind_scalar
from dsdb.sql.catalog.descriptors import ColumnDescriptor, IndexColumn, IndexDescriptor, TableDescriptor
from dsdb.sql.ir.evaluate import compile_scalar
from dsdb.sql.ir.scalars import ParameterTypes, conjuncts_of
from dsdb.sql.parse.parser import parse_expression
from dsdb.sql.plan.access.constraints import ConstraintReader
from dsdb.sql.plan.access.spans import SPANS_MAX, KeyAccess, key_access, skipping_access
from dsdb.sql.table.table_rows import primary_key, rows_of
from dsdb.sql.types.sql_type import INT, TEXT, SqlType, TypeName
from dsdb.storage.datum import Datum
from dsdb.storage.keys import joined_spans

CHAR3 = SqlType(TypeName.CHAR, length=3)
COLUMNS: tuple[tuple[str, SqlType], ...] = (("a", INT), ("b", INT), ("c", TEXT), ("d", INT), ("e", CHAR3))


def make_table(*key: tuple[str, bool]) -> TableDescriptor:
    names = [name for name, _ in COLUMNS]
    return TableDescriptor(
        table_id=7,
        database_id=1,
        name="t",
        version=1,
        columns=tuple(ColumnDescriptor(column_id=i, name=name, type=type_) for i, (name, type_) in enumerate(COLUMNS, start=1)),
        primary=IndexDescriptor(
            index_id=1, name="t_pkey", columns=tuple(IndexColumn(names.index(name) + 1, descending) for name, descending in key)
        ),
        next_column_id=9,
        next_index_id=2,
    )


ABC = make_table(("a", False), ("b", False), ("c", False))
DESCENDING = make_table(("a", True), ("b", True), ("c", False))


class Names:
    """A scope that finds each column by its own name."""

    def resolve(self, parts: tuple[str, ...], position: int | None) -> ScopeColumn:
        ordinal = [name for name, _ in COLUMNS].index(parts[0])
        return ScopeColumn(duckdb_name=parts[0], type=COLUMNS[ordinal][1], nullable=True)


POSITIONS = {name: position for position, (name, _) in enumerate(COLUMNS)}


def access_of(condition: str, table: TableDescriptor = ABC, parameters: Sequence[SqlType] = ()) -> KeyAccess:
    context = BindContext(parameters=ParameterTypes(parameters), parameter_count=len(parameters))
    bound = bind_scalar(parse_expression(condition), Names(), context)
    return key_access(table, conjuncts_of(bound), POSITIONS)


@pytest.mark.parametrize(
    ("condition", "spans", "residual"),
    [
        ("a = 1", 1, 0),
        ("a = 1 AND b = 2 AND c = 'x'", 1, 0),
        ("a = 1 AND b = 2 AND c = 'x' AND d = 4", 1, 1),
        ("a IN (3, 1, 2, 1)", 3, 0),
        ("a = 1 OR a = 2", 2, 0),
        ("a IN (1, 2) AND b IN (1, 2, 3)", 6, 0),
        ("a > 1 AND b = 2", 1, 1),
        ("1 < a AND 5 >= a", 1, 0),
        ("a BETWEEN 1 AND 3", 1, 0),
        ("a > 3 AND a < 2", 0, 0),
        ("a = 1 AND a = 2", 1, 1),
        ("b = 2", 1, 1),
        ("a = NULL", 0, 0),
        ("a + 1 = 2", 1, 1),
        ("a = 5000000000", 1, 0),
        ("a = b", 1, 1),
        ("a = 1.5", 0, 0),
        ("a > 1.5", 1, 1),
        ("(a, b) > (1, 2)", 2, 0),
        ("a = 1 AND b = 2 AND c LIKE 'x%'", 1, 1),
        ("a <> 1", 2, 0),
        ("a <> 1 AND a <> 5", 3, 0),
        ("(a < 20 OR a > 80) AND (a < 1 OR a > 99)", 2, 0),
        ("a <> 1 AND a <> 3 AND a <> 5 AND a <> 7", 4, 1),
        ("a = 1 OR b = 2", 1, 1),
        ("NOT (a = 1)", 1, 1),
        ("(a, b) IN ((1, 2), (3, 4), (1, 2))", 2, 0),
        ("(b, a) IN ((1, 2), (3, 4)) AND c = 'x'", 2, 0),
        ("(a, b) IN ((1, 2), (3, NULL)) AND c > 'x'", 1, 0),
        ("(a, c) IN ((1, 'x'), (3, 'y'))", 2, 1),
        ("(a, b) IN ((1, 2), (3, d))", 2, 1),
        ("(a = 1 AND b = 2) OR (a = 3 AND b > 2)", 2, 0),
    ],
)
def test_conditions_become_spans_or_remain(condition: str, spans: int, residual: int) -> None:
    access = access_of(condition)
    assert (len(access.spans(())), len(access.residual)) == (spans, residual)


def test_conditions_on_the_whole_key_give_a_point() -> None:
    access = access_of("c = 'x' AND b = 2 AND a = 1")
    assert access.is_point
    assert access.prefixes(()) == [(1, 2, "x")]
    [span] = access.spans(())
    assert span.start == primary_key(ABC, (1, 2, "x"))
    assert not access_of("a = 1 AND b = 2").is_point


def test_spans_are_computed_from_the_parameters_of_each_execution() -> None:
    access = access_of("a = $1 AND b > $2", parameters=[INT, INT])
    assert access.residual == ()
    first, second = access.spans((1, 5)), access.spans((2, 7))
    assert first != second
    assert first == access_of("a = 1 AND b > 5").spans(())
    assert access.spans((None, 5)) == ()
    assert access.spans((1, None)) == ()


def test_char_is_found_without_its_padding() -> None:
    table = make_table(("e", False))
    assert access_of("e = 'x'", table).spans(()) == access_of("e = 'x  '", table).spans(())
    assert access_of("e = 'x'", table).spans(())[0].contains(primary_key(table, ("x  ",)))


def test_the_number_of_spans_of_several_lists_is_bounded() -> None:
    many = ", ".join(map(str, range(100)))
    access = access_of(f"a IN ({many}) AND b IN ({many})")
    assert SPANS_MAX < 100 * 100
    assert len(access.spans(())) == 100
    assert len(access.residual) == 1


@pytest.mark.parametrize(
    ("condition", "bounds"),
    [
        ("(d, b) < (7, 2)", [(4, None, 7)]),
        ("d BETWEEN 3 AND 5 OR (d = 9 AND b = 1)", [(4, 3, 9)]),
        ("d < 3 OR d > 5", []),
        ("d < 3 OR d IS NULL", []),
        ("d < 3 OR b = 1", []),
        ("d < 3 OR d < 1 / $1", []),
    ],
)
def test_an_or_bounds_the_columns_that_all_its_branches_bound(condition: str, bounds: list[tuple[int, int | None, int]]) -> None:
    assert [(each.column_id, each.low, each.high) for each in access_of(condition, parameters=[INT]).bounds((0,))] == bounds


def test_without_conditions_the_span_has_all_keys() -> None:
    assert key_access(ABC, [], POSITIONS).spans(()) == (rows_of(ABC).span,)


values = st.integers(min_value=-2, max_value=3)
texts = st.sampled_from(["", "a", "b", "ab"])
operators = st.sampled_from(["=", "<", "<=", ">", ">=", "<>"])
PATTERNS = ["LIKE 'a%'", "LIKE 'a_'", "LIKE '%b'", "LIKE 'ab'", "LIKE 'aab' ESCAPE 'a'", "~ '^ab?'", "~ '^a|b'", "~ '^a'", "^@ 'a'"]


@st.composite
def conditions(draw: st.DrawFn) -> str:
    column = draw(st.sampled_from(["a", "b", "c", "d"]))
    literal = (lambda: f"'{draw(texts)}'") if column == "c" else (lambda: str(draw(values)))
    match draw(st.integers(min_value=0, max_value=8)):
        case 8:
            return f"({draw(conditions())} AND {draw(conditions())} OR {draw(conditions())})"
        case 7:
            return f"({draw(st.sampled_from(['a, b', 'b, a']))}) {draw(operators)} ({draw(values)}, {draw(values)})"
        case 6:
            return f"{draw(st.sampled_from(['a', 'b', 'b::float8']))} {draw(operators)} {draw(values)}.{draw(st.sampled_from('05'))}"
        case 5:
            return f"c {draw(st.sampled_from(PATTERNS))}"
        case 4:
            rows = [f"({draw(values)}, {draw(values)})" for _ in range(draw(st.integers(min_value=1, max_value=3)))]
            return f"({draw(st.sampled_from(['a, b', 'b, a', 'a, d']))}) IN ({', '.join(rows)})"
        case 0:
            return f"{column} IN ({', '.join(literal() for _ in range(draw(st.integers(min_value=1, max_value=3))))})"
        case 1:
            return f"({column} = {literal()} OR {column} = {literal()})"
        case 2:
            return f"{literal()} {draw(operators)} {column}"
        case _:
            return f"{column} {draw(operators)} {literal()}"


ROWS: list[tuple[Datum, ...]] = [(a, b, c, 1, "x") for a, b, c in itertools.product(range(-2, 4), range(-2, 4), ["", "a", "ab", "b"])]


@given(st.lists(conditions(), min_size=1, max_size=4), st.sampled_from([ABC, DESCENDING]))
@settings(max_examples=150, deadline=None)
def test_spans_and_remaining_condition_select_the_same_rows(parts: list[str], table: TableDescriptor) -> None:
    context = BindContext()
    whole = bind_scalar(parse_expression(" AND ".join(parts)), Names(), context)
    assert whole.type.name is TypeName.BOOL
    access = key_access(table, conjuncts_of(whole), POSITIONS)
    spans = access.spans(())
    assert all(not span.is_empty for span in spans)
    found = list(access.finder()(()))
    assert found == [span.start for span in spans] if access.is_point else joined_spans(found) == joined_spans(spans)
    skipping = skipping_access(ConstraintReader(table, POSITIONS), access)
    if skipping is not None:
        present = {row[access.next_position] for row in ROWS}
        access = skipping.with_skipped(sorted(present))
        spans = access.spans(())
    assert all(one.end <= other.start for one, other in itertools.pairwise(spans))
    wanted = compile_scalar(whole, POSITIONS)
    residual = [compile_scalar(part, POSITIONS) for part in access.residual]
    bounds = access.bounds(())
    for row in ROWS:
        key = rows_of(table).key(row)
        is_found = any(span.contains(key) for span in spans) and all(condition(row, ()) for condition in residual)
        assert is_found == bool(wanted(row, ())), (parts, row)
        for bound in bounds if is_found else ():
            value = row[bound.column_id - 1]
            assert bound.low is None or bound.low <= value, (parts, row)
            assert bound.high is None or value <= bound.high, (parts, row)
