"""Row-level security policies, as the catalogue stores them, and the condition that they make for a user and a command.

    (permissive₁ OR permissive₂ …) AND restrictive₁ AND restrictive₂ …          false without a permissive one

Invariants:
- Expressions name columns as they were called when the policy was made; `columns` has the ids of these names.

Not here: whom policies concern (`rights`), and how conditions are bound (`dsdb.sql.bind.queries.row_security`).
"""

from collections.abc import Sequence, Set

import msgspec

from dsdb.sql.catalog.references import ViewReference
from dsdb.sql.catalog.roles import PUBLIC_ID

ALL, SELECT, INSERT, UPDATE, DELETE = COMMANDS = ("all", "select", "insert", "update", "delete")
POLICY_ROW = "row of the policy"
"""In the sub-queries of a stored condition, this name qualifies the columns of the policy's row, whatever its table is called."""


class PolicyDescriptor(msgspec.Struct, frozen=True, kw_only=True):
    """A policy of a table.

    command: for which it is; using: SQL text of the condition on stored rows; check: on new rows, None if `using` holds for them too;
    columns: id and name of each column that they use; using_references, check_references: the tables in their sub-queries, in the order of
    the text.
    """

    name: str
    command: str = ALL
    is_permissive: bool = True
    role_ids: tuple[int, ...] = (PUBLIC_ID,)
    using: str | None = None
    check: str | None = None
    columns: tuple[tuple[int, str], ...] = ()
    using_references: tuple[ViewReference, ...] = ()
    check_references: tuple[ViewReference, ...] = ()
    comment: str | None = None

    @property
    def references(self) -> tuple[ViewReference, ...]:
        """The tables that the policy reads."""
        return self.using_references + self.check_references

    def uses(self, table_id: int, column_id: int) -> bool:
        """Tell whether the policy uses a column of its own table, also by a sub-query."""
        read = [each.columns for each in self.references if each.table_id == table_id]
        return any(column_id in dict(columns) for columns in (self.columns, *read))

    def condition(self, *, of_new_rows: bool) -> str | None:
        """Return the condition on stored or new rows."""
        return self.check if self._is_checked(of_new_rows) else self.using

    def condition_references(self, *, of_new_rows: bool) -> tuple[ViewReference, ...]:
        """Return the tables in the sub-queries of this condition."""
        return self.check_references if self._is_checked(of_new_rows) else self.using_references

    def _is_checked(self, of_new_rows: bool) -> bool:
        return of_new_rows and self.check is not None


def conditions_for(
    policies: Sequence[PolicyDescriptor], command: str, role_ids: Set[int], *, of_new_rows: bool
) -> tuple[list[PolicyDescriptor], list[PolicyDescriptor]]:
    """Return the permissive and the restrictive policies that have a condition for a command of a user with some roles."""
    found = [
        policy
        for policy in policies
        if policy.command in (ALL, command)
        and policy.condition(of_new_rows=of_new_rows) is not None
        and (PUBLIC_ID in policy.role_ids or not role_ids.isdisjoint(policy.role_ids))
    ]
    return [policy for policy in found if policy.is_permissive], [policy for policy in found if not policy.is_permissive]
