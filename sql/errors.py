"""Errors of statements: one class for each SQLSTATE.

A message names the problem and the value; a hint names the next step.  These errors are always about the user's statement, data or
environment.  A bug of dsdb becomes InternalError, which only the root of a session raises.
"""

from collections.abc import Sequence
from typing import TYPE_CHECKING, ClassVar, Protocol

if TYPE_CHECKING:
    from dsdb.sql.notice import Notice

CONTEXT_CHARS_MAX = 20_000
"""The context of an error leaves out the outer calls beyond this length."""


class NamedTable(Protocol):
    """A table's descriptor."""

    @property
    def name(self) -> str:
        """Its name."""

    @property
    def schema_id(self) -> int:
        """Id of its schema, 0 for `public`."""


class SqlError(Exception):
    """Base of all SQL errors.

    position: offset of the token at fault in the statement's text, in characters, from 1; None if unknown.  schema, table, column,
    constraint: names of what the error is about, where PostgreSQL gives them as fields; schema_id: of the schema, 0 for `public`.
    context: a line for each call of a function that the error has ended, the innermost first.  datatype: the name of a type.
    shown_values: id of a table, ids of its columns whose values `detail` shows, and the detail for users who may not read them.
    """

    sqlstate: str = "XX000"
    notices: "Sequence[Notice]" = ()
    """Those of the statement before the error, which the client receives first."""
    routine: ClassVar[str | None] = None
    """The function of PostgreSQL that raises it, if clients tell errors apart by that."""

    def __init__(self, message: str, *, detail: str | None = None, hint: str | None = None, position: int | None = None) -> None:
        super().__init__(message)
        self.message = message
        self.detail = detail
        self.hint = hint
        self.position = position
        self.schema: str | None = None
        self.schema_id = 0
        self.table: str | None = None
        self.column: str | None = None
        self.constraint: str | None = None
        self.datatype: str | None = None
        self.context: str | None = None
        self.shown_values: tuple[int, tuple[int, ...], str | None] | None = None

    def add_context(self, line: str) -> None:
        """Note a call that the error passes on its way to the client."""
        if self.context is None or len(self.context) < CONTEXT_CHARS_MAX:
            self.context = line if self.context is None else f"{self.context}\n{line}"


def concerning[ErrorT: SqlError](error: ErrorT, table: NamedTable, *, column: str | None = None, constraint: str | None = None) -> ErrorT:
    """Return an error with the names of what it is about."""
    error.table, error.schema_id, error.column, error.constraint = table.name, table.schema_id, column, constraint
    return error


class SqlConnectionError(SqlError):
    """The connection to the node, or the node itself, has failed."""

    sqlstate = "08006"


class ProtocolViolationError(SqlError):
    """A message violates the protocol."""

    sqlstate = "08P01"


class FeatureNotSupportedError(SqlError):
    """dsdb does not support the feature."""

    sqlstate = "0A000"


class CardinalityViolationError(SqlError):
    """A statement changes a row twice, or a scalar sub-query returns several rows."""

    sqlstate = "21000"


class StringTruncationError(SqlError):
    """A string is longer than its column allows."""

    sqlstate = "22001"


class NumericOutOfRangeError(SqlError):
    """A number does not fit its type."""

    sqlstate = "22003"


class InvalidDatetimeError(SqlError):
    """Text is not a date, time or interval."""

    sqlstate = "22007"


class DatetimeOverflowError(SqlError):
    """A date or time lies outside what its type can hold."""

    sqlstate = "22008"


class ZeroLengthStringError(SqlError):
    """A function does not take an empty text."""

    sqlstate = "2200F"


class InvalidXmlDocumentError(SqlError):
    """A text is not a well-formed XML document."""

    sqlstate = "2200M"


class InvalidXmlContentError(SqlError):
    """A text is not well-formed XML."""

    sqlstate = "2200N"


class NullNotAllowedError(SqlError):
    """A function does not take this NULL."""

    sqlstate = "22004"


class DivisionByZeroError(SqlError):
    """A division by zero."""

    sqlstate = "22012"


class InvalidParameterError(SqlError):
    """A parameter's value is not allowed."""

    sqlstate = "22023"


class InvalidSampleError(SqlError):
    """TABLESAMPLE has a percentage below 0 or above 100."""

    sqlstate = "2202H"


class BitLengthError(SqlError):
    """A bit string has another length than it needs."""

    sqlstate = "22026"


class ArraySubscriptError(SqlError):
    """The place of a bit is outside of its string, or subscripts or dimensions do not fit an array."""

    sqlstate = "2202E"


class SubstringError(SqlError):
    """A length or position in a text or bytea is invalid."""

    sqlstate = "22011"


