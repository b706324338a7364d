"""Prints bound trees as SQL for DuckDB.

This module prints scalar expressions.  They have all parentheses, and each constant and cast has its type, because DuckDB infers types
differently than PostgreSQL.  `query_printer` prints the query around them.

Invariants:
- In DuckDB a printed expression has the type that `duckdb_type` returns for its bound type (of a DECIMAL, only the scale).
- A DECIMAL without precision ("plain") is text in DuckDB.  Comparisons, ORDER BY and DISTINCT use its `numeric_key`,
  except a comparison with a column of fixed scale (`duckdb_compared`), and those that estimates decide (`formulas`).
- The text grows linearly with the tree, however often templates use their operands (`shared_operands`).
- Printing refuses nothing: the planner gives DuckDB only what it `supports`.
"""

import math
from collections.abc import Callable, Sequence
from contextlib import nullcontext, suppress
from dataclasses import replace
from decimal import Decimal
from functools import partial
from typing import Any

from dsdb.sql.duckdb.casts import duckdb_cast, duckdb_type
from dsdb.sql.duckdb.constant_folding import with_constants_folded
from dsdb.sql.duckdb.evaluation_order import (
    duckdb_coalesce,
    duckdb_condition,
    duckdb_connector,
    duckdb_with_draws,
    filtered_call,
    has_guard,
)
from dsdb.sql.duckdb.fast_paths import FAST_PATHS, PLAIN_FAST_PATHS
from dsdb.sql.duckdb.formulas.decisions import (
    ROUNDINGS,
    Fields,
    JoinComparison,
    estimated_cast,
    estimated_comparison,
    estimated_null_test,
    estimated_rounding,
)
from dsdb.sql.duckdb.formulas.doubles import SplitDouble, SplitQuotient, exact_double
from dsdb.sql.duckdb.formulas.parts import Leaf
from dsdb.sql.duckdb.jsonb import by_integer, needed_text
from dsdb.sql.duckdb.large_values import large_values_in_text, move_to_table
from dsdb.sql.duckdb.query_printer import QueryPrinter
from dsdb.sql.duckdb.shared_operands import COPIED_CHARS_MAX, UNCUT_CHARS_MAX, hidden_if_deep, in_segments, with_shared_operands
from dsdb.sql.errors import SqlError
from dsdb.sql.functions import FunctionKind
from dsdb.sql.functions.aggregates.ordered_sets import (
    DUCKDB_NAMES,
    OrderedValues,
    duckdb_ordered_set,
    duckdb_percentiles,
    python_percentiles,
)
from dsdb.sql.functions.arrays.building import duckdb_collected
from dsdb.sql.functions.arrays.duckdb_calls import duckdb_items, guarded_call
from dsdb.sql.functions.decimals import (
    PRECISION_MAX,
    Share,
    duckdb_compared,
    duckdb_distinct,
    duckdb_plain_sum,
    duckdb_quotient,
    lack_common_type,
)
from dsdb.sql.functions.domains import TESTED_ITEMS
from dsdb.sql.functions.python_udfs import duckdb_message
from dsdb.sql.functions.short_decimals import duckdb_plain_call, forms_of, long_decimal, with_short_division
from dsdb.sql.functions.sort_keys import duckdb_equality_key, duckdb_first_of_keys, duckdb_sort_key
from dsdb.sql.ir.evaluate import compile_scalar, is_fixed
from dsdb.sql.ir.properties import is_flat, is_group_aggregate, is_grouped
from dsdb.sql.ir.relational import Compound, Derived, Output, Quantified, Relational, Select, SubQuery, SubQueryKind, own_nodes
from dsdb.sql.ir.rewriting import has_query, nodes_in, rewritten, with_columns, with_draws_as_columns
from dsdb.sql.ir.scalars import (
    ORDER_COMPARATORS,
    TESTED,
    AggregateCall,
    And,
    Call,
    Case,
    Cast,
    CellValue,
    Coalesce,
    ColumnRef,
    Comparator,
    Comparison,
    Constant,
    DuckdbSpelling,
    DuckdbText,
    FrameEnd,
    InList,
    IsNull,
    Let,
    LetValue,
    Not,
    Or,
    Over,
    Parameter,
    Render,
    Scalar,
    SortKey,
    WindowFrame,
    as_aggregate,
    call_of,
    comparator_of,
    constant,
    constant_of,
    decimal_type,
    duckdb_text,
    in_list,
    is_constant,
    let_name,
)
from dsdb.sql.ir.sharing import is_evaluated_apart
from dsdb.sql.text.characters import is_digits
from dsdb.sql.types.builtin.times import DUCKDB_CLOCK
from dsdb.sql.types.duckdb_operands import Operand, PrintedCall, constant_operand, invoked, once, render_constant, typed
from dsdb.sql.types.sql_type import BYTEA, DOUBLE, INTERVAL, NUMERIC, TEXT, UNKNOWN, SqlType, TypeName
from dsdb.storage.arrays import ShapedArray
from dsdb.storage.datum import Datum
from dsdb.storage.encoding.row_arrow import INTERVAL_MICROSECONDS_MAX, INTERVAL_TOO_LONG


