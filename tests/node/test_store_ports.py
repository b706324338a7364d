"""The transport of a store's frames over node RPC."""

from collections.abc import Callable

import pytest

from dsdb.kv.ids import NodeId, RangeId, StoreId
from dsdb.node.store_ports import FRAME, RpcTransport
from dsdb.raft.messages import Append, Entry, EntryKind, ReplicaId
from dsdb.rpc import Peers, frames
from dsdb.store.shared.messages import RaftEnvelope, StoreFrame
from tests.rpc.echo_service import ECHO, Ask, Server, run


def test_appends_of_many_ranges_that_exceed_one_rpc_frame_arrive_in_several(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(frames, "FRAME_BYTES_MAX", 64_000)
    entry = Entry(index=2, term=1, kind=EntryKind.NORMAL, data=bytes(8_000))
    append = Append(to=ReplicaId(2), sender=ReplicaId(1), term=1, prev_index=1, prev_term=1, entries=(entry,), commit=1)
    messages = [RaftEnvelope(RangeId(number), append) for number in range(20)]

    async def body(server: Server, peers: Peers, cut: Callable[[], None]) -> None:
        received: list[StoreFrame] = []
        server.registry.serve_oneway(FRAME, lambda _, frame: received.append(frame))
        await peers.call(NodeId(2), ECHO, Ask("connect"))
        frame = StoreFrame(sender=StoreId(1), messages=tuple(messages), wants_closed=True, is_stopping=True)
        RpcTransport(peers, NodeId).send(StoreId(2), frame)
        await peers.call(NodeId(2), ECHO, Ask("after the frames"))
        assert [message for part in received for message in part.messages] == messages
        assert [part.wants_closed for part in received] == [True, False, False, False]
        assert all(part.is_stopping for part in received)

    run(body)
