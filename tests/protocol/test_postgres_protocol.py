"""PostgreSQL's protocol without a network: messages, their order, values, and the rows of COPY."""

import contextlib
import decimal
import re
import struct
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from dsdb.protocol.errors import ProtocolError
from dsdb.protocol.postgres.binary_rows import HEADER, BinaryRowReader
from dsdb.protocol.postgres.copy_rows import RowReader, RowWriter
from dsdb.protocol.postgres.errors import BadCopyFormatError, InvalidBinaryError
from dsdb.protocol.postgres.frames import MessageReader, message
from dsdb.protocol.postgres.messages import (
    Bind,
    CancelRequest,
    Close,
    CopyData,
    CopyDone,
    CopyFail,
    Describe,
    EncryptionRequest,
    Execute,
    Flush,
    Parse,
    Query,
    Run,
    Startup,
    Sync,
    Terminate,
    TooLarge,
    decode_first,
    decode_messages,
    decode_request,
    is_postgres,
)
from dsdb.protocol.postgres.states import ServerSide
from dsdb.protocol.postgres.values import decode_parameter, encoder, sql_type
from dsdb.rpc.frames import RPC_MAGIC
from dsdb.sql.errors import CharacterError, DatetimeOverflowError, ProtocolViolationError, SqlError
from dsdb.sql.parse.transfer.copy_command import CopyCommand, CopyFormat, split_copies
from dsdb.sql.rows.result_columns import ResultColumn
from dsdb.sql.types.sql_type import BIGINT, DATE, INT, NUMERIC, TEXT, SqlType, TypeName
from dsdb.sql.types.styles.formats import DEFAULT_FORMATS
from dsdb.sql.types.type_ids import TYPE_IDS

INT64 = st.integers(-(2**63), 2**63 - 1)
STRINGS = st.text(st.characters(exclude_characters="\0", exclude_categories=["Cs"]), max_size=20)
MOMENTS = st.integers(-(10**17), 10**17)
BY_TYPE: dict[TypeName, st.SearchStrategy[Any]] = {
    TypeName.BOOL: st.booleans(),
    TypeName.SMALLINT: st.integers(-(2**15), 2**15 - 1),
    TypeName.INT: st.integers(-(2**31), 2**31 - 1),
    TypeName.BIGINT: INT64,
    TypeName.REAL: st.floats(width=32, allow_nan=False),
    TypeName.DOUBLE: st.floats(allow_nan=False),
    TypeName.DECIMAL: st.decimals(allow_infinity=False, allow_nan=False, min_value=-(10**30), max_value=10**30, places=7),
    TypeName.TEXT: STRINGS,
    TypeName.VARCHAR: STRINGS,
    TypeName.BYTEA: st.binary(max_size=20),
    TypeName.DATE: st.integers(-700_000, 2_000_000),
    TypeName.TIME: st.integers(0, 86_400_000_000),
    TypeName.TIMESTAMP: MOMENTS,
    TypeName.TIMESTAMPTZ: MOMENTS,
    TypeName.INTERVAL: st.tuples(st.integers(-1000, 1000), st.integers(-100_000, 100_000), st.integers(-(10**15), 10**15)),
    TypeName.UUID: st.binary(min_size=16, max_size=16),
    TypeName.VARBIT: st.text("01", max_size=30),
    TypeName.JSON: st.sampled_from([' {"b":1, "b" : 2}', "null"]),
    TypeName.JSONB: st.sampled_from(['{"b": 1.50, "aa": ["ä"]}', "null"]),
}


@pytest.mark.parametrize("name", BY_TYPE, ids=lambda name: name.name)
@pytest.mark.parametrize("is_binary", [False, True], ids=["text", "binary"])
def test_values_round_trip(name: TypeName, is_binary: bool) -> None:
    type_ = sql_type(TYPE_IDS[name])
    assert type_ == SqlType(name)

    @given(BY_TYPE[name])
    def check(value: Any) -> None:
        data = encoder(type_, DEFAULT_FORMATS, is_binary=is_binary)(value)
        found = decode_parameter(data, type_, DEFAULT_FORMATS, is_binary=is_binary, number=1)
        assert found == value

    check()


