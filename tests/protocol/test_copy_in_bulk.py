"""COPY's ways for whole columns give the values and the errors of its ways for single values."""

import random
import struct
from collections.abc import Callable, Sequence
from contextlib import suppress

import pyarrow as pa
import pytest

from dsdb.protocol.delimited import Dialect
from dsdb.protocol.postgres import binary_rows, data_rows
from dsdb.protocol.postgres.binary_rows import HEADER, TRAILER, BinaryRowReader
from dsdb.protocol.postgres.copy_rows import RowReader, RowWriter, copy_messages
from dsdb.protocol.postgres.frames import HEAD_BYTES, MessageReader
from dsdb.protocol.postgres.messages import copy_data, copy_row, joined_rows
from dsdb.protocol.postgres.values import encoder
from dsdb.sql.catalog.descriptors import ColumnDescriptor
from dsdb.sql.catalog.row_layouts import layout_column
from dsdb.sql.errors import SqlError
from dsdb.sql.execute.writes import column_casts
from dsdb.sql.execute.writes.column_casts import ColumnConverter
from dsdb.sql.functions.formats import in_formats
from dsdb.sql.parse.transfer.copy_command import CopyFormat, parse_postgres_copy
from dsdb.sql.rows.result_columns import ResultColumn, batch_of_rows
from dsdb.sql.types.bulk_parsing import has_bulk_parser, parse_in_bulk
from dsdb.sql.types.sql_type import NUMERIC, UNKNOWN, SqlType, TypeName, array_of
from dsdb.sql.types.styles.formats import DEFAULT_FORMATS, Formats
from dsdb.sql.types.text_format import parse_text
from dsdb.sql.types.times.time_zone import UTC
from dsdb.storage.arrays import make_array
from dsdb.storage.datum import Datum
from dsdb.storage.encoding.row_arrow import array_to_datums
from dsdb.storage.errors import ValueRangeError
from tests.seeds import seeds

SEEDS = seeds(quick=1, long=1)
NEVER = 1 << 60
INTEGERS = ("0", "-0", "007", "32767", "-32768", "2147483647", "-9223372036854775808", "9223372036854775807", "0x1f", "+5")
FLOATS = ("1.5", "-0", "0.1", "1e-05", "3.4028235e+38", "3.4028236e38", "1e-45", "7e-46", "16777217", "NaN", "1e15", "0.0001", "1234567.25")
FLOAT_EDGES = ("9999999999.999998", "1e10", "999999.94", "1e6", "0.00009999999", "0.00010000001")
DECIMALS = ("12.34", "-0.00", "0.005", "999.995", "-0.0000001", "10000", "007.10", "0", "NaN", "1e2", "1234567890123456.1234567890123456")
MOMENTS = (
    *("2024-02-29 23:59:59", "2026-03-29 02:30:00", "2026-10-25T02:30:00.5", "2026-07-01 12:00:00.123456+05:30", "infinity"),
    *("1893-04-01 00:03:00", "1969-12-31 23:59:59.9995Z", "9999-12-31 23:59:59-14", "2100-06-01 24:00:00", "0099-01-01 00:00:00 BC"),
)
TEXTS = ("a", "", "héé", "abc  ", "abcd", "a\tb\\", '"x", y\r\n', "\\N", "\\.", "Null", "a\v")
EXAMPLES: dict[SqlType, Sequence[str]] = {
    SqlType(TypeName.BOOL): ("t", "f", "true", "False", "1", "0", "on"),
    **dict.fromkeys(map(SqlType, (TypeName.SMALLINT, TypeName.INT, TypeName.BIGINT)), INTEGERS),
    **dict.fromkeys(map(SqlType, (TypeName.REAL, TypeName.DOUBLE)), FLOATS + FLOAT_EDGES),
    **dict.fromkeys([SqlType(TypeName.DECIMAL, *size) for size in ((), (5, 2), (3, 3), (4, 0), (38, 16))], DECIMALS),
    **dict.fromkeys([NUMERIC.definition.with_arguments(size) for size in ((40, 2), (78,))], DECIMALS),
    SqlType(TypeName.DATE): ("2024-02-29", "1000-01-01", "9999-12-31", "0001-01-01", "1969-12-31", "-infinity", "12345-01-01"),
    **dict.fromkeys(
        [SqlType(TypeName.TIME, None, digits) for digits in (None, 0)], ("23:59:59.999999", "00:00:00", "24:00:00", "10:20:30.5")
    ),
    **{SqlType(name, None, digits): MOMENTS for name in (TypeName.TIMESTAMP, TypeName.TIMESTAMPTZ) for digits in (None, 3)},
    SqlType(TypeName.UUID): (
        "a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11",
        "A0EEBC999C0B4EF8BB6D6BB9BD380A11",
        "{a0eebc999c0b4ef8bb6d6bb9bd380a11}",
    ),
    SqlType(TypeName.BYTEA): ("\\x", "\\x00ffAb", "\\x00010000000100", "abc", "\\001"),
    **dict.fromkeys((SqlType(TypeName.CHAR, length=3), SqlType(TypeName.VARCHAR, length=3), SqlType(TypeName.TEXT)), TEXTS),
    SqlType(TypeName.INTERVAL): ("1 day", "-01:02:03", "-14 mons +3 days -00:00:00.5"),
    SqlType(TypeName.JSONB): ('{"b":1, "a":"\\n"}', "1.50"),
}