def duckdb_output(column_sql: str, type_: SqlType) -> str:
    """Print an output column, cast to its type so that Arrow has it too."""
    text = f"CAST({column_sql} AS {duckdb_type(type_)})"
    return once(_fitting_interval, text) if type_.name is TypeName.INTERVAL else text


def _fitting_interval(span: str) -> str:
    """Print the check that Arrow can hold an interval.  DuckDB would let its nanoseconds wrap around."""
    is_long = f"abs({DUCKDB_CLOCK.format(span)}) > {INTERVAL_MICROSECONDS_MAX}"
    return f"CASE WHEN {is_long} THEN error('[22008] {INTERVAL_TOO_LONG}') ELSE {span} END"


def duckdb_sql(bound: Scalar) -> str:
    """Print a bound scalar for DuckDB."""
    if (folded := with_constants_folded(bound)) is not bound:
        # A template may refuse a constant, such as a bad pattern.  As it was written, only a row that needs it raises the error.
        with suppress(SqlError):
            return _whole_sql(folded)
    return _whole_sql(bound)


def _whole_sql(bound: Scalar) -> str:
    text = duckdb_with_draws(bound, render) or render(bound)
    if len(text) <= UNCUT_CHARS_MAX or (cut := hidden_if_deep(in_segments(bound))) is bound:
        return text
    return duckdb_with_draws(cut, render) or render(cut)


DUCKDB = QueryPrinter(duckdb_sql, lambda condition: _render_condition(condition, duckdb_sql))
"""Prints bound queries and their clauses."""


def _render_with(template: Callable[[str, SqlType], str], node: Scalar) -> str:
    """Print a function of one value.  template: takes its SQL and its type."""
    return with_shared_operands(lambda given: template(given[0], node.type), [node], [typed(render(node), node.type)])


def _sort_key(node: Scalar, text: str) -> str:
    """Print the key by which ORDER BY, GROUP BY and DISTINCT compare a value."""
    return duckdb_sort_key(text, node.type)


def _has_own_key(type_: SqlType) -> bool:
    """Return whether values are compared by their keys, and only with values of the same type."""
    return type_.has_sort_key and not type_.is_numeric


def _comparable(*nodes: Scalar, key: Callable[[str, SqlType], str] = duckdb_equality_key) -> list[str]:
    """Print values so that DuckDB compares them correctly with one another.  key: `duckdb_sort_key` if it orders them."""
    narrow = [_narrow_constant(node) for node in nodes]
    if key is duckdb_equality_key and all(map(_has_one_spelling, nodes[1:])):
        return [render(node) for node in nodes]
    if _has_own_key(nodes[0].type) or nodes[0].type.is_array:
        return [_render_with(key, node) for node in nodes]
    if all(node.type != NUMERIC for node in narrow):
        return [render(node) for node in narrow]
    return _compared_as_numbers(narrow) or [_render_with(_comparison_key, node) for node in narrow]


def _has_one_spelling(node: Scalar) -> bool:
    """Tell whether a node is a constant JSONB without numbers, which only the same text equals."""
    text = str(constant_of(node)) if node.type.is_json and is_constant(node) else "0"
    return text[0] == '"' or not any(map(str.isdigit, text))


def _compared_as_numbers(nodes: Sequence[Scalar]) -> list[str] | None:
    """Print a plain DECIMAL and a number of fixed scale so that the latter need not become text.  None for other operands."""
    bare = [_uncast(node) for node in nodes]
    fixed = [node for node in bare if node.type != NUMERIC]
    if len(bare) != 2 or len(fixed) != 1 or is_constant(fixed[0]) or not _has_spare_digit(fixed[0].type):
        return None
    return [render(node) if node is fixed[0] else _render_with(lambda sql, _: duckdb_compared(sql, fixed[0].type), node) for node in bare]


def _uncast(node: Scalar) -> Scalar:
    """Return the number of fixed scale that a plain DECIMAL is cast from, or else the node itself."""
    is_cast = isinstance(node, Cast) and node.type == NUMERIC
    return node.operands[0] if is_cast and _has_spare_digit(node.operands[0].type) else node