@pytest.mark.parametrize(
    ("text", "groups", "weight", "sign", "scale"),
    [
        ("0", (), 0, 0, 0),
        ("0.00", (), 0, 0, 2),
        ("12345.6789", (1, 2345, 6789), 1, 0, 4),
        ("-0.00012", (1, 2000), -1, 0x4000, 5),
        ("10000", (1,), 1, 0, 0),
        ("NaN", (), 0, 0xC000, 0),
    ],
)
def test_decimals_have_the_bytes_of_postgresql(text: str, groups: tuple[int, ...], weight: int, sign: int, scale: int) -> None:
    data = encoder(NUMERIC, DEFAULT_FORMATS, is_binary=True)(decimal.Decimal(text))
    assert data == struct.pack(f">hhHh{len(groups)}h", len(groups), weight, sign, scale, *groups)
    assert str(decode_parameter(data, NUMERIC, DEFAULT_FORMATS, is_binary=True, number=1)) == text


@pytest.mark.parametrize(
    ("data", "type_", "kind"),
    [
        (b"\0\0\0", INT, ProtocolViolationError),
        (bytes(9), BIGINT, InvalidBinaryError),
        (b"\xff", TEXT, CharacterError),
        (b"\x7f\xff\xff\xfe", DATE, DatetimeOverflowError),
        (b"\0\x02\0\0\0\0\0\0\0\x01", NUMERIC, InvalidBinaryError),
    ],
)
def test_invalid_binary_values_are_refused(data: bytes, type_: SqlType, kind: type[SqlError]) -> None:
    with pytest.raises(kind):
        decode_parameter(data, type_, DEFAULT_FORMATS, is_binary=True, number=1)


MESSAGES = [
    (message(b"Q", b"select 1\0"), Query(text="select 1")),
    (message(b"P", b"s\0select $1\0", struct.pack(">hI", 1, 23)), Parse(name="s", text="select $1", types=(23,))),
    (
        message(b"B", b"p\0s\0", struct.pack(">hhhi", 1, 1, 2, 2), b"ab", struct.pack(">ihh", -1, 1, 0)),
        Bind(portal="p", statement="s", formats=(True,), values=(b"ab", None), result_formats=(False,)),
    ),
    (message(b"D", b"Sx\0"), Describe(name="x", is_portal=False)),
    (message(b"E", b"p\0", struct.pack(">i", 5)), Execute(portal="p", rows_max=5)),
    (message(b"C", b"Pp\0"), Close(name="p", is_portal=True)),
    (message(b"H"), Flush()),
    (message(b"d", b"1\t2\n"), CopyData(data=b"1\t2\n")),
    (message(b"c"), CopyDone()),
    (message(b"f", b"why\0"), CopyFail(reason="why")),
    (message(b"S"), Sync()),
    (message(b"X"), Terminate()),
]


@pytest.mark.parametrize("size", [1, 3, 7, 1000])
def test_messages_are_read_from_pieces_of_any_size(size: int) -> None:
    reader, found = MessageReader(message_bytes_max=1_000), []
    data = b"".join(encoded for encoded, _ in MESSAGES)
    for at in range(0, len(data), size):
        found += decode_messages(reader.receive(data[at : at + size]))
    assert found == [expected for _, expected in MESSAGES]


def test_the_execute_of_a_portal_takes_over_its_describe() -> None:
    describe, execute = message(b"D", b"P\0"), message(b"E", b"\0", bytes(4))
    data = describe + execute + message(b"D", b"Pp\0") + execute + describe + execute + message(b"S")
    described = Execute(portal="", is_described=True)
    found = decode_messages(MessageReader(message_bytes_max=1_000).receive(data))
    assert found == [described, Describe(name="p", is_portal=True), Execute(portal=""), described, Sync()]


