"""A connection in ADBC's form, with which pandas exchanges Arrow tables instead of rows.

pandas.read_sql("SELECT …", connection.adbc)      Cursor.fetch_arrow_table
frame.to_sql("t", connection.adbc)                Cursor.adbc_ingest
"""

from typing import TYPE_CHECKING, Any, Protocol

from dsdb.driver.frames.data_frames import library
from dsdb.errors import NotSupportedError

if TYPE_CHECKING:
    import pyarrow as pa

DEPTHS = ("catalogs", "db_schemas", "tables")
_TABLES = """
SELECT table_schema, table_name, table_type FROM information_schema.tables
WHERE table_schema NOT IN ('information_schema', 'pg_catalog')
AND table_schema LIKE coalesce($1, '%') AND table_name LIKE coalesce($2, '%') ORDER BY 1, 2"""


class PlainConnection(Protocol):
    """The methods of a connection that this needs."""

    @property
    def database(self) -> str:
        """Name of the session's database."""

    @property
    def server_version(self) -> str:
        """Version of the node."""

    def cursor(self) -> Any:
        """Return a new cursor."""

    def commit(self) -> None:
        """Commit the open transaction."""

    def rollback(self) -> None:
        """Roll back the open transaction."""

    def close(self) -> None:
        """Close the session."""


class AdbcConnection:
    """ADBC's methods of a connection.  It shares the connection's session and transaction."""

    def __init__(self, connection: PlainConnection) -> None:
        """Raises ModuleNotFoundError if ADBC's package is not installed."""
        # pandas asks whether a connection is an instance of this abstract class.
        library("adbc_driver_manager.dbapi", "adbc").Connection.register(AdbcConnection)
        self._connection = connection
        self.cursor = connection.cursor
        self.commit = connection.commit
        self.rollback = connection.rollback
        self.close = connection.close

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
        for schema, name, kind in self.cursor().execute(_TABLES, [db_schema_filter, table_name_filter]).fetchall():
            schemas.setdefault(schema, []).append({"table_name": name, "table_type": kind})
        tables = pa.list_(pa.struct([("table_name", pa.string()), ("table_type", pa.string())]))
        described = pa.list_(pa.struct([("db_schema_name", pa.string()), ("db_schema_tables", tables)]))
        found = [{"db_schema_name": name, "db_schema_tables": listed if depth == "tables" else None} for name, listed in schemas.items()]
        columns = [pa.array([database]), pa.array([None if depth == "catalogs" else found], described)]
        return pa.table(columns, names=["catalog_name", "catalog_db_schemas"]).to_reader()
