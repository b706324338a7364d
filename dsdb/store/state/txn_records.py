"""Transaction records: the replicated state of transactions over many ranges, in the ranges of their anchors.

    (no record) ─▶ STAGING at ts ─▶ STAGING above ─▶ COMMITTED │ ABORTED ─▶ (removed)
          ├──────────────────────────────────────────▶ COMMITTED
          └─▶ PENDING ───────────────────────────────▶ COMMITTED │ ABORTED

They are stored in META, next to the outcomes, and all of them are also in memory.

Not here: what a leaseholder knows of attempts *without* a record (`volatile_txn_state`).

Invariants:
- A COMMITTED or ABORTED record does not change until it is removed.
- A STAGING record is never staged again lower (rule 14).
- Only its own gateway commits a PENDING record.  Aborting it takes a command in the log (rule 28).
"""

import msgspec

from dsdb.kv.ids import AttemptId
from dsdb.kv.intent_requests import RecordReply, TxnStatus
from dsdb.storage.engine.port import Family, Reader, WriteBatch
from dsdb.storage.errors import CorruptionError
from dsdb.storage.keys import Span, prefix_end
from dsdb.storage.timestamp import MIN_TIMESTAMP, Timestamp

META = Family.META


class TxnRecord(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """The state of one attempt."""

    status: TxnStatus
    """PENDING, STAGING, COMMITTED or ABORTED."""
    ts: Timestamp
    """The staged or committed timestamp; 0 for PENDING."""
    first_ts: Timestamp
    anchor: bytes
    """The range of this key has the record."""
    keys: tuple[bytes, ...]
    """The keys that a STAGING record lists, the anchor first."""
    spans: tuple[Span, ...] = ()
    """Spans in which a large transaction has written intents, or is about to."""
    start_ts: Timestamp = MIN_TIMESTAMP
    """The age of the transaction; 0 stands for first_ts."""
    keeps_outcome: bool = False
    """Removing it leaves a replicated outcome, as a commit in one range does (rule 51)."""

    @property
    def is_final(self) -> bool:
        """The record has an outcome."""
        return self.status is TxnStatus.COMMITTED or self.status is TxnStatus.ABORTED

    def reply(self, *, has_keys: bool = True) -> RecordReply:
        """Return the record as a reply."""
        match self.status:
            case TxnStatus.STAGING:
                return RecordReply(TxnStatus.STAGING, self.ts, self.keys if has_keys else ())
            case TxnStatus.COMMITTED:
                return RecordReply(TxnStatus.COMMITTED, self.ts)
            case TxnStatus.PENDING:
                return RecordReply(TxnStatus.PENDING)
            case _:
                return RecordReply(TxnStatus.ABORTED)


_encode = msgspec.msgpack.Encoder().encode
_decoder = msgspec.msgpack.Decoder(TxnRecord)


def put_record(batch: WriteBatch, prefix: bytes, attempt: AttemptId, record: TxnRecord) -> None:
    """Write a record.  prefix: of the replica's records (`ReplicaKeys.records`)."""
    # Replicas compare checksums of these bytes, also with nodes that do not know the last field.
    batch.put(META, prefix + attempt, _encode(record if record.keeps_outcome else msgspec.structs.astuple(record)[:-1]))


def remove_record(batch: WriteBatch, prefix: bytes, attempt: AttemptId) -> None:
    """Remove a record."""
    batch.delete(META, prefix + attempt)


def read_records(reader: Reader, prefix: bytes) -> dict[AttemptId, TxnRecord]:
    """Read all records of a replica.  Raises CorruptionError."""
    records: dict[AttemptId, TxnRecord] = {}
    for keys, values in reader.scan(META, prefix, prefix_end(prefix)):
        for key, value in zip(keys, values):
            try:
                records[AttemptId(key[len(prefix) :])] = _decoder.decode(value)
            except msgspec.DecodeError as error:
                raise CorruptionError(f"a stored txn record cannot be read: {error}") from None
    return records
