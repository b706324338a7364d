"""Makes what a worker needs of a routine's descriptor."""

from dsdb.sql.catalog.code.routines import RoutineCall, RoutineDescriptor
from dsdb.sql.errors import FeatureNotSupportedError, InvalidFunctionDefinitionError
from dsdb.sql.python.messages import Source
from dsdb.sql.python.vector_functions import VECTOR_LANGUAGE, VectorFunction, code_digest, registered
from dsdb.sql.types.builtin.vectors import vector_type
from dsdb.sql.types.sql_type import (
    BIGINT,
    BOOL,
    BYTEA,
    DATE,
    DOUBLE,
    INT,
    INTERVAL,
    JSON,
    JSONB,
    NUMERIC,
    REAL,
    SMALLINT,
    TEXT,
    TIME,
    TIMESTAMP,
    TIMESTAMPTZ,
    UUID,
    VARCHAR,
    SqlType,
)

CHECKED_TEXTS = frozenset({JSON, JSONB, NUMERIC})
"""Types whose values are texts in Arrow, which the node must read to check them."""
_ARROW_TYPES = frozenset(
    {BOOL, SMALLINT, INT, BIGINT, REAL, DOUBLE, TEXT, VARCHAR, BYTEA, UUID, DATE, TIME, TIMESTAMP, TIMESTAMPTZ, INTERVAL}
)
"""Types that have a form in Arrow, as have their arrays."""
_OTHER_LANGUAGE = "Use LANGUAGE plpython3u."


def source_of(routine: RoutineDescriptor) -> Source:
    """Return the text of a routine, or of the block of DO."""
    kind = "block" if not routine.routine_id else "procedure" if routine.is_procedure else "function"
    return Source(kind, routine.name, routine.body, tuple([argument.name for argument in routine.inputs]))


def digest_of(routine: RoutineDescriptor) -> str:
    """Return the `code_digest` of a routine."""
    return code_digest(routine.language, source_of(routine), [argument.type for argument in routine.inputs])


def vector_function(call: RoutineCall) -> VectorFunction:
    """Return a function of plpyarrow.  Raises FeatureNotSupportedError, InvalidFunctionDefinitionError if it cannot be one."""
    routine = call.routine
    if routine.is_procedure or routine.returns_set or not routine.inputs:
        raise FeatureNotSupportedError(f"a function in {VECTOR_LANGUAGE} takes arguments and returns one value a row", hint=_OTHER_LANGUAGE)
    if routine.volatility == "v":
        hint = "Say IMMUTABLE: it may run on any node, for any rows, and any number of times."
        raise InvalidFunctionDefinitionError(f"a function in {VECTOR_LANGUAGE} cannot be VOLATILE", hint=hint)
    types = tuple([type_ for type_, argument in zip(call.types, routine.arguments) if argument.is_input])
    for type_ in (*[argument.type for argument in routine.inputs], routine.result):
        if not _has_arrow_form(type_):
            raise FeatureNotSupportedError(f"functions in {VECTOR_LANGUAGE} cannot take or return type {type_}", hint=_OTHER_LANGUAGE)
    return registered(VectorFunction(source_of(routine), tuple([type_.plain for type_ in types]), call.result.plain, routine.is_strict))


def _has_arrow_form(type_: SqlType) -> bool:
    item = type_.element or type_
    has_form = item.plain in _ARROW_TYPES or type_.plain in CHECKED_TEXTS or vector_type(type_) is not None
    return type_.domain is None and item.domain is None and has_form
