"""The programs that write files, each with its formats and their common options."""

import csv
from collections.abc import Callable, Sequence
from pathlib import Path
from random import Random
from typing import Any

import duckdb
import pandas as pd
import polars
import pyarrow as pa
import pyarrow.csv
import pyarrow.parquet as pq

Options = dict[str, Any]
FORMATS = {
    "pyarrow": ("parquet", "parquet", "arrow", "csv"),
    "spark": ("parquet",),
    "duckdb": ("parquet", "parquet", "parquet", "csv", "json"),
    "polars": ("parquet", "arrow", "csv", "json"),
    "pandas": ("parquet", "arrow", "csv", "csv", "json"),
}
_OPTIONS: dict[tuple[str, str], dict[str, Sequence[Any]]] = {
    ("pyarrow", "parquet"): {
        "compression": ("none", "snappy", "zstd", "gzip"),
        "row_group_size": (2, 5, None),
        "use_dictionary": (True, False),
        "write_statistics": (True, True, False),
        "data_page_version": ("1.0", "2.0"),
        "store_decimal_as_integer": (False, True),
        "use_compliant_nested_type": (True, False),
        "write_page_index": (False, True),
        "write_time_adjusted_to_utc": (False, True),
    },
    ("spark", "parquet"): {"flavor": ("spark",), "row_group_size": (2, None), "use_deprecated_int96_timestamps": (True,)},
    ("pyarrow", "arrow"): {"is_stream": (False, True), "compression": (None, "lz4", "zstd"), "rows": (2, None)},
    ("pyarrow", "csv"): {"delimiter": (",", ";", "\t"), "quoting_style": ("needed", "all_valid")},
    ("duckdb", "parquet"): {"COMPRESSION": ("snappy", "zstd", "uncompressed"), "PARQUET_VERSION": ("V1", "V2")},
    ("duckdb", "csv"): {"DELIMITER": ("','", "'|'"), "FORCE_QUOTE": ("(id)", "*"), "COMPRESSION": ("none", "gzip")},
    ("duckdb", "json"): {"ARRAY": ("true", "false")},
    ("polars", "parquet"): {"compression": ("zstd", "lz4", "uncompressed"), "row_group_size": (2, None), "statistics": (True, False)},
    ("polars", "arrow"): {"is_stream": (False, True), "compression": ("uncompressed", "lz4", "zstd")},
    ("polars", "csv"): {"quote_style": ("necessary", "always", "non_numeric"), "include_bom": (False, True), "separator": (",", "\t")},
    ("polars", "json"): {"is_array": (False, True)},
    ("pandas", "parquet"): {"has_numpy_types": (False, True), "index": (None, False), "row_group_size": (3, None)},
    ("pandas", "arrow"): {"has_numpy_types": (False, True), "compression": ("lz4", "uncompressed")},
    ("pandas", "csv"): {
        "has_numpy_types": (False, True),
        "quoting": (csv.QUOTE_MINIMAL, csv.QUOTE_ALL, csv.QUOTE_ALL, csv.QUOTE_NONNUMERIC),
        "na_rep": ("", "", "NA"),
        "lineterminator": ("\n", "\r\n"),
    },
    ("pandas", "json"): {"has_numpy_types": (True,), "lines": (True, False), "force_ascii": (True, False)},
}


def draw_options(writer: str, file_format: str, rng: Random) -> Options:
    """Choose the options of a writer."""
    return {name: rng.choice(values) for name, values in _OPTIONS[writer, file_format].items()}


def write(writer: str, table: pa.Table, duckdb_types: Sequence[str], path: Path, options: Options) -> None:
    """Write a file in the format of its extension.  Raises the writer's errors, also for types that it lacks."""
    if writer == "duckdb":
        _by_duckdb(table, duckdb_types, path, options)
    else:
        _WRITERS[writer](table, path, dict(options))


def _by_pyarrow(table: pa.Table, path: Path, options: Options) -> None:
    if path.suffix == ".parquet":
        pq.write_table(table, path, **options)
    elif path.suffix == ".csv":
        pyarrow.csv.write_csv(table, path, pyarrow.csv.WriteOptions(**options))
    else:
        begin = pa.ipc.new_stream if options["is_stream"] else pa.ipc.new_file
        with begin(path, table.schema, options=pa.ipc.IpcWriteOptions(compression=options["compression"])) as out:
            out.write_table(table, options["rows"])


def _by_duckdb(table: pa.Table, types: Sequence[str], path: Path, options: Options) -> None:
    columns = ", ".join(f'CAST("{name}" AS {type_}) AS "{name}"' for name, type_ in zip(table.column_names, types))
    listed = ", ".join(f"{name} {value}" for name, value in options.items())
    with duckdb.connect(config={"threads": 1, "autoinstall_known_extensions": False}) as engine:
        engine.register("given", table)
        engine.execute(f"COPY (SELECT {columns} FROM given) TO '{path}' (FORMAT {path.suffix[1:]}, {listed})")


def _by_polars(table: pa.Table, path: Path, options: Options) -> None:
    frame = polars.DataFrame(table)
    methods = {
        ".parquet": frame.write_parquet,
        ".csv": frame.write_csv,
        ".arrow": frame.write_ipc_stream if options.pop("is_stream", False) else frame.write_ipc,
        ".json": frame.write_json if options.pop("is_array", False) else frame.write_ndjson,
    }
    methods[path.suffix](path, **options)


def _by_pandas(table: pa.Table, path: Path, options: Options) -> None:
    has_numpy_types = options.pop("has_numpy_types")
    frame = table.to_pandas(types_mapper=lambda kind: None if has_numpy_types and _suits_numpy(kind) else pd.ArrowDtype(kind))
    if path.suffix == ".parquet":
        frame.to_parquet(path, **options)
    elif path.suffix == ".arrow":
        frame.to_feather(path, **options)
    elif path.suffix == ".csv":
        frame.to_csv(path, index=False, **options)
    else:
        frame.to_json(path, orient="records", date_format="iso", date_unit="ns", double_precision=15, **options)


def _suits_numpy(kind: pa.DataType) -> bool:
    """Tell whether pandas' classic types keep the values.  They make floats of integers with gaps, and objects of nested values."""
    return not pa.types.is_nested(kind) and kind not in (pa.int64(), pa.uint64(), pa.time64("ns"))


_WRITERS: dict[str, Callable[[pa.Table, Path, Options], None]] = {
    "pyarrow": _by_pyarrow,
    "spark": _by_pyarrow,
    "polars": _by_polars,
    "pandas": _by_pandas,
}
