"""Keeps calls on long values off the event loop, and counts the memory of their results.

Long values come from parameters, tables, aggregates, sub-queries and functions such as repeat().  So each call that may be slow looks at
its own operands.  Once a statement has made long values, it is heavy, and its operators count even a few rows.
"""

from collections.abc import Callable, Mapping, Sequence
from contextlib import closing
from itertools import chain
from operator import itemgetter
from typing import Any, TypeAlias

from dsdb.large_imports import deferrable_imports
from dsdb.sql.execute.operators.run import BATCH_ROWS_MAX, Run
from dsdb.sql.functions.memory_limits import FORMATTING, LENGTHENING
from dsdb.sql.functions.texts.regex import finds_all_matches, takes_pattern
from dsdb.sql.ir.relational import own_nodes
from dsdb.sql.ir.scalars import Call, ColumnRef, Constant, Parameter, Scalar
from dsdb.sql.plan.tree.scalars import is_immediate
from dsdb.sql.resources.memory_budget import Holding
from dsdb.sql.resources.worker_thread import BYTES_MAX, evaluate_in_thread, mark_statement
from dsdb.sql.table.table_rows import Row
from dsdb.storage.batch_sizes import fitting_rows
from dsdb.storage.datum import Datum

with deferrable_imports():
    from dsdb.sql.functions.texts.patterns.translation import may_be_slow

WIDE_BYTES = 512
"""A constant of this size takes much memory if each row of a batch gets a copy."""
MATCHED_BYTES_MAX = 1 << 10
"""Texts in which the event loop finds all matches of a pattern.  Each match takes some 10 µs."""
SEARCHED_BYTES_MAX = 8 * BYTES_MAX
"""Documents of a batch in which the event loop searches for words, in about a millisecond.  A thread would take as long to begin."""
ITEM_BYTES = 16
"""Memory that is assumed for an item of an array."""
_BYTES_EACH: dict[type, int] = {str: 1, bytes: 1, tuple: ITEM_BYTES}
_SMALL_NUMBER_MAX = 100

Work: TypeAlias = Callable[[Sequence[Any], Sequence[Datum]], Sequence[Row]]
"""Turns rows or stored values into rows, with the values of the parameters."""
LongValuesTest: TypeAlias = Callable[[Sequence[Row], Sequence[Datum]], bool]
"""Tells whether some scalars may take long for a batch of rows, with the values of the parameters."""


def long_values_test(scalars: Sequence[Scalar], positions: Mapping[str, int]) -> LongValuesTest | None:
    """Compile the test for some scalars; None if they only call functions that are quick at any length."""
    calls = [node for node in own_nodes(*scalars) if isinstance(node, Call)]
    # DuckDB lacks the functions that are written in Python, and calls them too.
    slow = [node for node in calls if node.overload.name in LENGTHENING or node.overload.calls_udf or finds_all_matches(node.overload.name)]
    by_pattern = _pattern_test(calls, positions)
    if not slow or by_pattern is _always_long:
        return by_pattern
    if may_lengthen(scalars) or any(call.overload.may_be_slow for call in slow):
        return _always_long
    by_size = _size_test(slow, positions)
    if by_pattern is None or by_size is _always_long:
        return by_size
    return lambda rows, values: by_pattern(rows, values) or by_size(rows, values)


def _always_long(rows: Sequence[Row], values: Sequence[Datum]) -> bool:
    return True


def _pattern_test(calls: Sequence[Call], positions: Mapping[str, int]) -> LongValuesTest | None:
    """Compile the test for regular expressions that backtrack; None if the calls have only quick, constant ones."""
    patterns = [part for node in calls if takes_pattern(node.overload.name) for part in own_nodes(*node.arguments[1:2])]
    if any(isinstance(part, Constant) and _backtracks(part.value) for part in patterns):
        return _always_long
    columns, parameters = _places(patterns, positions)
    if not columns and not parameters:
        return None

    def is_long(rows: Sequence[Row], values: Sequence[Datum]) -> bool:
        return any(_backtracks(values[at]) for at in parameters) or any(_backtracks(row[at]) for at in columns for row in rows)

    return is_long


def _size_test(calls: Sequence[Call], positions: Mapping[str, int]) -> LongValuesTest:
    """Compile the test for long operands of some calls."""
    parts = own_nodes(*calls)
    constants = _size([part.value for part in parts if isinstance(part, Constant)])
    bytes_max = MATCHED_BYTES_MAX if any(finds_all_matches(call.overload.name) for call in calls) else BYTES_MAX
    if constants > bytes_max:
        return _always_long
    columns, parameters = _places(parts, positions)
    batch_bytes_max = SEARCHED_BYTES_MAX if all(call.overload.only_searches for call in calls) else bytes_max

    def is_long(rows: Sequence[Row], values: Sequence[Datum]) -> bool:
        fixed = constants + _size([values[at] for at in parameters])
        # A single document and a fixed query keep the lower limit, because the work grows with the product of their sizes.
        sizes = [_sizes([*map(itemgetter(at), rows)]) for at in columns]
        total, largest = len(rows) * fixed + sum(map(sum, sizes)), max(chain(*sizes), default=0)
        return total > batch_bytes_max or max(largest, len(rows) * fixed) > bytes_max

    return is_long


