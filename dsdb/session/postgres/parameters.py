"""Makes the values of a Bind the parameters of its statement.

Text without a declared type gets its type from the context, as a quoted literal does.

Not here: the forms of values (`dsdb.protocol.postgres.values`), and users' types (`dsdb.sql.statements.describe`).
"""

from functools import partial

from dsdb.protocol.postgres.messages import Bind
from dsdb.protocol.postgres.transcoding import decode_binary
from dsdb.protocol.postgres.values import check_binary_type, decode_parameter
from dsdb.session.postgres.prepared import Prepared
from dsdb.session.session import Session
from dsdb.sql.errors import ProtocolViolationError
from dsdb.sql.resources.memory_budget import hold_items
from dsdb.sql.resources.worker_thread import BYTES_MAX, are_heavy, run_in_thread
from dsdb.sql.session.settings.values import Settings
from dsdb.sql.session.state.result import Parameter
from dsdb.sql.statements.describe import needs_conversion, sent_type
from dsdb.sql.types.sql_type import UNKNOWN
from dsdb.sql.types.times.clock import read_by_clock


def value_formats(message: Bind) -> tuple[bool, ...]:
    """Tell for each value of a Bind whether it is binary."""
    return message.formats if len(message.formats) > 1 else (message.formats or (False,)) * len(message.values)


def decoded_parameters(message: Bind, prepared: Prepared, settings: Settings) -> tuple[Parameter, ...]:
    """Decode the parameters of a Bind.  Those that need a conversion get their `sent_type`.  Raises SqlError."""
    if len(message.values) != prepared.parameters:
        raise ProtocolViolationError(
            f'bind message supplies {len(message.values)} parameters, but prepared statement "{message.statement}" requires '
            f"{prepared.parameters}"
        )
    formats, encoding, found, arrays = settings.formats, settings.encoding, [], []
    for at, (data, type_, binary) in enumerate(zip(message.values, prepared.types, value_formats(message))):
        if binary and type_ == UNKNOWN and prepared.described is not None:
            type_ = prepared.described.types[at]
            if data is not None and at < len(prepared.type_ids):
                check_binary_type(prepared.type_ids[at], type_, number=at + 1)
        elif prepared.needs_catalog and needs_conversion(type_):
            type_ = sent_type(type_, is_binary=binary)
        if data is not None and len(data) > BYTES_MAX and type_.is_array:
            arrays.append(hold_items(min(len(data) // 4, int.from_bytes(data[12:16])) if binary else data.count(b",")))
        if data is None or encoding is None:
            value = None if data is None else decode_parameter(data, type_, formats, is_binary=binary, number=at + 1)
        else:
            decode = partial(decode_parameter, type_=type_, formats=formats, is_binary=binary, number=at + 1)
            value = decode_binary(data, type_, encoding, decode) if binary else decode(encoding.to_utf8(data))
        found.append(Parameter(type_, value))
    return tuple(found)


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
