"""PostgreSQL's eight modes of table locks, and which of them conflict.  Advisory locks use SHARE and EXCLUSIVE."""

from enum import IntEnum


class LockMode(IntEnum):
    """A mode, from the weakest to the strongest.  Its number is stored."""

    ACCESS_SHARE = 0
    ROW_SHARE = 1
    ROW_EXCLUSIVE = 2
    SHARE_UPDATE_EXCLUSIVE = 3
    SHARE = 4
    SHARE_ROW_EXCLUSIVE = 5
    EXCLUSIVE = 6
    ACCESS_EXCLUSIVE = 7

    @property
    def shown(self) -> str:
        """The name in pg_locks and in messages, such as RowShareLock."""
        return self.name.title().replace("_", "") + "Lock"

    @property
    def conflicts(self) -> int:
        """The modes that conflict with this one, as bits by their numbers."""
        return _CONFLICTS[self]

    def is_among(self, modes: int) -> bool:
        """Tell whether this mode is one of some, given as bits."""
        return bool(modes >> self & 1)


_CONFLICTS = (0b1000_0000, 0b1100_0000, 0b1111_0000, 0b1111_1000, 0b1110_1100, 0b1111_1100, 0b1111_1110, 0b1111_1111)
