"""A connection in ADBC's form, with which pandas exchanges Arrow tables instead of rows.

pandas.read_sql("SELECT …", connection.adbc)      Cursor.fetch_arrow_table
frame.to_sql("t", connection.adbc)                Cursor.adbc_ingest

`connection.frames` does the same with `natural_types`, and within the user's transaction.
"""

from collections.abc import Callable
from functools import cache, partial
from typing import TYPE_CHECKING, Any, Protocol

from dsdb.driver.frames.data_frames import library
from dsdb.errors import DatabaseError, NotSupportedError, error_of

if TYPE_CHECKING:
    import pyarrow as pa

TO_SQL_HINT = "pandas takes this connection for one of SQLite: use frame.to_sql(name, connection.frames), or cursor.adbc_ingest."
DEPTHS = ("catalogs", "db_schemas", "tables")
_TABLES = """
SELECT table_schema, table_name, table_type FROM information_schema.tables
WHERE table_schema NOT IN ('information_schema', 'pg_catalog')
AND table_schema LIKE $1 AND table_name LIKE $2 ORDER BY 1, 2"""


class PlainConnection(Protocol):
    """The methods of a connection that this needs."""

    @property
    def database(self) -> str:
        """Name of the session's database."""

    @property
    def server_version(self) -> str:
        """Version of the node."""

    @property
    def commits_each_statement(self) -> bool:
        """Whether the next statement commits on its own."""

    def run(self, work: Callable[[Any], Any]) -> Any:
        """Call a function in a transaction, and again after a conflict."""

    def cursor(self) -> Any:
        """Return a new cursor."""

    def commit(self) -> None:
        """Commit the open transaction."""

    def rollback(self) -> None:
        """Roll back the open transaction."""

    def close(self) -> None:
        """Close the session."""


@cache
def _not_found() -> type[DatabaseError]:
    """Return the exception for a missing table that programs catch as ours, and Polars as ADBC's."""
    adbc = library("adbc_driver_manager", "adbc")
    ours = type(error_of("42P01", ""))

    def init(error: DatabaseError, message: str, sqlstate: str) -> None:
        Exception.__init__(error, message)
        vars(error).update(vars(error_of(sqlstate, message)), status_code=adbc.AdbcStatusCode.NOT_FOUND)

    return type(ours.__name__, (ours, adbc.ProgrammingError), {"__init__": init, "__module__": ours.__module__})


