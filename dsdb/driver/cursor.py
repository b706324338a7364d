"""A cursor runs statements of its connection, and returns their rows as tuples, Arrow tables or data frames."""

from collections import deque
from collections.abc import Callable, Iterable, Iterator, Sequence
from functools import partial
from itertools import islice
from string.templatelib import Template
from types import TracebackType
from typing import IO, TYPE_CHECKING, Any, NoReturn, Protocol

from dsdb.driver.copying import is_copy, run_copy
from dsdb.driver.frames.data_frames import pandas_frame, polars_frame
from dsdb.driver.giving import Given
from dsdb.driver.ingest import IngestConnection, ingest
from dsdb.driver.named_tables import with_variables
from dsdb.driver.parameters.executemany import ROWS_MAX, run_many, with_table
from dsdb.driver.parameters.names import NO_PARAMETERS, Parameters, with_numbered_rows, with_numbers
from dsdb.driver.parameters.pipelines import Runs, packed
from dsdb.driver.results import Answer, Inline, Streamed, inline_batch, loaded_rows
from dsdb.driver.statement_text import has_returning
from dsdb.driver.target import RowFactory
from dsdb.driver.values import Description
from dsdb.errors import DataError, InterfaceError, NotSupportedError, ProgrammingError, error_of
from dsdb.large_imports import deferrable_imports
from dsdb.sql.ports.transaction_status import TransactionStatus
from dsdb.sql.types.builtin.numeric import DECIMAL_PRECISION_MAX
from dsdb.sql.types.sql_type import SqlType

with deferrable_imports():
    import html

    from dsdb.files.client_columns import for_clients

if TYPE_CHECKING:
    import pandas as pd
    import polars
    import pyarrow as pa


ROWS_SHOWN = 20
_CHARACTERS_MAX = 200


class StatementConnection(IngestConnection, Protocol):
    """The methods of a connection that cursors use."""

    cancels: int

    @property
    def transaction_status(self) -> TransactionStatus:
        """Whether a transaction is open or has failed."""

    @property
    def commits_each_statement(self) -> bool:
        """Whether the next statement commits on its own."""

    @property
    def is_embedded(self) -> bool:
        """Whether the node runs in this process."""

    @property
    def runs_max(self) -> int:
        """Lists of parameters that the node accepts in one message."""

    def run_statement(self, sql: str, parameters: Sequence[Any], given: Sequence[Given] = ()) -> Answer:
        """Run a statement with its parameters and tables."""

    def run_packed(self, sql: str, pipeline: Sequence[Runs]) -> int:
        """Run a statement once for each list of parameters.  Returns the number of affected rows."""

    def divide_query(self, sql: str, parameters: Sequence[Any], count: int | None) -> "tuple[list[bytes], pa.Schema]":
        """Return the partitions of a query, and its schema."""

    def open_partition(self, partition: bytes) -> Inline | Streamed:
        """Begin to read a partition."""

    def fail_transaction(self, reason: BaseException) -> None:
        """Fail the open transaction, if there is one."""