def _has_spare_digit(type_: SqlType) -> bool:
    """Return whether a type is an integer, or a DECIMAL(p, s) with fewer digits than DuckDB allows."""
    if type_.name is TypeName.DECIMAL:
        return type_.precision is not None and type_.precision < PRECISION_MAX
    return type_.name in (TypeName.SMALLINT, TypeName.INT, TypeName.BIGINT)


def _narrow_constant(node: Scalar) -> Scalar:
    """Narrow a plain DECIMAL constant to the precision of its digits, so that a column is compared with it as a number, not as text."""
    value = constant_of(node) if is_constant(node) and node.type == NUMERIC else None
    return constant(value, decimal_type(value)) if isinstance(value, Decimal) else node


def _comparison_key(text: str, type_: SqlType) -> str:
    """Print the key by which a number is compared with a plain DECIMAL."""
    return duckdb_sort_key(duckdb_cast(text, type_, NUMERIC), NUMERIC)


def render(node: Scalar) -> str:
    """Print one bound scalar."""
    return _RENDERERS[type(node)](node)


def _render_constant(node: Constant) -> str:
    table_sql = None if node.parameter is None else move_to_table(node.parameter, node.value, node.type)
    return table_sql or constant_operand(node.value, node.type)


def _render_condition(node: Scalar, operand: Render = render) -> str:
    """Print a condition that chooses rows or a branch.  There DuckDB stops at the operand of AND or OR that decides."""
    if not isinstance(node, And | Or) or (operand is not render and with_draws_as_columns(node)[1]):
        search = _render_search(node)
        return operand(node) if search is None else f"({search} AND {operand(node)})"
    return duckdb_condition(node, lambda each: _render_condition(each, operand))


_JSON_PARTS = frozenset(
    {f"{name}{more}(jsonb,{place})" for name, place in (("->", "text"), ("->", "int4"), ("#>", "text[]")) for more in ("", ">")}
)


def _render_search(node: Scalar) -> str | None:
    """Print a search that must succeed if a part of a JSONB column equals a constant.  It takes a third of the time of parsing."""
    if comparator_of(node) is not Comparator.EQ or call_of(node.operands[0]) not in _JSON_PARTS or not is_constant(node.operands[1]):
        return None
    document = node.operands[0]
    while call_of(document) in _JSON_PARTS:
        document = document.operands[0]
    value, type_ = constant_of(node.operands[1]), node.operands[0].type
    if not isinstance(document, ColumnRef) or not isinstance(value, str) or not (type_ == TEXT or type_.is_json):
        return None
    needed = needed_text(value, as_text=type_ == TEXT)
    return needed and f"contains({render(document)}, {render_constant(needed, TEXT)})"


def _render_tested(node: Scalar, test: Scalar) -> str:
    """Print the check of a domain's value, or of an array's items."""
    value, _, *passed = node.operands
    named = {f"{TESTED}{number}": each for number, each in enumerate(passed, start=1)}
    holds = render(with_columns(test, named))
    if call_of(node) == TESTED_ITEMS:
        return f"coalesce(list_bool_and(list_transform({_render_items(value)}, lambda {TESTED}: {holds})), TRUE)"
    return f"list_transform([{render(value)}], lambda {TESTED}: CASE WHEN {holds} THEN {TESTED} END)[1]"


def _render_items(array: Scalar) -> str:
    """Print the list of an array's items."""
    return render(array) if is_flat(array) else _render_with(lambda sql, _: duckdb_items(sql), array)


def _render_call(node: Call) -> str:
    """Print a call of a scalar or set-returning function."""
    if node.domain_test is not None:
        return _render_tested(node, node.domain_test)
    if _may_overflow(node):
        return _render_checked(node)
    overload, nodes = node.overload, node.operands
    if overload.key in _LISTS and (listed := _render_in_array(nodes[0], nodes[1], is_negated=overload.name == "<>ALL")) is not None:
        return listed
    if all(map(is_constant, nodes)) if _is_plain_call(node) else overload.reads_catalog and is_constant(nodes[-1]) and is_fixed(node):
        return _render_folded(node)
    if overload.key in ROUNDINGS and (rounded := estimated_rounding(node, render)) is not None:
        return rounded
    if overload.kind is FunctionKind.SET:
        return _call_sql(node, _render_operands(node, duckdb_sql))
    return with_shared_operands(partial(_call_sql, node), nodes, _render_operands(node, render))


def _is_plain_call(node: Call) -> bool:
    """Tell whether a call takes or gives a plain DECIMAL."""
    overload = node.overload
    return overload.plain_function is not None and (overload.duckdb is None or NUMERIC in [each.type for each in (node, *node.operands)])


