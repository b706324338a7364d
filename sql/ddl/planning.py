"""Chooses the plan of each statement that changes the catalogue, and gives it the dependency graph if it needs that."""

from collections.abc import Callable, Iterable, Mapping
from functools import partial
from typing import Any, TypeAlias, assert_never

from dsdb.large_imports import deferrable_imports
from dsdb.sql.bind.context.binder import StatementBinder
from dsdb.sql.bind.definitions.create_table import CreateInvalidTable, CreateTable
from dsdb.sql.bind.definitions.indexes import CreateIndex
from dsdb.sql.bind.statements.bound_statement import BoundStatement
from dsdb.sql.catalog.descriptors import TableDescriptor
from dsdb.sql.ddl.sequences import AlterSequencePlan, plan_create_sequence
from dsdb.sql.ddl.tables.create import plan_create_table
from dsdb.sql.errors import WrongObjectTypeError
from dsdb.sql.parse.commands import ObjectStatement
from dsdb.sql.parse.phrases import OnlyName
from dsdb.sql.parse.rights.policies import PolicyStatement
from dsdb.sql.parse.schema.aggregates import AlterOperatorStatement, CreateAggregateStatement, CreateOperatorStatement
from dsdb.sql.parse.schema.alter_actions import Rename, SetOwner
from dsdb.sql.parse.schema.alter_table import AlterPartitions, AlterStatement
from dsdb.sql.parse.schema.casts import CreateCastStatement
from dsdb.sql.parse.schema.databases import (
    AlterDatabaseStatement,
    CreateDatabaseStatement,
    CreateSchemaStatement,
    DropDatabaseStatement,
    ExtensionStatement,
)
from dsdb.sql.parse.schema.domains import DomainStatement
from dsdb.sql.parse.schema.indexes import ClusterTableStatement, DropIndexStatement, ReindexAllStatement, ReindexStatement
from dsdb.sql.parse.schema.objects import AlterObject, CommentOnObject, CommentStatement, Definition, DropObjects
from dsdb.sql.parse.schema.publications import PublicationStatement
from dsdb.sql.parse.schema.routines import AlterRoutineStatement, CreateRoutineStatement
from dsdb.sql.parse.schema.rules import CreateRuleStatement
from dsdb.sql.parse.schema.schema_elements import CreateSchemaWithElements
from dsdb.sql.parse.schema.sequences import AlterSequenceStatement, CreateSequenceStatement
from dsdb.sql.parse.schema.statistics_objects import AlterStatisticsStatement, CreateStatisticsStatement
from dsdb.sql.parse.schema.tables import TruncateStatement
from dsdb.sql.parse.schema.tablespaces import AlterTablespaceStatement, CreateTablespaceStatement, MoveAllStatement
from dsdb.sql.parse.schema.text_rules import CollationStatement, CreateConfigurationStatement, DictionaryStatement, MappingStatement
from dsdb.sql.parse.schema.triggers import CreateTriggerStatement
from dsdb.sql.parse.schema.user_types import AlterTypeStatement, CompositeStatement, CreateRangeType, CreateTypeStatement
from dsdb.sql.parse.schema.views import CreateViewStatement, RefreshStatement
from dsdb.sql.session.context.execution import Plan

