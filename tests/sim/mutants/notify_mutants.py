"""Planted faults in LISTEN and NOTIFY (rule 45) that the simulation of whole nodes must find: `make mutants`."""

from typing import Any

import pytest

from dsdb.sql.session.state.listeners import Listener
from dsdb.storage.timestamp import MIN_TIMESTAMP, Timestamp, from_milliseconds
from dsdb.txn import KvTransaction, transaction
from dsdb.txn.notifications import delivery, rows, sending
from dsdb.txn.notifications.delivery import NotificationDelivery
from tests.sim.mutants.node_mutants import Mutant
from tests.sim.nodes.clients.notify_clients import NOTIFY


def notifiers_commit_at_their_read_timestamp(patch: pytest.MonkeyPatch) -> None:
    """A transaction may commit below a notifier that was answered before its COMMIT."""

    async def stay(txn: KvTransaction) -> None:
        pass

    patch.setattr(transaction, "raise_commit_ts", stay)


def notification_keys_precede_their_commit(patch: pytest.MonkeyPatch) -> None:
    """The key of a row has the time at which the commit began, so listeners may have passed it."""

    def key(deadline: Timestamp, attempt: bytes) -> bytes:
        return rows.row_key(Timestamp(deadline - from_milliseconds(sending.FIRST_TRY_MS)), attempt)

    patch.setattr(sending, "row_key", key)


def notifications_are_heard_in_key_order(patch: pytest.MonkeyPatch) -> None:
    """A read does not sort its rows by their commit timestamps."""
    patch.setattr(delivery, "itemgetter", lambda _: lambda _: 0)


def listeners_hear_earlier_commits(patch: pytest.MonkeyPatch) -> None:
    """A new listener hears all that its node has not read yet."""
    patch.setattr(Listener, "hears", lambda self, channel, ts: channel in self.channels)


def only_announced_commits_are_heard(patch: pytest.MonkeyPatch) -> None:
    """A node reads only the commit that was announced last, and so misses those whose announcements were lost or late."""
    read = NotificationDelivery._read

    async def read_last(self: NotificationDelivery, after: Timestamp, until: Timestamp) -> Any:
        found = await read(self, after, until)
        return found if until == self._listeners.announced else []

    patch.setattr(NotificationDelivery, "_read", read_last)


def removed_notifications_are_not_noticed(patch: pytest.MonkeyPatch) -> None:
    """A node that has fallen behind goes on with the rows that are left."""
    patch.setattr(delivery, "kept_from", lambda _: MIN_TIMESTAMP)


MUTANTS = (
    Mutant(notifiers_commit_at_their_read_timestamp, ("delays",), (NOTIFY,), seconds=4.0),
    Mutant(notification_keys_precede_their_commit, ("delays",), (NOTIFY,), seconds=4.0),
    Mutant(notifications_are_heard_in_key_order, ("delays",), (NOTIFY,), seconds=4.0),
    Mutant(listeners_hear_earlier_commits, ("delays", "link"), (NOTIFY,)),
    Mutant(only_announced_commits_are_heard, ("gateway", "resets"), (NOTIFY,)),
    Mutant(removed_notifications_are_not_noticed, ("partition",), (NOTIFY,)),
)
