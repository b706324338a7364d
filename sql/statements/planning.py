"""Gives each bound statement its plan, once for a version of the catalogue.

Invariants:
- A plan from the cache equals the plan that the wanted version of the catalogue would give.
- No key of a cache has the comments of a query or a write.
- Schema changes are not cached, because they rarely repeat.

Not here: the sizes of the caches' entries (`plan_cache`); texts that differ only in their literals (`dsdb.sql.bind.statements`);
writes that differ in their NULLs and types (`general_plans`).
"""

from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from copy import copy
from functools import partial
from typing import assert_never

import msgspec

from dsdb.large_imports import deferrable_imports
from dsdb.sql.bind.context.binder import StatementBinder
from dsdb.sql.bind.context.effects import catalog_change
from dsdb.sql.bind.definitions.create_table import CreateInvalidTable, CreateTable
from dsdb.sql.bind.definitions.indexes import CreateIndex
from dsdb.sql.bind.queries.whole_query import Effects, WholeQuery
from dsdb.sql.bind.statements.bound_statement import (
    BoundStatement,
    Declare,
    Explain,
    Prepare,
    PreparedStatement,
    ProcedureCall,
    bind_statement,
)
from dsdb.sql.bind.statements.lock_modes import table_modes
from dsdb.sql.bind.statements.shared_plans import make_shared_plan, shared_plan
from dsdb.sql.bind.statements.text_cache import TREE_BYTES_PER_CHAR, TextCache, exact, is_cached, parse_text, with_comments
from dsdb.sql.catalog.catalog import Catalog
from dsdb.sql.catalog.dependencies import RecordingCatalog
from dsdb.sql.catalog.lock_modes import LockMode
from dsdb.sql.catalog.rights import acting_role
from dsdb.sql.catalog.search_path import Names
from dsdb.sql.cursors.statements import ClosePlan, DeclarePlan, FetchPlan
from dsdb.sql.ddl.planning import DdlCommand, plan_ddl, with_partition_changes
from dsdb.sql.errors import FeatureNotSupportedError, IndeterminateTypeError, SqlError, UndefinedParameterError
from dsdb.sql.execute.plans.query_plan import QueryPlan
from dsdb.sql.execute.plans.write_plan import WritePlan
from dsdb.sql.execute.writes.statement_end import SetConstraintsPlan
from dsdb.sql.functions.formats import formats_of, in_formats
from dsdb.sql.locks.lock_rows import table_lock
from dsdb.sql.parse.admin.analyze import AnalyzeStatement
from dsdb.sql.parse.admin.cluster import CheckpointStatement, ClusterStatement
from dsdb.sql.parse.admin.ranges import ConfigureStatement, SplitAtStatement
from dsdb.sql.parse.admin.show import ShowStatement
from dsdb.sql.parse.commands import Command
from dsdb.sql.parse.parser import ParsedStatement
from dsdb.sql.parse.rights.grants import OwnedStatement, RightsStatement
from dsdb.sql.parse.rights.roles import DropRoleStatement, RoleStatement
from dsdb.sql.parse.schema.large_objects import LargeObjectStatement
from dsdb.sql.parse.session.calls import DeallocateStatement, DoStatement
from dsdb.sql.parse.session.cursors import CloseStatement, FetchStatement
from dsdb.sql.parse.session.notifications import ChannelStatement
from dsdb.sql.parse.session.settings import DiscardStatement, SetStatement
from dsdb.sql.parse.session.transactions import LockStatement, SetConstraints
from dsdb.sql.parse.tokenizer import check_text
from dsdb.sql.parse.transfer.backups import BackupCommand, ScheduleStatement
from dsdb.sql.parse.transfer.changefeeds import FeedStatement
from dsdb.sql.parse.transfer.loads import CopyStatement, ImportStatement
from dsdb.sql.parse.transfer.subscriptions import ReplicationStep, SubscriptionStatement
from dsdb.sql.resources.planning_work import plan_once, share_work
from dsdb.sql.resources.sized_cache import SizedCache, UsageCache
from dsdb.sql.resources.worker_thread import SYNCHRONOUS_CHARS_MAX, VALUES_MAX, run_in_thread
from dsdb.sql.session.commands.notifications import ChannelPlan
from dsdb.sql.session.commands.settings import SetPlan
from dsdb.sql.session.context.epochs import plan_context
from dsdb.sql.session.context.execution import Plan
from dsdb.sql.session.locks.tables import LockPlan
from dsdb.sql.session.state.result import Parameter, type_of_parameter
from dsdb.sql.session.state.session_state import SessionState
from dsdb.sql.statements.discard import DiscardPlan
from dsdb.sql.statements.duties import duties_of
from dsdb.sql.statements.plan_cache import CachedPlan, parameter_converter
from dsdb.sql.statements.prepared import DeallocatePlan, PreparePlan
from dsdb.sql.text.comments import split_comments
from dsdb.sql.text.fingerprint import ROW_VALUES_MIN, SCANNED_CHARS_MAX, AssignedLiterals, scan
from dsdb.sql.text.plurals import counted
from dsdb.sql.types.sql_type import UNKNOWN, SqlType
from dsdb.sql.types.styles.formats import Formats
from dsdb.storage.datum import Kind
from dsdb.timeline import Purpose, spending

