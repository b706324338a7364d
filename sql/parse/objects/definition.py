"""The base of the statements that create, alter or drop objects of the catalogue."""

import msgspec


class Definition(msgspec.Struct, frozen=True, kw_only=True):
    """A statement that changes the catalogue, and may be part of a transaction.  `execute.objects.statements` has its planner."""

    @property
    def tag(self) -> str:
        """Its command tag, such as `DROP FUNCTION`."""
        raise NotImplementedError
