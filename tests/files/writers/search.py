"""Reads the files of a seed in every way, and compares the rows with those that the writer was given."""

import contextlib
import json
import math
import operator
import re
import tempfile
import uuid
from collections.abc import Callable, Iterator, Sequence
from dataclasses import replace
from decimal import Decimal, InvalidOperation
from functools import partial
from pathlib import Path
from random import Random
from typing import Any

import pyarrow as pa
from click.testing import CliRunner

import dsdb
from dsdb.cli.main import main
from dsdb.driver.connection import Connection
from dsdb.sql.errors import SqlError
from dsdb.sql.types.sql_type import INTERVAL, TIME, TIMESTAMP, TIMESTAMPTZ
from dsdb.sql.types.text_format import parse_text
from tests.files.writers.cases import Case, draw_broken_file, draw_case
from tests.files.writers.kinds import DAY, Clock, Kind, Moment, Span, text_of

_OPERATORS = {"<": operator.lt, "<=": operator.le, "=": operator.eq, ">=": operator.ge, ">": operator.gt}
_OFFSET = re.compile(r"\d\d:\d\d.*(?:Z|[+-]\d\d(?::?\d\d)*)$")
_TEXT_REASONS = "too many digits|does not fit DOUBLE|finer than microseconds|is a JSON string"
"""Why the numbers or times of a text file may stay texts, with a warning."""
_FAR_DAYS = (-719_162, 2_932_532)
"""0001-01-01 and 9999-01-01, which mark open ends."""

Rows = list[dict[str, Any]]


class RefusalError(Exception):
    """A command has failed with a message."""


class Reader:
    """A node, and the ways to read a case's files into it."""

    def __init__(self, connection: Connection, url: str) -> None:
        self._connection, self._url = connection, url
        self.warnings = ""
        """Those of the last way."""

    def rows(self, source: str, names: Sequence[str] | None = None, condition: str = "true") -> Rows:
        """Return rows by their JSON, which has one form for nested and plain values.  names: None for all columns."""
        pairs = ", ".join(f"'{name}', \"{name}\"" for name in ("id", *(names or ())))
        row = "to_jsonb(f)" if names is None else f"jsonb_build_object({pairs})"
        found = self._connection.execute(f"SELECT {row}::text FROM {source} AS f WHERE {condition} ORDER BY id").fetchall()
        return [json.loads(text, parse_float=Decimal) for (text,) in found]

    def queried(self, case: Case, names: Sequence[str] | None = None, condition: str = "true") -> Rows:
        null = f", null = '{case.options['na_rep']}'" if case.options.get("na_rep") else ""
        self._connection.notices.clear()
        rows = self.rows(f"read_{case.format}('{case.path}'{null})", names, condition)
        self.warnings = "\n".join(self._connection.notices)
        return rows

    def created(self, case: Case) -> Rows:
        self._connection.execute("DROP TABLE IF EXISTS t")
        arguments = ["import", "t", str(case.path), "--create", "--null", case.options.get("na_rep", ""), "--url", self._url]
        done = CliRunner().invoke(main, arguments, catch_exceptions=False)
        if done.exit_code:
            raise RefusalError(done.output)
        self.warnings = done.output
        return self.rows("t")

    def appended(self, case: Case) -> Rows:
        self.warnings = ""
        columns = "".join(f', "{name}" {_column_type(kinds, case)}' for name, kinds in case.kinds.items())
        self._connection.execute(f"DROP TABLE IF EXISTS t; CREATE TABLE t (id bigint PRIMARY KEY{columns})")
        with self._connection.transaction():
            # A value that has lost its zone would get this one.
            self._connection.execute("SET LOCAL timezone = 'Asia/Kolkata'")
            self._connection.execute(f"COPY t FROM '{case.path}' (HEADER, NULL '{case.options.get('na_rep', '')}')")
        return self.rows("t")

    def findings_of_broken(self, path: Path, cause: str) -> list[str]:
        """Return a line unless a query of a broken file names it and the cause."""
        try:
            self._connection.execute(f"SELECT * FROM read_{path.suffix[1:]}('{path}')")
        except dsdb.DataError as error:
            return [] if re.search(f"{path.name}.*({cause})", str(error)) else [f"{error}, expected {cause}"]
        return [f"{path.name} is read, expected {cause}"]


