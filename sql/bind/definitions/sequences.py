"""Applies the options of CREATE SEQUENCE, ALTER SEQUENCE and identity columns to the descriptor of a sequence, and prints them."""

import msgspec

from dsdb.sql.catalog.descriptors import ROW_ID_CACHE, SequenceDescriptor
from dsdb.sql.errors import InvalidParameterError
from dsdb.sql.parse.schema.sequences import SequenceOptions
from dsdb.sql.types.sql_type import SqlType, TypeName

_LIMITS = {"smallint": 2**15, "integer": 2**31, "bigint": 2**63}
_TYPES = {**{name: name for name in _LIMITS}, "int": "integer", "int2": "smallint", "int4": "integer", "int8": "bigint"}
_OF_COLUMNS = {TypeName.SMALLINT: "smallint", TypeName.INT: "integer"}


def new_sequence(name: str, options: SequenceOptions) -> SequenceDescriptor:
    """Return the sequence of a CREATE SEQUENCE.  Its ids are still 0.  Raises InvalidParameterError."""
    return with_options(SequenceDescriptor(sequence_id=0, database_id=0, name=name), options, is_new=True)


def column_sequence(name: str, column_type: SqlType, options: SequenceOptions | None = None) -> SequenceDescriptor:
    """Return the sequence of a SERIAL or IDENTITY column.  Its ids are still 0.  Raises InvalidParameterError."""
    options = options or SequenceOptions()
    plain = SequenceDescriptor(
        sequence_id=0,
        database_id=0,
        name=name if options.name is None else options.name[-1],
        data_type=_OF_COLUMNS.get(column_type.name, "bigint"),
    )
    # The column has the type, and can get a larger one.
    sequence = with_options(plain, options, is_new=True)
    return msgspec.structs.replace(sequence, data_type="bigint", is_cache_asked=options.cache == ROW_ID_CACHE)


def row_id_sequence(name: str) -> SequenceDescriptor:
    """Return the sequence of a hidden row id.  Its ids are still 0."""
    return SequenceDescriptor(sequence_id=0, database_id=0, name=name, cache=ROW_ID_CACHE)


def retyped(sequence: SequenceDescriptor, old: SqlType, new: SqlType) -> SequenceDescriptor:
    """Return the sequence of a column that gets another type.  Bounds at the ends of the old type move.  Raises InvalidParameterError."""
    typed = msgspec.structs.replace(sequence, data_type=_OF_COLUMNS.get(old.name, "bigint"))
    return msgspec.structs.replace(with_options(typed, SequenceOptions(data_type=_OF_COLUMNS.get(new.name, "bigint"))), data_type="bigint")


def with_options(old: SequenceDescriptor, options: SequenceOptions, *, is_new: bool = False) -> SequenceDescriptor:
    """Return a sequence with options applied as PostgreSQL does.  Raises InvalidParameterError."""
    data_type = old.data_type if options.data_type is None else _TYPES.get(options.data_type, "")
    if not data_type:
        raise InvalidParameterError("sequence type must be smallint, integer, or bigint")
    increment = old.increment if options.increment is None else options.increment
    if increment == 0:
        raise InvalidParameterError("INCREMENT must not be zero")
    least, most = _bounds(old, options, data_type, is_ascending=increment > 0, is_new=is_new)
    if options.start is not None:
        start = options.start
    elif is_new:
        start = least if increment > 0 else most
    else:
        start = old.start
    cache = old.asked_cache if options.cache is None else options.cache
    if cache < 1:
        raise InvalidParameterError(f"CACHE ({cache}) must be greater than zero")
    new = msgspec.structs.replace(
        old,
        data_type=data_type,
        increment=increment,
        minimum=least,
        maximum=most,
        start=start,
        cache=cache,
        is_cache_asked=cache == ROW_ID_CACHE and old.is_of_column,
        is_cyclic=old.is_cyclic if options.is_cyclic is None else options.is_cyclic,
    )
    check_within(new, start, "START")
    return new


def _bounds(old: SequenceDescriptor, options: SequenceOptions, data_type: str, *, is_ascending: bool, is_new: bool) -> tuple[int, int]:
    """Return MINVALUE and MAXVALUE.  Raises InvalidParameterError.

    A bound that the statement does not mention stays, or moves with the type if it was at the type's end.
    """
    limit, old_limit = _LIMITS[data_type], _LIMITS[old.data_type]
    least, most = (1, limit - 1) if is_ascending else (-limit, -1)
    if isinstance(options.minimum, int):
        least = options.minimum
    elif options.minimum is None and not is_new:
        least = -limit if old.minimum == -old_limit else old.minimum
    if isinstance(options.maximum, int):
        most = options.maximum
    elif options.maximum is None and not is_new:
        most = limit - 1 if old.maximum == old_limit - 1 else old.maximum
    for word, bound in (("MINVALUE", least), ("MAXVALUE", most)):
        if not -limit <= bound < limit:
            raise InvalidParameterError(f"{word} ({bound}) is out of range for sequence data type {data_type}")
    if least >= most:
        raise InvalidParameterError(f"MINVALUE ({least}) must be less than MAXVALUE ({most})")
    return least, most


def restart_value(sequence: SequenceDescriptor, options: SequenceOptions | None) -> int | None:
    """Return the next value that RESTART gives a sequence; None without that option.  Raises InvalidParameterError."""
    if options is None or options.restart is None:
        return None
    value = options.restart if isinstance(options.restart, int) else sequence.start
    check_within(sequence, value, "RESTART")
    return value


def check_within(sequence: SequenceDescriptor, value: int, word: str) -> None:
    """Check that a sequence can have a value.  Raises InvalidParameterError."""
    if value < sequence.minimum:
        raise InvalidParameterError(f"{word} value ({value}) cannot be less than MINVALUE ({sequence.minimum})")
    if value > sequence.maximum:
        raise InvalidParameterError(f"{word} value ({value}) cannot be greater than MAXVALUE ({sequence.maximum})")


def options_text(sequence: SequenceDescriptor, column_type: SqlType | None = None) -> str:
    """Return the options that differ from the defaults, as SQL; empty if none does.  column_type: of the column that owns the sequence."""
    plain = new_sequence(sequence.name, SequenceOptions()) if column_type is None else column_sequence(sequence.name, column_type)
    words = []
    if column_type is None and sequence.data_type != plain.data_type:
        words.append(f"AS {sequence.data_type}")
    if sequence.start != plain.start:
        words.append(f"START WITH {sequence.start}")
    if sequence.increment != plain.increment:
        words.append(f"INCREMENT BY {sequence.increment}")
    if (sequence.minimum, sequence.maximum) != (plain.minimum, plain.maximum):
        words.append(f"MINVALUE {sequence.minimum} MAXVALUE {sequence.maximum}")
    if sequence.asked_cache != plain.cache:
        words.append(f"CACHE {sequence.asked_cache}")
    if sequence.is_cyclic:
        words.append("CYCLE")
    return " ".join(words)
