"""Finds the plan of a statement about databases, schemas, types and relations."""

from collections.abc import Callable, Mapping
from typing import Any, assert_never

from dsdb.sql.bind.context.binder import StatementBinder
from dsdb.sql.ddl.schema.backups import BackupPlan
from dsdb.sql.ddl.schema.objects.aggregates import plan_alter_operator, plan_create_aggregate, plan_create_operator
from dsdb.sql.ddl.schema.objects.collations import plan_collation
from dsdb.sql.ddl.schema.objects.composites import CompositePlan
from dsdb.sql.ddl.schema.objects.domains import DomainPlan
from dsdb.sql.ddl.schema.objects.enum_types import plan_alter_type, plan_create_type
from dsdb.sql.ddl.schema.objects.extensions import plan_extension
from dsdb.sql.ddl.schema.objects.kind_plans import plan_alter, plan_comment, plan_drop
from dsdb.sql.ddl.schema.objects.publications import plan_publication
from dsdb.sql.ddl.schema.objects.range_types import plan_range_type
from dsdb.sql.ddl.schema.objects.routines import CreateRoutinePlan, plan_alter_routine
from dsdb.sql.ddl.schema.objects.schemas import (
    plan_alter_database,
    plan_create_database,
    plan_create_schema,
    plan_drop_database,
)
from dsdb.sql.ddl.schema.objects.search_configurations import plan_create_configuration, plan_mapping
from dsdb.sql.ddl.schema.objects.triggers import plan_create_trigger
from dsdb.sql.ddl.schema.objects.truncate import plan_truncate
from dsdb.sql.parse.commands import ObjectStatement
from dsdb.sql.parse.schema.aggregates import AlterOperatorStatement, CreateAggregateStatement, CreateOperatorStatement
from dsdb.sql.parse.schema.databases import (
    AlterDatabaseStatement,
    CreateDatabaseStatement,
    CreateSchemaStatement,
    DropDatabaseStatement,
    ExtensionStatement,
)
from dsdb.sql.parse.schema.domains import DomainStatement
from dsdb.sql.parse.schema.objects import AlterObject, CommentOnObject, Definition, DropObjects
from dsdb.sql.parse.schema.publications import PublicationStatement
from dsdb.sql.parse.schema.routines import AlterRoutineStatement, CreateRoutineStatement
from dsdb.sql.parse.schema.tables import TruncateStatement
from dsdb.sql.parse.schema.text_rules import CollationStatement, CreateConfigurationStatement, MappingStatement
from dsdb.sql.parse.schema.triggers import CreateTriggerStatement
from dsdb.sql.parse.schema.user_types import AlterTypeStatement, CompositeStatement, CreateRangeType, CreateTypeStatement
from dsdb.sql.session.context.services import Plan

PLANNERS: Mapping[type[Definition], Callable[[Any, StatementBinder], Plan]] = {
    DropObjects: plan_drop,
    AlterObject: plan_alter,
    CommentOnObject: plan_comment,
    CollationStatement: plan_collation,
    CompositeStatement: CompositePlan,
    CreateRangeType: plan_range_type,
    DomainStatement: DomainPlan,
    CreateRoutineStatement: CreateRoutinePlan,
    CreateConfigurationStatement: plan_create_configuration,
    MappingStatement: plan_mapping,
    ExtensionStatement: plan_extension,
    PublicationStatement: plan_publication,
    CreateTriggerStatement: plan_create_trigger,
    AlterRoutineStatement: plan_alter_routine,
    CreateAggregateStatement: plan_create_aggregate,
    CreateOperatorStatement: plan_create_operator,
    AlterOperatorStatement: plan_alter_operator,
}
"""The function that plans each kind of `Definition`."""


def plan_object(statement: ObjectStatement, binder: StatementBinder) -> Plan:
    """Plan a statement.  Raises SqlErrors."""
    match statement:
        case CreateDatabaseStatement():
            return plan_create_database(statement) if statement.template is None else BackupPlan(statement)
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
            return plan_alter_type(statement, binder)
        case _:
            assert_never(statement)