with deferrable_imports():
    from dsdb.sql.admin.backups import BackupPlan, SchedulePlan
    from dsdb.sql.admin.cluster import ClusterCommandPlan, ConfigurePlan, SplitPlan
    from dsdb.sql.admin.feed_commands import FeedPlan
    from dsdb.sql.admin.maintenance import AnalyzePlan, CheckpointPlan
    from dsdb.sql.admin.show import ShowPlan
    from dsdb.sql.admin.subscription_commands import SubscriptionPlan
    from dsdb.sql.bind.statements.converted_parameters import assigns_columns
    from dsdb.sql.ddl.roles.statements import plan_role
    from dsdb.sql.execute.plans.copy_from import CopyPlan, UpsertPlan
    from dsdb.sql.execute.plans.import_parts import ImportPlan
    from dsdb.sql.large_objects.statements import DropRolePlan, LargeObjectPlan, OwnedPlan
    from dsdb.sql.replication.apply import ReplicationStepPlan
    from dsdb.sql.routines.call_plans import CallPlan, DoPlan
    from dsdb.sql.statements.describe import describe_statement
    from dsdb.sql.statements.explain import ExplainPlan
    from dsdb.sql.statements.general_plans import OpenParameters, with_literals
    from dsdb.sql.statements.nested.computed import compile_call
    from dsdb.sql.statements.result_partitions import PartitionsPlan
    from dsdb.sql.statements.scripts import parse_in_dialect, parse_script
    from dsdb.sql.text.assigned_literals import split_assigned
    from dsdb.sql.text.dialects import sets_dialect

PLANS_MAX = 2_048
PLANS_BYTES_MAX = 64 << 20
SCALE_BYTES, SCALE_MAX = 512 << 20, 16
"""These limits apply once for each SCALE_BYTES of column cache.  A schema for each tenant multiplies an application's plans."""
COLUMN_BYTES = 1_000
"""Estimated memory of a plan for each column of its tables."""
OPEN_PARAMETERS_MAX = 4_096
"""A statement with more has no general plan, because the event loop compares their types."""


_SMALL_KINDS = (Kind.BOOL, Kind.INT, Kind.FLOAT, Kind.DECIMAL, Kind.DATE, Kind.TIME, Kind.TIMESTAMP, Kind.INTERVAL, Kind.UUID)
"""Values of these kinds never make a statement heavy."""
_Description = tuple[PreparedStatement, RecordingCatalog]
"""A description, and the look-ups that it rests on."""
_GeneralRun = tuple[ParsedStatement, Sequence[Parameter], Callable[[CachedPlan, Formats], CachedPlan | None]]
"""The statement and the parameters of a general plan, and the function that fits that plan to a run."""


