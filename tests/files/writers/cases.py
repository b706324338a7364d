"""Draws a table, and has a program write it: into one file, or into a folder whose columns change from file to file."""

import contextlib
import math
from collections import defaultdict
from collections.abc import Iterator
from dataclasses import dataclass, field
from decimal import Decimal
from pathlib import Path
from random import Random
from typing import Any

import duckdb
import pandas as pd
import polars
import pyarrow as pa

from tests.files.writers.kinds import LEAVES, NULLS, Clock, Kind, Moment, Span, array_of, list_of, map_of, struct_of, value_of
from tests.files.writers.programs import FORMATS, Options, draw_options, write

_NAMES = ("v", "w", "x", "Mixed", "é", "a.b")
_ID = next(kind for kind in LEAVES if kind.arrow == pa.int64())
_GUESSED = next(kind for kind in LEAVES if kind.arrow == pa.float64())
"""pandas' type for a column without values."""
_WRITER_ERRORS = (pa.ArrowException, duckdb.Error, polars.exceptions.PolarsError, polars.exceptions.PanicException)
_PANDAS_ERRORS = (ValueError, TypeError, OverflowError, NotImplementedError)


@dataclass
class Case:
    """Files, and the rows that they should give.

    kinds: those of each column, from the files in which it has values.  declared: from all files.
    rows: a row lacks the columns that its file lacks.
    """

    writer: str
    format: str
    options: Options
    path: Path
    kinds: dict[str, list[Kind]] = field(default_factory=dict)
    declared: dict[str, list[Kind]] = field(default_factory=lambda: defaultdict(list))
    rows: list[dict[str, Any]] = field(default_factory=list)

    @property
    def is_text(self) -> bool:
        return self.format in ("csv", "json")

    def __str__(self) -> str:
        kinds = {name: [kind.duckdb if self.writer == "duckdb" else str(kind.arrow) for kind in each] for name, each in self.kinds.items()}
        return f"{self.writer} writes {self.path.name} as {self.format} with {self.options}: {kinds}"

    def causes(self, name: str) -> list[str]:
        """Return patterns of the errors with which a column may be refused."""
        values = [leaf for row in self.rows for leaf in _leaves(row.get(name))]
        found = [kind.refusal for kind in self.kinds[name] if kind.refusal]
        if any(isinstance(value, Moment | Clock | Span) and value.nanoseconds % 1000 > 0 for value in values):
            found.append("nanoseconds|microseconds")
        if any(isinstance(value, str) and "\0" in value for value in values):
            found.append(r"NUL|\\u0000|0x00")
        has_doubles = any(pa.types.is_floating(leaf.arrow) for kind in self.kinds[name] for leaf in _leaf_kinds(kind))
        # pandas' classic types make doubles of integers with gaps.
        if (has_doubles or self.options.get("has_numpy_types")) and any(
            isinstance(value, int | Decimal) and len(str(value)) > 15 for value in values
        ):
            found.append("too many digits")
        if self.writer == "duckdb" and any(map(self._is_invalid, self.declared[name])):
            found.append("only it can read")
        return found

    def _is_invalid(self, kind: Kind) -> bool:
        """Tell whether DuckDB may write invalid Parquet for a kind."""
        is_packed = self.options.get("PARQUET_VERSION") == "V2" and kind.duckdb in ("INTEGER", "UINTEGER", "DATE")
        return is_packed or pa.types.is_fixed_size_list(kind.arrow) or any(map(self._is_invalid, kind.parts))

    def loses_nulls(self) -> bool:
        """Tell whether the writer spells NULL as it spells some text."""
        return self.format == "csv" and (self.writer == "pandas" or self.options.get("quote_style") in ("always", "non_numeric"))


def _leaves(value: Any) -> Iterator[Any]:
    if isinstance(value, list | dict):
        for item in value.values() if isinstance(value, dict) else value:
            yield from _leaves(item)
    else:
        yield value


def _leaf_kinds(kind: Kind) -> list[Kind]:
    return [leaf for part in kind.parts for leaf in _leaf_kinds(part)] or [kind]


def draw_case(rng: Random, folder: Path) -> Case:
    """Write the files of a case into a new folder.  Cases that the writer refuses are drawn again."""
    for attempt in range(100):
        writer = rng.choice(list(FORMATS))
        file_format = rng.choice(FORMATS[writer])
        case = Case(writer, file_format, draw_options(writer, file_format, rng), folder / str(attempt))
        with contextlib.suppress(*_WRITER_ERRORS, *(_PANDAS_ERRORS if writer == "pandas" else ())):
            _write_files(case, rng)
            return case
    raise AssertionError("the writers refuse every case")


def draw_broken_file(rng: Random, folder: Path) -> tuple[Path, str]:
    """Write a file as a failed program or download leaves it.  Returns it, and a pattern of the cause."""
    path = folder / f"broken.{rng.choice(['xlsx', 'parquet', 'arrow', 'csv', 'json'])}"
    frame = pd.DataFrame({"id": range(50)})
    write_whole = {".xlsx": frame.to_excel, ".parquet": frame.to_parquet, ".arrow": frame.to_feather}.get(path.suffix)
    if write_whole is None or rng.random() < 0.4:
        path.touch()
        return path, "is empty"
    if rng.random() < 0.5:
        path.write_text("<html>404</html>")
        return path, "holds text"
    write_whole(path)
    path.write_bytes(path.read_bytes()[: -rng.randint(1, 200)])
    return path, "incomplete|corrupted"


