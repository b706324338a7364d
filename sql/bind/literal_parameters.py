"""Binds the literals of a statement as parameters, and finds out which values the plan depends on.

    WHERE day = '2024-05-01' LIMIT 5        slot 0 ─▶ $1 ─ read as DATE ─▶ $3        the cache key omits the value
                                            slot 1: the binder called `is_constant`  the key has the value, which is bound as a constant

The binder treats a constant and a parameter differently only after it has called `is_constant`.  So that call *pins* a literal, and the
statement is bound again.  Where the binder only converts a constant (`converted`), the conversion becomes a step that each run
repeats with its own literal, before the plan begins.

One binding thus serves many texts: the statements of a fingerprint (`shared_plans`), or the cells of a long VALUES (`long_values`).

    read_literals        gives the values of the literals, and their keys.  Texts with equal keys can share a binding
    literal_nodes        finds the literals that the parser has passed on unread.  Only these can become parameters
    LiteralParameters    gives the wanted ones their slots.  After the binder's pass, each slot has its `need`, which refines the keys
    apply_steps          converts the values of each text

Invariants:
- A literal's node has the type that its constant would have.
- The steps of a run fail if binding its exact text would fail, or would give another type.  The caller then binds the exact text.
- After `close` the nodes are ordinary parameters.

Not here: wide writes, whose values are replaced in the text and never reach the binder (`dsdb.sql.statements.general_plans`).
"""

from collections.abc import Callable, Iterable, Sequence
from decimal import Decimal
from operator import itemgetter
from typing import Any, TypeAlias

from dsdb.sql.errors import SqlError
from dsdb.sql.ir.scalars import Constant, Parameter, Scalar, constant, constant_of, datum_type, decimal_type, is_literal, split_type
from dsdb.sql.parse.trees import END, START, Fact, find_all
from dsdb.sql.text.fingerprint import offsets_of
from dsdb.sql.text.scanner import unquoted
from dsdb.sql.types.sql_type import NUMERIC, SqlType
from dsdb.sqlglot_copy import exp
from dsdb.storage.datum import INT64_MAX, Datum

KIND, DIGITS, VALUE = range(3)
"""How far a plan depends on a literal: whether it is a string, INT, BIGINT or DECIMAL; also its number of digits or items; or all."""
_PLACEHOLDER_MIN = 10**40
"""Placeholders from this number on hide the values of literals from the binder.  No type but DECIMAL holds them."""

LiteralStep: TypeAlias = tuple[int | None, Callable[[Any], Datum]]
"""A conversion that appends its result to the values of a run.  It takes the value at an index, or without an index all values."""


class LiteralMismatchError(Exception):
    """A literal does not fit the plan of its fingerprint.  The caller must bind the exact text."""


class ClientParameter(int):
    """The number of a client's parameter that stands where other texts have a literal."""


def read_literals(texts: Iterable[str], needs: Iterable[int]) -> tuple[tuple[object, ...], list[Datum]]:
    """Return the key of each literal for its need, and the value that its constant would have.  Raises SqlErrors about an escape.

    A literal whose need is VALUE stays a constant, so it gets no value here.
    """
    keys: list[object] = []
    values: list[Datum] = []
    value: Datum
    # The loop makes no call for a plain literal, because it runs for each cached statement and for each cell.
    for text, need in zip(texts, needs):
        if need == VALUE:
            key, value = text, None
        elif text.isdigit():
            if (number := int(text)) <= INT64_MAX:
                key, value = "int" if number < 2**31 else "bigint", number
            else:
                key, value = "long integer", Decimal(number)
        elif text[-1] == "'":
            key, value = "string", text[1:-1].replace("''", "'") if text[0] == "'" else unquoted(text)
        elif text[0] == "$":
            key, value = "parameter", ClientParameter(text[1:])
        else:
            key, value = "decimal", Decimal(format(Decimal(text), "f") if "e" in text or "E" in text else text)
        keys.append((key, _digits(text, value)) if need == DIGITS else key)
        values.append(value)
    return tuple(keys), values


def _digits(text: str, value: Datum) -> object:
    """Return the precision of a number.  For a quoted number or array, return a cheap guess at its size, which the steps check."""
    if isinstance(value, Decimal):
        return decimal_type(value)
    if isinstance(value, int):
        return len(str(value))
    return (text.count(","), text == "'{}'") if text[1] == "{" else (len(text), text.find("."), text.find("0") in (1, 2))


