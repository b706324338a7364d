"""Puts the conditions of row-level security policies into queries and changes.

    SELECT … FROM t WHERE id = 5 AND f(name)   ─▶   policy AND id = 5 AND CASE WHEN policy THEN f(name) ELSE false END

Invariants:
- No part of a user's condition that could raise an error, and so leak data, sees a row that the policies hide.

Not here: which policies apply to a user (`catalog.rights`).
"""

from collections.abc import Sequence

from dsdb.sql.bind.stored.reading import policy_condition
from dsdb.sql.catalog.descriptors import TableDescriptor
from dsdb.sql.catalog.policies import PolicyDescriptor, conditions_for
from dsdb.sql.catalog.rights import Access
from dsdb.sql.catalog.search_path import Names
from dsdb.sql.errors import InsufficientPrivilegeError
from dsdb.sql.ir.properties import is_harmless
from dsdb.sql.ir.scalars import Scalar, case_of, conjuncts_of, constant
from dsdb.sql.types.sql_type import BOOL
from dsdb.sqlglot_copy import exp


def policy_of(
    table: TableDescriptor,
    access: Access | None,
    command: str,
    names: Names,
    *,
    is_off: bool,
    of_new_rows: bool = False,
) -> exp.Expr | None:
    """Return the condition that the policies set for a command, over the table's columns; None if they do not apply to the user.

    is_off: row_security is off, so a policy that applies is an error.  Raises InsufficientPrivilegeError.
    """
    if access is None or not access.is_filtered(table):
        return None
    if is_off:
        raise InsufficientPrivilegeError(f'query would be affected by row-level security policy for table "{table.name}"')
    permissive, restrictive = conditions_for(table.policies, command, access.ids_in(table.database_id), of_new_rows=of_new_rows)

    def parsed(policy: PolicyDescriptor) -> exp.Expr:
        return exp.paren(policy_condition(table, policy, names, of_new_rows=of_new_rows), copy=False)

    allowed = list(map(parsed, permissive))
    condition: exp.Expr = exp.paren(exp.or_(*allowed, copy=False), copy=False) if allowed else exp.false()
    for policy in restrictive:
        condition = exp.and_(condition, parsed(policy), copy=False)
    return condition


def guarded(policy: Scalar | None, conditions: Sequence[Scalar]) -> list[Scalar]:
    """Return the conjuncts of a policy, and conditions that fail only for rows that the policy shows."""
    if policy is None:
        return list(conditions)
    return [*conjuncts_of(policy), *[each if is_harmless(each) else _guarded_by(policy, each) for each in conditions]]


def _guarded_by(policy: Scalar, condition: Scalar) -> Scalar:
    return case_of([(policy, condition)], constant(False, BOOL), BOOL)