def _write_files(case: Case, rng: Random) -> None:
    columns = {name: _draw_kind(case, rng) for name in rng.sample(_NAMES, rng.randint(1, 4))}
    count, is_hive = rng.choice([1, 1, 2, 3]), rng.random() < 0.3
    for number in range(count):
        place = case.path / (f"year={2023 + number // 2}" if is_hive else "") / f"part-{number:05}-c000.{case.format}"
        place.parent.mkdir(parents=True, exist_ok=True)
        own = {name: _changed(kind, case, rng) for name, kind in columns.items() if count == 1 or rng.random() < 0.8}
        rows = _write_file(case, own, place, rng.choice([1, 4, 9] if count == 1 or number == count - 1 else [0, 1, 4, 9]), rng)
        case.rows += [row | ({"year": 2023 + number // 2} if is_hive else {}) for row in rows]
    if is_hive:
        case.kinds["year"] = [_ID]
    if case.writer == "spark":
        for name in ("_SUCCESS", "._SUCCESS.crc", "_temporary/0/part-00009-c000.parquet"):
            (case.path / name).parent.mkdir(parents=True, exist_ok=True)
            (case.path / name).write_bytes(place.read_bytes() if name.endswith("parquet") else b"")
    patterns = [case.path, case.path / "*", case.path / f"*.{case.format}"]
    case.path = place if count == 1 and not is_hive else rng.choice(patterns)


def _write_file(case: Case, kinds: dict[str, Kind], path: Path, count: int, rng: Random) -> list[dict[str, Any]]:
    values = {"id": list(range(len(case.rows), len(case.rows) + count))}
    for name, kind in kinds.items():
        if rng.random() < 0.08:
            kinds[name], values[name] = rng.choice([kind, NULLS, _GUESSED]), [None] * count
        else:
            values[name] = [_surviving(case, value_of(kind, rng)) for _ in range(count)]
        if case.is_text and kind.line == "text" and any(value is not None for value in values[name]):
            values[name][0] = "word"  # otherwise the column may look like numbers
        case.kinds.setdefault(name, [])
        case.declared[name].append(kinds[name])
        if any(value is not None for value in values[name]) or kinds[name].refusal:
            case.kinds[name].append(kinds[name])
    kinds = {"id": _ID, **kinds}
    names = rng.sample(list(kinds), len(kinds))
    table = pa.table({name: array_of(kinds[name], values[name]) for name in names})
    write(case.writer, table, [kinds[name].duckdb for name in names], path, case.options)
    return [dict(zip(values, row)) for row in zip(*values.values())]


def _surviving(case: Case, value: Any) -> Any:
    """Replace a value that the writer would change, or spell like another one."""
    if isinstance(value, list):
        return [_surviving(case, item) for item in value]
    if isinstance(value, dict):
        return {name: _surviving(case, item) for name, item in value.items()}
    if isinstance(value, str) and case.format == "json":
        return value.replace("\0", "")  # a column of documents with one is TEXT
    if isinstance(value, Clock) and case.writer == "pandas" and case.is_text:
        return Clock(value.nanoseconds // 1000 * 1000)
    if isinstance(value, Moment) and value.is_zoned and (case.writer, case.format) == ("pandas", "json"):
        return Moment(value.nanoseconds // 1000 * 1000, is_zoned=True)
    if isinstance(value, float) and not math.isfinite(value):
        return None if case.format == "json" or (case.writer == "pandas" and math.isnan(value)) else value
    return value


def _draw_kind(case: Case, rng: Random, depth: int = 0) -> Kind:
    if case.format == "csv" or depth == 2 or rng.random() < 0.6:
        return rng.choice(_leaves_for(case, is_nested=depth > 0))
    parts = [_draw_kind(case, rng, depth + 1) for _ in range(2)]
    forms = [
        list_of(parts[0]),
        list_of(parts[0], pa.large_list),
        list_of(parts[0], size=2),
        struct_of(parts),
        struct_of(parts),
        map_of(parts[0]),
    ]
    if (case.writer, case.format) == ("duckdb", "json"):
        del forms[2]  # it writes wrong items for arrays of fixed size within structs
    # In pandas' JSON, a map is a list of pairs.
    return rng.choice([kind for kind in forms[: -1 if case.writer == "pandas" and case.is_text else None] if case.writer in kind.writers])


def _leaves_for(case: Case, *, is_nested: bool) -> list[Kind]:
    kinds = [kind for kind in LEAVES if case.writer in kind.writers]
    if (case.writer, case.format) == ("pandas", "json") and is_nested:
        kinds = [kind for kind in kinds if kind.line == "text" or kind.arrow == pa.int16()]  # it rounds other nested values
    if case.writer != "duckdb" and case.format == "json" and is_nested:
        kinds = [kind for kind in kinds if not pa.types.is_decimal(kind.arrow)]  # they become strings
    return [kind for kind in kinds if kind.is_spelled] if case.is_text else kinds


def _changed(kind: Kind, case: Case, rng: Random, *, is_nested: bool = False) -> Kind:
    """Return a kind, or one to which it may have changed: a wider number, a finer time, a struct with fewer fields."""
    if rng.random() < 0.5:
        return kind
    parts = [_changed(part, case, rng, is_nested=True) for part in kind.parts]
    if pa.types.is_struct(kind.arrow):
        return struct_of(parts[: rng.randint(1, len(parts))])
    if parts:
        return map_of(parts[0]) if pa.types.is_map(kind.arrow) else list_of(parts[0])
    return rng.choice([other for other in _leaves_for(case, is_nested=is_nested) if kind.line and other.line == kind.line] or [kind])
