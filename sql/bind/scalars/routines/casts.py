"""Binds the casts of users, each as the expression that it stands for.

    WITH FUNCTION f    x ─▶ f(x)                 WITH INOUT    x ─▶ x::text::target

CAST and assignments prefer a user's cast to a conversion through text.  Operators, functions, CASE and the like use the implicit casts of
users only if they fail without them.  So such a cast never makes a valid expression ambiguous, and costs other statements nothing.

Invariants:
- A stored text has that expression in place of the cast, and its own casts are built-in ones.  So creating or dropping a cast changes no
  view, constraint or index.
"""

from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from itertools import combinations
from typing import TypeAlias

import msgspec

from dsdb.sql.bind.facts import IS_BUILT_IN
from dsdb.sql.bind.scalars.arrays import array_of_items, as_query
from dsdb.sql.bind.scalars.binder import Binder, Rule
from dsdb.sql.bind.scalars.routines.arguments import as_parsed
from dsdb.sql.bind.scalars.routines.references import for_items, referenced_routine
from dsdb.sql.bind.stored.notes import CastUse, current_notes
from dsdb.sql.bind.stored.routine_names import put_routine_id
from dsdb.sql.catalog.code.casts import CastDescriptor
from dsdb.sql.catalog.search_path import Names
from dsdb.sql.errors import AmbiguousFunctionError, DatatypeMismatchError, FeatureNotSupportedError, SqlError, UndefinedFunctionError
from dsdb.sql.functions.casts import CastContext
from dsdb.sql.ir.scalars import Scalar
from dsdb.sql.parse.dialect.nodes import SPELLING, CatalogCall, without_parentheses
from dsdb.sql.parse.trees import copy_of, own_position
from dsdb.sql.parse.type_names import type_node
from dsdb.sql.types.sql_type import BOOL, TEXT, SqlType, array_of
from dsdb.sql.types.type_ids import type_modifier
from dsdb.sqlglot_copy import exp

PAIRED_OPERANDS_MAX = 8
"""The first operands of an expression, whose casts are tried alone and in pairs."""
_Choice: TypeAlias = dict[int, CastDescriptor]
"""Casts by the ids of parsed operands."""


def user_cast(source: SqlType, target: SqlType, context: CastContext, names: Names | None) -> CastDescriptor | None:
    """Find a user's cast that a context allows, also for the items of arrays.  Raises FeatureNotSupportedError."""
    casts = [] if names is None else names.casts()
    for each in casts:
        if each.converts(source.base, target.base):
            return each if each.context <= context else None
    of_items = user_cast(source.element, target.element, context, names) if casts and source.element and target.element else None
    if of_items is not None and not _converts_arrays(of_items):
        raise FeatureNotSupportedError(
            f"cannot cast type {source} to {target} by the cast of its items", hint="Create a cast of the arrays."
        )
    return of_items and _of_arrays(of_items)


def _converts_arrays(cast: CastDescriptor) -> bool:
    """Tell whether a cast through the text of an array applies a cast to each item."""
    return cast.function is None and cast.source != BOOL


def _of_arrays(cast: CastDescriptor) -> CastDescriptor:
    return msgspec.structs.replace(cast, source=array_of(cast.source), target=array_of(cast.target))


def cast_tree(use: CastUse, operand: exp.Expr, names: Names | None) -> exp.Expr:
    """Return the expression of a cast."""

    def built_in(node: exp.Expr, type_: SqlType) -> exp.Expr:
        return IS_BUILT_IN.put(exp.Cast(this=node, to=type_node(type_)))

    cast = use.cast
    if cast.function is None:
        text = operand if cast.source.is_text else built_in(operand, TEXT)
        if cast.source == BOOL:  # its cast writes true, and its output t
            text = CatalogCall(this="left", expressions=[text, exp.Literal.number(1)])
        return text if cast.target == TEXT else built_in(text, cast.target)
    if (routine := referenced_routine(cast.function, names)) is None:
        return CatalogCall(this=cast.function.built_in_name, expressions=[operand])
    arguments = [operand, exp.Literal.number(use.modifier), exp.Boolean(this=use.is_explicit)][: len(routine.inputs)]
    holder = exp.Paren(this=IS_BUILT_IN.put(exp.Anonymous(this=routine.name, expressions=arguments)))
    put_routine_id(holder.this, routine)
    call: exp.Expr = holder.this.pop()
    return call


def with_user_cast(value: Scalar, node: exp.Expr | None, target: SqlType, context: CastContext, binder: Binder) -> Scalar:
    """Apply the user's cast to a type, if there is one.  The caller fits the result to modifiers and domains.  node: the parsed value."""
    cast, is_explicit = user_cast(value.type, target, context, binder.context.names), context is CastContext.EXPLICIT
    if cast is None or (is_explicit and cast.function is None and cast.source.is_text):
        return value
    use = CastUse(cast, type_modifier(target.base), is_explicit)
    if node is not None:
        _note(use, node)
    return _applied(use, value, binder)


def _applied(use: CastUse, value: Scalar, binder: Binder) -> Scalar:
    return binder.bind(cast_tree(use, as_parsed(value), binder.context.names))


def _note(use: CastUse, node: exp.Expr) -> None:
    """Note a cast for the text that is going to be stored.  Raises FeatureNotSupportedError if the text has no place for it."""
    if (notes := current_notes()) is None:
        return
    if (position := own_position(node)) is None or notes.casts.setdefault(position, use) != use:
        message = f"a stored definition cannot use the implicit cast from {use.cast.source} to {use.cast.target} here"
        raise FeatureNotSupportedError(message, hint="Write the cast.")


