"""The statements that administer the cluster: ALTER NODE, SCATTER, CONFIGURE, SPLIT AT, UNSPLIT, CANCEL, and cluster settings."""

from collections.abc import Awaitable

from dsdb.sql.bind.context.binder import Compiled, StatementBinder
from dsdb.sql.bind.context.session import find_table, names_of
from dsdb.sql.bind.queries.scope import QueryScope
from dsdb.sql.catalog.cluster_settings import ClusterSetting, cluster_setting
from dsdb.sql.catalog.descriptors import TableDescriptor
from dsdb.sql.catalog.placed_objects import placed_database, placed_schema, placed_table
from dsdb.sql.catalog.virtual.system_tables import VIRTUAL_SCHEMAS
from dsdb.sql.ddl.tables.indexes import named_index
from dsdb.sql.errors import (
    DatatypeMismatchError,
    FeatureNotSupportedError,
    InsufficientPrivilegeError,
    InvalidCatalogNameError,
    InvalidColumnReferenceError,
    InvalidParameterError,
    ObjectNotInStateError,
    SqlSyntaxError,
    UnchangeableSettingError,
    UndefinedObjectError,
    WrongObjectTypeError,
)
from dsdb.sql.parse.admin.cluster import (
    AlterNodeStatement,
    CancelJobStatement,
    CancelSessionStatement,
    ClusterStatement,
    ScatterStatement,
    SetClusterStatement,
    ShowClusterStatement,
)
from dsdb.sql.parse.admin.ranges import ConfigureStatement, SplitAtStatement, Subject
from dsdb.sql.pg_catalog.system.tables import cluster_setting_rows, cluster_settings
from dsdb.sql.ports.cluster import RefusedError
from dsdb.sql.ports.placement_constraints import CLUSTER, PlacedObject
from dsdb.sql.rows.result_columns import ResultColumn
from dsdb.sql.session.commands.administration import cancel_session, check_superuser
from dsdb.sql.session.context.execution import Execution
from dsdb.sql.session.state.result import Notice, Result
from dsdb.sql.table.index_table import index_table, is_inverted
from dsdb.sql.table.partitions.tree import refuse_partitioned
from dsdb.sql.table.table_rows import rows_of
from dsdb.sql.text.plurals import counted
from dsdb.sql.types.sql_type import BIGINT, TEXT

_SETTING_COLUMNS = tuple(ResultColumn(name, TEXT) for name in ("name", "value", "default_value", "description"))


class ClusterCommandPlan:
    """A planned ALTER NODE, SCATTER, CANCEL JOB or SESSION, or SET or SHOW CLUSTER SETTING.  It uses no transaction."""

    is_writing = False
    is_reading = False

    def __init__(self, statement: ClusterStatement, binder: StatementBinder) -> None:
        self._statement = statement
        self._span = None
        if isinstance(statement, ScatterStatement) and statement.table is not None:
            table = find_table(statement.table, binder.catalog, binder.session)
            binder.access.check_owner(table)
            refuse_partitioned(table, "SCATTER")
            self._span = rows_of(table).span
        elif not isinstance(statement, CancelSessionStatement | ShowClusterStatement):
            check_superuser(binder.access, "administer the cluster")

    async def run(self, execution: Execution) -> Result:
        """Run the command.  SCATTER and ALTER NODE only start their work."""
        steering = execution.services.steering
        match self._statement:
            case AlterNodeStatement(node_id=node_id, state=state):
                await _translate_refusal(steering.set_node_state(node_id, state))
                return Result("ALTER NODE", row_count=None)
            case CancelJobStatement(job_id=job_id):
                await _translate_refusal(steering.cancel_job(job_id))
                return Result("CANCEL JOB", row_count=None)
            case CancelSessionStatement(pid=pid, is_ended=is_ended):
                if not await cancel_session(execution, pid, is_ended=is_ended):
                    raise UndefinedObjectError(f"there is no session {pid}", hint="SELECT pid, statement FROM system.sessions lists them.")
                return Result("CANCEL SESSION" if is_ended else "CANCEL STATEMENT", row_count=None)
            case ScatterStatement(range_id=range_id):
                done = await _translate_refusal(steering.scatter(self._span, range_id))
                columns = (ResultColumn("moves_begun", BIGINT), ResultColumn("ranges_left", BIGINT))
                # Not a third column, which would break programs that unpack the row.
                notices = (Notice(done.waits_for),) if done.waits_for else ()
                return Result("SCATTER", columns=columns, rows=[(done.begun, done.left)], row_count=1, notices=notices)
            case SetClusterStatement(name=name, value=text):
                setting = cluster_setting(name)
                if setting.name == "version":
                    await _raise_version(setting, text, execution)
                else:
                    await _translate_refusal(steering.change_setting(setting.name, await _usable_value(setting, text, execution)))
                execution.attempt.notices += execution.services.catalogs.format_warnings(execution.catalog)
                return Result("SET CLUSTER SETTING" if text is not None else "RESET CLUSTER SETTING", row_count=None)
            case ShowClusterStatement(name=None):
                rows = await cluster_setting_rows(execution)
                return Result("SHOW", columns=_SETTING_COLUMNS, rows=rows, row_count=len(rows))
            case ShowClusterStatement(name=name):
                setting = cluster_setting(str(name))
                value = (await cluster_settings(execution)).get(setting.name, setting.default)
                return Result("SHOW", columns=(ResultColumn(setting.name, TEXT),), rows=[(setting.spelled(value),)], row_count=1)


