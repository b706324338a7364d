"""Calls of users' functions in expressions that cannot await: CHECK, generated columns and indexes.

Such a function is inlined, or else *computed*: its body runs synchronously, without a transaction.  So it may not access tables.

Not here: how it runs (`dsdb.sql.statements.nested.computed`).
"""

from collections.abc import Callable, Iterator, Sequence
from functools import reduce
from typing import Any, TypeAlias

import msgspec

from dsdb.large_imports import deferrable_imports
from dsdb.sql.bind.context.session import Session, names_of
from dsdb.sql.bind.stored.routine_names import dotted_name, routine_id_of
from dsdb.sql.catalog.catalog import Catalog
from dsdb.sql.catalog.code.routines import RoutineCall, RoutineDescriptor
from dsdb.sql.catalog.dependencies import whole_database
from dsdb.sql.catalog.search_path import Names
from dsdb.sql.catalog.stored.indexed_routines import fixed_names
from dsdb.sql.errors import FeatureNotSupportedError, SqlError
from dsdb.sql.functions import BY_NAME, Volatility
from dsdb.sql.ir.evaluate import compile_scalar
from dsdb.sql.ir.rewriting import find_nodes, rewritten
from dsdb.sql.ir.scalars import Call, Compute, Reduction, Scalar, constant_of
from dsdb.sql.parse.parser import parse_body
from dsdb.sql.parse.plpgsql import syntax
from dsdb.sql.parse.trees import find, find_all
from dsdb.sqlglot_copy import exp

with deferrable_imports():
    from dsdb.sql.parse.plpgsql.statements import parse_program

BODY_CHARS_MAX = 20_000

CallCompiler: TypeAlias = Callable[[RoutineCall, Catalog, Session | None], Compute]
"""Compiles a call to a synchronous function.  It gets no session if the result is stored."""

_NEEDS_TRANSACTION = (
    syntax.Dynamic,
    syntax.BoundCursor,
    syntax.OverCursor,
    syntax.Call,
    syntax.Open,
    syntax.Fetch,
    syntax.Close,
    syntax.EndTransaction,
)
_CLOCKS = (exp.CurrentDate, exp.CurrentTime, exp.CurrentTimestamp, exp.Localtime, exp.Localtimestamp)
_CLOCK_CALLS = frozenset({"now", "transaction_timestamp", "statement_timestamp"})


def never_run(call: RoutineCall, catalog: Catalog, session: Session | None) -> Compute:
    """Implement `CallCompiler` for a binder that only checks, rewrites or prints definitions."""

    def compute(arguments: Sequence[Any], parameters: Sequence[Any]) -> Any:
        raise AssertionError(f"{call.routine.signature} was bound only to be checked")

    return compute


def with_computed_calls(bound: Scalar, catalog: Catalog, session: Session, compile_call: CallCompiler) -> Scalar:
    """Compile the calls of users' functions in a bound expression for the evaluator.  Raises FeatureNotSupportedError."""
    computes: dict[int, Compute] = {}
    for node in find_nodes(bound, Call):
        if (reduction := node.reduction) is not None and reduction.is_quantified:
            computes[id(node)] = _quantified(reduction._replace(step=with_computed_calls(reduction.step, catalog, session, compile_call)))
        if (called := node.routine) is None:
            continue
        catalog = whole_database(catalog, called.routine.database_id)
        _PurityCheck(catalog, None if node.is_fixed else names_of(catalog, session)).routine(called.routine)
        computes[id(node)] = compile_call(called, catalog, None if node.is_fixed else session)

    def computed(node: Scalar) -> Scalar | None:
        if not isinstance(node, Call) or id(node) not in computes:
            return None
        call = node.with_operands([rewritten(operand, computed) for operand in node.operands])
        return msgspec.structs.replace(call, compute=computes[id(node)])

    return rewritten(bound, computed) if computes else bound


