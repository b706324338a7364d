"""Makes one plan for the statements that differ only in their literals.

    parse the exact text ▸ bind, with literals as parameters ─┬─ it needed more of a literal     note that in the form, and bind again
                                                              ├─ it failed                       plan the exact text
                                                              └─ the plan; its key has the literals that the form's plans depend on

Invariants:
- The pass that gives the plan sees no value of a literal that the key lacks: the tree has a unique placeholder for each.
- A form's dependence on its literals (`needs`) only grows.
- Errors come from planning the exact text, and so have its positions.

Not here: how the binder records that dependence (`dsdb.sql.bind.literal_parameters`).
"""

from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import closing
from decimal import Decimal
from typing import TypeAlias, TypeVar

import msgspec

from dsdb.sql.bind.literal_parameters import (
    VALUE,
    LiteralMismatchError,
    LiteralParameters,
    LiteralStep,
    apply_steps,
    literal_nodes,
    read_literals,
)
from dsdb.sql.bind.statements.text_cache import exact
from dsdb.sql.catalog.dependencies import RecordingCatalog
from dsdb.sql.catalog.descriptors import TableDescriptor
from dsdb.sql.errors import SqlError, StatementTooComplexError
from dsdb.sql.parse.parser import ParsedStatement, parse_expression, parse_general
from dsdb.sql.parse.trees import copy_of, find, find_all
from dsdb.sql.text.fingerprint import Literals, scan
from dsdb.sqlglot_copy import exp
from dsdb.storage.datum import Datum

PASSES_MAX = 6
"""Passes of the binder over one statement.  Most forms take two at first, and one later."""


class SharedPlan(msgspec.Struct, frozen=True, kw_only=True):
    """The fields of a cached plan that sharing needs.

    dependencies: the catalogue look-ups that it relies on; steps, literals: its conversions, and their results for one statement.
    """

    dependencies: RecordingCatalog
    steps: tuple[LiteralStep, ...] = ()
    literals: Sequence[Datum] = ()


P = TypeVar("P", bound=SharedPlan)
Planner: TypeAlias = Callable[[ParsedStatement], P]


def shared_plan[P: SharedPlan](literals: Literals, find: Callable[[object], P | None]) -> P | None:
    """Return the plan of a form with the values of some literals; None if there is none that fits.  find: returns the plan of a key."""
    needs = literals.form.needs
    try:
        known, values = read_literals(literals.texts, needs)
        cached = find((literals.form.key, needs, known))
        return None if cached is None else msgspec.structs.replace(cached, literals=apply_steps(cached.steps, values))
    except LiteralMismatchError:
        return None


def make_shared_plan[P: SharedPlan](statement: ParsedStatement, literals: Literals, plan: Planner[P]) -> tuple[object, P]:
    """Plan a statement that has literals.  Return the plan after its key, which is None if it only serves the exact text.

    Raises SqlErrors about the statement.
    """
    try:
        return _bind_in_passes(statement, literals, plan) if min(literals.form.needs) < VALUE else (None, plan(exact(statement)))
    except LiteralMismatchError:
        return None, plan(exact(statement))
    except SqlError:
        made = plan(exact(statement))
    # The statement fails only with parameters, so its form keeps all literals.
    literals.form.needs = bytes([VALUE] * len(literals.texts))
    return None, made


def _bind_in_passes[P: SharedPlan](statement: ParsedStatement, literals: Literals, plan: Planner[P]) -> tuple[object, P]:
    form = literals.form
    statement = msgspec.structs.replace(statement, tree=parse_general(literals.source)[literals.index].tree)
    # The first pass over a new form has the values, to find the literals that are no expressions.
    needs, hides_values = form.needs, any(form.needs)
    for _ in range(PASSES_MAX):
        known, values = read_literals(literals.texts, needs)
        if Decimal in [type(value) for text, value in zip(literals.texts, values) if text.isdigit()]:
            raise LiteralMismatchError  # the type of an integer beyond BIGINT may depend on its sign
        parameters = LiteralParameters(statement.parameters, values)
        try:
            made = _bind_once(statement, needs, parameters, plan, hides_values=hides_values)
        except SqlError:
            # The binder may have failed because it needed a constant.
            found = bytes([max(need, slot.need) if slot.is_bound else need for slot, need in zip(parameters.slots, needs)])
            if found == needs:
                raise
        else:
            found = form.needs = bytes([max(need, slot.need) for slot, need in zip(parameters.slots, needs)])
            if found == needs and hides_values:
                return (form.key, needs, known), msgspec.structs.replace(made, steps=tuple(parameters.steps), literals=values)
            hides_values = True
        needs = found
    raise StatementTooComplexError("each pass of the binder needs more literals")