class ConfigurePlan:
    """A planned ALTER … CONFIGURE: rules for the splits and the placement of ranges."""

    is_writing = False
    is_reading = False

    def __init__(self, statement: ConfigureStatement, binder: StatementBinder) -> None:
        self._tag = f"ALTER {statement.kind}"
        self._placed = _placed_object(statement, binder)
        self._changes = dict(statement.settings)

    async def run(self, execution: Execution) -> Result:
        """Store the rules.  Warn about those that the present nodes cannot fulfil.  Raises PortError."""
        warnings = await _translate_refusal(execution.services.cluster.configure_ranges(self._placed, self._changes))
        return Result(self._tag, row_count=None, notices=tuple(Notice(warning, "01000", "WARNING") for warning in warnings))


def _placed_object(statement: ConfigureStatement, binder: StatementBinder) -> PlacedObject:
    """Return the object that a statement names.  The user must own it."""
    catalog, access = binder.catalog, binder.access
    if statement.kind == "CLUSTER":
        check_superuser(access, "configure the cluster")
        return CLUSTER
    if statement.kind == "TABLE":
        table = find_table(statement.name, catalog, binder.session)
        access.check_owner(table)
        if table.schema_id == catalog.temporary_schema_id:
            hint = "Configure the cluster, or use a permanent table."
            raise FeatureNotSupportedError(f'temporary table "{table.name}" cannot be configured', hint=hint)
        if statement.subject is Subject.RANGES:
            refuse_partitioned(table, "CONFIGURE RANGES")
        return placed_table(catalog, table)
    name = statement.name[-1]
    if (database := catalog.database(name) if statement.kind == "DATABASE" else binder.database) is None:
        raise InvalidCatalogNameError(f'database "{name}" does not exist')
    if catalog.database_by_id(database.database_id) is None:
        raise ObjectNotInStateError(f'database "{database.name}" is not stored yet', hint="Create a table or a schema in it first.")
    if statement.kind == "DATABASE":
        access.check_owner(database)
        return placed_database(database)
    if name in VIRTUAL_SCHEMAS or name.startswith("pg_"):
        raise FeatureNotSupportedError(f'system schema "{name}" cannot have a placement', hint="Place the database or the cluster.")
    schema = names_of(catalog, binder.session).schema(name)
    if not access.owns(database.owner_of_public if schema is None else schema.owner_id):
        raise InsufficientPrivilegeError(f"must be owner of schema {name}")
    return placed_schema(database.database_id, schema)


async def _usable_value(setting: ClusterSetting, text: str | None, execution: Execution) -> float | None:
    """Parse a value, and keep out the nodes that would ignore it.  Raises InvalidParameterError, FeatureNotSupportedError."""
    value = None if text is None else setting.read(text)
    if value not in (None, setting.default) and execution.catalog.format < setting.since:
        execution.release_catalog()
        await execution.services.catalogs.raise_format(f"{setting.name} is", setting.since, committed=execution.session.note_commit)
    return value


