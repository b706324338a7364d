"""How errors travel from a node that runs part of a statement to the gateway: as errors of ranges, or as the statement's own errors."""

import msgspec

from dsdb.kv.errors import KvError, KvErrorDetail
from dsdb.sql.errors import ExternalRoutineError, InternalError, SqlError


class SqlFailure(msgspec.Struct, frozen=True, array_like=True, tag=True):
    """An error that the statement itself causes, such as a division by zero."""

    sqlstate: str
    message: str
    explanation: str | None
    hint: str | None
    context: str | None = None


FailureDetail = KvErrorDetail | SqlFailure


class FragmentError(Exception):
    """Carries a SqlFailure to the gateway."""

    def __init__(self, error: SqlError) -> None:
        super().__init__(error.message)
        self.detail = SqlFailure(error.sqlstate, error.message, error.detail, error.hint, error.context)


def failure(detail: FailureDetail) -> Exception:
    """Return the exception that the other node raised: a SqlError or a KvError."""
    if isinstance(detail, SqlFailure):
        return _sql_error_of(detail)
    return KvError(detail)


def _sql_error_of(sent: SqlFailure) -> SqlError:
    """Return the error that another node has sent.  A user's function can raise one of any SQLSTATE, and then gives it a context."""
    kind = next((kind for kind in SqlError.__subclasses__() if kind.sqlstate == sent.sqlstate), InternalError)
    error = (kind if sent.context is None else ExternalRoutineError)(sent.message, detail=sent.explanation, hint=sent.hint)
    if sent.context is not None:
        error.sqlstate, error.context = sent.sqlstate, sent.context
    return error
