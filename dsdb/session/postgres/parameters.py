"""Decodes the parameters of a Bind.

A text parameter without a declared type gets its type from the context, as a quoted literal does.

Not here: the forms of values (`dsdb.protocol.postgres.values`), and users' types (`dsdb.sql.statements.describe`).
"""

from functools import partial
from itertools import cycle

from dsdb.protocol.postgres.messages import Bind
from dsdb.protocol.postgres.transcoding import decode_binary
from dsdb.protocol.postgres.values import check_binary_type, decode_parameter
from dsdb.session.postgres.prepared import ParameterForm, Prepared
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
    if not message.values:
        return ()
    found: list[Parameter] = []
    arrays: list[Holding] = []
    forms = prepared.forms.get(message.formats) or _forms(message, prepared)
    for data, (type_, is_binary, digits, size, is_text) in zip(message.values, forms):
        if data is None and (is_text or digits or size > 0):
            found.append(Parameter(type_, None))
        elif data and len(data) <= digits and data.isdigit():
            found.append(Parameter(type_, int(data)))
        elif data and len(data) == size:
            found.append(Parameter(type_, int.from_bytes(data, signed=True)))
        elif data and is_text and data.isascii() and 0 not in data:
            found.append(Parameter(type_, data.decode()))
        else:
            found.append(_parameter(data, len(found), is_binary, prepared, settings, arrays))
    return tuple(found)


def _forms(message: Bind, prepared: Prepared) -> list[ParameterForm]:
    """Decide how the values of a Bind are read, for all that have the same formats."""
    pairs = list(zip(prepared.types, cycle(message.formats or [False])))
    known = {
        (type_, is_binary): (type_, True, 0, _INTEGER_BYTES.get(type_, -1), type_ in PLAIN_TEXTS)
        if is_binary
        else (type_, False, SAFE_DIGITS.get(type_, 0), -1, type_ in PLAIN_TEXTS or type_ == UNKNOWN)
        for type_, is_binary in dict.fromkeys(pairs)
    }
    if len(prepared.forms) >= FORMS_MAX:
        prepared.forms.clear()
    return prepared.forms.setdefault(message.formats, [known[pair] for pair in pairs])


def _parameter(data: bytes | None, at: int, is_binary: bool, prepared: Prepared, settings: Settings, arrays: list[Holding]) -> Parameter:
    """Decode any value.  arrays: gets the memory of a long array."""
    type_, formats, encoding = prepared.types[at], settings.formats, settings.encoding
    if is_binary and type_ == UNKNOWN and prepared.described is not None:
        type_ = prepared.described.types[at]
        if data is not None and at < len(prepared.type_ids):
            check_binary_type(prepared.type_ids[at], type_, number=at + 1)
    elif prepared.needs_catalog and needs_conversion(type_):
        type_ = sent_type(type_, is_binary=is_binary)
    if data is None:
        return Parameter(type_, None)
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
    session.count_next_runs(-1)
    session.end_statement(is_recorded=False)
    return tuple(found)