def literal_nodes(tree: exp.Expr, pieces: Sequence[str], texts: Sequence[str]) -> list[tuple[int, exp.Literal]]:
    """Return the nodes that are exactly one of some literals, each with its place.  The parsed text has these between the pieces."""
    places = {(start, start + len(text) - 1): at for at, (start, text) in enumerate(zip(offsets_of(pieces, texts), texts))}
    found = []
    for node in find_all(tree, exp.Literal):
        at = places.get((START.of(node), END.of(node))) if END.is_on(node) else None
        if at is not None and texts[at] == ("'" + node.this.replace("'", "''") + "'" if node.is_string else node.this):
            found.append((at, node))
    return found


def placeholder(index: int) -> str:
    """Return the digits that stand for the value of a slot."""
    return str(_PLACEHOLDER_MIN + index)


def apply_steps(steps: Sequence[LiteralStep], values: list[Datum]) -> list[Datum]:
    """Append the results of some steps to the values of literals, and return all.  Raises LiteralMismatchError."""
    try:
        for index, function in steps:
            values.append(function(values if index is None else values[index]))
    except SqlError:
        raise LiteralMismatchError from None
    return values


def apply_steps_to_many(steps: Sequence[LiteralStep], values: Sequence[Sequence[Datum]]) -> tuple[Sequence[Sequence[Datum]], list[int]]:
    """Do the same for many texts.  values: for each literal, those of all texts.

    Return the values and results of the texts that fit, in the same layout, and the places of the other texts.
    """
    results = list(values)
    try:
        for index, function in steps:
            results.append(list(map(function, zip(*results) if index is None else results[index])))
    except SqlError, LiteralMismatchError:
        fitting, unfit = [], []
        for at, own in enumerate(zip(*values)):
            try:
                fitting.append(apply_steps(steps, list(own)))
            except LiteralMismatchError:
                unfit.append(at)
        return list(zip(*fitting)), unfit
    return results, []


class LiteralParameters:
    """The literals of a statement during one pass of the binder.

    count: of the client's parameters, after which these are numbered.  values: of this statement's literals, then of the steps.
    """

    def __init__(self, count: int, values: list[Datum]) -> None:
        self.count = count
        self.values = values
        self.slots = [Slot(self, index) for index in range(len(values))]
        self.steps: list[LiteralStep] = []
        self.is_open = True

    def put_slots(self, nodes: Iterable[tuple[int, exp.Literal]], *, hides_values: bool = True) -> None:
        """Let the binder take some parsed literals as parameters.  Each comes after the index of its slot."""
        for index, node in nodes:
            SLOT.set(node, self.slots[index])
            if hides_values:
                node.set("this", placeholder(index))

    def close(self) -> None:
        """End the pass."""
        self.is_open = False
        self.values = []