def _bind_once[P: SharedPlan](
    statement: ParsedStatement, needs: bytes, parameters: LiteralParameters, plan: Planner[P], *, hides_values: bool
) -> P:
    literals = statement.literals
    assert literals is not None, statement
    assert isinstance(statement.tree, exp.Expr), "only queries and writes have forms"
    tree, first = copy_of(statement.tree), literals.form.first
    fingerprint, texts = scan(literals.source)
    nodes = [(at - first, node) for at, node in literal_nodes(tree, fingerprint.pieces, texts) if needs[at - first] != VALUE]
    parameters.put_slots(nodes, hides_values=hides_values)
    with closing(parameters):
        made = plan(msgspec.structs.replace(statement, tree=tree))
    for index in _indexed(nodes, made.dependencies.named_tables):
        parameters.slots[index].pin()
    return made


def _indexed(nodes: list[tuple[int, exp.Literal]], tables: Iterable[TableDescriptor]) -> Iterator[int]:
    """Yield the slots that may decide whether a partial index or an index of expressions applies.

    The planner matches those indexes later, when the literals are parameters.  So this goes by the names of the columns beside a literal.
    A wrong guess costs a plan or an index, never a row.
    """
    in_predicates, in_keys, columns = set[str](), set[str](), set[str]()
    has_numbers = False
    for table in tables:
        columns.update(column.name for column in table.columns if not table.is_view)
        for index in table.indexes:
            in_predicates |= (named := _beside_literals(index.predicate))
            has_numbers |= any(column.name in named and not column.type.is_text for column in table.columns)
            in_keys = in_keys.union(*(_beside_literals(key.text) for key in index.expressions))

    def may_name(tree: exp.Expr, indexed: set[str]) -> bool:
        # A name that no table has is an alias, which may stand for any column.
        return bool(indexed) and any(found.name in indexed or found.name not in columns for found in find_all(tree, exp.Column))

    for slot, node in nodes if in_predicates or in_keys else ():
        operand, condition = _operand_and_test(node)
        # In `(owner, status) IN ((7, 'open'))`, a predicate about texts does not depend on the number.
        is_implying = (node.is_string or has_numbers) and may_name(condition, in_predicates)
        if not isinstance(condition.parent, exp.Update) and (may_name(operand, in_keys) or is_implying):
            yield slot


def _operand_and_test(literal: exp.Literal) -> tuple[exp.Expr, exp.Expr]:
    """Return the whole operand that has a literal, and the test of that operand.  Outside a test, both are the whole expression."""
    operand: exp.Expr = literal
    while (parent := operand.parent) is not None:
        if _is_test(parent):
            return operand, parent
        if isinstance(parent, exp.Connector) or not isinstance(parent, exp.Condition | exp.Tuple):
            break
        operand = parent
    return operand, operand


def _is_test(node: exp.Expr) -> bool:
    """Tell whether a parsed node is a comparison, or an operator that an inverted index serves."""
    name = node.args["operator"] if isinstance(node, exp.Operator) else None
    return isinstance(node, exp.Predicate) or name in ("@>", "<@", "&&", "?", "?|", "?&", "@@", "<%", "%>", "<<%", "%>>")


def _beside_literals(text: str | None) -> set[str]:
    """Return the columns of an index's expression, if it has a literal."""
    tree = None if text is None else parse_expression(text)
    return set() if tree is None or find(tree, exp.Literal) is None else {column.name for column in find_all(tree, exp.Column)}