def varied(text: str, chance: random.Random) -> str:
    """Return a text with other digits, or with one character more or less."""
    at = chance.randrange(len(text) + 1)
    match chance.randrange(6):
        case 0 | 1:
            return "".join([chance.choice("0123456789") if sign.isdigit() and chance.random() < 0.2 else sign for sign in text])
        case 2:
            return text[:at] + chance.choice("09-+.e :x_٣\n\0") + text[at:]
        case 3:
            return text[:at] + text[at + 1 :]
    return text


def outcome(work: Callable[..., object], *arguments: object) -> str:
    try:
        return repr(work(*arguments))
    except SqlError as error:
        return f"{error.sqlstate} {error.message} {error.detail}"
    except ValueRangeError as error:
        return str(error)  # Arrow has no interval of more than 292 years in hours


def some_values(type_: SqlType, chance: random.Random, count: int) -> list[Datum]:
    """Return values of a type, from only a few examples, so that some lists have usual ones alone."""
    found: list[Datum] = [None]
    for text in chance.choices(EXAMPLES[type_], k=3) * count:
        with suppress(SqlError):
            found.append(parse_text(varied(text, chance), type_))
    return chance.choices(found, k=count)


def some_arrays(type_: SqlType, chance: random.Random, count: int) -> list[Datum]:
    items = some_values(type_.element, chance, 4)
    return chance.choices([None, (), tuple(items[:1]), tuple(items[1:]), make_array(items, (2, 2), (1, 1))], k=count)


@pytest.mark.parametrize("seed", SEEDS)
def test_columns_of_texts_are_parsed_as_single_texts_are(seed: int, monkeypatch: pytest.MonkeyPatch) -> None:
    def converted(type_: SqlType, texts: list[str | None], zone: str, least: int) -> list[Datum]:
        monkeypatch.setattr(column_casts, "BULK_TEXTS_MIN", least)
        with in_formats(Formats(zone)):
            converter = ColumnConverter(UNKNOWN, ColumnDescriptor(column_id=1, name="c", type=type_), is_exact=True)
        array = converter.convert(pa.array(["", *texts], pa.string()).slice(1), 1)
        return [str(array.type), *array_to_datums(layout_column(0, type_), array)]

    chance = random.Random(seed)
    for type_, examples in EXAMPLES.items():
        parsed = [parse_in_bulk(pa.array([text]), type_, UTC) for text in examples]
        assert any(found is not None and not found.null_count for found in parsed) == has_bulk_parser(type_)
        for _ in range(70 if seed else 8):
            texts = [None if chance.random() < 0.2 else varied(chance.choice(examples), chance) for _ in range(chance.randint(1, 4))]
            zone = chance.choice(("UTC", "Europe/Berlin", "Asia/Kolkata"))
            assert outcome(converted, type_, texts, zone, 1) == outcome(converted, type_, texts, zone, NEVER), (type_, texts, zone)


def parse_format(options: str, *, is_from: bool) -> CopyFormat:
    return parse_postgres_copy(f"COPY t {'FROM STDIN' if is_from else 'TO STDOUT'} {options}").format


def read_all(reader: RowReader | BinaryRowReader, data: bytes, cut: int) -> list[pa.RecordBatch]:
    reader.add(data[:cut])
    first = reader.next_part()
    reader.add(data[cut:])
    return [batch for batch in (first, reader.finish()) if batch is not None]


def damaged(data: bytes, pieces: Sequence[bytes], chance: random.Random) -> bytes:
    at = chance.randrange(len(data) + 1)
    return data if chance.random() < 0.5 else data[:at] + chance.choice(pieces) + data[at + chance.randrange(2) :]


