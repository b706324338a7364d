"""The definition of a user's aggregate, which is a part of its routine's descriptor, and its references to functions and operators."""

import msgspec

from dsdb.sql.types.sql_type import SqlType

MODIFICATIONS = {"read_only": "r", "shareable": "s", "read_write": "w"}
"""The letters in pg_aggregate for the values of FINALFUNC_MODIFY."""


class FunctionReference(msgspec.Struct, frozen=True, kw_only=True):
    """A user's function by its id, or else a built-in one by the key of its overload, such as `int4pl(int4,int4)`."""

    routine_id: int = 0
    built_in: str = ""

    @property
    def built_in_name(self) -> str:
        """The name of the built-in function."""
        return self.built_in.partition("(")[0]


class OperatorReference(msgspec.Struct, frozen=True, kw_only=True):
    """A user's operator by its id, or else a built-in one by its symbol.  The place of the reference implies the operands."""

    operator_id: int = 0
    built_in: str = ""


class Implementation(msgspec.Struct, frozen=True, kw_only=True):
    """The functions and the state by which an aggregate is computed."""

    transition: FunctionReference
    state_type: SqlType
    state_bytes: int = 0
    """SSPACE, which has no effect."""
    initial: str | None = None
    """The text of the first state; None for NULL."""
    final: FunctionReference | None = None
    has_extra_arguments: bool = False
    """Whether the final function also takes a NULL for each argument of the aggregate."""
    modification: str = "r"
    """One of MODIFICATIONS."""
    inverse: FunctionReference | None = None
    """Of the moving implementation: takes a row out of the state."""


class Aggregate(msgspec.Struct, frozen=True, kw_only=True):
    """An aggregate.  Only `plain` is ever run: the other fields let PostgreSQL find the same results sooner."""

    plain: Implementation
    moving: Implementation | None = None
    combine: FunctionReference | None = None
    sort_operator: OperatorReference | None = None

    @property
    def code_ids(self) -> tuple[int, ...]:
        """The ids of the users' functions and operators in it."""
        functions = [part for each in (self.plain, self.moving) if each is not None for part in (each.transition, each.inverse, each.final)]
        ids = [each.routine_id for each in (*functions, self.combine) if each is not None]
        return tuple(filter(None, [*ids, 0 if self.sort_operator is None else self.sort_operator.operator_id]))