class InvalidEscapeError(SqlError):
    """A pattern ends with an escape character."""

    sqlstate = "22025"


class InvalidRegularExpressionError(SqlError):
    """A regular expression is invalid."""

    sqlstate = "2201B"


class LogarithmError(SqlError):
    """The argument of a logarithm is zero or negative."""

    sqlstate = "2201E"


class PowerError(SqlError):
    """The result of a root or power is not a real number."""

    sqlstate = "2201F"


class WidthBucketError(SqlError):
    """The bounds or the count of width_bucket are invalid."""

    sqlstate = "2201G"


class InvalidLimitError(SqlError):
    """A negative LIMIT."""

    sqlstate = "2201W"


class InvalidOffsetError(SqlError):
    """A negative OFFSET."""

    sqlstate = "2201X"


class InvalidDataError(SqlError):
    """Data sent with a statement contains a value that its type does not allow."""

    sqlstate = "22000"


class CharacterError(SqlError):
    """The character cannot be stored in text."""

    sqlstate = "22021"


class InvalidTextError(SqlError):
    """The text is not a value of the type."""

    sqlstate = "22P02"


class NotNullViolationError(SqlError):
    """NULL in a NOT NULL column."""

    sqlstate = "23502"


class ForeignKeyViolationError(SqlError):
    """The referenced row does not exist."""

    sqlstate = "23503"


class RestrictViolationError(ForeignKeyViolationError):
    """A foreign key with RESTRICT refers to the row."""

    sqlstate = "23001"


class UniqueViolationError(SqlError):
    """The key exists."""

    sqlstate = "23505"


class ExclusionViolationError(SqlError):
    """Two rows conflict under an EXCLUDE constraint."""

    sqlstate = "23P01"


class CheckViolationError(SqlError):
    """A row violates a CHECK constraint."""

    sqlstate = "23514"


class InvalidTransactionStateError(SqlError):
    """The statement is not allowed in the transaction's present state."""

    sqlstate = "25000"


class ActiveTransactionError(InvalidTransactionStateError):
    """The statement is not allowed inside a transaction, or only as its first."""

    sqlstate = "25001"


class ReadOnlyTransactionError(InvalidTransactionStateError):
    """A read-only transaction cannot write."""

    sqlstate = "25006"


class NoActiveTransactionError(InvalidTransactionStateError):
    """The statement is only allowed inside a transaction."""

    sqlstate = "25P01"


class FailedTransactionError(InvalidTransactionStateError):
    """The transaction has failed and can only be rolled back."""

    sqlstate = "25P02"


class IdleInTransactionError(InvalidTransactionStateError):
    """A transaction stayed open too long without a statement."""

    sqlstate = "25P03"


class DependentObjectsError(SqlError):
    """Another object needs the object."""

    sqlstate = "2BP01"


class InvalidAuthorizationError(SqlError):
    """Authentication failed."""

    sqlstate = "28000"


class InvalidPasswordError(SqlError):
    """The name or the password is wrong."""

    sqlstate = "28P01"


class InvalidGrantError(SqlError):
    """A role or right cannot be granted like this."""

    sqlstate = "0LP01"


class UndefinedSavepointError(SqlError):
    """The savepoint does not exist."""

    sqlstate = "3B001"


class InvalidCatalogNameError(SqlError):
    """The database does not exist."""

    sqlstate = "3D000"


class InvalidSchemaNameError(SqlError):
    """The schema does not exist."""

    sqlstate = "3F000"


class SerializationError(SqlError):
    """The transaction conflicts with another one.  Run it again."""

    sqlstate = "40001"


class UnchangeableSettingError(SqlError):
    """The setting cannot be changed."""

    sqlstate = "55P02"


class LockNotAvailableError(SqlError):
    """Another transaction has locked the row."""

    sqlstate = "55P03"


class UnknownOutcomeError(SqlError):
    """It is unknown whether the statement took effect.  Check the rows before you run it again."""

    sqlstate = "40003"


class SqlSyntaxError(SqlError):
    """The text is not valid SQL."""

    sqlstate = "42601"


class NameTooLongError(SqlError):
    """A label of a path is too long."""

    sqlstate = "42622"


class UndefinedColumnError(SqlError):
    """The column does not exist."""

    sqlstate = "42703"


class UndefinedTableError(SqlError):
    """The table or sequence does not exist."""

    sqlstate = "42P01"


class AmbiguousFunctionError(SqlError):
    """Several forms of a function or operator fit, because the type of an argument is unknown."""

    sqlstate = "42725"


class UndefinedFunctionError(SqlError):
    """No function or operator has this name and these argument types."""

    sqlstate = "42883"


