"""The dialect: PostgreSQL's SQL over the native driver.

SQLAlchemy's PostgreSQL dialect compiles the statements and reads the catalogue.  So `engine.dialect.name` is `postgresql`, and what
libraries such as Alembic do for PostgreSQL also works here.
"""

import datetime
import decimal
import json
from collections.abc import Callable, Mapping, Sequence
from operator import itemgetter
from types import ModuleType
from typing import Any
from urllib.parse import quote, urlencode
from weakref import WeakKeyDictionary, finalize

from sqlalchemy import event, types
from sqlalchemy.dialects.postgresql import INTERVAL, ranges
from sqlalchemy.dialects.postgresql.base import PGDialect, PGExecutionContext
from sqlalchemy.dialects.postgresql.ranges import AbstractMultiRange, AbstractSingleRange
from sqlalchemy.engine import URL, Engine
from sqlalchemy.engine.interfaces import ExceptionContext, IsolationLevel
from sqlalchemy.engine.processors import to_decimal_processor_factory, to_float
from sqlalchemy.exc import ArgumentError
from sqlalchemy.sql.compiler import SQLCompiler

import dsdb
from dsdb.driver.connection import Connection, connect
from dsdb.low_level import Optimisation, is_usable
from dsdb.sql.types.builtin.hstore import HSTORE, hstore_of
from dsdb.sql.types.builtin.vectors import VectorType
from dsdb.sql.types.ranges.values import EMPTY, Multirange, Range
from dsdb.sql.types.sql_type import DEFINITIONS, SqlType, TypeName

_FLOATS = (TypeName.REAL, TypeName.DOUBLE)

ROWS_MIN = 100
"""For fewer rows the time does not matter."""


class _Number:
    """Numbers as the Python type that the column asks for.  The driver returns Decimal for DECIMAL, and float for floats."""

    asdecimal: bool
    _effective_decimal_return_scale: int

    def bind_processor(self, dialect: object) -> None:
        """Leave parameters as they are."""

    def result_processor(self, dialect: object, coltype: object) -> Callable[[Any], Any] | None:
        """Return the conversion for results of a type."""
        if not self.asdecimal:
            return None if coltype in _FLOATS else to_float
        return to_decimal_processor_factory(decimal.Decimal, self._effective_decimal_return_scale) if coltype in _FLOATS else None


class _Numeric(_Number, types.Numeric[Any]):
    pass


class _Float(_Number, types.Float[Any]):
    pass


class _Interval(INTERVAL):
    """Intervals whose literals are PostgreSQL's plain ones."""

    @classmethod
    def adapt_emulated_to_native(cls, interval: types.Interval, **kw: Any) -> "_Interval":  # type: ignore[override]
        """Return the type for SQLAlchemy's general Interval."""
        return cls(precision=interval.second_precision)

    def literal_processor(self, dialect: object) -> Callable[[datetime.timedelta], str]:
        """Return the conversion to an SQL literal."""
        return lambda value: f"INTERVAL '{value.days} days {value.seconds}.{value.microseconds:06} seconds'"


class _PlainContext(PGExecutionContext):
    """The execution of one statement, by public methods of SQLAlchemy."""

    def get_result_processor(self, type_: Any, colname: str, coltype: Any) -> Any:
        """Return the conversion of a column's values.  HSTORE and the types of pgvector's package expect text, not the driver's values."""
        process = super().get_result_processor(type_, colname, coltype)
        own = DEFINITIONS.get(coltype)
        if process is not None and coltype == HSTORE.name:
            return lambda pairs: process(None if pairs is None else hstore_of(pairs))
        if process is None or not isinstance(own, VectorType):
            return process
        write = own.writer(SqlType(own.name))
        return lambda items: process(None if items is None else write(own.packed(items)))


class DsdbExecutionContext(_PlainContext):
    """Also converts the parameters of many rows by column.

    `pandas.DataFrame.to_sql` and `connection.execute(insert(table), rows)` use this.

    Invariants:
    - The driver gets the same parameters as from SQLAlchemy's own loop.  Statements for which this is not certain are left to it.
    """

    @classmethod
    def _init_compiled(
        cls,
        dialect: Any,
        connection: Any,
        dbapi_connection: Any,
        execution_options: Any,
        compiled: Any,
        parameters: Sequence[Mapping[str, Any]],
        *others: Any,
        **options: Any,
    ) -> Any:
        """Return the context of a compiled statement."""
        is_plain = len(parameters) >= ROWS_MIN and not options.get("param_dict") and _is_plain(compiled)
        rows = _rows(compiled, parameters) if is_plain else None
        # Two rows are enough for SQLAlchemy to see that there are many.
        seen = parameters if rows is None else parameters[:2]
        context: Any = super()._init_compiled(dialect, connection, dbapi_connection, execution_options, compiled, seen, *others, **options)
        if rows is not None:
            context.parameters, context.compiled_parameters = rows, parameters
        return context


