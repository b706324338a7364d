"""What REASSIGN OWNED and DROP ROLE do about subscriptions, which are not in the catalogue.

As in PostgreSQL, both concern the subscriptions of all databases, and DROP OWNED leaves them alone.
"""

from collections.abc import Collection

import msgspec

from dsdb.sql.catalog.jobs.subscriptions import Subscription, put_row, subscriptions
from dsdb.sql.errors import InsufficientPrivilegeError
from dsdb.sql.session.context.services import BlockNeededError, Execution


async def present_subscriptions(execution: Execution) -> list[Subscription]:
    """Return all subscriptions, with the owners that the open transaction has given them.  Raises PortError."""
    found, transaction = await subscriptions(execution.services.begin()), execution.session.transaction
    return await _locked(found, execution) if transaction is not None and transaction.has_written else found


async def reassign_subscriptions(role_ids: Collection[int], owner_id: int, execution: Execution) -> None:
    """Give the subscriptions of some roles to another one.  Raises InsufficientPrivilegeError, BlockNeededError, PortError."""
    owned = [each for each in await present_subscriptions(execution) if each.owner_id in role_ids and each.owner_id != owner_id]
    if not owned:
        return
    owner, transaction = execution.catalog.role_by_id(owner_id), execution.session.transaction
    if owner is None or not owner.is_superuser or not execution.access.role.is_superuser:
        message = f'permission denied to change owner of subscription "{owned[0].name}"'
        raise InsufficientPrivilegeError(message, hint="Only a superuser can own one, or give it away.")
    if transaction is None:
        raise BlockNeededError
    for each in await _locked(owned, execution):
        if each.owner_id in role_ids:
            # Without its node in the row, the run ends, and the next one has the new owner.
            put_row(execution.txn, msgspec.structs.replace(each, owner_id=owner_id, node_id=0))
            transaction.has_written = True


async def _locked(found: list[Subscription], execution: Execution) -> list[Subscription]:
    """Read rows again in the open transaction.  Without locks it would conflict with the reports of their runs."""
    stored = await execution.get_for_update([each.key for each in found]) if found else []
    return [msgspec.msgpack.decode(value, type=Subscription) for value in stored if value is not None]
