"""Gives DuckDB one SELECT and its Arrow tables, so that it binds and plans the text only once.

    SELECT c1 FROM input   ─▶   SELECT c1 FROM __duckdb_source_…       the table has this name while its handle exists

DuckDB's public methods make a view of each table, in a transaction, and bind the query once for its types and again to run it.  That
doubles the fixed cost of a query.  So this module, and no other, calls the private methods on which these are built.  Any release of
DuckDB may change them, so `choose_submit` tries them first, and otherwise takes the public ones.

Invariants:
- An input's name changes wherever it is an identifier, also as an alias, and never within a literal.  No column may have such a name.
- DuckDB keeps no reference to a table after the `with` block.

Not here: prepared statements.  DuckDB plans one over Arrow tables again for each run, and does not stream its result.
"""

import contextlib
import hashlib
import logging
import re
from collections.abc import Callable, Iterator, Mapping
from typing import NamedTuple, TypeAlias

import duckdb
import pyarrow as pa

from dsdb.low_level import Optimisation, is_allowed
from dsdb.sql.duckdb.runtime.duckdb_errors import DuckdbFaultError

log = logging.getLogger("dsdb.flow")

SELECTS_MAX = 4_096
_selects: set[bytes] = set()
"""The digests of at most SELECTS_MAX texts that are known to be one SELECT."""
_TOKENS = re.compile(r"""('[^']*'|"[^"]*"|\w+)""")
"""Literals, quoted names and words.  A doubled quote ends one token and begins the next, which is of the same kind."""


class Submission(NamedTuple):
    """A SELECT whose inputs DuckDB knows.  Its functions block, and raise duckdb.Error."""

    sql: str
    types: Callable[[], list[duckdb.sqltypes.DuckDBPyType]]
    """Returns the types of the outputs.  This may bind the query an additional time."""
    reader: Callable[[int], pa.RecordBatchReader]
    """Starts the query, with batches of so many rows."""


Submit: TypeAlias = Callable[[duckdb.DuckDBPyConnection, str, Mapping[str, pa.Table]], contextlib.AbstractContextManager[Submission]]
"""Makes tables known for a query.  Raises DuckdbFaultError unless the text is one SELECT; duckdb.Error."""


def choose_submit(connection: duckdb.DuckDBPyConnection) -> Submit:
    """Return the private way to submit queries if it answers a small one rightly, and else the public way.  Blocks."""
    if not is_allowed(Optimisation.DUCKDB_SUBMISSION):
        return _submit_publicly
    try:
        with _submit_privately(connection, "SELECT k + 1 FROM input", {"input": pa.table({"k": [1, 2, 3]})}) as query:
            types = list(map(str, query.types()))
            with query.reader(2) as reader:
                found: object = (types, [batch.column(0).to_pylist() for batch in reader])
    except (AttributeError, LookupError, TypeError, ValueError, duckdb.Error) as error:
        found = error
    if found == (["BIGINT"], [[2, 3], [4]]):
        return _submit_privately
    log.warning("small queries take longer, because the private methods of DuckDB %s have changed: %r", duckdb.__version__, found)
    return _submit_publicly


@contextlib.contextmanager
def _submit_privately(connection: duckdb.DuckDBPyConnection, sql: str, inputs: Mapping[str, pa.Table]) -> Iterator[Submission]:
    _check_once(connection, sql)
    handles = {name: connection._register_source(table) for name, table in inputs.items()}
    try:
        text = _renamed(sql, {name: handle.name for name, handle in handles.items()})
        yield Submission(sql, lambda: connection._bind(text)[1], lambda rows: connection._submit(text, None, "stream", rows).arrow_reader())
    finally:
        # The traceback of an error would keep them.
        handles.clear()


@contextlib.contextmanager
def _submit_publicly(connection: duckdb.DuckDBPyConnection, sql: str, inputs: Mapping[str, pa.Table]) -> Iterator[Submission]:
    statement = _only_select(connection, sql)
    with contextlib.ExitStack() as views:
        for name, table in inputs.items():
            connection.register(name, table)
            views.callback(_unregister, connection, name)
        relation = connection.sql(statement)
        yield Submission(sql, lambda: relation.types, relation.to_arrow_reader)


def _check_once(connection: duckdb.DuckDBPyConnection, sql: str) -> None:
    """Do what `_only_select` does, but parse a text only if that is needed.  Parsing takes a quarter of the time of planning."""
    if sql.startswith("SELECT ") and ";" not in sql:
        return
    if (digest := hashlib.sha256(sql.encode(errors="surrogatepass")).digest()) not in _selects:
        _only_select(connection, sql)
        if len(_selects) >= SELECTS_MAX:
            _selects.clear()
        _selects.add(digest)


def _only_select(connection: duckdb.DuckDBPyConnection, sql: str) -> duckdb.Statement:
    statements = connection.extract_statements(sql)
    if len(statements) != 1 or statements[0].type != duckdb.StatementType.SELECT:
        raise DuckdbFaultError(f"not one SELECT: {sql}")
    return statements[0]


def _unregister(connection: duckdb.DuckDBPyConnection, name: str) -> None:
    # After an internal error this fails too.  Report the first error.
    with contextlib.suppress(duckdb.FatalException):
        connection.unregister(name)


def _renamed(sql: str, names: Mapping[str, str]) -> str:
    spellings = {spelling: new for old, new in names.items() for spelling in (old, f'"{old}"')}
    return "".join([spellings.get(part, part) for part in _TOKENS.split(sql)]) if names else sql