def _has_private_names() -> bool:
    """Say whether this release of SQLAlchemy has the private names that `DsdbExecutionContext` uses."""
    compiler_names = ("_insertmanyvalues", "_bind_processors")
    return hasattr(PGExecutionContext, "_init_compiled") and all(hasattr(SQLCompiler, name) for name in compiler_names)


def _is_plain(compiled: Any) -> bool:
    """Return whether the parameters of a statement are just the values of a row, without defaults that Python computes."""
    is_computed = compiled.insert_prefetch or compiled.update_prefetch or compiled.literal_execute_params or compiled.post_compile_params
    return not is_computed and not compiled._insertmanyvalues and all(bind.key == name for bind, name in compiled.bind_names.items())


def _rows(compiled: Any, parameters: Sequence[Mapping[str, Any]]) -> list[tuple[Any, ...]] | None:
    """Return the values of all rows, in the order of the statement's placeholders; None if a row lacks one."""
    converters = compiled._bind_processors
    columns = []
    for name in compiled.positiontup:
        try:
            column = list(map(itemgetter(name), parameters))
        except KeyError:
            return None
        convert = converters.get(name)
        columns.append(column if convert is None else list(map(convert, column)))
    return list(zip(*columns)) or None


def _for_driver(value: Any) -> Any:
    return Range(value.lower, value.upper, EMPTY if value.empty else value.bounds) if isinstance(value, ranges.Range) else value


def _multirange(value: Any) -> Any:
    """Convert a list of ranges, or one range, which SQLAlchemy gives the type of the multirange beside it."""
    listed = [value] if isinstance(value, ranges.Range) else value
    return Multirange(map(_for_driver, listed)) if isinstance(listed, list | tuple) else value


def _for_caller(value: Any) -> ranges.Range[Any]:
    return ranges.Range(value.lower, value.upper, bounds=value.bounds) if value else ranges.Range(empty=True)


class SingleRange(ranges.AbstractSingleRangeImpl[Any]):
    """A range."""

    def bind_processor(self, dialect: object) -> Callable[[Any], Any]:
        """Return the conversion of parameters."""
        return _for_driver

    def result_processor(self, dialect: object, coltype: object) -> Callable[[Any], Any]:
        """Return the conversion of results."""
        return lambda value: _for_caller(value) if isinstance(value, Range) else value


class MultipleRanges(ranges.AbstractMultiRangeImpl[Any]):
    """A multirange."""

    def bind_processor(self, dialect: object) -> Callable[[Any], Any]:
        """Return the conversion of parameters."""
        return _multirange

    def result_processor(self, dialect: object, coltype: object) -> Callable[[Any], Any]:
        """Return the conversion of results."""
        return lambda value: ranges.MultiRange(map(_for_caller, value)) if isinstance(value, list) else value