with deferrable_imports():
    from dsdb.sql.ddl.collations import plan_collation
    from dsdb.sql.ddl.databases import plan_alter_database, plan_create_database, plan_drop_database
    from dsdb.sql.ddl.extensions import plan_extension
    from dsdb.sql.ddl.generic import is_for_relations, plan_alter_object, plan_alter_relation, plan_comment_on_object, plan_drop
    from dsdb.sql.ddl.graph import ObjectGraph
    from dsdb.sql.ddl.publications import plan_publication
    from dsdb.sql.ddl.routines.functions import CreateRoutinePlan, plan_alter_routine, plan_create_aggregate
    from dsdb.sql.ddl.routines.operators import plan_alter_operator, plan_create_operator
    from dsdb.sql.ddl.schema_elements import SchemaElementsPlan
    from dsdb.sql.ddl.schemas import plan_create_schema
    from dsdb.sql.ddl.search_dictionaries import plan_dictionary
    from dsdb.sql.ddl.statistics_objects import plan_alter_statistics, plan_create_statistics
    from dsdb.sql.ddl.tables.alter import AlterTablePlan
    from dsdb.sql.ddl.tables.comments import plan_comment
    from dsdb.sql.ddl.tables.indexes import DropIndexPlan, ReindexAllPlan, ReindexPlan, plan_alter_index, plan_cluster, plan_create_index
    from dsdb.sql.ddl.tables.inheritance import ParentChangePlan
    from dsdb.sql.ddl.tables.parents import CreateChildPlan, reaches_children
    from dsdb.sql.ddl.tables.partition_changes import PartitionedChangePlan
    from dsdb.sql.ddl.tables.partitions import AlterPartitionsPlan, CreatePartitionPlan
    from dsdb.sql.ddl.tables.policies import plan_policy
    from dsdb.sql.ddl.tables.rules import plan_create_rule
    from dsdb.sql.ddl.tables.triggers import plan_create_trigger
    from dsdb.sql.ddl.tables.truncate import plan_truncate
    from dsdb.sql.ddl.tablespaces import plan_alter_tablespace, plan_create_tablespace, plan_move_all
    from dsdb.sql.ddl.text_search import plan_create_configuration, plan_mapping
    from dsdb.sql.ddl.types.casts import plan_create_cast
    from dsdb.sql.ddl.types.composites import CompositePlan, plan_attribute_comment
    from dsdb.sql.ddl.types.domains import DomainPlan
    from dsdb.sql.ddl.types.enums import plan_alter_type, plan_create_type
    from dsdb.sql.ddl.types.ranges import plan_range_type
    from dsdb.sql.ddl.views import RefreshPlan, plan_create_view

DdlCommand: TypeAlias = (
    Definition
    | ObjectStatement
    | AlterStatement
    | CommentStatement
    | DropIndexStatement
    | ReindexStatement
    | CreateSequenceStatement
    | AlterSequenceStatement
    | CreateViewStatement
    | RefreshStatement
    | PolicyStatement
)
"""The parsed statements of this package, except those about roles (`roles.statements`)."""
_PLANNERS: Mapping[type[Definition], Callable[[Any, StatementBinder], Plan]] = {
    AlterPartitions: partial(AlterPartitionsPlan, graph_of=ObjectGraph),
    DropObjects: plan_drop,
    AlterObject: plan_alter_object,
    CommentOnObject: plan_comment_on_object,
    ReindexAllStatement: ReindexAllPlan,
    ClusterTableStatement: plan_cluster,
    CreateSchemaWithElements: lambda statement, _: SchemaElementsPlan(statement),
    CreateStatisticsStatement: plan_create_statistics,
    AlterStatisticsStatement: plan_alter_statistics,
    CreateTablespaceStatement: plan_create_tablespace,
    AlterTablespaceStatement: plan_alter_tablespace,
    MoveAllStatement: plan_move_all,
    CreateCastStatement: plan_create_cast,
    DictionaryStatement: partial(plan_dictionary, graph_of=ObjectGraph),
    CollationStatement: plan_collation,
    CompositeStatement: CompositePlan,
    CreateRangeType: plan_range_type,
    DomainStatement: DomainPlan,
    CreateRoutineStatement: CreateRoutinePlan,
    CreateConfigurationStatement: partial(plan_create_configuration, graph_of=ObjectGraph),
    MappingStatement: partial(plan_mapping, graph_of=ObjectGraph),
    ExtensionStatement: partial(plan_extension, graph_of=ObjectGraph),
    PublicationStatement: plan_publication,
    CreateTriggerStatement: plan_create_trigger,
    CreateRuleStatement: plan_create_rule,
    AlterRoutineStatement: plan_alter_routine,
    CreateAggregateStatement: plan_create_aggregate,
    CreateOperatorStatement: plan_create_operator,
    AlterOperatorStatement: plan_alter_operator,
}
"""The function that plans each kind of `Definition`."""
_REACHING_PARTITIONS = (AlterStatement, CreateIndex, DropIndexStatement, CreateTriggerStatement, AlterObject, DropObjects)


