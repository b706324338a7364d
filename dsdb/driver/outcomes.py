"""The errors of a statement: those of its encoding, those that the node reports, and those after a broken connection."""

import re

import dsdb.sql.condition_names  # noqa: F401 (errors need it, also when the process can open no more files)
from dsdb.driver.statement_text import error_line, is_read_only, may_commit
from dsdb.driver.wire import Wire, WireClosedError
from dsdb.errors import DatabaseError, DataError, error_of
from dsdb.protocol.messages import ErrorMessage, Execute, encode_request
from dsdb.sql.text.scanner import masked

UNDONE = "Nothing of the statement took effect; its rows are to be given anew."
LOST = "The transaction is lost: nothing of it took effect.  Roll back, then run it again."
CUT_OFF = "Run a query again.  A statement that writes may have taken effect: look at the rows first."
OUT_OF_MEMORY = "53200"
LOOK = "Look before you run it again: at the rows, or for a schema change at SHOW JOBS."


def encode_execute(wire: Wire, message: Execute) -> bytes:
    """Encode a statement as a frame.  Raises DatabaseError if it is too large, or holds invalid text."""
    bytes_max = wire.welcome.request_bytes_max
    try:
        data = encode_request(message, bytes_max=bytes_max)
    except UnicodeEncodeError as error:
        raise not_encodable(error) from None
    if data is None:
        # The node would close the connection.
        raise error_of(
            "54000",
            f"the statement is too large: a node takes at most {bytes_max} bytes of text and parameters at once",
            hint="Send the rows in several statements, or a large value in parts.",
        )
    return data


def not_encodable(error: UnicodeEncodeError) -> DataError:
    """Return the error for a text that cannot be sent."""
    return DataError(f"text with lone surrogates has no UTF-8: {error.object[:40]!r}", sqlstate="22021")


_FOREIGN_PARAMETER = re.compile(r"%s|%\(\w+\)s|(?<![:\w]):[A-Za-z_]\w*")
"""Placeholders of other drivers."""


def error_of_message(message: ErrorMessage, sql: str = "", *, has_parameters: bool = False) -> DatabaseError:
    """Return the exception for a node's error message."""
    hint = message.hint
    if has_parameters and message.sqlstate in ("42601", "42P02", "42883") and (found := _FOREIGN_PARAMETER.search(masked(sql))):
        hint = f"Write ? for a parameter, or $1, $2, …, instead of {found[0]}."
        hint += '  Or connect with paramstyle="pyformat".' if found[0] == "%s" else "  Or give the values as a dictionary."
    elif has_parameters and _has_list_after_in(message, sql):
        hint = "For a list, write = ANY(…) instead of IN, and <> ALL(…) instead of NOT IN."
    error = error_of(message.sqlstate, message.message, detail=message.detail, hint=hint, position=message.position)
    error.schema_name, error.table_name = message.schema, message.table
    error.column_name, error.constraint_name = message.column, message.constraint
    error.context = message.context
    if (line := error_line(sql, message.position)) is not None:
        error.line = line
        error.add_note(line)
    return error


def _has_list_after_in(message: ErrorMessage, sql: str) -> bool:
    """Return whether an error comes from `IN ?`, or from `IN (?)` with a list."""
    if message.sqlstate == "42883" and message.message.endswith("[]"):
        return re.search(r"(?i)\bIN\s*\(\s*(\?|\$\d+)\s*\)", masked(sql)) is not None
    return message.sqlstate == "42601" and re.search(r"(?i)\bIN\s*(\?|\$\d)", masked(sql)) is not None


def _refused_for_memory(error: WireClosedError) -> DatabaseError | None:
    """Return the node's error if it ended the session because it had no memory for the statement; it did not even read it."""
    said = error.final_error
    return error_of_message(said) if said is not None and said.sqlstate == OUT_OF_MEMORY else None


def lost_in_autocommit(sql: str, error: WireClosedError) -> DatabaseError:
    """Return the error for a statement outside a transaction whose connection broke."""
    if (refused := _refused_for_memory(error)) is not None:
        return refused
    if is_read_only(sql):
        return error_of("08006", f"the connection broke before the answer came: {error}", hint="The statement may be run again.")
    return error_of(
        "40003",
        f"the connection broke before the answer came: {error}",
        detail="Whether the statement took effect is not known.",
        hint=LOOK,
    )


def lost_reading(error: WireClosedError, *, in_transaction: bool) -> DatabaseError:
    """Return the error for a result whose connection broke after its first part."""
    return error_of("08006", f"the connection broke while the result was read: {error}", hint=LOST if in_transaction else CUT_OFF)


def lost_in_pipeline(lost: DatabaseError, error: WireClosedError, failure: DatabaseError | None) -> DatabaseError:
    """Return the error for a pipeline whose connection broke.  lost: the error of a single statement; failure: an earlier answer.

    No statement runs after a failure, or after the node has ended the session, so the outcome is known then.
    """
    if lost.sqlstate != "40003":
        return lost
    return failure or (lost if error.final_error is None else error_of_message(error.final_error))


def lost_in_transaction(sql: str, error: WireClosedError) -> DatabaseError:
    """Return the error for a statement in a transaction whose connection broke.  sql: empty if the node did not start the statement."""
    if (refused := _refused_for_memory(error)) is not None:
        return refused
    if sql and may_commit(sql):
        return error_of(
            "40003",
            f"the connection broke while the transaction may have been committed: {error}",
            detail="Whether it took effect is not known.",
            hint=LOOK,
        )
    return error_of("08006", f"the connection broke in a transaction: {error}", hint=LOST)
