"""Connects sequences to the cluster: their issuer is the node that issues timestamps, and other nodes call it.

Not here: the issuer and its clients (`dsdb.sql.sequences`).
"""

import enum
from collections.abc import Callable

import msgspec
import trio

from dsdb.flow.failures import SqlFailure, failure
from dsdb.kv.errors import KvError, sentence
from dsdb.kv.ids import SYSTEM_RANGE
from dsdb.oracle import OracleClient
from dsdb.rpc import CallFailed, Method, MethodKind, NotSent, Peers, ReplyLost
from dsdb.sql.catalog.sequence_rows import Position
from dsdb.sql.errors import SqlError
from dsdb.sql.ports.transactions import AmbiguousCommitError, PortError, RangeUnavailableError, Transaction, TransactionRetryError
from dsdb.sql.sequences.issuer import NO_LEASE, NotIssuerError, SequenceIssuer, SequenceRequest, SetRequest, TakeRequest
from dsdb.store.store import Store

CALL_TIMEOUT_S = 2.0
"""Limit for one try of a request that can be repeated."""
SET_TIMEOUT_S = 8.0
"""Limit for setval, which cannot."""


class Failure(enum.IntEnum):
    """Why the issuer has no answer."""

    NOT_ISSUER = 1
    CONFLICT = 2
    UNAVAILABLE = 3
    UNKNOWN_OUTCOME = 4


class SequenceReply(msgspec.Struct, frozen=True, array_like=True):
    """One of: the issuer's answer, a failure with its message, or an error for the client."""

    position: Position | None = None
    failure: tuple[Failure, str] | None = None
    error: SqlFailure | None = None


SEQUENCE: Method[SequenceRequest, SequenceReply] = Method(21, "sequence", MethodKind.CALL, SequenceRequest, SequenceReply)
_ERRORS: dict[Failure, type[PortError]] = {
    Failure.NOT_ISSUER: NotIssuerError,
    Failure.CONFLICT: TransactionRetryError,
    Failure.UNKNOWN_OUTCOME: AmbiguousCommitError,
    Failure.UNAVAILABLE: RangeUnavailableError,
}


class NodeSequences:
    """This node's issuer, and the way to the one that serves; implements `IssuerRoute`."""

    def __init__(self, *, store: Store, oracle: OracleClient, peers: Peers, begin: Callable[[], Transaction]) -> None:
        self._store = store
        self._oracle = oracle
        self._peers = peers
        self.issuer = SequenceIssuer(begin, lambda: store.lease_term(SYSTEM_RANGE))
        self._woken = trio.Event()
        """Set when reserved values should be given back."""
        self._stopped: trio.Event | None = None
        """Set when all were given back; None until the node stops."""
        store.on_lease_changed(lambda range_id, _: self._woken.set() if range_id == SYSTEM_RANGE else None)

    async def ask(self, request: SequenceRequest) -> Position:
        """Send a request to the issuer, once; see `IssuerRoute.ask`."""
        if self._store.holds_lease(SYSTEM_RANGE):
            return await self.issuer.serve(request)
        try:
            return await self._call(request)
        except (NotIssuerError, AmbiguousCommitError) as error:
            if isinstance(error, NotIssuerError) or not isinstance(request, SetRequest):
                await self._find_issuer()
            raise

    async def _call(self, request: SequenceRequest) -> Position:
        node_id = self._oracle.other_node()
        if node_id is None:
            raise NotIssuerError(NO_LEASE)
        try:
            timeout_s = SET_TIMEOUT_S if isinstance(request, SetRequest) else CALL_TIMEOUT_S
            reply = await self._peers.call(node_id, SEQUENCE, request, timeout_s=timeout_s)
        except NotSent as error:
            raise NotIssuerError(str(error)) from error
        except (ReplyLost, CallFailed) as error:
            raise AmbiguousCommitError(str(error)) from error
        if reply.position is not None:
            return reply.position
        if reply.error is not None:
            raise failure(reply.error)
        assert reply.failure is not None, reply
        raise _ERRORS[reply.failure[0]](reply.failure[1])

    async def _find_issuer(self) -> None:
        """Let the oracle's client find the leaseholder.  Raises RangeUnavailableError."""
        try:
            await self._oracle.fresh(timeout_s=CALL_TIMEOUT_S)
        except KvError as error:
            raise RangeUnavailableError(sentence(error.detail)) from error

    def serve_nowait(self, request: SequenceRequest) -> SequenceReply | None:
        """Answer another node from reserved values; None if that is not possible."""
        position = self.issuer.take_nowait(request.counting, request.count) if isinstance(request, TakeRequest) else None
        return None if position is None else SequenceReply(position)

    async def serve(self, request: SequenceRequest) -> SequenceReply:
        """Answer another node."""
        try:
            return SequenceReply(await self.issuer.serve(request))
        except PortError as error:
            why = next((why for why, kind in _ERRORS.items() if isinstance(error, kind)), Failure.UNAVAILABLE)
            return SequenceReply(failure=(why, str(error)))
        except SqlError as error:
            return SequenceReply(error=SqlFailure(error.sqlstate, error.message, error.detail, error.hint))

    async def run(self, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        """Give back reserved values whenever the lease has moved, until cancelled."""
        task_status.started()
        while True:
            await self._woken.wait()
            self._woken = trio.Event()
            if self._stopped is None:
                await self.issuer.give_back()
            else:
                await self.issuer.stop()
                self._stopped.set()

    async def stop(self) -> None:
        """Wait until `run` has given back all reserved values.  Unlike its commits, this wait can be cancelled."""
        self._stopped = trio.Event()
        self._woken.set()
        await self._stopped.wait()