class Cursor:
    """A PEP 249 cursor.

    arraysize: the number of rows that `fetchmany` returns by default.  lastrowid: always None, because rows have no such number; use
    INSERT … RETURNING.  row_factory: makes the rows that fetches return (`dsdb.rows`); None for tuples.

    Fetch a result either as rows or as Arrow.  Each fetch returns only the rows that were not fetched before.
    """

    def __init__(self, connection: StatementConnection, row_factory: RowFactory | None = None, paramstyle: str = "qmark") -> None:
        self.row_factory = row_factory
        self._paramstyle = paramstyle
        self._maker: tuple[RowFactory, Callable[[Sequence[Any]], Any]] | None = None
        """The factory that was called for this result, and the function that it returned."""
        self.arraysize = 1
        self.lastrowid = None
        self._connection = connection
        self._is_closed = False
        self._answer: Answer | None = None
        self._result: Inline | Streamed | None = None
        # Rows of Python values, from the result or its current batch, and the position of the next row.
        self._rows: list[tuple[Any, ...]] = []
        self._at = 0
        # Number of rows before them in the result.
        self._rows_before = 0
        self._is_unloaded = False
        """Whether the rows of an inline result could not be converted to Python values."""
        self._unread: deque[pa.RecordBatch] | None = None
        """Batches that were taken from the stream but could not be converted."""
        self._row_count = -1
        self._cancels: int | None = None
        """During `executemany`: the connection's `cancels` at its start."""
        self._has_sent_rows = False

    # PEP 249

    @property
    def connection(self) -> StatementConnection:
        """The cursor's connection."""
        return self._connection

    @property
    def description(self) -> Description | None:
        """A tuple of seven items for each column, with name and type first; None if the last statement returned no rows."""
        result = self._result
        return result.shape.description or None if result is not None else None

    @property
    def rowcount(self) -> int:
        """Number of rows that the last statement returned or changed; −1 if it is not known, or not known yet."""
        result = self._result
        if type(result) is Streamed:
            return -1 if result.row_count is None else result.row_count
        return self._row_count

    @property
    def closed(self) -> bool:
        """Whether `close` was called."""
        return self._is_closed

    @property
    def statusmessage(self) -> str | None:
        """The command tag of the last statement, for example `INSERT 0 3`."""
        return self._result.tag if self._result is not None else None

    def execute(self, sql: str | Template, parameters: Parameters | None = NO_PARAMETERS) -> "Cursor":
        """Run a statement, and return this cursor.

        sql: a str, or a template string, which has its parameters within it: `t"SELECT {value}"`.  There, `{name:i}` is a quoted name,
        `{value:l}` a literal, and `{template:q}` another template.
        parameters: a list of values for `?` or `$1`, `$2`, …, or a dictionary for `:name` or `%(name)s`.  Values may be tables.
        With paramstyle="pyformat", a list also has the values for `%s`.
        """
        self._reset()
        sql, parameters = with_numbers(sql, parameters, self._paramstyle)
        if is_copy(sql):
            self._row_count = run_copy(self._connection, sql, None, parameters=parameters)
            return self
        if isinstance(parameters, (list, tuple)) and len(parameters) > ROWS_MAX:
            sql, parameters = with_table(self, sql, parameters)
        given = with_variables(sql, self._table_names, self._connection.run_statement) if self._connection.is_embedded else ()
        answer = self._answer = self._connection.run_statement(sql, parameters, given)
        self._take(answer.next_result())
        return self

    def executemany(self, sql: str, parameters: Iterable[Parameters]) -> "Cursor":
        """Run a statement once for each list or dictionary of parameters, or each row of a frame.  This is much faster than a loop.

        Any error after the first rows were sent fails the open transaction, so that a part of the rows cannot be committed.
        """
        self._reset()
        self._cancels, self._has_sent_rows = self._connection.cancels, False
        is_autocommit = self._connection.commits_each_statement
        try:
            self._row_count = run_many(self, *with_numbered_rows(sql, parameters, self._paramstyle))
        except BaseException as error:
            if self._has_sent_rows:
                self._connection.fail_transaction(error)
            if (rows_done := getattr(error, "rows_done", None)) is not None and not is_autocommit:
                vars(error)["rows_done"] = None
            elif rows_done:
                first = "row of executemany is" if rows_done == 1 else f"{rows_done} rows of executemany are"
                error.add_note(f"The first {first} committed.")
            raise
        finally:
            self._cancels = None
        return self

    def fetchone(self) -> Any:
        """Return the next row, or None after the last one."""
        if self._at >= len(self._rows) and not self._load_batch():
            return None
        row = self._rows[self._at]
        self._at += 1
        return row if self.row_factory is None else self._row_maker(self.row_factory)(row)

    def fetchmany(self, size: int | None = None) -> list[Any]:
        """Return up to `size` next rows.  The default is `arraysize`."""
        wanted = self.arraysize if size is None else size
        rows: list[tuple[Any, ...]] = []
        while len(rows) < wanted:
            if self._at >= len(self._rows) and not self._load_batch_after(rows):
                break
            taken = self._rows[self._at : self._at + wanted - len(rows)]
            self._at += len(taken)
            rows += taken
        if not rows:
            self._check_has_rows()
        return rows if self.row_factory is None else list(map(self._row_maker(self.row_factory), rows))

    def fetchall(self) -> list[Any]:
        """Return all remaining rows."""
        rows = self._rows[self._at :]
        self._at = len(self._rows)
        while self._load_batch_after(rows):
            rows += self._rows
            self._at = len(self._rows)
        return rows if self.row_factory is None else list(map(self._row_maker(self.row_factory), rows))

    def nextset(self) -> bool | None:
        """Switch to the result of the next statement, if `execute` ran several.  Returns True, or None if there is none."""
        self._check_open()
        result = self._answer.next_result() if self._answer is not None else None
        if result is None:
            self._reset()
            return None
        self._take(result)
        return True

    def close(self) -> None:
        """Close the cursor.  The rest of its result is dropped.  Closing twice is allowed."""
        if not self._is_closed:
            # SQLAlchemy asks for the number of rows afterwards.
            row_count = self.rowcount
            self._reset()
            self._row_count = row_count
            self._is_closed = True

    def setinputsizes(self, sizes: object) -> None:
        """Do nothing.  PEP 249 requires this method."""

    def setoutputsize(self, size: object, column: object = None) -> None:
        """Do nothing.  PEP 249 requires this method."""

    def callproc(self, name: str, parameters: Sequence[Any] = ()) -> Sequence[Any]:
        """Call a function, whose result can be fetched, and return the parameters.  A procedure needs CALL."""
        self.execute(f"SELECT {name}({', '.join('?' * len(parameters))})", parameters)
        return parameters

    @property
    def rownumber(self) -> int | None:
        """Number of the next row to fetch, from 0; None without a result."""
        return None if self._result is None else self._rows_before + self._at

    def scroll(self, value: int, mode: str = "relative") -> None:
        """Move by a number of rows, or to a row with mode "absolute".  Raises IndexError if the result has no such row.

        In a result of more than 256 rows this can go back only as far as rows are in memory.
        """
        self._check_has_rows()
        if mode not in ("relative", "absolute"):
            raise ProgrammingError(f'the mode is {mode!r}, expected "relative" or "absolute"')
        wanted = value + (self._rows_before + self._at if mode == "relative" else 0)
        if 0 <= wanted < self._rows_before:
            raise NotSupportedError("rows so far back are not in memory any more", hint="Execute the statement again.")
        while wanted > self._rows_before + len(self._rows) and self._load_batch():
            pass
        if not self._rows_before <= wanted <= self._rows_before + len(self._rows):
            raise IndexError(f"the result has no row {wanted}")
        self._at = wanted - self._rows_before

    def __reduce__(self) -> NoReturn:
        raise TypeError("a cursor cannot be pickled or copied: fetch its rows, and pass them on")

    def _repr_html_(self) -> str:
        """Return the next rows as an HTML table for a notebook, without fetching them."""
        if self._result is None or self.description is None:
            return f"<pre>{html.escape(self.statusmessage or repr(self))}</pre>"
        rows = self._rows[self._at :]
        if not rows and type(self._result) is Streamed and (batch := next(self._batches_left(self._result), None)) is not None:
            self._put_back([batch])
            rows = loaded_rows(self._result.shape, batch.slice(0, ROWS_SHOWN + 1))
        return html_table([column[0] for column in self.description], rows[:ROWS_SHOWN], has_more=len(rows) > ROWS_SHOWN)

    def __iter__(self) -> Iterator[Any]:
        # A row factory may return None, so that value does not mark the end.
        while self._at < len(self._rows) or self._load_batch():
            yield self.fetchone()

    def __next__(self) -> Any:
        if self._at >= len(self._rows) and not self._load_batch():
            raise StopIteration
        return self.fetchone()

    def __enter__(self) -> "Cursor":
        return self

    def __exit__(self, kind: type[BaseException] | None, value: BaseException | None, traceback: TracebackType | None) -> None:
        self.close()

    # Arrow

    def df(self, *, exact: bool = False) -> "pd.DataFrame":
        """Return the remaining rows as a pandas frame with types that compute: integers, floats, datetimes, timedeltas, categories.

        exact: raise DataError if a number has more digits than its float, or an interval has months, which otherwise count 30 days.
        """
        from dsdb.driver.frames.natural_frames import to_pandas
        from dsdb.driver.frames.natural_types import natural_table

        columns = self._check_has_rows().shape.columns
        return self._fetch_received(
            lambda schema, rows: to_pandas(natural_table(columns, schema, rows, exact=exact, for_pandas=True), columns, exact=exact)
        )

    def pl(self, *, exact: bool = False) -> "polars.DataFrame":
        """Return the remaining rows as a Polars frame with types that compute.  exact: as for `df`."""
        from dsdb.driver.frames.natural_frames import to_polars
        from dsdb.driver.frames.natural_types import natural_table

        columns = self._check_has_rows().shape.columns
        return self._fetch_received(lambda schema, rows: to_polars(natural_table(columns, schema, rows, exact=exact), columns))

    def arrow(self, *, exact: bool = False) -> "pa.Table":
        """Return the remaining rows as an Arrow table with types that compute.  exact: as for `df`."""
        from dsdb.driver.frames.natural_types import natural_table

        return self._fetch_received(partial(natural_table, self._check_has_rows().shape.columns, exact=exact))

    def arrow_for_pandas(self) -> "pa.Table":
        """Return the remaining rows as the Arrow table from which `read_sql` makes a frame."""
        from dsdb.driver.frames.natural_types import natural_table

        return self._fetch_received(partial(natural_table, self._check_has_rows().shape.columns, for_pandas=True))

    def arrow_batches(self, *, exact: bool = False) -> "Iterator[pa.RecordBatch]":
        """Return an iterator that receives the remaining rows in batches, with the types of `arrow`.  exact: as for `df`."""
        return self._natural_batches(self._check_has_rows(), exact=exact)

    def natural_reader(self, *, for_pandas: bool = False) -> "pa.RecordBatchReader":
        """Return a reader of the remaining rows.  Only reading fetches them, because DuckDB opens a first stream just for its schema."""
        import pyarrow as pa

        from dsdb.driver.frames.natural_types import natural_stream

        result = self._check_has_rows()
        schema, _ = natural_stream(result.shape.columns, *self._peek_batch(result), for_pandas=for_pandas)
        return pa.RecordBatchReader.from_batches(schema, self._natural_batches(result, for_pandas=for_pandas))

    def __arrow_c_stream__(self, requested_schema: object = None) -> object:
        """Stream the remaining rows to another library, with the types of `arrow`."""
        return self.natural_reader().__arrow_c_stream__(requested_schema)

    @property
    def is_streaming(self) -> bool:
        """Whether rows of the result have yet to come from the node."""
        return type(self._result) is Streamed and not self._result.is_ended

    def fetch_record_batch(self) -> "pa.RecordBatchReader":
        """Return the remaining rows as an Arrow RecordBatchReader, which receives the batches while you read it."""
        import pyarrow as pa

        return pa.RecordBatchReader.from_batches(*self.record_batches())

    def record_batches(self) -> "tuple[pa.Schema, Iterator[pa.RecordBatch]]":
        """Return the schema of the remaining rows, and an iterator that receives them.  Unlike Arrow's reader, it works in event loops."""
        return for_clients(self._check_has_rows().shape.columns, *self._take_batches())

    def fetch_arrow_table(self) -> "pa.Table":
        """Return the remaining rows as an Arrow table."""
        return self._fetch_whole(lambda table: table)

    def fetch_df(self) -> "pd.DataFrame":
        """Return the remaining rows as a pandas data frame.  `help(dsdb.driver.frames.data_frames)` lists the column types."""
        shape = self._check_has_rows().shape
        return self._fetch_whole(lambda table: pandas_frame(table, shape.columns), keeps_texts=True)

    def fetch_polars(self) -> "polars.DataFrame":
        """Return the remaining rows as a Polars data frame."""
        return self._fetch_whole(polars_frame, digits_max=DECIMAL_PRECISION_MAX)

    def adbc_ingest(
        self,
        table_name: str,
        data: Any,
        mode: str = "create",
        *,
        catalog_name: str | None = None,
        db_schema_name: str | None = None,
        temporary: bool = False,
        primary_key: Sequence[str] = (),
        index: bool | None = None,
        keep_types: bool = False,
        truncate_nanoseconds: bool = False,
    ) -> int:
        """Insert many rows into a table, all or none.  Returns their number.

        data: an Arrow table, reader or data set, or a data frame of pandas or Polars.  Readers and data sets are sent as they are read.
        mode: "create" creates the table, "append" needs an existing one, "replace" drops and creates it, and "create_append" creates it if
        it does not exist.  "upsert" is like "append", but a row whose primary key exists gets the values of the data's columns.
        primary_key: one or several column names for a new table.  Without it the table gets a hidden key.
        db_schema_name: the table's schema, if it is not the first of the search path.  temporary: the table ends with the session.
        index: whether the index of a pandas frame becomes columns.  By default it does not, with a warning unless it only numbers rows.
        keep_types: a new table gets enums, composite types and domains from which `df`, `pl` and `arrow` restore the types of the data,
        and an index with data becomes columns.  truncate_nanoseconds: round times down to microseconds instead of refusing them.

        Columns are matched by name.  Without autocommit, call `commit` afterwards.  Raises IntegrityError, DataError and others.
        """
        self._reset()
        self._row_count = ingest(
            self._connection,
            table_name,
            data,
            mode,
            catalog_name=catalog_name,
            db_schema_name=db_schema_name,
            temporary=temporary,
            primary_key=primary_key,
            index=index,
            keep_types=keep_types,
            truncate_nanoseconds=truncate_nanoseconds,
        )
        return self._row_count

    def adbc_execute_partitions(
        self, operation: str | Template, parameters: Parameters | None = None, *, partitions: int | None = None
    ) -> "tuple[list[bytes], pa.Schema]":
        """Divide a query's result into partitions of one snapshot.  Returns their descriptors, and the schema.

        partitions: their greatest number; by default one for each range.  A query that does more than scan a table has one.
        """
        self._reset()
        return self._connection.divide_query(*with_numbers(operation, parameters, self._paramstyle), partitions)

    def adbc_read_partition(self, partition: bytes) -> "Cursor":
        """Make a partition the result of this cursor, and return the cursor.  Its query runs with this connection's privileges."""
        self._reset()
        self._take(self._connection.open_partition(partition))
        return self

    def copy(self, sql: str | Template, file: IO[bytes] | IO[str] | None = None) -> int:
        """Run a COPY statement, and return the number of rows.  Files are read and written by this process, not by a node.

        sql: a str or a template string.  file: a binary or text file object for STDIN or STDOUT.

        Examples: `COPY t FROM 'rows.csv' (FORMAT csv, HEADER)`, `COPY (SELECT …) TO STDOUT (FORMAT jsonl)`.  See docs/guides/data.md.
        """
        self._reset()
        sql, parameters = with_numbers(sql, None)
        self._row_count = run_copy(self._connection, sql, file, parameters=parameters)
        return self._row_count

    # Called by `run_many`.

    @property
    def has_failed(self) -> bool:
        """Whether the open transaction has failed."""
        return self._connection.transaction_status is TransactionStatus.FAILED

    @property
    def runs_max(self) -> int:
        """Lists of parameters that the node accepts in one message."""
        return self._connection.runs_max

    def run_rows(self, sql: str, parameters: Sequence[Any]) -> int:
        """Run a statement that is no query, and drop the rows of its RETURNING.  Returns the number of affected rows."""
        self._check_not_cancelled()
        result = self._connection.run_statement(sql, parameters).next_result()
        if result is None or (result.shape.columns and not has_returning(sql)):
            raise ProgrammingError("executemany is for statements that give no rows", hint="Use execute.")
        self._has_sent_rows = True
        return sum(batch.num_rows for batch in _batches(result)) if isinstance(result, Streamed) else result.row_count or 0

    def run_packed(self, sql: str, pipeline: Sequence[Runs]) -> int:
        """Run a statement once for each list of parameters.  Returns the number of affected rows."""
        self._check_not_cancelled()
        row_count = self._connection.run_packed(sql, pipeline)
        self._has_sent_rows = True
        return row_count

    def run_pipeline(self, sql: str, rows: Sequence[Sequence[Any]]) -> int:
        """Do what `run_packed` does, for lists of parameters.  Released versions have this method."""
        return self.run_packed(sql, packed(rows))

    def can_read(self, table: str) -> bool:
        """Return whether the user may read all columns of a table."""
        result = self._connection.run_statement("SELECT has_table_privilege($1, 'SELECT')", [table]).next_result()
        return isinstance(result, Inline) and bool(result.rows[0][0])

    def types_of(self, query: str) -> list[SqlType]:
        """Return the types of a query's columns."""
        result = self._connection.run_statement(query, ()).next_result()
        assert result is not None, "a query has a result"
        return [column.type for column in result.shape.columns]

    # Internal.

    def _check_not_cancelled(self) -> None:
        """Raise 57014 if `cancel` was called between two statements of `executemany`, or too late for one."""
        if self._cancels not in (None, self._connection.cancels):
            raise error_of("57014", "canceling statement due to user request")

    def _row_maker(self, factory: RowFactory) -> Callable[[Sequence[Any]], Any]:
        if self._maker is None or self._maker[0] is not factory:
            if getattr(factory, "__module__", "") == "psycopg.rows":
                raise InterfaceError("psycopg's row factories work only with its own cursors", hint="Import the same name from dsdb.rows.")
            self._maker = factory, factory(self)
        return self._maker[1]

    def _table_names(self) -> list[str]:
        result = self._connection.run_statement("SHOW /* dialect: postgresql */ TABLES", ()).next_result()
        assert result is not None, "SHOW gives rows"
        at = [column.name for column in result.shape.columns].index("table_name")
        if isinstance(result, Inline):
            return [row[at] for row in result.rows]
        return [row[at] for batch in _batches(result) for row in loaded_rows(result.shape, batch)]

    def _check_open(self) -> None:
        if self._is_closed:
            raise InterfaceError("the cursor is closed")

    def _check_has_rows(self) -> Inline | Streamed:
        self._check_open()
        result = self._result
        if result is None or (not result.shape.columns and not result.tag.startswith("SELECT")):
            raise ProgrammingError("there is no result to fetch from: the last statement gave none, or none was executed")
        return result

    def _reset(self) -> None:
        self._check_open()
        self._answer = self._result = None
        self._rows = []
        self._at = self._rows_before = 0
        self._row_count = -1

    def _take(self, result: Inline | Streamed | None) -> None:
        self._result, self._maker = result, None
        self._at = self._rows_before = 0
        self._is_unloaded, self._unread = False, None
        if type(result) is Inline:
            self._row_count = -1 if result.row_count is None else result.row_count
            try:
                self._rows = result.shape.load(result.rows)
            except DataError:
                # The statement succeeded, and Arrow can hold the value.  So only fetching it as a Python value raises the error.
                self._rows, self._is_unloaded = [], True
        else:
            self._rows = []

    def _load_batch(self) -> bool:
        """Load the next rows.  Returns False if there are none.  Raises DataError at each call if a value does not fit Python's types."""
        result = self._result
        if type(result) is not Streamed:
            found = self._check_has_rows()
            if self._is_unloaded and type(found) is Inline:
                found.shape.load(found.rows)
            return False
        self._rows_before += len(self._rows)
        self._rows = []
        self._at = 0
        for batch in self._batches_left(result):
            if batch.num_rows:
                try:
                    self._rows = loaded_rows(result.shape, batch)
                except BaseException:
                    self._put_back([batch])
                    raise
                return True
        return False

    def _load_batch_after(self, rows: list[tuple[Any, ...]]) -> bool:
        """Load the next rows.  If that fails, put back the rows that the caller has taken already."""
        try:
            return self._load_batch()
        except DataError:
            self._rows, self._at = rows, 0
            self._rows_before -= len(rows)
            raise
        except KeyboardInterrupt as interrupt:
            if type(self._result) is Streamed:
                self._rows, self._unread = [], None
                self._result.fail(interrupt)
            raise

    def _fetch_whole[T](self, convert: "Callable[[pa.Table], T]", *, keeps_texts: bool = False, digits_max: int | None = None) -> T:
        """Convert the remaining rows, with types that hold them all."""
        import pyarrow as pa

        def converted(schema: "pa.Schema", received: "list[pa.RecordBatch]") -> T:
            columns = self._check_has_rows().shape.columns
            schema, batches = for_clients(columns, schema, received, keeps_texts=keeps_texts, digits_max=digits_max)
            return convert(pa.Table.from_batches(batches, schema))

        return self._fetch_received(converted)

    def _fetch_received[T](self, convert: "Callable[[pa.Schema, list[pa.RecordBatch]], T]") -> T:
        """Convert the remaining rows from the types of the wire.  If that fails, they can still be fetched in another way."""
        position = self._at, self._is_unloaded
        schema, stream = self._take_batches()
        received = list(stream)
        try:
            return convert(schema, received)
        except BaseException:
            self._at, self._is_unloaded = position
            self._put_back(received)
            raise

    def _natural_batches(self, result: Inline | Streamed, *, exact: bool = False, for_pandas: bool = False) -> "Iterator[pa.RecordBatch]":
        from dsdb.driver.frames.natural_types import natural_stream

        self._check_is_at(result)
        for batch in natural_stream(result.shape.columns, *self._take_batches(), exact=exact, for_pandas=for_pandas)[1]:
            yield batch
            self._check_is_at(result)

    def _check_is_at(self, result: Inline | Streamed) -> None:
        if self._result is not result:
            raise InterfaceError("the cursor has left the result of this stream", hint="Use another cursor for other statements.")

    def _take_batches(self) -> "tuple[pa.Schema, Iterator[pa.RecordBatch]]":
        """Return the remaining rows with the types of the wire."""
        result = self._check_has_rows()
        if type(result) is Streamed:
            if self._at < len(self._rows):
                raise InterfaceError(
                    "rows of this result were fetched as tuples already", hint="Fetch a result either as rows or as Arrow."
                )
            return result.schema, self._batches_left(result)
        assert type(result) is Inline
        batch = inline_batch(result, self._at)
        self._at = len(result.rows)
        self._is_unloaded = False
        return batch.schema, iter([batch])

    def _peek_batch(self, result: Inline | Streamed) -> "tuple[pa.Schema, list[pa.RecordBatch]]":
        """Return the next batch, if there is one, without fetching it."""
        if isinstance(result, Inline):
            batch = inline_batch(result, self._at)
            return batch.schema, [batch]
        self._put_back(first := list(islice(self._batches_left(result), 1)))
        return result.schema, first

    def _put_back(self, batches: "Sequence[pa.RecordBatch]") -> None:
        self._unread = deque([*batches, *(self._unread or ())])

    def _batches_left(self, result: Streamed) -> "Iterator[pa.RecordBatch]":
        while self._unread:
            yield self._unread.popleft()
        yield from _batches(result)


def _batches(result: Streamed) -> "Iterator[pa.RecordBatch]":
    while (batch := result.next_batch()) is not None:
        yield batch


def html_table(names: Sequence[str], rows: Sequence[Sequence[Any]], *, has_more: bool) -> str:
    """Return a table with a line below it that says how many rows it shows."""
    head = "".join(f"<th>{html.escape(name)}</th>" for name in names)
    body = "".join(f"<tr>{''.join(map(_cell, row))}</tr>" for row in rows)
    count = f"the next {len(rows)} rows; there are more" if has_more else f"{len(rows)} row{'' if len(rows) == 1 else 's'}"
    return f"<table><thead><tr>{head}</tr></thead><tbody>{body}</tbody></table><p>{count}</p>"


def _cell(value: Any) -> str:
    if value is None:
        return "<td><i>NULL</i></td>"
    text = str(value)
    cut = text if len(text) <= _CHARACTERS_MAX else text[:_CHARACTERS_MAX] + "…"
    return f"<td>{html.escape(cut)}</td>"