FORMATS = ("", "(DELIMITER '|', NULL '')", "(FORMAT csv)", "(FORMAT csv, HEADER, NULL 'a')", "(FORMAT csv, QUOTE '|', ESCAPE '\\')")


@pytest.mark.parametrize("seed", SEEDS)
def test_lines_are_split_by_arrow_as_by_the_grammar(seed: int, monkeypatch: pytest.MonkeyPatch) -> None:
    def read(form: CopyFormat, names: str, data: bytes, cut: int) -> list[object]:
        return [row for batch in read_all(RowReader(form, names), data, cut) for row in batch.to_pylist()]

    chance = random.Random(seed)
    forms = [parse_format(options, is_from=True) for options in FORMATS]
    pieces = (b"\\", b"\\\\", b"\t", b",", b'"', b"\n", b"\r", b"\\x41", b"\\377", b"\\N", b"\\.\n", b"\xff", b"\0", b"\\v", b"")
    for _ in range(1_000 if seed else 150):
        form, names = chance.choice(forms), "abc"[: chance.randint(1, 3)]
        lines = [RowWriter(form, names).line(chance.choices((*TEXTS, None, "\ufeffa", "1"), k=len(names))) for _ in range(3)]
        end = chance.choice((b"\n", b"\n", b"\r\n"))
        data = damaged(b"".join([line[:-1] + end for line in lines]), pieces, chance)
        arguments = form, names, data, chance.choice((0, len(data), chance.randrange(len(data))))
        with monkeypatch.context() as patch:
            patch.setattr(Dialect, "_plain_length", lambda *_, is_last: None)
            patch.setattr(Dialect, "plain", lambda _, data: data)
            patch.setattr(RowReader, "_has_regular_lines", lambda *_: False)
            patch.setattr(RowReader, "_batch", batch_by_grammar)
            expected = outcome(read, *arguments)
        assert outcome(read, *arguments) == expected, arguments


def batch_by_grammar(reader: RowReader, data: bytes) -> pa.RecordBatch:
    rows = [list(map(reader._value, reader._dialect.fields(record[1]))) for record in reader._dialect.records(data)]
    return pa.RecordBatch.from_arrays([pa.array(column, pa.string()) for column in zip(*rows)], schema=reader._schema)


def test_a_carriage_return_before_a_line_end_is_refused() -> None:
    with pytest.raises(SqlError, match="unquoted carriage return"):
        read_all(RowReader(parse_format("(FORMAT csv)", is_from=True), "ab"), b'"a",b\r\nc,d\r\r\n', 0)