class _TrialBinder(Binder):
    """Binds the operands of one node once for all trials, and casts some of them.  operands: by their ids, with their values."""

    def __init__(self, plain: Binder, operands: dict[int, tuple[exp.Expr, Scalar]], choice: _Choice) -> None:
        super().__init__(plain.scope, plain.context, plain.users)
        self._plain, self._operands, self._choice = plain, operands, choice

    def bind(self, node: exp.Expr) -> Scalar:
        if _is_listed(node):
            return array_of_items(list(map(self.bind, node.expressions)), own_position(node), lambda item: item)
        if id(node) not in self._operands:
            self._operands[id(node)] = node, self._plain.bind(node)
        value = self._operands[id(node)][1]
        return _applied(CastUse(self._choice[id(node)]), value, self._plain) if id(node) in self._choice else value

    def within(self, clause: str, *, allow_aggregates: bool = False) -> Binder:
        return _TrialBinder(self._plain.within(clause, allow_aggregates=allow_aggregates), self._operands, self._choice)


def _is_listed(node: exp.Expr) -> bool:
    """Tell whether a node is the ARRAY[…] of ANY or ALL, whose items count as operands.  A quoted one needs the type of the others."""
    holder = node.parent
    while isinstance(holder, exp.Paren):
        holder = holder.parent
    is_list = (
        isinstance(node, exp.Array)
        and bool(node.expressions)
        and not any(each.is_string or isinstance(each, exp.Query) for each in node.expressions)
    )
    return is_list and isinstance(holder, exp.Any | exp.All)


def bind_with_casts(node: exp.Expr, rule: Rule, error: SqlError, binder: Binder) -> Scalar | None:
    """Bind a node that has failed for the types of its operands, with the fewest implicit casts; None if none help.

    Raises AmbiguousFunctionError.
    """
    context, operands = binder.context, dict[int, tuple[exp.Expr, Scalar]]()
    casts = [each for each in (context.names.casts() if context.names else ()) if each.context is CastContext.IMPLICIT]
    if not casts or error in context.mismatches:
        return None
    context.mismatches.append(error)
    if isinstance(node.expression, exp.Any | exp.All):
        casts += [_of_arrays(each) for each in casts if _converts_arrays(each) and not (each.source.is_array or each.target.is_array)]

    def tried(choice: _Choice) -> Scalar | None:
        trial = _TrialBinder(binder, operands, choice)
        with suppress(UndefinedFunctionError, DatatypeMismatchError):
            return (binder.users.bind_operator(node, trial) if SPELLING.is_on(node) else None) or rule(node, trial)
        return None

    tried({})  # finds the operands
    for choices in _choices(operands, casts):
        found = [(choice, bound) for choice in choices if (bound := tried(choice)) is not None]
        if found:
            choice, bound = _preferred_binding(found, error.position)
            for key, cast in choice.items():
                _note(CastUse(cast), operands[key][0])
            return bound
    return _bind_for_items(node, casts, _TrialBinder(binder, operands, {}), binder)


def _preferred_binding(found: list[tuple[_Choice, Scalar]], position: int | None) -> tuple[_Choice, Scalar]:
    """Choose among the casts with which a node can be bound.  As in PostgreSQL, text is preferred.  Raises AmbiguousFunctionError."""
    found = [pair for pair in found if all((each.target.element or each.target) == TEXT for each in pair[0].values())] or found
    if len(found) > 1:
        message = "the implicit casts of the database give this expression several meanings"
        raise AmbiguousFunctionError(message, hint="You might need to add explicit type casts.", position=position)
    return found[0]


def _bind_for_items(node: exp.Expr, casts: Sequence[CastDescriptor], known: Binder, binder: Binder) -> Scalar | None:
    """Bind ANY, ALL or IN (query) item by item, if the items have one of some casts.  known: has the operands that are bound already."""
    right = node.args.get("query") if isinstance(node, exp.In) else node.expression
    if right is None or not (isinstance(node, exp.In) or isinstance(right, exp.Any | exp.All)):
        return None
    items = as_query(right if isinstance(node, exp.In) else without_parentheses(right.this))
    array = binder.bind(exp.Array(expressions=[copy_of(items)])) if isinstance(items, exp.Query) else known.bind(items)
    if (item := array.type.element) is None or not any(each.converts(item.base, each.target) for each in casts):
        return None

    def test(pair: Sequence[Scalar]) -> Scalar:
        single = exp.EQ() if isinstance(node, exp.In) else copy_of(node)
        single.set("this", as_parsed(pair[0]))
        single.set("expression", as_parsed(pair[1]))
        return binder.bind(single)

    return for_items(known.bind(node.this), exp.All if isinstance(right, exp.All) else exp.Any, array, test, node.key, 0)


def _choices(operands: Mapping[int, tuple[exp.Expr, Scalar]], casts: Sequence[CastDescriptor]) -> Iterator[list[_Choice]]:
    """Yield the choices that cast one operand, two operands, and all operands of one type."""
    fitting = [(key, cast) for key, (_, value) in operands.items() for cast in casts if cast.converts(value.type.base, cast.target)]
    first = list(dict(fitting))[:PAIRED_OPERANDS_MAX]
    for count in (1, 2):
        yield [choice for choice in map(dict, combinations([each for each in fitting if each[0] in first], count)) if len(choice) == count]
    yield [choice for cast in casts if (choice := {key: cast for key, each in fitting if each is cast})]
