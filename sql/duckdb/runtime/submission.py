"""Gives DuckDB one SELECT and its Arrow tables, so that it binds and plans the text only once.

    SELECT c1 FROM input   ─▶   SELECT c1 FROM __duckdb_source_…       the table has this name while its handle exists

DuckDB's public methods make a view of each table, in a transaction, and bind the query once for its types and again to run it.  That
doubles the fixed cost of a query.  So this module, and no other, calls the methods on which these are built.  They may change with
DuckDB's minor version, which is pinned.

Invariants:
- An input's name changes wherever it is an identifier, also as an alias, and never within a literal.  No column may have such a name.
- DuckDB keeps no reference to a table after the `with` block.

Not here: prepared statements.  DuckDB plans one over Arrow tables again for each run, and does not stream its result.
"""

import contextlib
import re
from collections.abc import Iterator, Mapping
from typing import NamedTuple

import duckdb
import pyarrow as pa

from dsdb.sql.duckdb.runtime.duckdb_errors import DuckdbFaultError

_TOKENS = re.compile(r"""('[^']*'|"[^"]*"|\w+)""")
"""Literals, quoted names and words.  A doubled quote ends one token and begins the next, which is of the same kind."""


class Submission(NamedTuple):
    """A SELECT whose inputs DuckDB knows.  Its methods block, and raise duckdb.Error."""

    connection: duckdb.DuckDBPyConnection
    sql: str

    def types(self) -> list[duckdb.sqltypes.DuckDBPyType]:
        """Return the types of the outputs.  This binds the query an additional time."""
        return self.connection._bind(self.sql)[1]

    def reader(self, batch_rows: int) -> pa.RecordBatchReader:
        """Start the query."""
        return self.connection._submit(self.sql, None, "stream", batch_rows).arrow_reader()


@contextlib.contextmanager
def submission(connection: duckdb.DuckDBPyConnection, sql: str, inputs: Mapping[str, pa.Table]) -> Iterator[Submission]:
    """Make tables known for a query.  Raises DuckdbFaultError unless the text is one SELECT; duckdb.Error."""
    statements = connection.extract_statements(sql)
    if len(statements) != 1 or statements[0].type != duckdb.StatementType.SELECT:
        raise DuckdbFaultError(f"not one SELECT: {sql}")
    handles = {name: connection._register_source(table) for name, table in inputs.items()}
    try:
        yield Submission(connection, _renamed(sql, {name: handle.name for name, handle in handles.items()}))
    finally:
        # The traceback of an error would keep them.
        handles.clear()


def _renamed(sql: str, names: Mapping[str, str]) -> str:
    spellings = {spelling: new for old, new in names.items() for spelling in (old, f'"{old}"')}
    return "".join([spellings.get(part, part) for part in _TOKENS.split(sql)]) if names else sql