def _call_sql(node: Call, operands: Sequence[Operand]) -> str:
    """Print a call, given the SQL of its operands."""
    overload, nodes, call = node.overload, node.operands, PrintedCall(operands, node.type)
    if (vector := node.vector_function) is not None:
        return f'"{vector.duckdb_name}"({", ".join(map(duckdb_cast, operands, call.types, vector.arguments))})'
    if overload.plain_function is not None and _is_plain_call(node):
        return _plain_call_sql(node, overload.plain_function, operands)
    duckdb, any_shape = overload.duckdb, overload.any_shape
    assert duckdb is not None, f"the engine does not support {overload.key}"
    if (fast_path := FAST_PATHS.get(overload.key)) is not None and (faster := fast_path(*call.operands)) is not None:
        return faster
    if any_shape is None:
        return call.printed(duckdb)
    places = [at for at, each in enumerate(nodes) if not is_flat(each)]
    if has_query(*[each for each in nodes if not each.type.is_array]):
        # An item may end up in the lambda that visits the array, where DuckDB takes no sub-query.
        return once(lambda *names: guarded_call(call.with_texts(names), places, duckdb, any_shape), *call.operands)
    return guarded_call(call, places, duckdb, any_shape)


def _render_folded(node: Call) -> str:
    """Print the value of a call, or an error that DuckDB raises if a row needs the value."""
    try:
        return constant_operand(compile_scalar(node, {})((), ()), node.type)
    except SqlError as error:
        return duckdb_output(f"error({render_constant(duckdb_message(error), TEXT)})", node.type)


def _plain_call_sql(node: Call, function: str, operands: Sequence[Operand]) -> str:
    overload = node.overload
    values = [duckdb_cast(each, each.type, NUMERIC) if overload.argument(at) == "numeric" else each for at, each in enumerate(operands)]
    if (fast_path := PLAIN_FAST_PATHS.get(overload.key)) is not None and (faster := fast_path(*values)) is not None:
        return faster
    if overload.result != "numeric":
        return f"{function}({', '.join(values)})"
    text = duckdb_plain_call(function, overload.short_rule, values)
    divides_rows = overload.name == "/" and not any(isinstance(each, AggregateCall | DuckdbText | SubQuery) for each in nodes_in(node))
    return with_short_division(text) if divides_rows else text


def _render_operands(node: Call, print_: Render) -> list[Operand]:
    """Print the arguments of a call.  Items beside an array may end up in a lambda."""
    has_lambda = callable(node.overload.duckdb) and any(each.type.is_array for each in node.arguments)
    printed = []
    for each in node.arguments:
        with large_values_in_text() if has_lambda and not each.type.is_array else nullcontext():
            printed.append(typed(print_(each), each.type))
    return printed


def _render_aggregate(node: AggregateCall) -> str:
    clause, node = _filter_clause(node) + ("" if node.over is None else _over_clause(node.over)), filtered_call(node)
    name, duckdb = node.name, node.overload.duckdb
    assert duckdb is not None, f"the engine does not support {node.overload.key}"
    if _is_plain_sum(node):
        return _render_plain_sum(node, clause)
    if name in DUCKDB_NAMES:
        return _render_ordered_set(node, clause)
    operands = _render_operands(node, render)
    if name == "string_agg" and not is_constant(node.operands[1]):
        return _render_separated(node, operands, clause)
    if node.is_distinct and name in ("array_agg", "string_agg"):
        return _render_distinct(node, operands, clause)
    if node.is_distinct and name == "count" and not (type_ := operands[0].type).has_plain_equality:
        operands[0] = typed(duckdb_sort_key(operands[0], type_), type_)
    order = f" ORDER BY {_render_order(node.order)}" if node.order else ""
    return PrintedCall(operands, node.type, "DISTINCT " if node.is_distinct else "", order, clause).printed(duckdb)


def _is_plain_sum(node: Scalar) -> bool:
    """Tell whether a node is sum or avg of a plain DECIMAL."""
    return call_of(node) in ("sum(numeric)", "avg(numeric)") and node.operands[0].type == NUMERIC


def _render_plain_sum(node: AggregateCall, clause: str, share: Share | None = None, *, divides: bool = True) -> str:
    """Print sum or avg of a plain DECIMAL.  divides: whether DuckDB divides the short operands of a quotient itself."""
    name, summed = node.overload.name, render(node.arguments[0])
    if node.is_distinct:
        return duckdb_distinct(name, summed, clause)
    if not divides and (forms := forms_of(summed)).divided:
        summed = long_decimal(forms.exact)
    total, count = duckdb_plain_sum(summed, clause, share)
    return total if name == "sum" else duckdb_quotient(total, count)


