"""The descriptor of a user's operator.

Invariants:
- An operator is identified by its schema, its symbol and the types of its operands.  Its function never changes.
- It does not depend on its commutator and its negator.  Dropping one of these removes the references to it.
"""

from collections.abc import Sequence
from typing import ClassVar

from dsdb.sql.catalog.code.aggregates import FunctionReference, OperatorReference
from dsdb.sql.catalog.code.member import Member
from dsdb.sql.catalog.code.routines import type_key
from dsdb.sql.types.sql_type import SqlType

LINKS = ("commutator", "negator")
"""The fields that name other operators."""


class OperatorDescriptor(Member, frozen=True, kw_only=True):
    """An operator, whose name is its symbol.  All fields after `function` are hints for PostgreSQL's planner, and have no effect."""

    KIND: ClassVar[str] = "operator"
    ID_FIELD: ClassVar[str] = "operator_id"
    NAME_SPACE: ClassVar[str] = "operator"

    operator_id: int
    operands: tuple[SqlType, ...]
    """One for a prefix operator, else two."""
    result: SqlType | None = None
    function: FunctionReference | None = None
    """None for a *shell*, which another operator has named before it was defined.  Then the result is None too."""
    commutator: OperatorReference | None = None
    negator: OperatorReference | None = None
    restrict: str = ""
    join: str = ""
    """Like `restrict`, the name of a built-in estimator, or empty."""
    hashes: bool = False
    merges: bool = False

    @property
    def code_ids(self) -> tuple[int, ...]:
        """See `Member.code_ids`."""
        return (self.function.routine_id,) if self.function is not None and self.function.routine_id else ()

    def takes(self, types: Sequence[SqlType]) -> bool:
        """Tell whether these are the types of its operands."""
        return list(map(type_key, self.operands)) == list(map(type_key, types))

    def clashes_with(self, other: Member) -> bool:
        """Tell whether another member of its name is an operator with the same operands."""
        return isinstance(other, OperatorDescriptor) and self.takes(other.operands)


def operation_text(name: str, types: Sequence[SqlType]) -> str:
    """Return an operator between the types of its operands, as messages show it."""
    *left, right = [type_.general_name for type_ in types]
    return " ".join([*left, name, right])