def test_usual_escapes_and_line_ends_are_read_by_arrow(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(Dialect, "fields", None)
    monkeypatch.setattr(Dialect, "plain", None)
    [batch] = read_all(RowReader(parse_format("", is_from=True), "ab"), b"a\\\\n\\\\\t\\N\r\n\\n\\t\t\\\\N\r\n", 0)
    assert [column.to_pylist() for column in batch.columns] == [["a\\n\\", "\n\t"], [None, "\\N"]]


@pytest.mark.parametrize("seed", SEEDS)
def test_binary_rows_are_read_as_columns_as_one_by_one(seed: int, monkeypatch: pytest.MonkeyPatch) -> None:
    def read(types: list[SqlType], data: bytes, cut: int, least: int) -> list[list[Datum]]:
        monkeypatch.setattr(binary_rows, "BULK_BYTES_MIN", least)
        reader = BinaryRowReader([ResultColumn("c", type_) for type_ in types])
        batches, found = read_all(reader, data, cut), []
        for at, (given, type_) in enumerate(zip(reader.types, types)):
            convert = ColumnConverter(given, ColumnDescriptor(column_id=1, name="c", type=type_), is_exact=True).convert
            found.append([value for batch in batches for value in array_to_datums(layout_column(0, type_), convert(batch.column(at), 1))])
        return found

    chance = random.Random(seed)
    for _ in range(600 if seed else 60):
        types = chance.choices(list(EXAMPLES), k=chance.choice((1, 2, 4)))
        columns = [
            [None if value is None else encoder(type_, DEFAULT_FORMATS, is_binary=True)(value) for value in some_values(type_, chance, 4)]
            for type_ in types
        ]
        data = HEADER + b"".join([copy_row(row)[HEAD_BYTES:] for row in zip(*columns)]) + chance.choice((TRAILER, b""))
        data = damaged(data, (b"\0", b"\xff", b"\x7f", b"\x01", b"", struct.pack(">h", len(types))), chance)
        cut = chance.randrange(len(data))
        assert outcome(read, types, data, cut, 0) == outcome(read, types, data, cut, NEVER), (types, data, cut)


@pytest.mark.parametrize("seed", SEEDS)
def test_columns_are_printed_as_single_rows_are(seed: int, monkeypatch: pytest.MonkeyPatch) -> None:
    def sent(batch: pa.RecordBatch, *arguments: object) -> bytes:
        counts, pieces = zip(*copy_messages(batch, *arguments))
        assert [len(MessageReader(message_bytes_max=1 << 20).receive(piece)) for piece in pieces] == list(counts)
        return b"".join(pieces)

    monkeypatch.setattr(data_rows, "SENT_BYTES", 50)
    chance = random.Random(seed)
    forms = [parse_format(options, is_from=False) for options in (*FORMATS, "(FORMAT csv, FORCE_QUOTE (a))", "(DELIMITER '-')")]
    for _ in range(600 if seed else 150):
        types = chance.choices([*EXAMPLES, *map(array_of, EXAMPLES)], k=chance.randint(1, 3))
        rows = list(zip(*[(some_values if type_.element is None else some_arrays)(type_, chance, 7) for type_ in types]))
        writer = RowWriter(chance.choice(forms), "abc"[: len(types)])
        formats = chance.choice(
            (
                DEFAULT_FORMATS,
                DEFAULT_FORMATS,
                Formats("Asia/Kolkata"),
                Formats("Europe/Berlin"),
                Formats("UTC", "escape", "SQL, DMY", "iso_8601"),
            )
        )
        encoders = [encoder(type_, formats, is_binary=False) for type_ in types]
        texts = [[None if value is None else encode(value).decode() for encode, value in zip(encoders, row)] for row in rows[1:]]
        batch = batch_of_rows(rows, [ResultColumn("c", type_) for type_ in types]).slice(1)
        assert sent(batch, types, formats, writer) == b"".join([copy_data(writer.line(row)) for row in texts])
        encoders = [encoder(type_, formats, is_binary=True) for type_ in types]
        forms_of_rows = [[None if value is None else encode(value) for encode, value in zip(encoders, row)] for row in rows[1:]]
        assert sent(batch, types, formats, None) == b"".join(map(copy_row, forms_of_rows))
        are_binary = [chance.random() < 0.5 for _ in types]
        encode_rows = data_rows.rows_encoder([encoder(type_, formats, is_binary=is_so) for type_, is_so in zip(types, are_binary)])
        assert b"".join([each.data for each in data_rows.field_messages("D", batch, types, formats, are_binary)]) == encode_rows(rows[1:])


def test_only_adjacent_messages_with_rows_are_joined() -> None:
    rows, sync = b"dS"
    messages = [(rows, b"1"), (rows, b"2"), (sync, b""), (sync, b""), (rows, b"3")]
    assert joined_rows(messages) == [(rows, b"12"), (sync, b""), (sync, b""), (rows, b"3")]


@pytest.mark.parametrize("is_binary", [False, True])
@pytest.mark.parametrize("name", [TypeName.REAL, TypeName.DOUBLE, TypeName.INTERVAL])
def test_floats_and_intervals_of_all_usual_sizes_are_encoded_by_columns(name, is_binary, monkeypatch):
    chance, element = random.Random(1), SqlType(name)

    def text():
        sign, power_max = chance.choice(("", "-")), 14 if name is TypeName.DOUBLE else 4
        if name is TypeName.INTERVAL:
            return " ".join(f"{sign}{chance.choice((0, 0, 0, 1, 12, 130))} {unit}" for unit in ("mons", "days", "hours", "s", "ms"))
        return f"{sign}{round(chance.uniform(1, 9), chance.choice((0, 2, 12, 16)))}e{chance.randint(-12, power_max)}"

    monkeypatch.setattr(data_rows, "encoder", None)
    items = [parse_text(text(), element) for _ in range(1_000)]
    for type_, values in ((element, items), (array_of(element), [tuple(items[at : at + 1 + at % 3]) for at in range(50)])):
        column = batch_of_rows([(value,) for value in (None, None, *values)], [ResultColumn("c", type_)]).column(0).slice(1)
        found = data_rows.encode_column(column, type_, DEFAULT_FORMATS, is_binary=is_binary).view(pa.binary())
        assert found.to_pylist() == [None, *map(encoder(type_, DEFAULT_FORMATS, is_binary=is_binary), values)]
