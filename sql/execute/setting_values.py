"""The values of a session's settings, with and without those of SET LOCAL."""

from functools import cached_property


class Settings(dict[str, str]):
    """Values of a session's settings, as text, by lower-case name.  Never changed in place.

    lasting: the values after the transaction, without its SET LOCAL; None if they are the same.
    """

    lasting: "Settings | None" = None

    @cached_property
    def of_plans(self) -> tuple[str, ...]:
        """The settings on which the plan of a statement depends."""
        return self["search_path"], self["timezone"], self["bytea_output"], self["row_security"]

    @cached_property
    def memory_bytes(self) -> tuple[int, int]:
        """The most memory of the session, and of a statement; 0 for no limit."""
        return int(self["session_memory"]) << 10, int(self["statement_memory"]) << 10