def plan_ddl(statement: DdlCommand | CreateTable | CreateInvalidTable | CreateIndex, binder: StatementBinder) -> Plan:
    """Plan a statement.  Raises SqlErrors."""
    match statement:
        case Definition():
            return _PLANNERS[type(statement)](statement, binder)
        case CreateTable() if statement.partition is not None:
            return CreatePartitionPlan(statement, binder)
        case CreateTable() if statement.definition.inherits_from:
            return CreateChildPlan(statement, binder)
        case CreateTable() | CreateInvalidTable():
            return plan_create_table(statement, binder)
        case AlterStatement():
            return _plan_alter(statement, binder)
        case CommentStatement():
            return _plan_comment(statement, binder)
        case CreateIndex():
            return plan_create_index(statement, binder)
        case DropIndexStatement():
            return DropIndexPlan(statement, binder, ObjectGraph)
        case ReindexStatement():
            return ReindexPlan(statement, binder)
        case CreateSequenceStatement():
            return plan_create_sequence(statement, binder)
        case AlterSequenceStatement():
            return AlterSequencePlan(statement, binder)
        case CreateViewStatement():
            return plan_create_view(statement, binder)
        case RefreshStatement():
            return RefreshPlan(statement, binder)
        case CreateDatabaseStatement():
            return plan_create_database(statement)
        case AlterDatabaseStatement():
            return plan_alter_database(statement)
        case DropDatabaseStatement():
            return plan_drop_database(statement)
        case CreateSchemaStatement():
            return plan_create_schema(statement)
        case TruncateStatement():
            return plan_truncate(statement, binder)
        case CreateTypeStatement():
            return plan_create_type(statement, binder)
        case AlterTypeStatement():
            return plan_alter_type(statement, binder, ObjectGraph)
        case _ if isinstance(statement, PolicyStatement):
            return plan_policy(statement, binder)
        case _:
            assert_never(statement)


def _plan_comment(statement: CommentStatement, binder: StatementBinder) -> Plan:
    """Plan COMMENT ON a table or its parts.  COLUMN may also name an attribute of a composite type."""
    is_type = statement.kind == "COLUMN" and binder.names.relation(statement.name) is None and binder.names.type(statement.name) is not None
    if is_type and statement.part is not None:
        return plan_attribute_comment(statement.name, statement.part, statement.text, binder)
    return plan_comment(statement, binder)


def _plan_alter(statement: AlterStatement, binder: StatementBinder) -> Plan:
    """Plan ALTER TABLE, ALTER INDEX or ALTER VIEW.  As in PostgreSQL, each can rename what the others are for."""
    if is_for_relations(statement, binder) or all(isinstance(action, SetOwner) for action in statement.actions):
        return plan_alter_relation(statement, binder)
    action, table = statement.actions[0], binder.names.find_table(statement.name)
    if table is None and (statement.kind == "INDEX" or binder.names.index(statement.name) is not None):
        return plan_alter_index(statement, binder)
    if statement.kind == "INDEX" and not (isinstance(action, Rename) and action.kind == "relation"):
        raise WrongObjectTypeError(f'"{statement.name[-1]}" is not an index')
    plan = AlterTablePlan(statement, binder, ObjectGraph)
    if table is None or not table.child_generation or len(binder.catalog.family(table.table_id)) == 1:
        return plan
    actions, is_only = [each for each in statement.actions if reaches_children(each, table)], isinstance(statement.name, OnlyName)
    return ParentChangePlan(plan, table.table_id, actions, binder, ObjectGraph, is_only=is_only) if actions else plan


def with_partition_changes(plan: Plan, bound: BoundStatement, tables: Iterable[TableDescriptor], binder: StatementBinder) -> Plan:
    """Return the plan of any statement, with the changes of partitions if it needs these.  tables: those that it may change."""
    if not isinstance(bound, _REACHING_PARTITIONS) or (isinstance(bound, DropObjects) and bound.tag != "DROP TRIGGER"):
        return plan
    ids = [table.table_id for table in tables if table.partition_key is not None]
    actions = bound.actions if isinstance(bound, AlterStatement) else ()
    name = bound.name if isinstance(bound, AlterStatement) else bound.table if isinstance(bound, CreateIndex) else ()
    return (
        PartitionedChangePlan(plan, list(dict.fromkeys(ids)), actions, binder, ObjectGraph, is_only=isinstance(name, OnlyName))
        if ids
        else plan
    )