class UndefinedParameterError(SqlError):
    """A parameter has no value, or a value has no parameter."""

    sqlstate = "42P02"


class UndefinedPreparedStatementError(SqlError):
    """The session has no prepared statement of this name."""

    sqlstate = "26000"


class DuplicatePreparedStatementError(SqlError):
    """The session has a prepared statement of this name."""

    sqlstate = "42P05"


class UndefinedObjectError(SqlError):
    """The type, constraint or setting does not exist."""

    sqlstate = "42704"


class InvalidForeignKeyError(SqlError):
    """A foreign key refers to columns that no unique constraint covers."""

    sqlstate = "42830"


class DuplicateObjectError(SqlError):
    """A constraint or another object has the name already."""

    sqlstate = "42710"


class DuplicateColumnError(SqlError):
    """A column is named twice."""

    sqlstate = "42701"


class DuplicateTableError(SqlError):
    """A table or sequence of this name exists."""

    sqlstate = "42P07"


class DuplicateDatabaseError(SqlError):
    """A database of this name exists."""

    sqlstate = "42P04"


class DuplicateSchemaError(SqlError):
    """A schema of this name exists."""

    sqlstate = "42P06"


class InvalidNameError(SqlError):
    """A text that should be the name of an object is malformed."""

    sqlstate = "42602"


class ReservedNameError(SqlError):
    """Only the system may use the name."""

    sqlstate = "42939"


class DuplicateAliasError(SqlError):
    """Two tables in one FROM have the same name or alias."""

    sqlstate = "42712"


class AmbiguousAliasError(SqlError):
    """Several tables of a query have the name."""

    sqlstate = "42P09"


class AmbiguousColumnError(SqlError):
    """Several tables have a column of this name."""

    sqlstate = "42702"


class GroupingError(SqlError):
    """A column is neither grouped nor aggregated, or an aggregate is not allowed there."""

    sqlstate = "42803"


class WindowingError(SqlError):
    """A window function is not allowed there."""

    sqlstate = "42P20"


class DatatypeMismatchError(SqlError):
    """An expression has the wrong type."""

    sqlstate = "42804"


class CannotCoerceError(SqlError):
    """There is no cast between the types."""

    sqlstate = "42846"


class IndeterminateTypeError(SqlError):
    """The type of a parameter or NULL cannot be inferred."""

    sqlstate = "42P18"


class InvalidColumnReferenceError(SqlError):
    """A column or position cannot be referenced there."""

    sqlstate = "42P10"


class InvalidColumnDefinitionError(SqlError):
    """The parts of a column's definition conflict."""

    sqlstate = "42611"


class InvalidTableDefinitionError(SqlError):
    """The definition of a table is invalid."""

    sqlstate = "42P16"


class InvalidObjectDefinitionError(SqlError):
    """The object depends on itself."""

    sqlstate = "42P17"


class InsufficientPrivilegeError(SqlError):
    """Nobody is allowed to do this."""

    sqlstate = "42501"


class WrongObjectTypeError(SqlError):
    """The object has the wrong kind, such as a sequence in DROP TABLE."""

    sqlstate = "42809"


class GeneratedAlwaysError(SqlError):
    """A GENERATED ALWAYS column cannot be given a value."""

    sqlstate = "428C9"


class OutOfMemoryError(SqlError):
    """The statement needs more memory than its limit."""

    sqlstate = "53200"


class DiskFullError(SqlError):
    """A disk is full."""

    sqlstate = "53100"


class TooManyConnectionsError(SqlError):
    """The node has reached its limit of sessions."""

    sqlstate = "53300"


class ProgramLimitError(SqlError):
    """A limit of dsdb is exceeded (`limits`)."""

    sqlstate = "54000"


class StatementTooComplexError(SqlError):
    """A statement is nested too deeply, or its expressions are too long."""

    sqlstate = "54001"


class ObjectNotInStateError(SqlError):
    """An object is not in the state that the statement needs."""

    sqlstate = "55000"


class ObjectInUseError(SqlError):
    """Another session uses the object."""

    sqlstate = "55006"


class QueryCanceledError(SqlError):
    """The user cancelled the statement, or its time limit was reached."""

    sqlstate = "57014"


class ShutdownError(SqlError):
    """The node is stopping."""

    sqlstate = "57P01"


class AdminShutdownError(SqlError):
    """Another session has ended this one."""

    sqlstate = "57P01"


NODES_DOWN_HINT = (
    "Start the nodes that are down, or repair the network to them. "
    "If their disks are lost for good, `dsdb debug recover` goes on without them."
)
_LATER_HINT = "Run the statement again later. If it keeps failing, `dsdb node ls` shows which nodes answer."


