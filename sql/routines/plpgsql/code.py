"""Turns the statements of a body into Python functions.

    FOR i IN 1..n LOOP       for v[2] in turns:
        s := s + i;              if seen == nesting.steps or …:                     is its plan still valid?
    END LOOP                         … x = a + b
                                 else:
                                     x = await code.evaluate(run, expression, INT)  plans it if need be
                                 v[1] = x

A body is cut into *pieces*: one for each loop, handler and labelled block, and for each part of a long list.  A piece becomes a function
when it first runs.  That function asks the frame for each expression, so SQL is bound only when it is reached.  After many such requests
in one context of plans, the piece is written again, with the scalars that the frame has bound by then.  A loop changes to the new function
between two turns, because its variables are in the `Activation`.

Invariants:
- An inlined scalar runs only while the context and the types of its records are those that it was bound for, and its values are short.
- Only nested statements and the end of a transaction change the context.  After these the function compares it again.
- A loop returns to `Piece.turn` after some milliseconds of work.
"""

from collections.abc import Awaitable, Callable, Iterable, Sequence
from contextlib import suppress
from itertools import islice
from operator import length_hint
from typing import Any, NamedTuple

import msgspec

from dsdb.sql.bind.statements.nested import assignment_to
from dsdb.sql.errors import SqlError
from dsdb.sql.ir import scalars
from dsdb.sql.ir.evaluate import ScalarWriter
from dsdb.sql.ir.relational import own_nodes
from dsdb.sql.ir.scalars import Call, Scalar
from dsdb.sql.resources.worker_thread import BYTES_MAX, ITEMS_MAX
from dsdb.sql.routines.frame import STEP_WORK, Frame, may_have_long_items
from dsdb.sql.routines.plpgsql.activation import Activation, Jump
from dsdb.sql.routines.plpgsql.queries import Expression
from dsdb.sql.routines.plpgsql.set_run import SetForm, SetRun, no_set_form
from dsdb.sql.routines.plpgsql.variables import converted, place_of
from dsdb.sql.session.state.attempt import PAUSE_COST
from dsdb.sql.session.state.result import Parameter
from dsdb.sql.types.sql_type import SqlType
from dsdb.storage.datum import Kind
from dsdb.storage.python_source import Source

PIECE_SIZE_MAX = 12
"""Statements and conditions in one function.  This also limits its indentation."""
INLINED_NODES_MAX = 100
REQUESTS_MIN, REQUESTS_FACTOR = 64, 8
"""A piece is written again after so many requests, and whenever their number has grown by this factor."""
CONTEXTS_MAX = 8
"""Contexts for which a piece keeps a function.  The oldest is evicted."""
NODES_PER_WORK = 32
"""So many operations on short values are one unit of work, as `Pace` counts it."""
LENGTHS_MAX = {Kind.TEXT: BYTES_MAX, Kind.BYTES: BYTES_MAX, Kind.ARRAY: ITEMS_MAX, Kind.ROW: ITEMS_MAX}
"""The kinds of values that can be large, and up to which length an inlined scalar takes them."""


class Step(NamedTuple):
    """Some statements.  size: their number, with their conditions, in the function that they are written into.

    for_set: runs them for a batch of calls.
    """

    write: "Callable[[PieceWriter], object]"
    size: int = 1
    for_set: SetForm = no_set_form

    def with_set_form(self, for_set: SetForm) -> "Step":
        """Return it with a form for a batch of calls."""
        return self._replace(for_set=for_set)


class _Code(msgspec.Struct, eq=False):
    """The function of a piece in one context."""

    function: Callable[..., Awaitable[Jump | None]]
    nodes: int
    """Inlined operations.  A turn counts them all as its work."""
    requests_max: int
    requests: int = 0
    types: Sequence[SqlType] = ()
    """Of the variables of the call that made the last request."""

    async def evaluate(self, run: Activation, expression: Expression, target: SqlType | None) -> Any:
        """Return the value of an expression, converted as for an assignment; without a target, its type and its value."""
        self.requests, self.types = self.requests + 1, run.types
        run.pace.work += STEP_WORK
        found = expression.nowait(run) or await expression.wait_value(run)
        return found if target is None else found[1] if found[0] == target else await converted(run, found[1], found[0], target)