class AdbcConnection:
    """ADBC's methods of a connection.  It shares the connection's session and transaction."""

    def __init__(self, connection: PlainConnection) -> None:
        """Raises ModuleNotFoundError if ADBC's package is not installed."""
        from dsdb.driver.frames.read_sql import extend_read_sql

        # pandas asks whether a connection is an instance of this abstract class.
        library("adbc_driver_manager.dbapi", "adbc").Connection.register(AdbcConnection)
        extend_read_sql(AdbcConnection)
        self._connection = connection
        self._defers_commit = False  # while `atomically` owns the transaction
        self.rollback = connection.rollback
        self.close = connection.close

    def cursor(self) -> Any:
        """Return a new cursor."""
        return self._connection.cursor()

    def commit(self) -> None:
        """Commit the open transaction, as `to_sql` does at its end."""
        if self._defers_commit:
            return
        try:
            self._connection.commit()
        except DatabaseError as error:
            if error.sqlstate == "25001":
                error.hint = "Give connection.frames to to_sql, which then does not commit."
            raise

    def atomically(self, write: Callable[[], Any]) -> Any:
        """Call a function in one transaction, even with autocommit."""
        if not self._connection.commits_each_statement:
            return write()
        self._defers_commit = True
        try:
            return self._connection.run(lambda _: write())
        finally:
            self._defers_commit = False

    def __enter__(self) -> "AdbcConnection":
        return self

    def __exit__(self, *error: object) -> None:
        """Close the session without a commit, as ADBC does."""
        self.close()

    def adbc_get_table_schema(
        self, table_name: str, *, catalog_filter: str | None = None, db_schema_filter: str | None = None
    ) -> "pa.Schema":
        """Return the Arrow schema of a table or view.

        Raises ProgrammingError if it does not exist, which is also ADBC's error with the status NOT_FOUND.  The transaction goes on.
        """
        from dsdb.driver.ingest import quoted

        if catalog_filter not in (None, database := self._connection.database):
            message = f'the session is in database "{database}", not in "{catalog_filter}"'
            raise NotSupportedError(message, sqlstate="0A000", hint="Connect to that one.")
        parts = [part for part in (db_schema_filter, table_name) if part is not None]
        name = ".".join(map(quoted, parts))
        with self._connection.cursor() as cursor:
            cursor.row_factory = None
            if cursor.execute("SELECT pg_catalog.to_regclass($1) IS NULL", [name]).fetchone()[0]:
                raise _not_found()(f'relation "{".".join(parts)}" does not exist', sqlstate="42P01")
            return self._schema_of(f"SELECT * FROM {name} LIMIT 0")

    def _schema_of(self, query: str) -> "pa.Schema":
        with self.cursor() as cursor:
            cursor.execute(query)
            return cursor.fetch_arrow_table().schema

    def adbc_get_info(self) -> dict[str, str]:
        """Return the names of the database and of its driver, and the node's version."""
        return {"vendor_name": "dsdb", "vendor_version": self._connection.server_version, "driver_name": "dsdb"}

    def adbc_get_objects(
        self,
        *,
        depth: str = "tables",
        catalog_filter: str | None = None,
        db_schema_filter: str | None = None,
        table_name_filter: str | None = None,
    ) -> "pa.RecordBatchReader":
        """Return the database with its schemas and tables, in ADBC's nested form.  The filters are patterns as in LIKE.

        depth: "catalogs", "db_schemas" or "tables".
        """
        import pyarrow as pa

        database = self._connection.database
        if depth not in DEPTHS or catalog_filter not in (None, database):
            hint = "Query information_schema.columns."
            raise NotSupportedError("only the tables of the session's database are shown, without columns", sqlstate="0A000", hint=hint)
        schemas: dict[str, list[dict[str, str]]] = {}
        patterns = ["%" if pattern is None else pattern for pattern in (db_schema_filter, table_name_filter)]
        for schema, name, kind in zip(*self.cursor().execute(_TABLES, patterns).fetch_arrow_table().to_pydict().values()):
            schemas.setdefault(schema, []).append({"table_name": name, "table_type": kind})
        tables = pa.list_(pa.struct([("table_name", pa.string()), ("table_type", pa.string())]))
        described = pa.list_(pa.struct([("db_schema_name", pa.string()), ("db_schema_tables", tables)]))
        found = [{"db_schema_name": name, "db_schema_tables": listed if depth == "tables" else None} for name, listed in schemas.items()]
        columns = [pa.array([database]), pa.array([None if depth == "catalogs" else found], described)]
        return pa.table(columns, names=["catalog_name", "catalog_db_schemas"]).to_reader()


class FramesConnection(AdbcConnection):
    """Gives pandas the types of `Cursor.df`, and never commits."""

    def cursor(self) -> Any:
        """Return a new cursor."""
        return _FramesCursor(self._connection.cursor())

    def commit(self) -> None:
        """Leave the transaction to its owner.  pandas calls this after each `to_sql`."""

    def __exit__(self, *error: object) -> None:
        """Leave the session to its owner too: closing it would drop the rows that `commit` has left uncommitted."""


class _FramesCursor:
    """The methods of a cursor that pandas and notebooks use."""

    def __init__(self, cursor: Any) -> None:
        self.execute, self.adbc_ingest, self.close = cursor.execute, cursor.adbc_ingest, cursor.close
        self.fetch_arrow_table = cursor.arrow_for_pandas
        self.fetch_record_batch = partial(cursor.natural_reader, for_pandas=True)
        self._cursor = cursor

    @property
    def description(self) -> Any:
        """The columns of the result.  Without them, marimo takes a query for a statement that returns no rows."""
        return self._cursor.description

    def __enter__(self) -> "_FramesCursor":
        return self

    def __exit__(self, *error: object) -> None:
        self.close()
