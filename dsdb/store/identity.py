"""The identity of a store: written once into its directory, and checked at every open.  `create_store` writes a new store.

Invariants:
- An identity never changes, except that its format is raised when the cluster begins to use a newer one.
- A directory of a newer format is refused, never misread.
"""

from collections.abc import Sequence

import msgspec

from dsdb.kv.descriptor import RangeDescriptor, ReplicaDescriptor
from dsdb.kv.ids import FIRST_TABLE_RANGE, SYSTEM_RANGE, NodeId, StoreId
from dsdb.raft.messages import HardState, Membership, ReplicaId
from dsdb.storage import formats, mvcc
from dsdb.storage.engine.port import Engine, Family, Reader, WriteBatch
from dsdb.storage.errors import StoreFormatError
from dsdb.storage.keys import KEY_MAX, KEY_MIN, SYSTEM_END, Span, meta_key
from dsdb.storage.timestamp import Timestamp
from dsdb.store.state.stored_state import INITIAL_INDEX, INITIAL_TERM, Applied, ReplicatedState, encode_descriptor, put_new_replica

_IDENTITY_KEY = b"\x01identity"
BOOTSTRAP_TS = Timestamp(1)
"""The timestamp of a new cluster's first entries: below every issued one."""


class StoreIdentity(msgspec.Struct, frozen=True, kw_only=True):
    """The cluster, node and store that a directory belongs to, and the format of its contents.

    created_ms: the node's wall clock when the store joined the cluster; 0 in stores made by versions that did not record it.
    """

    cluster_id: str
    node_id: NodeId
    store_id: StoreId
    format: int = formats.STORE
    created_ms: int = 0


_encode = msgspec.msgpack.Encoder().encode
_decoder = msgspec.msgpack.Decoder(StoreIdentity)


def read_identity(engine: Reader) -> StoreIdentity | None:
    """Read the identity; None in an empty store.  Raises StoreFormatError if it is unreadable or of a newer format."""
    stored = engine.get(Family.META, _IDENTITY_KEY)
    if stored is None:
        return None
    try:
        identity = _decoder.decode(stored)
    except msgspec.DecodeError as error:
        raise StoreFormatError(f"the store's identity cannot be read: {error}") from None
    if identity.format > formats.STORE:
        raise StoreFormatError(
            f"a newer version of dsdb has changed the store: it has format {identity.format}, and this version reads up to {formats.STORE}"
        )
    return identity


def write_identity(engine: Engine, batch: WriteBatch, identity: StoreIdentity) -> None:
    """Put the identity into the batch that creates the store.  Raises StoreFormatError if the store already has one."""
    found = read_identity(engine)
    if found is not None:
        raise StoreFormatError(f"the store belongs to cluster {found.cluster_id} as store {found.store_id} already")
    batch.put(Family.META, _IDENTITY_KEY, _encode(identity))


class ClusterFormat:
    """The format that all nodes of the cluster must know, as far as this store has learned of it."""

    def __init__(self, engine: Engine) -> None:
        self._engine = engine
        identity = read_identity(engine)
        self.known = 0 if identity is None else identity.format

    def adopt(self, cluster_format: int) -> None:
        """Raise the store's format to the cluster's, synced to disk.  Then older versions refuse to open it."""
        engine, format = self._engine, min(cluster_format, formats.STORE)
        if self.known < format and (identity := read_identity(engine)) is not None:
            batch = engine.new_batch()
            batch.put(Family.META, _IDENTITY_KEY, _encode(msgspec.structs.replace(identity, format=format)))
            engine.write(batch)
            engine.sync()
            self.known = format

    def in_effect(self) -> int:
        """Return the format that other nodes must know.  It is above `known` until a store of an older release is upgraded."""
        return formats.in_effect(self.known)


def check_identity(engine: Engine, identity: StoreIdentity) -> None:
    """Check that an engine belongs to a store.  Raises StoreFormatError."""
    if read_identity(engine) != identity:
        raise StoreFormatError(f"the engine does not belong to store {identity.store_id} of cluster {identity.cluster_id}")


def create_store(engine: Engine, identity: StoreIdentity, *, first: bool, rows: Sequence[tuple[bytes, bytes]] = ()) -> None:
    """Write a store into an empty engine, durably.  first: also the two initial ranges, with these rows."""
    batch = engine.new_batch()
    write_identity(engine, batch, identity)
    if first:
        replica = ReplicaDescriptor(ReplicaId(1), identity.node_id, identity.store_id)
        spans = {SYSTEM_RANGE: Span(KEY_MIN, SYSTEM_END), FIRST_TABLE_RANGE: Span(SYSTEM_END, KEY_MAX)}
        for range_id, span in spans.items():
            descriptor = RangeDescriptor(range_id, span.start, span.end, 1, (replica,), ReplicaId(2))
            state = ReplicatedState(descriptor=descriptor, membership=Membership(voters=(ReplicaId(1),)), mark=BOOTSTRAP_TS)
            start = HardState(term=INITIAL_TERM, commit=INITIAL_INDEX)
            put_new_replica(batch, state, Applied(INITIAL_INDEX, INITIAL_TERM, intents=0), hard_state=start)
            mvcc.put(batch, meta_key(span.end), BOOTSTRAP_TS, encode_descriptor(descriptor))
        for key, value in rows:
            mvcc.put(batch, key, BOOTSTRAP_TS, value)
    engine.write(batch)
    engine.sync()