class StatementPlanner:
    """Parses and plans the statements of a node's sessions."""

    def __init__(self, cache_bytes: int = 0) -> None:
        """cache_bytes: of the node's column cache, as a measure of its memory."""
        scale = min(max(round(cache_bytes / SCALE_BYTES), 1), SCALE_MAX)
        self.identity = object()
        """Stands for the node in caches that the nodes of a process share."""
        self._texts = TextCache(scale)
        self._plans = UsageCache[CachedPlan](bytes_max=scale * PLANS_BYTES_MAX, entries_max=scale * PLANS_MAX)
        self._draft_plans = SizedCache[CachedPlan](bytes_max=PLANS_BYTES_MAX // 8, entries_max=PLANS_MAX // 8)
        """Plans of transactions that have changed the catalogue.  They often run the same INSERT many times."""
        self._descriptions = UsageCache[_Description](bytes_max=scale * PLANS_BYTES_MAX // 8, entries_max=scale * PLANS_MAX)
        """Of queries and writes.  Some drivers ask for it before each run."""
        self._general_heads = SizedCache[bool](bytes_max=PLANS_BYTES_MAX // 64, entries_max=scale * PLANS_MAX)
        """The heads of the general texts that have occurred."""
        self._open: SizedCache[OpenParameters] = SizedCache(bytes_max=scale * PLANS_BYTES_MAX // 4, entries_max=scale * PLANS_MAX)
        """Of writes with many parameters, by their text."""

    def prepare(self, text: str) -> tuple[ParsedStatement, ...]:
        """Parse a text into statements.  Raises SqlSyntaxError, ProgramLimitError, StatementTooComplexError, FeatureNotSupportedError."""
        return self._texts.get(text) or self._texts.keep(text, parse_text(text))

    async def prepare_in_thread(self, text: str) -> Sequence[ParsedStatement]:
        """Do the same as `prepare`, but parse a long text in a worker thread, and a script statement by statement."""
        if len(text) > SCANNED_CHARS_MAX:
            return await (self.prepare_in_dialect(text) if sets_dialect(text) else parse_script(text, self._known_part, self._parse_part))
        if "/*" in text or "--" in text:
            return await (self.prepare_in_dialect if ";" in text and sets_dialect(text) else self._parse_commented)(text)
        return self._texts.get(text) or await (self.prepare_in_dialect if ";" in text and sets_dialect(text) else self._parse)(text)

    async def prepare_in_dialect(self, text: str) -> Sequence[ParsedStatement]:
        """Do the same for a session in another dialect, or for a text that may set one."""

        async def parse(part: str) -> Sequence[ParsedStatement]:
            return self._known_part(part) or await self._parse_part(part)

        return await parse_in_dialect(text, parse)

    def _known_part(self, part: str) -> Sequence[ParsedStatement] | None:
        """Return the statements of a part of a script from the cache."""
        if len(part) > SCANNED_CHARS_MAX or not ("/*" in part or "--" in part) or "\0" in part:
            return self._texts.get(part)
        commented = split_comments(part)
        return (found := self._texts.get(commented.bare)) and with_comments(found, commented)

    async def _parse_part(self, part: str) -> Sequence[ParsedStatement]:
        return await (self._parse_commented if "/*" in part or "--" in part else self._parse)(part)

    async def _parse_commented(self, text: str) -> Sequence[ParsedStatement]:
        check_text(text)
        commented = split_comments(text) if len(text) <= SCANNED_CHARS_MAX else await run_in_thread(split_comments, text)
        try:
            return with_comments(self._texts.get(commented.bare) or await self._parse(commented.bare), commented)
        except SqlError as error:
            error.position = commented.source_position(error.position)
            raise

    async def _parse(self, text: str) -> tuple[ParsedStatement, ...]:
        is_wide = len(text) > SCANNED_CHARS_MAX or text.count(",") >= ROW_VALUES_MIN - 1
        if is_wide and (literals := split_assigned(text)) is not None:
            if self._general_heads.get(literals.head):
                with suppress(SqlError):
                    return (await self._by_general_text(literals),)
            self._general_heads.keep(literals.head, True, len(literals.head))
        return await self._parse_once(text)

    async def _by_general_text(self, literals: AssignedLiterals) -> ParsedStatement:
        text, source = literals.head + literals.tail, literals.source
        [general] = self._texts.get(text) or await self._parse_once(text)
        own = source[general.start : general.start + len(general.text) + len(source) - len(text)]
        return msgspec.structs.replace(general, text=own, parameters=0, literals=None, general=(general, literals))

    async def _parse_exact(self, text: str) -> tuple[ParsedStatement, ...]:
        with spending(Purpose.PLANNING):
            if len(text) <= SYNCHRONOUS_CHARS_MAX:
                return self._texts.keep(text, parse_text(text))
            return self._texts.keep(text, await run_in_thread(parse_text, text))

    async def _parse_once(self, text: str) -> tuple[ParsedStatement, ...]:
        """Parse a text that the cache lacks.  Clients that send texts of one fingerprint together wait for the first."""
        if len(text) <= SYNCHRONOUS_CHARS_MAX:
            return await self._parse_exact(text)
        key = (self, scan(text)[0] if len(text) <= SCANNED_CHARS_MAX else text)
        with spending(Purpose.PLANNING):
            return await share_work(key, partial(self._texts.get, text), partial(self._parse_exact, text))

    async def plan_in_thread(
        self, session: SessionState, statement: ParsedStatement, parameters: Sequence[Parameter], catalog: Catalog
    ) -> CachedPlan:
        """Plan a statement that has no `known_plan`, a large one in a worker thread.  Raises SqlErrors about the statement."""
        if len(parameters) >= ROW_VALUES_MIN or statement.general is not None:
            if (found := await self._plan_general(session, statement, parameters, catalog)) is not None:
                return found
            if statement.general is not None:
                # Further texts of its fingerprint then share a plan in the other way.
                [parsed] = await self._parse_exact(statement.general[1].source)
                statement = msgspec.structs.replace(parsed, parameters=statement.parameters)
        given, context = (session, statement, parameters, catalog), _context_of(session, statement, parameters, catalog)
        return await _bind_once(
            statement,
            partial(self.known_plan, *given),
            partial(_keyed_plan, *given),
            lambda made: self._store_plan(statement, context, *made),
        )

    async def _plan_general(
        self, session: SessionState, statement: ParsedStatement, parameters: Sequence[Parameter], catalog: Catalog
    ) -> CachedPlan | None:
        """Make the general plan of a write that repeats, and return it for this run; None if the run needs a plan of its own."""
        if (general := self._general_run(statement, parameters)) is not None:
            with suppress(SqlError):
                if self.known_plan(session, *general[:2], catalog) is None:
                    await self.plan_in_thread(session, *general[:2], catalog)
                return self.known_plan(session, statement, parameters, catalog)
        is_new = statement.key is None and ROW_VALUES_MIN <= len(parameters) <= OPEN_PARAMETERS_MAX and not self._open.get(statement.text)
        if is_new and statement.general is None and assigns_columns(statement):
            found = OpenParameters(statement, list(map(type_of_parameter, parameters)))
            self._open.keep(statement.text, found, TREE_BYTES_PER_CHAR * len(statement.text))
        return None

    def _general_run(self, statement: ParsedStatement, parameters: Sequence[Parameter]) -> _GeneralRun | None:
        if statement.general is not None:
            general, literals = statement.general
            return None if parameters else (general, [Parameter(UNKNOWN, None)] * general.parameters, partial(with_literals, literals))
        found, types = self._open.get(statement.key or statement.text), list(map(type_of_parameter, parameters))
        if found is None or types == found.first_types:
            return None
        untyped = found.untyped(parameters)
        return None if types == list(map(type_of_parameter, untyped)) else (statement, untyped, partial(found.with_types, types))

    def plan(self, session: SessionState, statement: ParsedStatement, parameters: Sequence[Parameter], catalog: Catalog) -> CachedPlan:
        """Return the plan of a statement for a version of the catalogue.  Raises SqlErrors about the statement."""
        if (cached := self.known_plan(session, statement, parameters, catalog)) is not None:
            return cached
        context = _context_of(session, statement, parameters, catalog)
        with spending(Purpose.PLANNING):
            return self._store_plan(statement, context, *_keyed_plan(session, statement, parameters, catalog))

    async def describe(
        self, session: SessionState, statement: ParsedStatement, types: Sequence[SqlType], catalog: Catalog
    ) -> PreparedStatement:
        """Return the types of a statement's parameters, and the columns of its result.  Raises SqlErrors about the statement.

        types: of the first parameters, UNKNOWN for those that the context decides.
        """
        context, count = _context_of(session, statement, (), catalog), statement.parameters
        if len(types) > count:
            raise IndeterminateTypeError(f"could not determine data type of parameter ${count + 1}")
        declared = [*types, *[UNKNOWN] * (count - len(types))]
        key: object = (statement.text, statement.start, *declared, context)
        size = TREE_BYTES_PER_CHAR * len(statement.text)
        if statement.literals is not None:
            # Texts that share a plan share its description.
            given = (session, statement, [Parameter(type_, None) for type_ in declared], catalog)
            shared = self.known_plan(*given) or await self.plan_in_thread(*given)
            key, size = shared.plan, shared.size

        def known() -> PreparedStatement | None:
            found, recording = self._descriptions.get(key) or (None, None)
            return found if recording is not None and (recording.version == catalog.version or recording.is_unchanged_in(catalog)) else None

        def keep(made: _Description) -> PreparedStatement:
            if statement.row_tree is not None and is_cached(statement) and catalog.version >= 0:
                made[1].release_others()
                self._descriptions.keep(key, made, size)
            return made[0]

        found = known() or await _bind_once(statement, known, partial(_describe, session, statement, declared, catalog), keep)
        # A session tells its prepared statements apart by identity.
        return msgspec.structs.replace(found, statement=statement)

    def known_plan(
        self, session: SessionState, statement: ParsedStatement, parameters: Sequence[Parameter], catalog: Catalog
    ) -> CachedPlan | None:
        """Return the cached plan of a statement, if there is one.  Raises InvalidAuthorizationError."""
        if session.epoch.catalog is catalog and type(statement.tree) is not SetStatement:
            context: object = (session.epoch.context, session.inputs.shape, *map(type_of_parameter, parameters))
        else:
            context = _context_of(session, statement, parameters, catalog)
        if statement.literals is not None and (shared := shared_plan(statement.literals, partial(self._cached_plan, context, catalog))):
            return shared
        cached = self._plans.get((key := statement.key or statement.text, context))
        if (cached is not None and cached.version == catalog.version) or (cached := self._cached_plan(context, catalog, key)):
            return cached
        if (len(parameters) < ROW_VALUES_MIN and statement.general is None) or not (run := self._general_run(statement, parameters)):
            return None
        general, untyped, fit = run
        cached = self.known_plan(session, general, untyped, catalog)
        return cached and fit(cached, session.settings.formats)

    def evict_dropped(self, catalog: Catalog) -> Iterator[None]:
        """Remove the plans and descriptions of dropped tables and databases, and of temporary schemas.  Yields between short steps."""
        yield from map(self._plans.evict, self._plans.keys_where(lambda cached: cached.dependencies.is_obsolete_in(catalog)))
        yield from map(self._descriptions.evict, self._descriptions.keys_where(lambda described: described[1].is_obsolete_in(catalog)))

    def _cached_plan(self, context: object, catalog: Catalog, name: object) -> CachedPlan | None:
        key = (name, context)
        plans = self._plans if catalog.version >= 0 else self._draft_plans
        cached = plans.get(key) or self._plans.get(key)
        if cached is None or cached.version == catalog.version:
            return cached
        if not cached.dependencies.is_unchanged_in(catalog):
            return None
        cached = msgspec.structs.replace(cached, version=catalog.version)
        plans.keep(key, cached, cached.size)
        return cached

    def _store_plan(self, statement: ParsedStatement, context: object, name: object, made: CachedPlan) -> CachedPlan:
        if is_cached(statement):
            # Other sessions cannot use plans for the draft of an open transaction (version < 0).
            (self._plans if made.version >= 0 else self._draft_plans).keep((name, context), made, made.size)
        return made


async def _bind_once[T, M](statement: ParsedStatement, known: Callable[[], T | None], make: Callable[[], M], keep: Callable[[M], T]) -> T:
    """Call `plan_once` for work that binds a statement.  The texts of a fingerprint share their tree."""
    parsed = statement.text if statement.literals is None else statement.literals.source
    with spending(Purpose.PLANNING):
        return await plan_once(id(statement.tree), known, make, keep, statement.tokens, is_long=len(parsed) > SYNCHRONOUS_CHARS_MAX)


def _describe(session: SessionState, statement: ParsedStatement, types: Sequence[SqlType], catalog: Catalog) -> _Description:
    recording = RecordingCatalog(catalog)
    with in_formats(formats_of(session.settings)):
        binder = StatementBinder(recording, session, compile_call, types, statement.parameters)
        return describe_statement(exact(statement), session, binder), recording


def _context_of(session: SessionState, statement: ParsedStatement, parameters: Sequence[Parameter], catalog: Catalog) -> object:
    """Return the dependencies of a plan besides its statement and the catalogue.  Raises InvalidAuthorizationError."""
    context, types = plan_context(session, statement, catalog), map(type_of_parameter, parameters)
    if type(statement.tree) is SetStatement:
        # Otherwise a session that switches between schemas would fill the cache with a plan for each pair of them.
        return (session.database, session.user, session.settings["role"], *types)
    return (context, session.inputs.shape, *types)


def _keyed_plan(
    session: SessionState, statement: ParsedStatement, parameters: Sequence[Parameter], catalog: Catalog
) -> tuple[object, CachedPlan]:
    """Plan a statement.  Return the statement's part of the key in the cache, and the plan."""
    statement = statement if statement.general is None else exact(statement)
    plan = partial(make_plan, session, parameters=parameters, catalog=catalog)
    key, made = (None, plan(statement)) if statement.literals is None else make_shared_plan(statement, statement.literals, plan)
    return key or statement.key or statement.text, made


def make_plan(session: SessionState, statement: ParsedStatement, parameters: Sequence[Parameter], catalog: Catalog) -> CachedPlan:
    """Plan a statement without the cache.  Raises SqlErrors about the statement."""
    if len(parameters) != statement.parameters:
        raise UndefinedParameterError(f"the statement takes {counted(statement.parameters, 'parameter')}, but got {len(parameters)}")
    types = tuple([parameter.type for parameter in parameters])
    recording = RecordingCatalog(catalog)
    acting_role(recording, session.user)  # a user without a role is refused once there are roles
    # Many plans keep their binder and bind parts later, perhaps for another session.  By then this one may have another role or zone.
    is_shared = is_cached(statement)
    session = copy(session) if is_shared else session
    binder = StatementBinder(recording, session, compile_call, types, statement.parameters)
    with binder.formats():
        bound = bind_statement(statement, binder)
        plan = _plan_statement(bound, binder, session)
    if statement.literals is not None and not isinstance(plan, QueryPlan):
        raise FeatureNotSupportedError("a plan that binds while it runs needs its literals")
    converter = parameter_converter(types, binder)
    # The plan does not depend on the look-ups for its locks.
    unrecorded = Names(catalog, binder.database.database_id, binder.database.name, binder.names.path)
    modes = table_modes(bound, recording.named_tables, unrecorded)
    plan = with_partition_changes(plan, bound, [table for table, mode in modes if mode > LockMode.ROW_EXCLUSIVE], binder)
    # Schema changes are not cached, and look up most of their names only when they run.
    if is_shared:
        session.forget_statement()
        recording.release_others()
    tables, is_long = recording.named_tables, len(statement.text) > SCANNED_CHARS_MAX
    locks = {table_lock(table, mode, is_implicit=True): None for table, mode in modes}
    is_plain_read = type(plan) is QueryPlan and _only_reads(plan.query.effects)
    return CachedPlan(
        version=catalog.version,
        plan=plan,
        dependencies=recording,
        tables={table.table_id for table in tables},
        locks=locks,
        changed=() if catalog_change(statement) is None else [lock for lock in locks if lock.mode > LockMode.ROW_EXCLUSIVE],
        zone=session.settings.formats.zone,
        converts=converter,
        parameter_types=binder.parameter_types,
        size=2 * TREE_BYTES_PER_CHAR * len(statement.text) + COLUMN_BYTES * sum(len(table.columns) for table in tables),
        is_long=is_long,
        may_be_heavy=len(types) > VALUES_MAX or not all(type_.kind in _SMALL_KINDS for type_ in types),
        is_plain_read=is_plain_read,
        duties=duties_of(statement, plan, is_plain_read=is_plain_read),
    )


def _only_reads(effects: Effects) -> bool:
    # A function that is declared STABLE may still call one that writes, and so may the check of a domain.
    return effects.is_repeatable and not (effects.routines or effects.has_routines or effects.has_domains)


def _plan_statement(bound: BoundStatement, binder: StatementBinder, session: SessionState) -> Plan:
    match bound:
        case WholeQuery():
            return WritePlan(bound) if bound.effects.writes else QueryPlan(bound)
        case CreateTable() | CreateInvalidTable() | CreateIndex():
            return plan_ddl(bound, binder)
        case Explain():
            if bound.options.partitions is not None:
                return PartitionsPlan(bound, binder)
            return ExplainPlan(_plan_statement(bound.statement, binder, session), bound.options, bound.text, bound.unbound)
        case Declare():
            return DeclarePlan(bound.options, _plan_statement(bound.query, binder, session), bound.text)
        case ProcedureCall():
            return CallPlan(bound)
        case Prepare():
            return PreparePlan(bound)
        case _:
            return _plan_command(bound, binder, session)


def _plan_command(command: Command, binder: StatementBinder, session: SessionState) -> Plan:
    match command:
        case _ if isinstance(command, DdlCommand):
            return plan_ddl(command, binder)
        case ChannelStatement():
            return ChannelPlan(command)
        case DoStatement():
            return DoPlan(command, binder)
        case SetConstraints():
            return SetConstraintsPlan(command)
        case _ if isinstance(command, FeedStatement):
            return FeedPlan(command, binder)
        case _ if isinstance(command, ClusterStatement):
            return ClusterCommandPlan(command, binder)
        case _ if isinstance(command, ScheduleStatement):
            return SchedulePlan(command, binder)
        case _ if isinstance(command, BackupCommand):
            return BackupPlan(command)
        case SubscriptionStatement() | ReplicationStep():
            return ReplicationStepPlan(command, binder) if isinstance(command, ReplicationStep) else SubscriptionPlan(command)
        case LockStatement():
            return LockPlan(command, binder)
        case CopyStatement():
            return (UpsertPlan if command.is_upsert else CopyPlan)(command, binder, session.inputs.stream)
        case AnalyzeStatement():
            return AnalyzePlan(command, binder)
        case CheckpointStatement():
            return CheckpointPlan()
        case ImportStatement():
            return ImportPlan(command, binder)
        case SplitAtStatement():
            return SplitPlan(command, binder)
        case ConfigureStatement():
            return ConfigurePlan(command, binder)
        case OwnedStatement():
            return OwnedPlan(command, plan_role(command))
        case DropRoleStatement():
            return DropRolePlan(command, plan_role(command))
        case _ if isinstance(command, LargeObjectStatement):
            return LargeObjectPlan(command)
        case _ if isinstance(command, RoleStatement | RightsStatement):
            return plan_role(command)
        case ShowStatement():
            return ShowPlan(command, binder)
        case SetStatement():
            return SetPlan(command)
        case DiscardStatement():
            return DiscardPlan(command)
        case DeallocateStatement():
            return DeallocatePlan(command)
        case FetchStatement():
            return FetchPlan(command)
        case CloseStatement():
            return ClosePlan(command)
        case _:
            assert_never(command)