async def _raise_version(setting: ClusterSetting, text: str | None, execution: Execution) -> None:
    """End an upgrade: older versions cannot return afterwards.  Raises UnchangeableSettingError, FeatureNotSupportedError."""
    version, catalogs = 0 if text is None else int(setting.read(text)), execution.services.catalogs
    if version < execution.catalog.format:
        raise UnchangeableSettingError(f'cluster setting "{setting.name}" cannot be lowered or reset', hint=setting.description)
    execution.release_catalog()
    what = f"version {version} of the cluster is"
    if version == execution.catalog.format:
        await catalogs.check_versions(what, version, is_final=True)  # success still says that no node is older
    await catalogs.raise_format(what, version, committed=execution.session.note_commit)


async def _translate_refusal[T](command: Awaitable[T]) -> T:
    try:
        return await command
    except RefusedError as error:
        raise InvalidParameterError(str(error)) from error


class SplitPlan:
    """A planned SPLIT AT, by which each row becomes the start of a range, or UNSPLIT, which undoes that."""

    is_writing = False
    is_reading = False

    def __init__(self, statement: SplitAtStatement, binder: StatementBinder) -> None:
        self._statement = statement
        self._rows = rows_of(_stored_table(statement, binder))
        columns, what = self._rows.key_columns(), statement.action
        if statement.rows and is_inverted(self._rows.table.primary):
            raise FeatureNotSupportedError(f"{what} takes no inverted index, because its keys are not values of columns")
        if statement.rows and statement.kind == "TABLE" and columns[0].hidden:
            raise InvalidColumnReferenceError(f'table "{self._rows.table.name}" has no primary key to split at')
        self._points: list[list[Compiled]] = []
        for row in statement.rows:
            if len(row) > len(columns):
                key = "primary key" if statement.kind == "TABLE" else "index's key"
                raise SqlSyntaxError(f"{what} takes at most {counted(len(columns), 'value')} a row: the columns of the {key}")
            bound = [binder.bind_assignment(value, QueryScope((), ()), column, what) for value, column in zip(row, columns)]
            self._points.append([binder.compile(value, {}) for value in bound])

    async def run(self, execution: Execution) -> Result:
        """Split or merge the ranges at the rows."""
        statement, cluster, keys = self._statement, execution.services.cluster, []
        for point in self._points:
            values = [value((), execution.parameters) for value in point]
            if any(value is None for value in values):
                raise DatatypeMismatchError(f"{statement.action} takes no NULL")
            keys += [self._rows.key_codec.encode_prefix(values, start) for start in self._rows.starts(values)]
        if statement.action == "UNSPLIT ALL":
            keys = [info.start_key for info in await cluster.ranges(self._rows.span) if info.start_key > self._rows.prefix]
        # A split may wait for a large transaction, and a schema change would wait for this statement.
        execution.release_catalog()
        try:
            await (cluster.split if statement.action == "SPLIT AT" else cluster.unsplit)(keys)
        except RefusedError as error:
            raise ObjectNotInStateError(str(error)) from error
        return Result(f"ALTER {statement.kind}", row_count=None)


def _stored_table(statement: SplitAtStatement, binder: StatementBinder) -> TableDescriptor:
    """Return the table that a statement names, or its index as a table.  The user must own it."""
    if statement.kind == "TABLE":
        if names_of(binder.catalog, binder.session).index(statement.table) is not None:
            raise WrongObjectTypeError(f'"{statement.table[-1]}" is not a table', hint="Use ALTER INDEX.")
        table = find_table(statement.table, binder.catalog, binder.session)
        refuse_partitioned(table, "SPLIT AT")
        index = table.primary
    elif (found := named_index(statement.table, binder.catalog, binder)) is not None:
        table, index = found
    else:
        raise UndefinedObjectError(f'index "{statement.table[-1]}" does not exist')
    binder.access.check_owner(table)
    return table if index is table.primary else index_table(table, index)
