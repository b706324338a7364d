"""Translates the errors of ranges for SQL execution."""

from datetime import UTC, datetime

from dsdb.kv.errors import (
    AmbiguousResult,
    BelowThreshold,
    Conflict,
    DeadlinePassed,
    DiskTrouble,
    Gone,
    IntentInTheWay,
    KeyExists,
    KvError,
    LockNotAvailable,
    Refused,
    Unavailable,
    sentence,
)
from dsdb.kv.intent_requests import TxnStatus
from dsdb.sql.errors import DataCorruptedError, DiskFullError, InvalidParameterError, SqlError
from dsdb.sql.ports.transactions import (
    FREE_SPACE_HINT,
    AmbiguousCommitError,
    CommitDisturbedError,
    DeadlineExceededError,
    KeyExistsError,
    PortError,
    RangeUnavailableError,
    TransactionLateError,
    TransactionRetryError,
    WriteBlockedError,
)
from dsdb.storage.timestamp import Timestamp, to_milliseconds


def port_error(error: KvError) -> PortError | SqlError:
    """Translate the error of a range."""
    match error.detail:
        case KeyExists(key):
            return KeyExistsError(key)
        case Conflict(key, ts):
            return TransactionRetryError("another transaction changed a row that this transaction had read", key, ts)
        case IntentInTheWay(key):
            return TransactionLateError("another transaction that writes the key did not end in time", key)
        case LockNotAvailable(key):
            return WriteBlockedError(key)
        case Refused():
            return TransactionRetryError("another transaction, or a node that had not heard of this one for long, has ended it")
        case DeadlinePassed():
            return deadline_exceeded()
        case AmbiguousResult(reason):
            return AmbiguousCommitError(reason)
        case Gone():
            return AmbiguousCommitError("the outcome of this attempt is no longer recorded")
        case BelowThreshold():
            return RangeUnavailableError("the statement ran longer than old versions are kept")
        case DiskTrouble(reason, damaged):
            return DataCorruptedError(reason) if damaged else DiskFullError(reason, hint=FREE_SPACE_HINT)
        case detail:
            return RangeUnavailableError(sentence(detail))


def lost_error(status: TxnStatus) -> TransactionRetryError:
    """Return the error for a transaction that cannot go on because of the state of its record."""
    if status is TxnStatus.GONE:
        return CommitDisturbedError("the lease of a range moved while the transaction wrote to it")
    if status is TxnStatus.ABORTED:
        return TransactionRetryError("another transaction aborted this one, or took its gateway for dead")
    return TransactionRetryError("the transaction has ended already")


def unknown_outcome(status: TxnStatus) -> AmbiguousCommitError:
    """Return the error for a commit that could not be aborted, and whose record does not say that it has committed."""
    if status is TxnStatus.GONE:
        return AmbiguousCommitError("the lease of a range moved during the commit, and the new leaseholder does not know its outcome")
    return AmbiguousCommitError(f"the record of the commit is {status}")


def error_without_effect(error: KvError) -> PortError | SqlError:
    """Translate the error of a request whose effect another request has ruled out, so that its outcome is no longer ambiguous."""
    if isinstance(error.detail, AmbiguousResult):
        return port_error(KvError(Unavailable(error.detail.reason)))
    if isinstance(error.detail, LockNotAvailable):
        return WriteBlockedError(error.detail.key, is_aborted=True)
    return port_error(error)


def deadline_exceeded() -> DeadlineExceededError:
    """Return the error for a commit timestamp at or above the deadline."""
    return DeadlineExceededError("the catalogue lease ran out")


def future_read_error() -> InvalidParameterError:
    """Return the error for a read at a timestamp that was not issued yet."""
    return InvalidParameterError("the time to read at lies in the future", hint="Choose a time that has passed.")


def below_threshold_error(threshold: Timestamp) -> InvalidParameterError:
    """Return the error for a read of the past below the garbage collection threshold."""
    return InvalidParameterError(
        f"row versions of that time are no longer kept: the earliest time that can be read is {_time_of(threshold)}",
        hint="Choose a later time.",
    )


def changes_collected_error(after: Timestamp, threshold: Timestamp) -> InvalidParameterError:
    """Return the error for a read of changes, some of which garbage collection may have removed."""
    return InvalidParameterError(
        f"the changes since {_time_of(after)} are no longer complete: old versions are kept since {_time_of(threshold)}",
        hint="Read the whole table again. To keep old versions for longer, raise the cluster setting version_age.",
    )


def _time_of(ts: Timestamp) -> str:
    return f"{datetime.fromtimestamp(to_milliseconds(ts) / 1000, UTC):%Y-%m-%d %H:%M:%S}+00"