def _quantified(reduction: Reduction) -> Compute:
    """Compile ANY or ALL of a user's operator."""
    step = compile_scalar(reduction.step, {name: at for at, name in enumerate(reduction.columns)})

    def compute(operands: Sequence[Any], parameters: Sequence[Any]) -> Any:
        items, other = operands
        first = None if items is None else constant_of(reduction.initial)
        return reduce(lambda state, item: step((state, item, other), parameters), items or (), first)

    return compute


class _PurityCheck:
    """Checks that a function can run synchronously.  names: None if its results are stored, so that it must also be immutable."""

    def __init__(self, catalog: Catalog, names: Names | None) -> None:
        self._catalog = catalog
        self._names = names
        self._seen: set[int] = set()

    def routine(self, routine: RoutineDescriptor) -> None:
        """Check a function, and those that it may call.  Raises FeatureNotSupportedError."""
        if routine.routine_id in self._seen:
            return
        self._seen.add(routine.routine_id)
        if routine.aggregate is not None:
            for called in filter(None, map(self._catalog.routine_by_id, routine.code_ids)):
                self.routine(called)
            return
        if routine.language not in ("sql", "plpgsql"):
            raise _refusal(routine, f"is written in {routine.language}")
        if len(routine.body) > BODY_CHARS_MAX:
            raise _refusal(routine, f"has more than {BODY_CHARS_MAX} characters")
        names = self._names if self._names is not None and "search_path" not in dict(routine.settings) else None
        for tree in _trees(routine):
            if not isinstance(tree, exp.Query | exp.Values) or find(tree, exp.Lock, exp.Insert, exp.Update, exp.Delete, exp.Merge):
                raise _refusal(routine, "has other statements than queries")
            own = {cte.alias for cte in find_all(tree, exp.CTE)}
            for table in find_all(tree, exp.Table):
                if isinstance(table.this, exp.Identifier) and table.name not in own:
                    raise _refusal(routine, f'reads "{table.name}"')
            if self._names is None and find(tree, *_CLOCKS):
                raise _refusal(routine, "reads the clock")
            for call in find_all(tree, exp.Anonymous):
                self._call(call, routine, names or fixed_names(routine, self._catalog))

    def _call(self, call: exp.Expr, caller: RoutineDescriptor, names: Names) -> None:
        number, overloads = routine_id_of(call), BY_NAME.get(call.name, ())
        found = names.routines(dotted_name(call)) if number is None else [self._catalog.routine_by_id(number)]
        for routine in filter(None, found):
            self.routine(routine)
        if found:
            return
        is_changing = call.name in _CLOCK_CALLS or (overloads and all(each.volatility is not Volatility.IMMUTABLE for each in overloads))
        if any(each.has_effect for each in overloads) or (is_changing and self._names is None):
            raise _refusal(caller, f"calls {call.name}()")


def _refusal(routine: RoutineDescriptor, reason: str) -> FeatureNotSupportedError:
    return FeatureNotSupportedError(
        f"function {routine.signature} is not supported in this expression, because it {reason}",
        hint="In constraints, generated columns and indexes, functions can only compute from their arguments.  A trigger can do more.",
    )


def _trees(routine: RoutineDescriptor) -> Iterator[object]:
    """Yield the parsed statements of a body, with a query for each expression; None for a command that needs a transaction."""
    for text in [routine.body] if routine.language == "sql" else _texts(parse_program(routine.body)):
        try:
            yield from [None] if text is None else [statement.tree for statement in parse_body(text)]
        except SqlError:
            continue  # a call that reaches it gets the error


def _texts(part: object) -> Iterator[str | None]:
    """Yield the SQL in a part of a body in PL/pgSQL."""
    match part:
        case _ if isinstance(part, _NEEDS_TRANSACTION):
            yield None
        case syntax.Command(query=syntax.Sql() as query) | syntax.Perform(query=query):
            yield query.text
        case syntax.OverRows(query=syntax.Sql() as query) | syntax.ReturnQuery(query=syntax.Sql() as query):
            yield query.text
        case syntax.Variable():
            yield from _texts(part.default)
        case syntax.Sql():
            yield f"SELECT {part.text}"
        case msgspec.Struct():
            yield from _texts(msgspec.structs.astuple(part))
        case tuple():
            for item in part:
                yield from _texts(item)