@pytest.mark.parametrize("size", [1, 3, 7, 1000])
def test_a_statement_above_the_limit_is_dropped_without_being_stored(size: int) -> None:
    reader, found = MessageReader(message_bytes_max=20, droppable=b"Q"), []
    data = message(b"S") + message(b"Q", b"x" * 16 + b"\0") + message(b"Q", b"x" * 15 + b"\0")
    for at in range(0, len(data), size):
        found += decode_messages(reader.receive(data[at : at + size]))
        assert reader.announced_bytes <= 21
    assert found == [Sync(), TooLarge(instead_of=Query, size_bytes=21), Query(text="x" * 15)]


@pytest.mark.parametrize(
    "data",
    [
        message(b"?"),
        message(b"Q", b"select 1"),
        message(b"S", b"more"),
        message(b"D", b"Zx\0"),
        message(b"B", b"\0\0", struct.pack(">hhh", 1, 7, 0)),
        message(b"B", b"\0\0", struct.pack(">hhi", 0, 1, 100)),
        message(b"B", b"\0\0", struct.pack(">hhih", 0, 1, -2, 0)),
        message(b"B", b"\0\0", struct.pack(">hhhhh", 2, 0, 0, 0, 0)),
        message(b"B", b"\0\0", struct.pack(">hhhh", 0, 0, 0, 0)),
        message(b"B", b"\0"),
        b"Q\x7f\xff\xff\xff",
        b"Q\0\0\0\x03",
    ],
)
def test_invalid_messages_are_refused(data: bytes) -> None:
    with pytest.raises(ProtocolError):
        decode_messages(MessageReader(message_bytes_max=1_000, droppable=b"Q").receive(data))


def test_the_first_bytes_identify_the_protocol() -> None:
    startup = struct.pack(">i", 196608) + b"user\0me\0database\0d\0\0"
    first = {
        startup: Startup(minor=0, parameters={"user": "me", "database": "d"}),
        struct.pack(">iii", 80877102, 5, 6): CancelRequest(pid=5, secret=6),
        struct.pack(">i", 80877103): EncryptionRequest(is_tls=True),
        struct.pack(">i", 80877104): EncryptionRequest(is_tls=False),
    }
    for data, expected in first.items():
        assert is_postgres(struct.pack(">i", len(data) + 4) + data[:4])
        assert decode_first(data) == expected
    for other in (b"DSDBSQL\x01", RPC_MAGIC, b"GET / HT", b"\x16\x03\x01\x02\x00\x01\x00\x01", b"\0\0"):
        assert not is_postgres(other)


def test_messages_after_an_error_are_skipped_up_to_sync() -> None:
    side = ServerSide()
    assert side.receive(Parse(name="", text=""))
    side.fail(is_extended=True)
    assert [side.receive(each) for each in (Execute(portal=""), Query(text=""), Sync(), Query(text=""))] == [False, False, True, True]
    side.begin_copy()
    with pytest.raises(ProtocolError, match="Query is not allowed"):
        side.receive(Query(text=""))
    assert side.receive(CopyData(data=b""))
    side.fail(is_extended=False)
    assert [side.receive(each) for each in (CopyData(data=b""), CopyDone(), Query(text=""), Terminate())] == [False, False, True, False]
    assert not side.is_open


FORMATS = [
    CopyFormat(),
    CopyFormat(delimiter="|", null="nil", has_header=True),
    CopyFormat(is_csv=True, delimiter=",", null=""),
    CopyFormat(is_csv=True, delimiter=";", null="NULL", has_header=True),
    CopyFormat(is_csv=True, delimiter=",", null="", quote="'", escape="\\"),
]