def _column_type(kinds: Sequence[Kind], case: Case) -> str:
    """Return a type that holds the values of all kinds that a column has."""
    types = {kind.sql for kind in kinds} or {"text"}
    if len(types) == 1:
        return types.pop()
    has_doubles = not case.is_text and any(name.startswith("float8") for name in types)
    one = types.pop()
    return ("timestamp" if one.startswith(("date", "timestamp")) else "float8" if has_doubles else "numeric") + "[]" * one.endswith("[]")


@contextlib.contextmanager
def started() -> Iterator[Reader]:
    """Start an embedded node, which `dsdb import` can reach too."""
    with tempfile.TemporaryDirectory() as store, dsdb.connect(store, autocommit=True) as connection:
        yield Reader(connection, store)


def findings_of(reader: Reader, seed: int) -> list[str]:
    """Return a line for each way that changes a value, or fails without naming a true cause.  The first line then describes the case."""
    rng = Random(seed)
    with tempfile.TemporaryDirectory() as folder:
        if rng.random() < 0.04:
            return reader.findings_of_broken(*draw_broken_file(rng, Path(folder)))
        case = draw_case(rng, Path(folder))
        # JSON has no header, so it cannot show the columns of a file without rows.
        everything = [name for name in case.kinds if case.format != "json" or any(name in row for row in case.rows)]
        ways: list[tuple[str, Callable[[Case], Rows], Sequence[str], Rows]] = [
            ("query", reader.queried, everything, case.rows),
            ("import --create", reader.created, everything, case.rows),
            ("COPY", reader.appended, everything, case.rows),
        ]
        for name in everything:
            for condition, rows in _conditions(case, name, rng):
                ways.append((f"WHERE {condition}", partial(reader.queried, names=[name], condition=condition), [name], rows))
        found = [f"{way}: {fault}" for way, read, names, rows in ways if (fault := _fault(reader, case, read, names, rows))]
    return [str(case), *found] if found else []


def _conditions(case: Case, name: str, rng: Random) -> Iterator[tuple[str, Rows]]:
    """Yield conditions for a query of a column, each with the rows that meet it."""
    least = rng.randrange(len(case.rows))
    yield f"id >= {least}", case.rows[least:]
    values = [row[name] for row in case.rows if row.get(name) is not None]
    if not values or case.is_text or case.causes(name) or any(kind.parts or not kind.line for kind in case.kinds[name]):
        return
    if any(pa.types.is_floating(kind.arrow) for kind in case.kinds[name]) or isinstance(values[0], bytes | Span):
        return
    if isinstance(values[0], Moment):
        values += [Moment(days * DAY, values[0].is_zoned) for days in _FAR_DAYS]
    for value in rng.sample(values, min(len(values), 2)):
        sign = "=" if isinstance(value, str) else rng.choice(list(_OPERATORS))
        literal = text_of(value) if isinstance(value, int | Decimal) else "'" + text_of(value).replace("'", "''") + "'"
        rows = [row for row in case.rows if row.get(name) is not None and _OPERATORS[sign](_key(row[name]), _key(value))]
        yield f'"{name}" {sign} {literal}', rows


def _key(value: Any) -> Any:
    return getattr(value, "nanoseconds", value)


def _fault(reader: Reader, case: Case, read: Callable[[Case], Rows], names: Sequence[str], expected: Rows) -> str | None:
    try:
        rows = read(case)
    except (dsdb.DataError, dsdb.NotSupportedError, RefusalError) as error:
        message = f"{error} {getattr(error, 'hint', '')}"
        is_named = any(f'"{name}"' in message and re.search(cause, message) for name in names for cause in case.causes(name))
        return None if is_named else f"{type(error).__name__}: {message}"
    except Exception as error:
        return f"{type(error).__name__}: {error}"
    if [row["id"] for row in rows] != [row["id"] for row in expected]:
        return f"the rows are {[row['id'] for row in rows]}, expected {[row['id'] for row in expected]}"
    for row, wanted in zip(rows, expected):
        for name in names:
            if name not in row or not _is_right(row[name], wanted.get(name), name, case, reader.warnings):
                return f"row {row['id']}, column {name}: {row.get(name, 'nothing')!r}, expected {wanted.get(name)!r}"
    return None