class CannotConnectNowError(SqlError):
    """The node, or a range that the statement needs, is not available now, because too few replicas answer."""

    sqlstate = "57P03"

    def __init__(self, message: str, *, hint: str | None = None) -> None:
        super().__init__(message, hint=hint or (NODES_DOWN_HINT if "unreachable: node" in message else _LATER_HINT))


class DataCorruptedError(SqlError):
    """Stored data is damaged, and its range is out of service."""

    sqlstate = "XX001"


class InternalError(SqlError):
    """A bug in dsdb.  The log has the details."""

    sqlstate = "XX000"


class TransactionTimeoutError(InvalidTransactionStateError):
    """A transaction has taken longer than transaction_timeout."""

    sqlstate = "25P04"


class IdleSessionError(SqlError):
    """A session has had no statement for longer than idle_session_timeout."""

    sqlstate = "57P05"


class UntranslatableCharacterError(SqlError):
    """An encoding lacks a character."""

    sqlstate = "22P05"


class UnsupportedEscapeError(SqlError):
    """A JSON string contains an escape for which no character exists."""

    sqlstate = "22P05"


class JsonPathError(SqlError):
    """A path does not fit the value."""

    sqlstate = "22038"


class MissingMemberError(SqlError):
    """A strict path names a member that an object lacks."""

    sqlstate = "2203A"


class MissingArrayError(SqlError):
    """A strict path treats a value as an array that is none."""

    sqlstate = "22039"


class MissingObjectError(SqlError):
    """A strict path treats a value as an object that is none."""

    sqlstate = "2203C"


class SubscriptError(SqlError):
    """A strict path names an element beyond the end of an array."""

    sqlstate = "22033"


class NonNumericItemError(SqlError):
    """A path applies a method of numbers to another value."""

    sqlstate = "22036"


class MissingNumberError(SqlError):
    """A path puts a sign before a value that is no number."""

    sqlstate = "2203B"


class DuplicateJsonKeyError(SqlError):
    """An object WITH UNIQUE KEYS has a key twice."""

    sqlstate = "22030"


class PathDatetimeError(SqlError):
    """A path applies a method of dates and times to another value."""

    sqlstate = "22031"


class SeveralJsonItemsError(SqlError):
    """The path of JSON_VALUE or JSON_QUERY finds more than one item."""

    sqlstate = "22034"


class NoJsonItemError(SqlError):
    """A path with ERROR ON EMPTY finds no item."""

    sqlstate = "22035"


class ScalarRequiredError(SqlError):
    """The path of JSON_VALUE finds an array or an object."""

    sqlstate = "2203F"


class ZoneOffsetError(SqlError):
    """An offset from UTC has more than 15 hours, or more than 59 minutes or seconds."""

    sqlstate = "22009"


class IntervalOverflowError(SqlError):
    """A field in the text of an interval is too large."""

    sqlstate = "22015"


class FrameOffsetError(SqlError):
    """The offset of PRECEDING or FOLLOWING is negative or NaN."""

    sqlstate = "22013"


class NtileError(SqlError):
    """The argument of ntile is not positive."""

    sqlstate = "22014"


class NthValueError(SqlError):
    """The place that nth_value takes is not positive."""

    sqlstate = "22016"


class InvalidFunctionDefinitionError(SqlError):
    """The arguments, result, options and body of a routine do not fit together."""

    sqlstate = "42P13"


class DuplicateFunctionError(SqlError):
    """The schema has a routine of this name and these argument types."""

    sqlstate = "42723"


class InvalidTransactionTerminationError(SqlError):
    """COMMIT or ROLLBACK in a routine that cannot end its transaction."""

    sqlstate = "2D000"


class TableInUseError(SqlError):
    """A routine changes the structure of a table that a running statement of its session uses."""

    sqlstate = "55006"


class ExternalRoutineInvocationError(SqlError):
    """A function of an extension has refused its arguments."""

    sqlstate = "39000"


class ExternalRoutineError(SqlError):
    """A function has raised an exception, or its worker has ended."""

    sqlstate = "38000"


class InsufficientResourcesError(SqlError):
    """No worker is free, or none can be started."""

    sqlstate = "53000"


class TriggeredChangeError(SqlError):
    """A trigger or function has changed a row that its statement was about to change."""

    sqlstate = "27000"


class TriggerProtocolError(SqlError):
    """A trigger's function was fired by an event that it is not made for."""

    sqlstate = "39P01"


def is_catchable(error: SqlError) -> bool:
    """Tell whether a routine's handler may catch an error.  After a conflict or a lost node the transaction cannot go on."""
    return not isinstance(error, SerializationError) and type(error).sqlstate[:2] not in ("08", "57") and type(error).sqlstate != "40003"