@pytest.mark.parametrize("form", FORMATS)
def test_rows_of_copy_round_trip(form: CopyFormat, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("dsdb.protocol.postgres.copy_rows.PART_BYTES", 20)
    texts = st.none() | st.text("ab,;|'\"\\\t\n\r.N é", max_size=6)

    @given(st.lists(st.tuples(texts, texts), max_size=8), st.integers(1, 30))
    def check(rows: list[tuple[str | None, str | None]], size: int) -> None:
        writer = RowWriter(form, ("a", "b"))
        data = b"".join([*([writer.header()] if form.has_header else []), *map(writer.line, rows)])
        reader = RowReader(form, ("a", "b"))
        batches = [reader.next_part() for at in range(0, len(data), size) if reader.add(data[at : at + size])]
        found = [tuple(row.values()) for batch in [*batches, reader.finish()] if batch is not None for row in batch.to_pylist()]
        assert found == rows

    check()


@pytest.mark.parametrize(
    ("form", "data", "expected"),
    [
        (FORMATS[0], "1\n\\.\n2\n", ["1"]),
        (FORMATS[0], "a\\tb\\x41\\101\\q\r\n\\N\r\n", ["a\tbAAq", None]),
        (FORMATS[0], "\nx\n", ["", "x"]),
        (FORMATS[0], "1\r\\.\r", ["1"]),
        (FORMATS[0], "\\303\\244\\\nb\n", ["ä\nb"]),
        (FORMATS[2], 'a"b,""c"d\n', ['ab,"cd']),
        (FORMATS[2], "a\rb\r", ["a", "b"]),
        (FORMATS[2], "1\n\\.\n", ["1"]),
        (FORMATS[2], '"1\n\\.\n"\n', ["1\n\\.\n"]),
        (FORMATS[2], '""\n\nlast', ["", None, "last"]),
    ],
)
def test_rows_of_copy_are_read_as_postgresql_does(form: CopyFormat, data: str, expected: list[str | None]) -> None:
    reader = RowReader(form, ("a",))
    assert not reader.add(data.encode())
    batch = reader.finish()
    assert batch is not None
    assert batch.column(0).to_pylist() == expected


@pytest.mark.parametrize(
    ("form", "data"),
    [
        *[(form, data) for form in (FORMATS[0], FORMATS[2]) for data in (b"1\n", b"a%sb%sc\n", b"a%s\xff\n", b"a%s\0\n")],
        (FORMATS[0], b"a\tb\\\nc\td\n"),
        *[(form, data) for form in (FORMATS[0], FORMATS[2]) for data in (b"a%sb\n\nc%sd\n", b"a%sb\nc%sd\re%sf\n")],
        *[(FORMATS[2], data) for data in (b'1,"a\n2,b\n', b'1,a\n2,"cu', b'1,5" pipe\n2,b\n')],
        (FORMATS[0], b"a\t\\303\n"),
    ],
)
def test_rows_that_cannot_be_read_are_errors(form: CopyFormat, data: bytes) -> None:
    reader = RowReader(form, ("a", "b"))
    reader.add(data.replace(b"%s", form.delimiter.encode()))
    with pytest.raises(CharacterError if re.search(rb"\xff|\0|303", data) else BadCopyFormatError):
        reader.finish()


def test_the_end_mark_of_csv_may_complete_a_part() -> None:
    reader = RowReader(FORMATS[2], ("a", "b"))
    reader.add(b"1,2\n\\.\n")
    assert [batch and batch.num_rows for batch in (reader.next_part(), reader.finish())] == [1, None]


@given(st.binary(max_size=30), st.sampled_from(b"QPBDECHSXdcf"))
def test_random_messages_are_read_or_refused(data: bytes, kind: int) -> None:
    with contextlib.suppress(ProtocolError):
        assert len(decode_messages([(kind, data)])) == 1
    with contextlib.suppress(ProtocolError):
        assert decode_first(data) is not None


def test_copy_is_parsed_among_other_statements() -> None:
    begin, copy, query = split_copies('BEGIN; COPY s."T" (a, "B") FROM STDIN WITH (FORMAT csv, NULL \'-\', HEADER); SELECT 1') or ()
    assert isinstance(copy, CopyCommand)
    assert (str(begin).strip("; "), str(query).strip("; ")) == ("BEGIN", "SELECT 1")
    assert copy.statement == 'COPY s."T" (a, "B") FROM STDIN'
    assert copy.format == CopyFormat(is_csv=True, delimiter=",", null="-", has_header=True)
    (copy,) = split_copies("copy (select ')', (1)) to stdout delimiter as E'\\t' csv header") or ()
    assert isinstance(copy, CopyCommand)
    assert copy.query == "select ')', (1)"
    assert copy.format == CopyFormat(is_csv=True, delimiter="\t", null="", has_header=True)
    assert split_copies("SELECT 'copy'") is None


@pytest.mark.parametrize(
    "text",
    [
        "COPY t FROM '/etc/hosts'",
        "COPY t FROM PROGRAM 'ls'",
        "COPY t FROM STDIN (FORMAT binary, HEADER)",
        "COPY t FROM STDIN (DELIMITER 'ab')",
        "COPY t FROM STDOUT",
        "COPY (SELECT 1) FROM STDIN",
        "COPY t TO STDOUT (FORCE_QUOTE *)",
        "COPY t",
    ],
)
def test_other_forms_of_copy_are_refused(text: str) -> None:
    with pytest.raises(SqlError):
        split_copies(text)


def test_binary_rows_may_end_without_their_trailer_but_not_within_a_row() -> None:
    row = b"\0\x01\0\0\0\x04\0\0\0\x07"
    for end in (b"", b"\xff\xff"):
        reader = BinaryRowReader([ResultColumn("a", INT)])
        reader.add(HEADER + row + end)
        batch = reader.finish()
        assert batch is not None
        assert batch.to_pylist() == [{"a": 7}]
    reader = BinaryRowReader([ResultColumn("a", INT)])
    reader.add(HEADER + row[:-1])
    with pytest.raises(BadCopyFormatError, match="unexpected EOF"):
        reader.finish()


def test_requests_of_equal_size_may_divide_their_values_differently() -> None:
    forms = {}
    for values in ((b"ab", b"c"), (b"de", b"f"), (b"a", b"bc"), (b"abc", b""), (b"abc", None), (b"gh", b"i")):
        fields = [struct.pack(">i", -1) if value is None else struct.pack(">i", len(value)) + value for value in values]
        bind = message(b"B", b"\0s\0", struct.pack(">hh", 0, 2), *fields, bytes(2))
        assert decode_request(bind + message(b"E", bytes(5)) + message(b"S"), forms).values == values


def test_each_of_two_describes_before_an_execute_is_kept() -> None:
    describe = b"D\0\0\0\6P\0"
    data = b"B\0\0\0\x0c" + bytes(8) + 2 * describe + b"E\0\0\0\x09" + bytes(5) + b"S\0\0\0\4"
    found = decode_messages(MessageReader(message_bytes_max=1_000).receive(data))
    assert [type(each).__name__ for each in found] == ["Bind", "Describe", "Execute", "Sync"]
    assert found[2].is_described


@given(st.booleans(), st.booleans(), st.lists(st.none() | st.binary(max_size=5), max_size=3), st.integers(0, 99), st.binary(max_size=2))
def test_a_request_means_the_same_as_its_messages(has_parse, is_described, values, at, damage) -> None:
    fields = [struct.pack(">i", -1) if value is None else struct.pack(">i", len(value)) + value for value in values]
    bind = message(b"B", b"\0s\0", struct.pack(">hh", 0, len(values)), *fields, bytes(2))
    whole = has_parse * message(b"P", b"s\0SELECT\0", bytes(2)) + bind + is_described * message(b"D", b"P\0")
    whole += message(b"E", bytes(5)) + message(b"S")
    forms = {}
    assert isinstance(decode_request(whole, forms), Run)
    for data in (whole, whole[:at], whole[:at] + damage + whole[at + 1 :], message(b"Q", damage, b"\0")[:at]):
        if (request := decode_request(data, forms)) is not None:
            expected = decode_messages(MessageReader(message_bytes_max=1_000).receive(data))
            assert (request.messages() if isinstance(request, Run) else [request]) == expected
