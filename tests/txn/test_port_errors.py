"""Error messages for users when a range does not serve are sentences, not internal structures."""

import pytest

from dsdb.kv.descriptor import RangeDescriptor
from dsdb.kv.errors import KvError, KvErrorDetail, NotLeaseholder, RangeKeyMismatch, RangeNotFound, Refused, Unavailable
from dsdb.kv.ids import RangeId, StoreId
from dsdb.kv.intent_requests import TxnStatus
from dsdb.raft.messages import ReplicaId
from dsdb.sql.ports.transactions import AmbiguousCommitError, TransactionRetryError
from dsdb.txn.port_errors import lost_error, port_error, unknown_outcome

DESCRIPTOR = RangeDescriptor(RangeId(7), b"a", b"b", 1, (), ReplicaId(1))


@pytest.mark.parametrize(
    ("detail", "words"),
    [
        (NotLeaseholder(RangeId(7), None, DESCRIPTOR), "range 7 has no leader now"),
        (NotLeaseholder(RangeId(7), StoreId(2), DESCRIPTOR), "the leaseholder of range 7 was not found"),
        (RangeNotFound(RangeId(7)), "the leaseholder of range 7 was not found"),
        (RangeKeyMismatch((DESCRIPTOR,)), "a range is being split"),
        (Unavailable("no quorum"), "no quorum"),
    ],
)
def test_users_read_words(detail: KvErrorDetail, words: str) -> None:
    assert str(port_error(KvError(detail))) == words


def test_only_a_transaction_that_has_surely_ended_may_be_repeated() -> None:
    assert type(port_error(KvError(Refused()))) is type(lost_error(TxnStatus.COMMITTED)) is TransactionRetryError
    assert type(unknown_outcome(TxnStatus.STAGING)) is AmbiguousCommitError
