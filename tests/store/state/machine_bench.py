"""A state machine without Raft, to which a test applies commands."""

from dsdb.kv.descriptor import RangeDescriptor, ReplicaDescriptor
from dsdb.kv.ids import AttemptId, NodeId, RangeId, StoreId
from dsdb.raft.messages import Membership, ReplicaId
from dsdb.storage import mvcc
from dsdb.storage.engine.memory import MemoryEngine
from dsdb.storage.timestamp import Timestamp
from dsdb.storage.versions import View
from dsdb.store.state.commands import Command, decode_command, encode_command
from dsdb.store.state.state_machine import Result, StateMachine
from dsdb.store.state.stored_state import ReplicaKeys, ReplicatedState, read_replicated

TERM = 6
ONE, TWO = AttemptId(b"1" * 16), AttemptId(b"2" * 16)


class Bench:
    """A state machine with its own engine, which applies one command at a time."""

    def __init__(self) -> None:
        self.engine = MemoryEngine()
        replica = ReplicaDescriptor(ReplicaId(1), NodeId(1), StoreId(1))
        self.desc = RangeDescriptor(RangeId(2), b"a", b"z", 1, (replica,), ReplicaId(2))
        self.keys = ReplicaKeys(RangeId(2))
        state = ReplicatedState(descriptor=self.desc, membership=Membership(voters=(ReplicaId(1),)))
        self.machine = StateMachine(self.engine, self.keys, state)
        self.index = 10

    def apply(self, command: Command, *, term: int = TERM) -> Result:
        self.index += 1
        batch = self.engine.new_batch()
        result = self.machine.apply(batch, self.index, term, decode_command(encode_command(command)))
        self.machine.put_applied(batch)
        self.engine.write(batch)
        return result

    def value(self, key: bytes) -> bytes | None:
        return mvcc.get_many(self.engine, [key], View(Timestamp(10**6)))[0]

    def reload(self) -> None:
        state = read_replicated(self.engine, self.keys) or self.machine.state
        self.machine = StateMachine(self.engine, self.keys, state)