class DsdbDialect(PGDialect):
    """SQLAlchemy's dialect for `dsdb://` URLs."""

    driver = "dsdb"
    default_paramstyle = "qmark"
    execution_ctx_cls: type[PGExecutionContext] = DsdbExecutionContext
    supports_statement_cache = True
    supports_native_json_deserialization = True
    colspecs = {  # noqa: RUF012 (SQLAlchemy declares it for instances)
        **PGDialect.colspecs,
        types.Numeric: _Numeric,
        types.Float: _Float,
        types.Interval: _Interval,
        INTERVAL: _Interval,
        AbstractSingleRange: SingleRange,
        AbstractMultiRange: MultipleRanges,
    }

    def __init__(self, **options: Any) -> None:
        if not is_usable(Optimisation.SQLALCHEMY_BATCHES, _has_private_names):
            self.execution_ctx_cls = _PlainContext
        super().__init__(**options)  # type: ignore[no-untyped-call]
        loads = self._json_deserializer
        if loads is not None:
            # The driver has parsed the text already.
            self._json_deserializer = lambda value: loads(json.dumps(value))
        elif not hasattr(PGDialect, "supports_native_json_deserialization"):
            # SQLAlchemy 2.0 would parse it again.
            self._json_deserializer = lambda value: value
        # Keeps a database in memory while the pool has no connection to it.
        self._memory: Connection | None = None
        # The level that each connection was last known to have.  It saves a statement whenever a pool resets the level.
        self._levels: WeakKeyDictionary[Connection, IsolationLevel] = WeakKeyDictionary()

    @classmethod
    def import_dbapi(cls) -> ModuleType:
        """Return the module with PEP 249's names."""
        return dsdb

    @classmethod
    def engine_created(cls, engine: Engine) -> None:
        """Release a database in memory with its engine.  The dialect may live much longer, in SQLAlchemy's caches."""
        super().engine_created(engine)
        event.listen(engine, "handle_error", _keep_session)
        finalize(engine, setattr, engine.dialect, "_memory", None).atexit = False

    def create_connect_args(self, url: URL) -> tuple[Sequence[Any], dict[str, Any]]:
        """Return the arguments of `connect`."""
        return (target_of(url),), {} if url.password is None else {"password": str(url.password)}

    def connect(self, *arguments: Any, **options: Any) -> Any:
        """Open a connection.  Those to a database in memory share it."""
        if arguments != (None,):
            return connect(*arguments, **options)
        if self._memory is None:
            self._memory = connect(None, **options)
        return self._memory.clone()

    def _get_server_version_info(self, connection: object) -> tuple[int, ...]:
        """Return the version of PostgreSQL whose SQL dsdb speaks."""
        return (15, 0)

    # Isolation levels.  The setting isolation_mode decides what they mean.

    def get_isolation_level_values(self, dbapi_conn: object) -> Sequence[IsolationLevel]:
        """Return the possible levels."""
        return ("AUTOCOMMIT", "SERIALIZABLE", "REPEATABLE READ", "READ COMMITTED", "READ UNCOMMITTED")

    def set_isolation_level(self, dbapi_connection: Any, level: IsolationLevel) -> None:
        """Change the level of a connection outside a transaction."""
        dbapi_connection.autocommit = True
        if level != "AUTOCOMMIT":
            if self._levels.get(dbapi_connection) != level:
                dbapi_connection.execute(f"SET SESSION CHARACTERISTICS AS TRANSACTION ISOLATION LEVEL {level}")
                self._levels[dbapi_connection] = level
            dbapi_connection.autocommit = False

    def get_isolation_level(self, dbapi_connection: Any) -> IsolationLevel:
        """Return the level of the open transaction, or of the next one."""
        was_open = dbapi_connection.in_transaction
        level: IsolationLevel = dbapi_connection.execute("SHOW transaction_isolation").fetchone()[0].upper()
        if not was_open:
            dbapi_connection.rollback()
            self._levels[dbapi_connection] = level
        return level

    def detect_autocommit_setting(self, dbapi_conn: Any) -> bool:
        """Return whether each statement commits on its own."""
        return bool(dbapi_conn.autocommit)

    def set_readonly(self, connection: Any, value: bool) -> None:
        """Let the next transactions of a connection only read, or also write."""
        before, connection.autocommit = connection.autocommit, True
        connection.execute(f"SET SESSION CHARACTERISTICS AS TRANSACTION READ {'ONLY' if value else 'WRITE'}")
        connection.autocommit = before

    def get_readonly(self, connection: Any) -> bool:
        """Return whether transactions only read."""
        before, connection.autocommit = connection.autocommit, True
        (value,) = connection.execute("SHOW default_transaction_read_only").fetchone()
        connection.autocommit = before
        return bool(value == "on")

    def set_deferrable(self, connection: Any, value: bool) -> None:
        """Do nothing: reads never wait for a moment without conflicts."""

    def get_deferrable(self, connection: Any) -> bool:
        """Return whether transactions are deferrable."""
        return False

    # Lost connections.

    def do_ping(self, dbapi_connection: Any) -> bool:
        """Check that the node answers (`pool_pre_ping`).  The driver reconnects if need be."""
        dbapi_connection.ping()
        return True

    def is_disconnect(self, e: Exception, connection: Any, cursor: object) -> bool:
        """Return whether an error means that the connection is lost, so that the pool replaces its connections."""
        return isinstance(e, dsdb.Error) and (e.sqlstate or "").startswith(("08", "57P"))


def _keep_session(context: ExceptionContext) -> None:
    """Keep the connection after Ctrl-C.  If SQLAlchemy replaces it after an error, name the state that is lost with it."""
    owner = context.connection
    if not context.is_disconnect or owner is None or owner.invalidated or owner.closed:
        return
    connection: Any = owner.connection.dbapi_connection
    if isinstance(context.original_exception, KeyboardInterrupt):
        context.is_disconnect = connection.closed
    elif context.sqlalchemy_exception is not None and (names := connection.session_state):
        context.sqlalchemy_exception.add_detail(f"SQLAlchemy replaces the connection, which loses: {', '.join(names)}")


def target_of(url: URL) -> str | None:
    """Return the target for `dsdb.connect`, without the password.  Raises ArgumentError.

    dsdb://user:password@h1:7432/db?lock_timeout=5s     a cluster; the options are those of the driver
    dsdb://h1,h2,h3/db                                  several hosts at port 7432
    dsdb:///db?host=h1:7432&host=h2:7433                several hosts with ports, as with psycopg
    dsdb:///path/to/directory                           a node in this process
    dsdb://                                             a node in memory
    """
    options = [(name, value) for name, values in url.normalized_query.items() for value in values]
    hosts = [value for name, value in options if name == "host"]
    options = [(name, value) for name, value in options if name != "host"]
    if url.host and hosts:
        raise ArgumentError("the URL names hosts twice: before the path and with ?host=")
    if url.host:
        host = f"[{url.host}]" if ":" in url.host else url.host
        hosts = [host if url.port is None else f"{host}:{url.port}"]
    if not hosts:
        if options or url.username:
            raise ArgumentError("the URL has options and no host", "Write dsdb://host:7432/database, or dsdb:///directory without options.")
        return url.database or None
    user = f"{quote(url.username, safe='')}@" if url.username else ""
    return f"dsdb://{user}{','.join(hosts)}/{quote(url.database or '', safe='')}" + (f"?{urlencode(options)}" if options else "")
