"""Inspects bound trees, and makes changed copies of them.

Invariants:
- No function here changes a tree that it is given.
"""

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from typing import Any

from sqlglot import exp

from dsdb.sql.bind.bound import call_of, has_value, mark, parameter_of, type_of, vector_function_of
from dsdb.sql.bind.facts import ORIGIN
from dsdb.sql.functions import OVERLOADS
from dsdb.sql.functions.registry import Volatility
from dsdb.sql.types.sql_type import INTERVAL, SqlType
from dsdb.storage.datum import Datum

STATEMENT_PARAMETERS = "parameters of the statement"
"""Key in the meta of VALUES after `substitute_parameters`: all their values, for a long one (`dsdb.sql.bind.cells`)."""


def rewritten(node: exp.Expr, replace: Callable[[exp.Expr], exp.Expr | None]) -> exp.Expr:
    """Return a tree with some nodes replaced; the tree itself if there are none.

    replace: returns a new node for a node, the node itself to keep all of it, or None to look at its parts.
    """
    found = replace(node)
    if found is not None or has_value(node) or isinstance(node, exp.Column | exp.Parameter):
        return node if found is None else found
    changed = {id(part): new for part in node.iter_expressions() if (new := rewritten(part, replace)) is not part}
    if not changed:
        return node

    def part_of(value: Any) -> Any:
        if isinstance(value, list):
            return list(map(part_of, value))
        return value if not isinstance(value, exp.Expr) else changed[id(value)] if id(value) in changed else value.copy()

    made = type(node)(**{name: part_of(value) for name, value in node.args.items()})
    made._meta = node._meta
    return made


def with_columns(node: exp.Expr, values: Mapping[str, exp.Expr]) -> exp.Expr:
    """Return a tree with expressions in place of some columns, by engine name."""
    return rewritten(node, lambda part: values[part.name].copy() if isinstance(part, exp.Column) and part.name in values else None)


def substitute_parameters(tree: exp.Expr, parameters: Sequence[Datum]) -> exp.Expr:
    """Copy a bound tree and replace its parameters by constants.  parameters: the client's values, then those of STATEMENT_VALUES."""
    copied = tree.copy()
    # Change the nodes in place, because replacing a node takes time proportional to its siblings.
    for node in copied.walk():
        number = parameter_of(node)
        if number is not None:
            value = parameters[number - 1]
            mark(node, type_of(node), nullable=value is None, constant=True, datum=value)
        elif isinstance(node, exp.Values):
            node.meta[STATEMENT_PARAMETERS] = parameters
    return copied


def with_clauses(query: exp.Expr, **clauses: Any) -> exp.Expr:
    """Copy a query with other clauses, which become parts of the copy.  None removes one."""
    kept = {name: value for name, value in query.args.items() if value and name not in clauses}
    copies = {name: [part.copy() for part in value] if isinstance(value, list) else value for name, value in kept.items()}
    copies = {name: value.copy() if isinstance(value, exp.Expr) else value for name, value in copies.items()}
    return type(query)(**copies, **{name: value for name, value in clauses.items() if value is not None})


def column_names(nodes: Iterable[exp.Expr]) -> set[str]:
    """Return the engine names of all columns in some trees, also in their sub-queries."""
    return {found.name for node in nodes for found in node.find_all(exp.Column)}


def own_nodes(node: exp.Expr) -> Iterator[exp.Expr]:
    """Yield the nodes of a scalar, without those inside its sub-queries."""
    return node.walk(prune=lambda part: isinstance(part, exp.Query))


def is_effect(node: exp.Expr) -> bool:
    """Tell whether a node locks or writes rows, or calls a function that must be awaited, such as nextval()."""
    key = call_of(node)
    return isinstance(node, exp.Lock | exp.Merge) if key is None else OVERLOADS[key].has_effect


def is_awaited(node: exp.Expr) -> bool:
    """Tell whether the row executor must wait for a node: it has an effect, or calls a function of plpyarrow."""
    return is_effect(node) or vector_function_of(node) is not None


def written_at(call: exp.Expr) -> object:
    """Return a value that the copies of a volatile call share.  `CASE f() WHEN …` has one for each branch, but calls f() once."""
    return ORIGIN.of(call)


def reads_session(node: exp.Expr) -> bool:
    """Tell whether a node calls a function whose value an effect may change, such as current_setting() or currval()."""
    key = call_of(node)
    return key is not None and OVERLOADS[key].name in ("current_setting", "currval", "lastval")


def is_volatile(node: exp.Expr) -> bool:
    """Tell whether a node has an effect, or may have another value each time.  A stable function of a user is only awaited."""
    key = call_of(node)
    return is_effect(node) if key is None else OVERLOADS[key].volatility is Volatility.VOLATILE


def is_draw(node: exp.Expr) -> bool:
    """Tell whether a node is a volatile call without an effect, such as random()."""
    key = call_of(node)
    return key is not None and OVERLOADS[key].volatility is Volatility.VOLATILE and not OVERLOADS[key].has_effect


def has_unseen_spellings(type_: SqlType) -> bool:
    """Tell whether the engine takes different values of a type for the same: '1 month' and '30 days', or 0 and -0."""
    item = type_.element or type_
    return item.is_float or item.plain == INTERVAL


def from_items(select: exp.Expr) -> list[exp.Expr]:
    """Return the operands of a bound SELECT's FROM and joins."""
    first = select.args.get("from_")
    return [] if first is None else [first.this, *(join.this for join in select.args.get("joins") or ())]


def clause_of(query: exp.Expr, name: str) -> exp.Expr | None:
    """Return the expression of WHERE, HAVING, LIMIT or OFFSET, if the query has that clause."""
    clause = query.args.get(name)
    found: exp.Expr | None = None if clause is None else clause.expression if name in ("limit", "offset") else clause.this
    return found
