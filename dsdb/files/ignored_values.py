"""Decides which bad values `ignore_errors` may leave out.  The option is DuckDB's, which reads more spellings than PostgreSQL's rules do.

Invariants:
- A value that DuckDB would read, such as 1.5 for an integer or 13/02/2024 for a date, stays an error.  So its row is not lost.
"""

from collections.abc import Sequence
from typing import TYPE_CHECKING

from dsdb.files.local_formats import hint_of, to_sql_format
from dsdb.files.options import FileOptions
from dsdb.files.text_pieces import Fault
from dsdb.sql.types.sql_type import SqlType

if TYPE_CHECKING:
    import pyarrow as pa

_HINT = "DuckDB would keep this row, so ignore_errors does not leave it out.  Give the column the type VARCHAR, and cast it."
_ALONE = {"threads": "1", "enable_external_access": "false", "autoinstall_known_extensions": "false", "autoload_known_extensions": "false"}


def refused_values(texts: "pa.Array", faults: Sequence[tuple[int, Fault]], type_: SqlType, options: FileOptions) -> list[tuple[int, Fault]]:
    """Return the faults of a column, and mark those that may not be ignored."""
    import pyarrow as pa

    bad = pa.array([_decoded(texts[at].as_py()) for at, _ in faults], pa.string())
    is_kept = _is_read_by_duckdb(to_sql_format(bad, type_, options), type_)
    if type_.has_date and options.date_order is None:
        # DuckDB guesses the order of day and month.
        is_kept = [kept or hint_of(text or "", type_) is not None for kept, text in zip(is_kept, bad.to_pylist())]
    return [
        (at, fault._replace(hint=fault.hint or _HINT, may_be_ignored=False) if kept else fault)
        for (at, fault), kept in zip(faults, is_kept)
    ]


def _decoded(text: bytes | None) -> str | None:
    try:
        return None if text is None else text.decode()
    except UnicodeDecodeError:
        return None


def _is_read_by_duckdb(texts: "pa.Array", type_: SqlType) -> list[bool]:
    import duckdb
    import pyarrow as pa

    with duckdb.connect(config={**_ALONE}) as engine:
        try:
            kind = engine.sqltype(str(type_).lower().replace("jsonb", "json"))
        except duckdb.Error:
            return [False] * len(texts)  # DuckDB has no such type
        casts = engine.from_arrow(pa.table({"text": texts})).select(f"TRY_CAST(text AS {kind}) IS NOT NULL")
        return [is_read for (is_read,) in casts.fetchall()]