def _render_ordered_set(node: AggregateCall, clause: str) -> str:
    """Print mode or a percentile."""
    [item] = node.order
    value, given = render(item.value), node.arguments[0] if node.arguments else None
    chosen = OrderedValues(value, _sort_key(item.value, value), item.direction, item.value.type, clause)
    if given is not None and is_constant(given) and isinstance(fractions := constant_of(given), tuple | ShapedArray):
        return duckdb_percentiles(node.name, fractions, chosen, node.type)
    if given is not None and (not is_fixed(given) or given.type.is_array):
        return python_percentiles(node.name, render(given), chosen, node.type)
    with large_values_in_text():
        if given is None or (is_constant(given) and constant_of(given) is not None):
            return duckdb_ordered_set(node.name, "" if given is None else render(given), chosen)
        # DuckDB refuses a fraction that is NULL.
        found = duckdb_ordered_set(node.name, f"coalesce({render(given)}, 0)", chosen)
        return f"(CASE WHEN {render(given)} IS NOT NULL THEN {found} END)"


def _render_distinct(node: AggregateCall, arguments: Sequence[str], clause: str) -> str:
    """Print array_agg or string_agg with DISTINCT.  PostgreSQL sorts the values to find the distinct ones, also without ORDER BY."""
    value, type_, order = arguments[0], node.operands[0].type, node.order
    direction = (order[0] if order else SortKey(node)).direction
    if (key := duckdb_sort_key(value, type_)) == value:
        items = "list_sort(list(DISTINCT {}){}, '{}', '{}')".format(value, clause, *direction.split(" ", 1))
    else:
        pairs = f"list({{'k': {key}, 'v': {value}}} ORDER BY {key} {direction}){clause}"
        items = duckdb_first_of_keys(pairs)
    if node.name == "array_agg":
        return duckdb_collected(items, type_)
    if type_ == BYTEA:
        return f"unhex(list_aggregate(list_transform({items}, lambda item: hex(item)), 'string_agg', coalesce(hex({arguments[1]}), '')))"
    return f"list_aggregate({items}, 'string_agg', coalesce({arguments[1]}, ''))"


def _render_separated(node: AggregateCall, arguments: Sequence[str], clause: str) -> str:
    """Print string_agg with a separator that may differ between rows.  DuckDB's own takes only a constant."""
    is_bytes, order = node.type == BYTEA, node.order
    item = "{{'text': {}, 'before': {}}}".format(*[f"hex({each})" if is_bytes else each for each in arguments])
    if node.is_distinct:
        key = f"row({', '.join(map(_sort_key, node.arguments, arguments))})"
        order_by = _render_order([*order, *map(SortKey, node.arguments)])
        items = duckdb_first_of_keys(f"list({{'k': {key}, 'v': {item}}} ORDER BY {order_by}){clause}")
    else:
        items = f"list({item}{f' ORDER BY {_render_order(order)}' if order else ''}){clause}"
    present = f"list_filter({items}, lambda item: item.text IS NOT NULL)"
    parts = f"list_transform({present}, lambda item, place: concat(CASE WHEN place > 1 THEN item.before END, item.text))"
    return ("unhex({})" if is_bytes else "{}").format(f"list_aggregate({parts}, 'string_agg', '')")


def _render_order(order: Sequence[SortKey]) -> str:
    return ", ".join([f"{_sort_key(key.value, render(key.value))} {key.direction}" for key in order])


def _filter_clause(node: AggregateCall) -> str:
    condition = node.condition
    if condition is None:
        return ""
    # DuckDB computes a FILTER as a value, so all operands of its AND and OR.
    return f" FILTER (WHERE {f'CASE WHEN {_render_condition(condition)} THEN TRUE END' if has_guard(condition) else render(condition)})"


def _partition_key(node: Scalar) -> str:
    return (duckdb_sort_key if node.type.is_array else duckdb_equality_key)(render(node), node.type)


def _over_clause(over: Over) -> str:
    partition, (order, frame) = over.partition, _with_wide_range(list(over.order), over.frame)
    parts = ["PARTITION BY " + ", ".join(map(_partition_key, partition))] if partition else []
    if order:
        parts.append(f"ORDER BY {_render_order(order)}")
    if frame is not None:
        parts.append(f"{frame.unit} BETWEEN {_render_frame_end(frame.start)} AND {_render_frame_end(frame.end)}")
        parts += [f"EXCLUDE {frame.excluded}"] if frame.excluded else []
    return f" OVER ({' '.join(parts)})"