def _is_right(found: Any, wanted: Any, name: str, case: Case, warnings: str) -> bool:
    """Compare a value of a column with the writer's, as far as the file can tell it."""
    if case.loses_nulls() and all(kind.line == "text" for kind in case.kinds[name]):
        null = case.options.get("na_rep", "")
        return bool((null if found is None else found) == (null if wanted is None else wanted) or found is wanted)
    if isinstance(found, str) and re.search(f'column "{name}": .*({_TEXT_REASONS}).*so the column is TEXT', warnings):
        if wanted is None:
            return case.loses_nulls() and found == case.options.get("na_rep", "")
        with contextlib.suppress(InvalidOperation):
            found = Decimal(found) if Decimal(found).is_finite() else str(Decimal(found))
    return _is_same(found, wanted) or (case.is_text and _is_same(found, _rounded(wanted)))


def _rounded(value: Any) -> Any:
    """Round times to microseconds, as a column does with the texts that it gets."""
    if isinstance(value, Moment | Clock):
        return replace(value, nanoseconds=round(value.nanoseconds, -3))
    return list(map(_rounded, value)) if isinstance(value, list) else value


def _is_same(found: Any, wanted: Any) -> bool:
    """Compare a value from JSON with the writer's."""
    if wanted is None or found is None:
        return found is wanted
    match wanted:
        case list():
            return isinstance(found, list) and len(found) == len(wanted) and all(map(_is_same, found, wanted))
        case dict():
            return isinstance(found, dict) and all(_is_same(found.get(key), wanted.get(key)) for key in {*found, *wanted})
        case bool():
            return found is wanted
        case int() | float() | Decimal():
            return _is_same_number(found, wanted)
        case Moment() | Clock() | Span():
            with contextlib.suppress(SqlError):
                return isinstance(found, str) and _is_same_time(found, wanted)
            return False
        case bytes():
            return bool(found == "\\x" + wanted.hex())
        case _:
            return bool(found == (str(wanted) if isinstance(wanted, uuid.UUID) else wanted))


def _is_same_number(found: Any, wanted: float | Decimal) -> bool:
    if not math.isfinite(wanted):
        return bool(found == str(Decimal(wanted)))
    if type(wanted) is int and float(wanted) == wanted and found == Decimal(repr(float(wanted))):
        return True  # a double holds this integer exactly, and JSON has its shortest text
    return isinstance(found, int | Decimal) and (float(found) == wanted if isinstance(wanted, float) else found == wanted)


def _is_same_time(found: str, wanted: Moment | Clock | Span) -> bool:
    # A text keeps the digits of nanoseconds, which SQL would round.
    finer = re.search(r"(?<=\.\d{6})\d{1,3}", found)
    plain, rest = (found, 0) if finer is None else (found[: finer.start()] + found[finer.end() :], int(finer[0].ljust(3, "0")))
    if isinstance(wanted, Span):
        months, days, microseconds = parse_text(plain, INTERVAL)
        if wanted.days is None:
            return (months, days * DAY + microseconds * 1000 + rest) == (0, wanted.nanoseconds)
        return (months, days, microseconds * 1000) == (wanted.months, wanted.days, wanted.nanoseconds)
    if math.isinf(wanted.nanoseconds):
        return found == text_of(wanted)
    if (_OFFSET.search(found) is not None) != wanted.is_zoned or (isinstance(wanted, Clock) and wanted.is_zoned and found[-3:] != "+00"):
        return False
    type_ = TIME if isinstance(wanted, Clock) else TIMESTAMPTZ if wanted.is_zoned else TIMESTAMP
    return bool(parse_text(plain, type_) * 1000 + rest == wanted.nanoseconds)
