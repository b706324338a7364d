"""Finds the grants that depend on another one.

A role that has a right WITH GRANT OPTION can grant it to others.  REVOKE … CASCADE takes the right from all of them.

    the owner ─ SELECT WITH GRANT OPTION ─▶ sam ─ SELECT ─▶ ann
"""

from collections.abc import Sequence

import msgspec

from dsdb.sql.catalog.roles import OWNER_ID, Grant, Right

_EVERY_RIGHT = ~Right(0)


def grantable(grants: Sequence[Grant], grantor_id: int, column_id: int = 0) -> Right:
    """Return the rights on an object, or on one of its columns, that a role may grant to others.  grantor_id: as of `Grant`."""
    if grantor_id == OWNER_ID:
        return _EVERY_RIGHT
    found = Right(0)
    for grant in grants:
        if grant.role_id == grantor_id and grant.column_id in (0, column_id):
            found |= Right(grant.grantable)
    return found


def supported(grants: Sequence[Grant]) -> tuple[Grant, ...]:
    """Return the grants of an object without the rights that no longer come from its owner, by any chain of grants."""
    kept: tuple[Grant, ...] = ()
    while True:
        allowed = [grantable(kept, grant.grantor_id, grant.column_id) for grant in grants]
        limited = [
            msgspec.structs.replace(grant, rights=grant.rights & rights, grantable=grant.grantable & rights)
            for grant, rights in zip(grants, allowed)
        ]
        following = tuple([grant for grant in limited if grant.rights])
        if following == kept:
            return kept
        kept = following


def in_order_of_granting(grants: Sequence[Grant]) -> list[Grant]:
    """Return the grants of an object so that each follows those by which its grantor has the rights."""
    ordered: list[Grant] = []
    rest = list(grants)
    while rest:
        ready = [grant for grant in rest if not grant.rights & ~grantable(ordered, grant.grantor_id, grant.column_id)] or rest
        ordered += ready
        rest = [grant for grant in rest if grant not in ready] if len(ready) < len(rest) else []
    return ordered


def with_new_owner(grants: tuple[Grant, ...], old_id: int | None, new_id: int) -> tuple[Grant, ...]:
    """Return the grants of an object after a change of its owner.  As in PostgreSQL, the new one takes the old one's place in each."""
    if old_id == new_id:
        return grants
    merged: dict[tuple[int, int, int], Grant] = {}
    for grant in grants:
        role_id = new_id if grant.role_id == old_id else grant.role_id
        grantor_id = OWNER_ID if grant.grantor_id in (old_id, new_id) else grant.grantor_id
        key = (grant.column_id, role_id, grantor_id)
        known = merged.get(key, grant)
        merged[key] = Grant(role_id, grant.rights | known.rights, grant.grantable | known.grantable, grant.column_id, grantor_id)
    return tuple([merged[key] for key in sorted(merged)])
