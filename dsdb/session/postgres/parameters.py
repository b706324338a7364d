"""Decodes the parameters of a Bind.

A text parameter without a declared type gets its type from the context, as a quoted literal does.

Not here: the forms of values (`dsdb.protocol.postgres.values`), and users' types (`dsdb.sql.statements.describe`).
"""

from functools import partial
from itertools import cycle

from dsdb.protocol.postgres.messages import Bind
from dsdb.protocol.postgres.transcoding import decode_binary
from dsdb.protocol.postgres.values import check_binary_type, decode_parameter
from dsdb.session.postgres.prepared import Decoder, Prepared
from dsdb.session.session import Session
from dsdb.sql.errors import ProtocolViolationError
from dsdb.sql.resources.memory_budget import Holding, hold_items
from dsdb.sql.resources.worker_thread import BYTES_MAX, are_heavy, run_in_thread
from dsdb.sql.session.settings.values import Settings
from dsdb.sql.session.state.result import Parameter
from dsdb.sql.statements.describe import needs_conversion, sent_type
from dsdb.sql.types.builtin.integers import SAFE_DIGITS
from dsdb.sql.types.builtin.strings import PLAIN_TEXTS
from dsdb.sql.types.sql_type import BIGINT, INT, SMALLINT, UNKNOWN
from dsdb.sql.types.times.clock import read_by_clock
from dsdb.sql.types.type_ids import JSON_PATH_ENTRY
from dsdb.storage.python_source import Source

FORMS_MAX = 16
"""Combinations of text and binary values that are kept for one list of types."""
_INTEGER_BYTES = {SMALLINT: 2, INT: 4, BIGINT: 8}


def decoded_parameters(message: Bind, prepared: Prepared, settings: Settings) -> tuple[Parameter, ...]:
    """Decode the parameters of a Bind.  Those that need a conversion get their `sent_type`.  Raises SqlError."""
    if len(message.values) != prepared.parameters:
        raise ProtocolViolationError(
            f'bind message supplies {len(message.values)} parameters, but prepared statement "{message.statement}" requires '
            f"{prepared.parameters}"
        )
    return decoder(message.formats, prepared)(message.values, prepared, settings, [])


def decoder(formats: tuple[bool, ...], prepared: Prepared) -> Decoder:
    """Return the decoder for the Binds that have some formats.  It needs no further call for integers and ASCII texts."""
    if (found := prepared.decoders.get(formats)) is not None:
        return found
    pairs = list(zip(prepared.types, cycle(formats or [False])))
    known = {
        (type_, is_binary): (type_, 0, _INTEGER_BYTES.get(type_, 0), type_ in PLAIN_TEXTS, True)
        if is_binary
        else (type_, SAFE_DIGITS.get(type_, 0), 0, type_ in PLAIN_TEXTS or type_ == UNKNOWN, False)
        for type_, is_binary in dict.fromkeys(pairs)
    }
    source = Source("decode_parameters", "values, prepared, settings, arrays")
    new, other = source.bind(Parameter, "new"), source.bind(_parameter, "other")
    cases = [
        (2, "{0} and len({0}) <= {2} and {0}.isdigit()", new + "({1}, int({0}))"),
        (3, "{0} and len({0}) == {3}", new + "({1}, int.from_bytes({0}, signed=True))"),
        (4, "{0} and {0}.isascii() and 0 not in {0}", new + "({1}, {0}.decode())"),
    ]
    forms = [(*known[pair], at) for at, pair in enumerate(pairs)]
    source.line(f"return tuple({source.each('values', forms, cases, other + '({0}, {6}, {5}, prepared, settings, arrays)')})")
    if len(prepared.decoders) >= FORMS_MAX:
        prepared.decoders.clear()
    return prepared.decoders.setdefault(formats, source.function())


def _parameter(data: bytes | None, at: int, is_binary: bool, prepared: Prepared, settings: Settings, arrays: list[Holding]) -> Parameter:
    """Decode any value.  arrays: gets the memory of a long array."""
    type_ = prepared.types[at]
    if is_binary and type_ == UNKNOWN and prepared.described is not None:
        type_ = prepared.described.types[at]
        if data is not None and at < len(prepared.type_ids):
            if prepared.type_ids[at] == JSON_PATH_ENTRY.oid:
                data, is_binary = data.removeprefix(b"\x01"), False  # its binary form is a version, and the text
            else:
                check_binary_type(prepared.type_ids[at], type_, number=at + 1)
    elif prepared.needs_catalog and needs_conversion(type_):
        type_ = sent_type(type_, is_binary=is_binary)
    if data is None:
        return Parameter(type_, None)
    formats, encoding = settings.formats, settings.encoding
    if len(data) > BYTES_MAX and type_.is_array:
        arrays.append(hold_items(min(len(data) // 4, int.from_bytes(data[12:16])) if is_binary else data.count(b",")))
    if encoding is None:
        return Parameter(type_, decode_parameter(data, type_, formats, is_binary=is_binary, number=at + 1))
    decode = partial(decode_parameter, type_=type_, formats=formats, is_binary=is_binary, number=at + 1)
    return Parameter(type_, decode_binary(data, type_, encoding, decode) if is_binary else decode(encoding.to_utf8(data)))


async def slow_parameters(message: Bind, prepared: Prepared, session: Session, running_id: int) -> tuple[Parameter, ...]:
    """Return the parameters of a Bind whose values are large, or need the catalogue or the time.  Raises SqlError.

    The work counts as a statement, so that the time limit and a cancel request stop it.
    """
    state, executor = session.state, session.executor
    session.begin_statement(running_id, prepared.text)
    if prepared.needs_catalog:
        prepared.declare(await executor.find_types(state, prepared.type_ids))
    decode = partial(read_by_clock, executor.now(state), state.settings.formats.zone, decoded_parameters, message, prepared, state.settings)
    found = list(await run_in_thread(decode) if are_heavy(message.values) else decode())
    for at, type_ in enumerate(prepared.types if prepared.needs_catalog else ()):
        if needs_conversion(type_):
            found[at] = await executor.convert(state, found[at], type_)
    session.runs = 0
    session.end_statement()
    return tuple(found)