class Piece:
    """Statements that run as one function.  loop: the target of its turn's item, and the jump to its next turn, if it is a loop's body."""

    def __init__(self, step: Step, loop: tuple[str, Jump] | None = None) -> None:
        self.step = step
        self._loop = loop
        self._first: Callable[..., Awaitable[Jump | None]] | None = None
        """The function without inlined scalars, which serves all contexts."""
        self._codes: dict[object, _Code] = {}

    def run(self, run: Activation) -> Awaitable[Jump | None]:
        """Run the statements.  Return the jump that has ended them, if any."""
        code = self._code(run.frame)
        return code.function(run, code)

    async def turn(self, run: Activation, items: Iterable[Any], type_: SqlType | None = None) -> Jump | None:
        """Run the statements for each item of a range or a sequence, until a jump leaves the loop."""
        turns, frame, place = iter(items), run.frame, run.place
        while left := length_hint(turns):
            code = self._code(frame)
            try:
                jump = await code.function(run, code, islice(turns, frame.work_max * NODES_PER_WORK // code.nodes + 1), type_, place)
            finally:
                begun = left - length_hint(turns)
                run.pace.work += begun * code.nodes // NODES_PER_WORK
            if jump is not None:
                await frame.pause(begun - 1)
                return jump
            run.place = place
            await frame.pause(begun)
        return None

    def _code(self, frame: Frame) -> _Code:
        context = frame.context()
        code = self._codes.get(context)
        if code is None:
            self._first = self._first or PieceWriter(frame, None, self._loop).function(self.step)
            code = _Code(self._first, NODES_PER_WORK, REQUESTS_MIN)
            # Functions of constraints run in several threads, so the dict is replaced.
            self._codes = dict([*self._codes.items(), (context, code)][-CONTEXTS_MAX:])
        elif code.requests >= code.requests_max:
            writer = PieceWriter(frame, code.types, self._loop)
            code = self._codes[context] = _Code(writer.function(self.step), writer.nodes, code.requests * REQUESTS_FACTOR)
        return code


class PieceWriter:
    """Writes the function of a piece.  `v` and `t` are the values and the types of the variables."""

    def __init__(self, frame: Frame, types: Sequence[SqlType] | None, loop: tuple[str, Jump] | None) -> None:
        """types: that the variables are expected to have; None to inline nothing."""
        self.source = Source("piece", "run, code" if loop is None else "run, code, turns, type_, place", is_async=True)
        self.nodes = 2
        """See `_Code`."""
        self._frame = frame
        self._types = types
        self._loop = loop

    def function(self, step: Step) -> Any:
        """Write some statements, and compile the function."""
        self.source.line("v, t, pace, nesting, parameters = run.values, run.types, run.pace, run.frame.nesting, (); seen = nesting.steps")
        if self._loop is None:
            step.write(self)
        else:
            with self.source.block(f"for {self._loop[0]} in turns"):
                step.write(self)
                self.jump(self._loop[1])
        return self.source.function()

    def jump(self, jump: Jump) -> None:
        """Write a jump."""
        if self._loop is not None and jump is self._loop[1]:
            self.source.line(f"if pace.work >= {PAUSE_COST}: break")
            self.source.line("continue")
        else:
            self.source.line(f"return {self.source.bind(jump, 'jump')}")

    def call(self, function: Callable[..., Awaitable[Any]], *terms: str) -> None:
        """Write the call of an ordinary function with the activation and some terms.  Its result is in `result`."""
        call = f"{self.source.bind(function, 'function')}({', '.join(['run', *terms])})"
        self.source.line(f"pace.work += {STEP_WORK}; result = await {call}")

    def call_piece(self, function: Callable[..., Awaitable[Jump | None]], end: Jump | None, *terms: str) -> None:
        """Write a call that may return a jump, and pass that on unless it is the one to the end of the call."""
        self.call(function, *terms)
        with self.source.block(f"if result is not None and result is not {self.source.bind(end, 'end')}"):
            if self._loop is not None:
                with self.source.block(f"if result is {self.source.bind(self._loop[1], 'jump')}"):
                    self.jump(self._loop[1])
            self.source.line("return result")

    def value(self, expression: Expression, target: SqlType | None = None) -> str:
        """Write an expression, and return the variable that then has what `_Code.evaluate` returns."""
        source, result = self.source, self.source.local("x")
        asked = f"{result} = await code.evaluate(run, {source.bind(expression, 'expression')}, {source.bind(target, 'type')})"
        with suppress(SqlError):
            if self._types is not None and self._inline(expression, self._types, target, result):
                source.line(f"else: {asked}")
                return result
        source.line(asked)
        return result

    def _inline(self, expression: Expression, types: Sequence[SqlType], target: SqlType | None, result: str) -> bool:
        """Write the `if` that computes an expression; nothing if that must be asked for.  Raises SqlErrors before it writes."""
        source, frame = self.source, self._frame
        places = [place_of(types[each.variable.slot], each) for each in expression.references]
        type_, scalar = expression.scalar(frame, [Parameter(given, None) for given, _ in places])
        if scalar is None or len(nodes := own_nodes(scalar)) > INLINED_NODES_MAX:
            return False
        cast = None
        if target is not None and target != type_:
            if target.is_row or type_.is_row or (cast := frame.scalar(assignment_to(target), [Parameter(type_, None)]).scalar) is None:
                return False
            nodes += own_nodes(cast)
        self.nodes += len(nodes)
        slots = [each.variable.slot for each in expression.references]
        reads = [f"v[{slot}]" if at is None else f"(v[{slot}] and v[{slot}][{at}])" for slot, (_, at) in zip(slots, places)]
        tests = [*self._binding_tests(expression, types), *_length_tests(reads, [given for given, _ in places])]
        with source.block(f"if {' and '.join(tests)}"):
            if not all(map(_is_quick, nodes)):
                source.line(f"pace.work += {STEP_WORK}")
            if any(map(_takes_statement_values, nodes)):
                source.line("parameters = run.frame.statement_values()")
            term = self._scalar(scalar, reads)
            source.line(f"{result} = {term}" if target is not None else f"{result} = {source.bind(type_, 'type')}, {term}")
            if target is not None and cast is not None:
                with source.block("if True" if target.domain else f"if {result} is not None"):
                    source.line(f"{result} = {self._scalar(cast, [result])}")
        return True

    def _binding_tests(self, expression: Expression, types: Sequence[SqlType]) -> list[str]:
        """Return the tests that the context and the types of an expression's records are still those that it was bound for."""
        context = self.source.bind(self._frame.context(), "context")
        flexible = sorted({each.variable.slot for each in expression.references if each.variable.is_flexible})
        tests = [f"(seen == nesting.steps or run.frame.context() == {context} and (seen := nesting.steps))"]
        return tests + [f"t[{slot}] == {self.source.bind(types[slot], 'type')}" for slot in flexible]

    def _scalar(self, scalar: Scalar, arguments: Sequence[str]) -> str:
        writer = ScalarWriter(self.source)
        writer.arguments = {number: self.source.assign(argument, "a") for number, argument in enumerate(arguments, start=1)}
        return writer.value(scalar)


def _length_tests(reads: Sequence[str], types: Sequence[SqlType]) -> list[str]:
    """Return the tests that some values, and their items, are short enough for an inlined scalar."""
    tests = [f"len({read} or ()) <= {most}" for read, type_ in zip(reads, types) if (most := LENGTHS_MAX.get(type_.kind))]
    return tests + [f"run.frame.has_short_items({read})" for read, type_ in zip(reads, types) if may_have_long_items(type_)]


def _is_quick(node: Scalar) -> bool:
    return node.type.kind not in (*LENGTHS_MAX, Kind.DECIMAL) and not (isinstance(node, Call) and node.overload.inline is None)


def _takes_statement_values(node: Scalar) -> bool:
    return bool(node.compute or node.domain_test) if isinstance(node, Call) else isinstance(node, scalars.Parameter) and node.number < 1


def awaiting(function: Callable[..., Awaitable[object]], *expressions: Expression) -> Step:
    """Return the step that calls an ordinary function with the activation, and with the type and the value of each expression."""
    return Step(lambda writer: writer.call(function, *[f"*{writer.value(each)}" for each in expressions]))


def jumping(jump: Jump) -> Step:
    """Return the step that jumps."""

    async def for_set(run: SetRun) -> None:
        run.jump(jump)

    return Step(lambda writer: writer.jump(jump), 1, for_set)


def apart(step: Step, end: Jump | None = None) -> Step:
    """Return a step that runs another as a piece of its own.  end: a jump that ends only this piece."""
    piece = Piece(step)

    async def for_set(run: SetRun) -> None:
        await step.for_set(run)
        run.rejoin(() if end is None else run.jumped.pop(end, ()))

    return Step(lambda writer: writer.call_piece(piece.run, end), 1, for_set)


def at_place(place: str, step: Step) -> Step:
    """Return a step that first notes its place, for the contexts of errors."""

    async def for_set(run: SetRun) -> None:
        run.place = place

    return joined([Step(lambda writer: writer.source.line(f"run.place = {writer.source.bind(place, 'place')}"), 0, for_set), step])


def joined(steps: Sequence[Step]) -> Step:
    """Return the step that runs others in their order, in the same function."""

    async def for_set(run: SetRun) -> None:
        for step in steps:
            if len(run.active):
                await step.for_set(run)

    return Step(lambda writer: [step.write(writer) for step in steps], sum([step.size for step in steps]), for_set)


def in_order(steps: Sequence[Step]) -> Step:
    """Do the same as `joined`, but cut many steps into pieces."""
    while sum([step.size for step in steps]) > PIECE_SIZE_MAX:
        groups: list[list[Step]] = []
        for step in steps:
            if not groups or sum([each.size for each in (*groups[-1], step)]) > PIECE_SIZE_MAX:
                groups.append([])
            groups[-1].append(step)
        steps = [apart(joined(group)) for group in groups]
    return joined(steps)