_RANGE_SCALE = 12
"""Digits after the point with which RANGE compares DECIMALs without precision."""


def _with_wide_range(order: list[SortKey], frame: WindowFrame | None) -> tuple[list[SortKey], WindowFrame | None]:
    """Return a window's ORDER BY and frame.  The key and the offsets of RANGE get one type, in which their sum is exact."""
    if frame is None or frame.unit != "RANGE" or not frame.offsets:
        return order, frame
    nodes = [order[0].value, *frame.offsets]
    key = nodes[0].type
    if key.is_float:
        wide = DOUBLE
    elif key.is_numeric:
        wide = SqlType(TypeName.DECIMAL, 38, max(_RANGE_SCALE if node.type == NUMERIC else node.type.scale or 0 for node in nodes))
    elif key.name is TypeName.TIME:
        wide = INTERVAL  # a time would wrap around at midnight
    else:
        return order, frame

    def widened(node: Scalar) -> Scalar:
        return duckdb_text(duckdb_cast(render(node), node.type, wide), wide)

    return [order[0].of(widened(order[0].value))], frame.with_offsets(widened)


def _render_frame_end(end: FrameEnd) -> str:
    if end.offset is not None:
        return f"{render(end.offset)} {end.side}"
    return f"UNBOUNDED {end.side}" if end.is_unbounded else end.side


def _render_parameter(node: Parameter) -> str:
    return f"CAST(${node.number} AS {duckdb_type(node.type)})"


def _render_comparison(node: Comparison) -> str:
    if (faster := _render_json_integer(node) or estimated_comparison(node, render)) is not None:
        return faster
    one, other = _comparable(*node.operands, key=_key_for(node.operator))
    return f"({one} {node.operator} {other})"


def _render_json_integer(node: Comparison) -> str | None:
    """Print the order of a part of a JSONB and a constant integer, so that integers need no keys.  None for other comparisons."""
    part, other = node.operands
    if node.operator not in ORDER_COMPARATORS or call_of(part) not in _JSON_PARTS or not is_constant(other):
        return None
    type_, symbol, bound = part.type, node.operator, str(constant_of(other))
    if not type_.is_json or not is_digits(digits := bound.removeprefix("-")) or len(digits) > 18:
        return None
    key = duckdb_sort_key(render(other), type_)
    return by_integer(render(part), "BIGINT", f"{{}} {symbol} {bound}".format, lambda sql: f"{duckdb_sort_key(sql, type_)} {symbol} {key}")


def _key_for(operator: Comparator) -> Callable[[str, SqlType], str]:
    return duckdb_sort_key if operator in ORDER_COMPARATORS else duckdb_equality_key


def _render_quantified(node: Quantified) -> str:
    """Print a value and a query so that DuckDB compares the value correctly with the query's values."""
    value, rows, ours, theirs = duckdb_sql(node.operands[0]), render(node.rows), node.operands[0].type, node.rows.type
    # DuckDB would round numbers that lack a common type.
    is_plain = NUMERIC in (ours, theirs) or lack_common_type((ours, theirs))
    key = _key_for(node.operator) if _has_own_key(ours) or ours.is_array else _comparison_key if is_plain else None
    if key is not None:
        value, rows = key(value, ours), f"(SELECT {key('v', theirs)} FROM {rows} AS q(v))"
    return f"({value} IN {rows})" if node.is_in else f"({value} {node.operator} {node.rows.kind.name} {rows})"


def _render_sub_query(node: SubQuery) -> str:
    text, type_ = f"({DUCKDB.query(node.query)})", node.type
    if node.kind in (SubQueryKind.ARRAY, SubQueryKind.ARRAY_OF_ARRAYS):
        return duckdb_collected(f"ARRAY{text}", (type_.element or type_) if node.kind is SubQueryKind.ARRAY else type_)
    return f"(EXISTS{text})" if node.kind is SubQueryKind.EXISTS else text


_COMPARED_ITEMS_MAX = 6
"""DuckDB turns IN into comparisons, each with a copy of the value, unless the list is longer and constant."""
_CAST_ITEMS_MAX = 16
"""Longest IN list of integers in which each has a cast.  DuckDB takes 40 µs to parse such an item, holding the GIL.
A longer list is printed as one string, at 3 µs an item, which DuckDB's optimiser turns into IN again."""


def _is_integer_constant(node: Scalar) -> bool:
    return is_constant(node) and node.type.is_integer and constant_of(node) is not None


