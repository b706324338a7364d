"""The descriptor of a rule, which is a part of the descriptor of its table.

dsdb has the rules that mean the same whether they rewrite a statement or act on each of its rows: they insert one row, or do nothing.

Invariants:
- A table lists its rules by name, which is the order in which they act.
- The texts name the columns of OLD and NEW as they were called when the rule was made; `columns` has the ids of these names.
"""

import msgspec

from dsdb.sql.catalog.code.triggers import Firing
from dsdb.sql.catalog.references import ViewReference

RULES_MAX = 1_024
"""Rules of one table."""


class RuleDescriptor(msgspec.Struct, frozen=True, kw_only=True):
    """A rule.  condition, values: stored texts (`stored.texts`)."""

    name: str
    command: str
    is_instead: bool
    condition: str | None = None
    columns: tuple[tuple[int, str], ...] = ()
    target: ViewReference | None = None
    """The table and the columns after INSERT INTO; None for NOTHING."""
    values: tuple[str | None, ...] = ()
    """One for each of these columns; None for DEFAULT."""
    firing: Firing = Firing.ORIGIN
    comment: str | None = None

    @property
    def replaces_statement(self) -> bool:
        """Whether no row reaches its table."""
        return self.is_instead and self.condition is None