def _places(nodes: Sequence[Scalar], positions: Mapping[str, int]) -> tuple[list[int], list[int]]:
    """Return the positions of the columns among some nodes, and those of the parameters."""
    columns = sorted({positions[node.name] for node in nodes if isinstance(node, ColumnRef) and node.name in positions})
    return columns, sorted({node.number - 1 for node in nodes if isinstance(node, Parameter)})


def _backtracks(value: Any) -> bool:
    """Tell whether a value may be a regular expression that takes long even for a short text, or an array with one."""
    return may_be_slow(value) if type(value) is str else type(value) is tuple and any(map(_backtracks, value))


def needs_thread(scalars: Sequence[Scalar]) -> bool:
    """Tell whether some stored expressions hash a password, and may leave the loop: users' functions need the session."""
    calls = [node for node in own_nodes(*scalars) if isinstance(node, Call)]
    return "crypt" in [call.name for call in calls] and all(call.routine is None for call in calls)


def may_lengthen(scalars: Sequence[Scalar]) -> bool:
    """Tell whether some scalars may make long values of short ones."""
    return any(_lengthens(node) for node in own_nodes(*scalars) if isinstance(node, Call) and node.overload.name in LENGTHENING)


def may_widen(scalars: Sequence[Scalar], values: Sequence[Datum]) -> bool:
    """Tell whether some planned scalars may be far longer than their columns, with the values of the parameters."""
    nodes = own_nodes(*scalars)
    fixed = [node.value for node in nodes if isinstance(node, Constant)] + [values[at] for at in _places(nodes, {})[1]]
    return _size(fixed) > WIDE_BYTES or may_lengthen(scalars) or not all(map(is_immediate, scalars))


def _lengthens(call: Call) -> bool:
    """Tell whether a call may make a long value of short ones.  One whose numbers are small constants does not."""
    if call.name in FORMATTING:
        return not isinstance(template := call.arguments[0], Constant) or "*" in str(template.value)
    numbers = [each for each in call.arguments if each.type.is_numeric or each.type.is_array]
    return not all(isinstance(each, Constant) and isinstance(each.value, int) and each.value <= _SMALL_NUMBER_MAX for each in numbers)


async def evaluate_long(work: Work, rows: Sequence[Row], run: Run) -> Sequence[Row]:
    """Do some work in a thread."""
    made, size = await evaluate_in_thread(_with_size, work, rows, run.values)
    _note_size(size, run)
    return made


def _with_size(work: Work, rows: Sequence[Row], values: Sequence[Datum]) -> tuple[Sequence[Row], int]:
    made = work(rows, values)
    return made, _size([value for row in made for value in row])


def note_long_values(rows: Sequence[Row], run: Run) -> None:
    """Make the statement heavy if rows that it has computed are large."""
    _note_size(sum(map(_size, rows)), run)


def _note_size(size: int, run: Run) -> None:
    if size > BYTES_MAX:
        run.meter.long_bytes += size
        mark_statement(True)


def next_batch_size(size: int, rows: int, long_bytes: int) -> int:
    """Return how many rows to compute next, after some rows have made large values of this size.  Batches grow while these are small."""
    return fitting_rows(rows, long_bytes, min(2 * size, BATCH_ROWS_MAX))


def counted_rows(work: Work, items: Sequence[Any], values: Sequence[Datum]) -> Sequence[Row]:
    """Do some work for one item after another.  Raises OutOfMemoryError if the new values of several exceed the session's memory."""
    made: list[Row] = []
    size = 0
    with closing(Holding()) as holding:
        for item in items:
            holding.cover_or_fail(size, "the values that the statement computes need")
            for row in work((item,), values):
                made.append(row)
                size += max(_size(row) - _size(item if isinstance(item, tuple) else (item,)), 0)
    return made


def _sizes(values: Sequence[Any]) -> list[int]:
    """Return the rough number of bytes of each value of a column."""
    if {str, bytes}.issuperset(map(type, values)):
        return [*map(len, values)]
    return [len(value) * factor for value in values if value is not None and (factor := _BYTES_EACH.get(type(value)))]


def _size(values: Sequence[Any]) -> int:
    """Return the rough number of bytes of some values."""
    return sum([len(value) * factor for value in values if value is not None and (factor := _BYTES_EACH.get(type(value)))])