def _render_in(node: InList) -> str:
    tested, *listed = node.operands
    if len(listed) > _CAST_ITEMS_MAX and tested.type.is_integer and all(map(_is_integer_constant, listed)):
        return f"list_contains(CAST('{[constant_of(item) for item in listed]}' AS BIGINT[]), {render(tested)})"
    value, *items = _comparable(*node.operands)
    if len(value) > COPIED_CHARS_MAX and (len(items) <= _COMPARED_ITEMS_MAX or not all(map(is_fixed, listed))):
        return once(lambda name, *others: f"({name} IN ({', '.join(others)}))", value, *items)
    return f"({value} IN ({', '.join(items)}))"


_LISTS = frozenset({"=ANY(any,anyarray)", "<>ALL(any,anyarray)"})


def _render_in_array(operand: Scalar, array: Scalar, *, is_negated: bool) -> str | None:
    """Print whether a value is among the items of an array that is the same for all rows; None for other arrays.

    DuckDB looks a value up in the list or sub-query of IN, but searches an array item by item.
    """
    given = array
    while isinstance(given, Cast):
        [given] = given.operands
    if not isinstance(given, Constant) or not given.type.is_array or (items := given.value) is None:
        return None
    number = given.parameter
    if number is None or move_to_table(number, items, given.type) is None:
        return _render_in_items(operand, items, is_negated=is_negated) if given is array else None
    value, item = _comparable(operand, duckdb_text("v", array.type.element or operand.type))
    return f"({value} {'NOT IN' if is_negated else 'IN'} (SELECT {item} FROM (SELECT unnest({_render_items(array)}) AS v)))"


def _render_in_items(operand: Scalar, items: Any, *, is_negated: bool) -> str:
    """Print whether a value is among the items of a constant array."""
    if not items:
        return "TRUE" if is_negated else "FALSE"
    text = _render_in(in_list(operand, [constant(item, operand.type) for item in items]))
    return f"(NOT {text})" if is_negated else text


def _render_case(node: Case) -> str:
    branches = " ".join(f"WHEN {_render_condition(when)} THEN {render(value)}" for when, value in node.branches)
    return _compacted(f"(CASE {branches} ELSE {render(node.default)} END)", [*[value for _, value in node.branches], node.default])


def _compacted(choice: str, values: Sequence[Scalar]) -> str:
    """Drop the unused items from a choice among arrays.  DuckDB copies those of all rows for each branch, so nested choices double them."""
    return f"({choice}[:])" if sum([each.type.is_array and not is_constant(each) for each in values]) > 1 else choice


def _render_cast(node: Cast) -> str:
    [operand] = node.operands
    if operand.type == NUMERIC and (faster := exact_double(node, render) or estimated_cast(node, render)) is not None:
        return faster
    return _render_with(partial(duckdb_cast, target=node.type, explicit=node.is_explicit, is_flat=is_flat(operand)), operand)


def _render_let(node: Let) -> str:
    """Print a lambda.  It cannot have sub-queries or windows, so these are passed in too."""
    values = {let_name(at): render(value) for at, value in enumerate(node.values)}

    def passed(part: Scalar) -> Scalar | None:
        if not is_evaluated_apart(part):
            return None
        values[name := f"passed_{len(values)}"] = render(part)
        return duckdb_text(name, part.type)

    body = rewritten(node.body, passed)
    with large_values_in_text():
        return invoked(render(body), values)


# ---- Checks of float arithmetic, which gives infinity in DuckDB where PostgreSQL reports an overflow ----

_OVERFLOWING = frozenset({"+", "-", "*", "/", "exp", "degrees", "power", "pow", "^"})
"""Operations on floats that can return infinity for finite operands."""


def _may_overflow(node: Scalar) -> bool:
    """Tell whether a node is float arithmetic that needs a check."""
    return isinstance(node, Call) and node.name in _OVERFLOWING and node.type.is_float and node.operands[0].type.is_numeric


def _render_checked(node: Call) -> str:
    """Print float arithmetic that fails if finite operands result in infinity or NaN, as in the evaluator.

    One check suffices for a whole tree of sums and products, because an overflow inside it makes the result infinite or NaN.
    """
    leaves: list[Scalar] = []
    template = _unchecked_template(node, leaves)

    def checked(operands: Sequence[Operand]) -> str:
        text, tested = template.format(*operands), [each for each in operands if each.value is None or not _is_finite(each.value)]
        infinite = " AND ".join([f"NOT isfinite({text})", *(f"isfinite({operand})" for operand in dict.fromkeys(tested))])
        return f"(CASE WHEN {infinite} THEN error('[22003] value out of range: overflow') ELSE {text} END)"

    return with_shared_operands(checked, leaves, [typed(render(leaf), leaf.type) for leaf in leaves])


