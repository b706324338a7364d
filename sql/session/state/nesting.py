"""What the routines of one client's statement, and their nested statements, have in common."""

from collections.abc import Mapping
from typing import NamedTuple, Protocol

import msgspec

from dsdb.sql.catalog.code.routines import RoutineDescriptor


class TransactionControl(Protocol):
    """Ends the transactions of a procedure (implemented by `procedure_run`)."""

    async def end_transaction(self, *, commit: bool, chain: bool) -> None:
        """Commit or roll back, and begin the next transaction.  chain: with the same level and access mode.  Raises SqlErrors."""


class RunningCall(Protocol):
    """A call in progress that can say where it is."""

    def stack(self) -> list[str]:
        """Return the lines of an error's context for this call and for those around it."""


class OpenObject(NamedTuple):
    """A descriptor of a large object."""

    oid: int
    can_write: bool
    position: int = 0


class Nesting(msgspec.Struct, eq=False):
    """Belongs to the outermost statement of an attempt."""

    control: TransactionControl | None = None
    """None unless the statement is CALL or DO outside a transaction block."""
    innermost: RunningCall | None = None
    last_procedure: RoutineDescriptor | None = None
    """The procedure that has returned last."""
    depth: int = 0
    """Number of calls in progress."""
    atomic: int = 0
    """Number of those that must not end the transaction: functions, and procedures with SECURITY DEFINER or SET."""
    subtransactions: int = 0
    trigger_depth: int = 0
    security_definers: int = 0
    restrictions: int = 0
    """Number of the operations in progress that run as an owner (`restricted`)."""
    notice_chars: int = 0
    turns: int = 0
    """Turns of all loops."""
    has_left_catalog: bool = False
    """Whether the statement has released the catalogue, after checking that the lease covers its read timestamp."""
    has_newer_reads: bool = False
    """Whether nested statements have read at later timestamps than that."""
    has_just_begun: bool = False
    """Whether a procedure has ended a transaction, and run no statement in the next one yet."""
    is_writing: bool = False
    tables: set[int] = set()
    """Ids of the tables in the nested statements."""
    open_objects: Mapping[int, OpenObject] | None = None
    """The descriptors of large objects as this run of the statement has left them; None until it uses one."""

    def begin_transaction(self) -> None:
        """Forget what the statements of an ended transaction have done."""
        self.has_newer_reads, self.is_writing, self.tables = False, False, set()
        self.has_just_begun, self.open_objects = True, {}