class Slot:
    """One literal during a pass.  Its bound nodes have it as their `literal`."""

    def __init__(self, literals: LiteralParameters, index: int, parts: Sequence["Slot"] = ()) -> None:
        """parts: the literals from which this value is computed."""
        self._parts = parts
        self._literals = literals
        self._index = index
        self._is_pinned = False
        self.is_bound = False
        self._digit_uses = 0
        """Counts the nodes whose types have the literal's number of digits."""

    def __deepcopy__(self, _memo: object) -> "Slot":
        # sqlglot copies a tree with its facts.  The steps and pins of a copied slot would never reach the plan.
        return self

    @property
    def is_open(self) -> bool:
        """Whether the statement is still being bound."""
        return self._literals.is_open

    @property
    def need(self) -> int:
        """KIND, DIGITS or VALUE.  The binder has read the value of a literal that it never bound as an expression, as in ORDER BY 1."""
        return VALUE if self._is_pinned or not self.is_bound else DIGITS if self._digit_uses else KIND

    def pin(self) -> None:
        """Note that the plan depends on the value."""
        self._is_pinned = True
        for part in self._parts:
            part.pin()

    def present_value(self, node: Scalar) -> Datum:
        """Return the value of a node in this statement.  It may only suggest whether to `pin`."""
        return self._literals.values[self._place(node)]

    def bind(self) -> Scalar:
        """Make the literal's node."""
        assert self.is_open, "a plan that binds while it runs must keep its literals (`shared_plans`)"
        value = self._literals.values[self._index]
        self.is_bound = True
        self._digit_uses += isinstance(value, Decimal)
        return self._node(self._index, datum_type(value))

    def without_digits(self, node: Scalar) -> Scalar:
        """Return the node of a DECIMAL literal as one without precision, for a caller that only assigns it to a column."""
        self._digit_uses -= 1
        return self._node(self._place(node), NUMERIC)

    def converted(self, node: Scalar, function: Callable[[Any], Datum] | None, type_: SqlType | Callable[[Any], SqlType]) -> Scalar:
        """See `converted`.  Raises LiteralMismatchError."""
        literals, index = self._literals, self._place(node)
        if function is not None:
            index = self._step(index, function)
        if isinstance(type_, SqlType):
            return self._node(index, type_)
        decided = type_(literals.values[index])
        self._digit_uses += not decided.is_integer
        return self._node(self._checked(index, type_), decided)

    def computed(self, operands: Sequence[Scalar], type_: SqlType, make: Callable[..., Datum]) -> Scalar:
        """See `fold_literals`.  Raises LiteralMismatchError."""
        sources = [(None, constant_of(each)) if isinstance(each, Constant) else (self._place(each), None) for each in operands]
        index = self._step(None, lambda values: make(*[value if place is None else values[place] for place, value in sources]))
        return Slot(self._literals, index, [slot_of(each) for each in operands if not isinstance(each, Constant)])._node(index, type_)

    def items_of(self, array: Scalar, element: SqlType) -> list[Scalar]:
        """Make the nodes of the items of an array.  Raises LiteralMismatchError if one is NULL."""
        index = self._checked(self._place(array), lambda items: (len(items), None in items))
        items: Any = self._literals.values[index]
        if None in items:
            raise LiteralMismatchError
        self._digit_uses += 1
        return [self._node(self._step(index, itemgetter(at)), element) for at in range(len(items))]

    def _checked(self, index: int, property_of: Callable[[Any], object]) -> int:
        """Add a step that checks that a value has the same property as the one in this statement."""
        expected = property_of(self._literals.values[index])

        def checked(value: Datum) -> Datum:
            if property_of(value) != expected:
                raise LiteralMismatchError
            return value

        return self._step(index, checked)

    def _step(self, index: int | None, function: Callable[[Any], Datum]) -> int:
        literals = self._literals
        literals.steps.append((index, function))
        return len(apply_steps(literals.steps[-1:], literals.values)) - 1

    def _place(self, node: Scalar) -> int:
        assert isinstance(node, Parameter), node
        return node.number - self._literals.count - 1

    def _node(self, index: int, type_: SqlType) -> Scalar:
        evaluated, declared = split_type(type_)
        return Parameter(self._literals.count + index + 1, literal=self, type=evaluated, declared=declared, is_nullable=False)


SLOT = Fact[Slot]("slot")
"""The slot of a parsed literal that may become a parameter."""


def slot_of(node: Scalar) -> Slot:
    """Return the slot of a bound literal."""
    slot = node.literal if isinstance(node, Parameter) else None
    assert isinstance(slot, Slot), slot
    return slot


def converted(node: Scalar, function: Callable[[Any], Datum] | None, type_: SqlType | Callable[[Any], SqlType]) -> Scalar:
    """Convert a constant that is not NULL, or a node that `is_literal`.  type_: of the result, or a function of its value."""
    if is_literal(node):
        return slot_of(node).converted(node, function, type_)
    value = constant_of(node) if function is None else function(constant_of(node))
    return constant(value, type_ if isinstance(type_, SqlType) else type_(value))


def fold_literals(operands: Sequence[Scalar], type_: SqlType, make: Callable[..., Datum]) -> Scalar | None:
    """Compute a value from literals and constants, without pinning any.  Return None if there is no literal, or another operand."""
    literals = list(filter(is_literal, operands))
    if not literals or len(literals) + sum([isinstance(each, Constant) for each in operands]) < len(operands):
        return None
    return slot_of(literals[0]).computed(operands, type_, make)