def _unchecked_template(node: Call, leaves: list[Scalar]) -> str:
    """Return the format string of float arithmetic without a check.  Add the scalars that fill its places to `leaves`."""
    assert isinstance(node.overload.duckdb, str), node.overload
    parts = []
    for position, operand in enumerate(node.operands):
        # The other operations can turn infinity into a finite result (1 / infinity is 0), so their operands have their own checks.
        keeps_infinity = node.name in ("+", "-", "*") or (node.name == "/" and position == 0)
        if keeps_infinity and isinstance(operand, Call) and _may_overflow(operand) and node.overload.duckdb.count(f"{{{position}}}") == 1:
            parts.append(_unchecked_template(operand, leaves))
        else:
            parts.append(f"{{{len(leaves)}}}")
            leaves.append(operand)
    return node.overload.duckdb.format(*parts)


def _is_finite(value: Datum) -> bool:
    return not isinstance(value, float) or math.isfinite(value)


# ---- Shared summands ----

_DIVIDED_SUMS_MAX = 3
"""DuckDB plans each long division for 10 ms, in which Python divides 10,000 rows.  Many sums over groups seldom repay that."""


def with_shared_summands(select: Relational) -> Relational:
    """Compute the parts of a SELECT's sums of plain DECIMALs in sub-queries below it.  Return other nodes as they are.

        SELECT sum(price * 3) FROM t   ─▶   SELECT … sum(summand_2), max(summand_4) … FROM (SELECT *, … AS summand_4 FROM (… FROM t))

    Such a sum is six aggregates (`decimals.duckdb_sum`).  If each repeats the argument, DuckDB plans for 30 to 100 ms.  The SELECT must
    have no parameters.  The result serves only to be printed, because its sums are SQL already.
    """
    if not isinstance(select, Select) or not any(map(_is_shared, own_nodes(*select.results))):
        return select
    names: dict[str, str] = {}
    levels: list[list[Output]] = []
    divides = sum(map(_is_shared, own_nodes(*select.results))) <= _DIVIDED_SUMS_MAX or not all(map(_gives_groups, select.items))

    def share(text: str, level: int) -> str:
        if text.isidentifier():
            return text
        if text not in names:
            names[text] = f"summand_{len(names) + 1}"
            levels.extend([] for _ in range(len(levels), level + 1))
            levels[level].append(Output(names[text], duckdb_text(text, UNKNOWN)))
        return names[text]

    def printed(node: Scalar) -> Scalar | None:
        if _is_shared(node):
            total = as_aggregate(node)
            return duckdb_text(_render_plain_sum(filtered_call(total), _filter_clause(total), share, divides=divides), node.type)
        return node if isinstance(node, SubQuery) else None

    changed = select.with_results(lambda value: rewritten(value, printed))
    for number, outputs in enumerate(filter(None, levels)):
        changed = changed.reading(Derived(replace(changed.only_rows(outputs), is_star=True), f"summands_{number}"))
    return changed


def _gives_groups(node: Relational) -> bool:
    if isinstance(node, Select):
        return is_grouped(node)
    return isinstance(node, Derived | Compound) and all(map(_gives_groups, node.inputs()))


def _is_shared(node: Scalar) -> bool:
    return is_group_aggregate(node) and _is_plain_sum(node)


_RENDERERS: dict[type[Scalar], Callable[[Any], str]] = {
    Constant: _render_constant,
    **dict.fromkeys((ColumnRef, CellValue, LetValue), lambda node: node.name),
    **dict.fromkeys((DuckdbText, Leaf), lambda node: node.text),
    **dict.fromkeys((Fields, SplitDouble, SplitQuotient), lambda node: node.printed(render)),
    Call: _render_call,
    Parameter: _render_parameter,
    And: lambda node: duckdb_connector(node, render),
    Or: lambda node: duckdb_connector(node, render),
    Not: lambda node: f"(NOT {render(node.operands[0])})",
    **dict.fromkeys((Comparison, JoinComparison), _render_comparison),
    IsNull: lambda node: estimated_null_test(node, render) or f"({render(node.operands[0])} IS NULL)",
    InList: _render_in,
    Case: _render_case,
    Coalesce: lambda node: _compacted(duckdb_coalesce(node, render), node.operands),
    Let: _render_let,
    Cast: _render_cast,
    AggregateCall: _render_aggregate,
    SubQuery: _render_sub_query,
    Quantified: _render_quantified,
    DuckdbSpelling: lambda node: f"(TRY_CAST({render(node.operands[0])} AS TEXT))",
}
