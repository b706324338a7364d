"""CREATE SCHEMA with elements.  They run as the statements of a routine do, each bound after the earlier ones have run.

Invariants:
- The schema and all its elements are created in one transaction.
- The elements run as the owner of the schema, with the schema first in search_path.
"""

from collections.abc import Sequence

import msgspec

from dsdb.sql.bind.statements.nested import NestedStatement
from dsdb.sql.catalog.code.routines import RoutineCall, RoutineDescriptor
from dsdb.sql.ddl.core.objects import place_of
from dsdb.sql.ddl.schemas import new_schema_name, plan_create_schema
from dsdb.sql.errors import SqlError
from dsdb.sql.parse.cursor import TableName
from dsdb.sql.parse.parser import ParsedStatement
from dsdb.sql.parse.rights.grants import GrantStatement
from dsdb.sql.parse.schema.indexes import CreateIndexStatement
from dsdb.sql.parse.schema.schema_elements import CreateSchemaWithElements, ElementTree
from dsdb.sql.parse.schema.triggers import CreateTriggerStatement
from dsdb.sql.session.commands.definers import own_settings
from dsdb.sql.session.context.execution import Execution
from dsdb.sql.session.state.attempt import Nesting
from dsdb.sql.session.state.result import Result
from dsdb.sql.text.names import quoted_name
from dsdb.sql.types.sql_type import VOID


class SchemaElementsPlan:
    """A planned CREATE SCHEMA with elements."""

    is_writing = is_reading = False

    def __init__(self, statement: CreateSchemaWithElements) -> None:
        self._statement = statement

    async def run(self, execution: Execution) -> Result:
        """Create the schema, and run the elements."""
        schema = self._statement.schema
        name = new_schema_name(schema, execution.session)
        statements = [ParsedStatement(text=text, tree=_in_schema(tree, name)) for text, tree in self._statement.elements]
        result = await plan_create_schema(schema).run(execution)
        place = place_of(execution.catalog, execution.session)
        owner_id = place.database.owner_of_public if (made := place.names.schema(name)) is None else made.owner_id
        path = ", ".join(filter(None, [quoted_name(name), execution.session.setting("search_path")]))
        await run_elements(statements, execution, owner_id=owner_id, search_path=path)
        return result


async def run_elements(statements: Sequence[ParsedStatement], execution: Execution, *, owner_id: int, search_path: str) -> None:
    """Run statements within a schema change, as a SECURITY DEFINER routine would."""
    execution.use_draft(execution.draft, execution.catalog)  # nested statements start from the outermost one's catalogue
    routine = RoutineDescriptor(
        routine_id=0,
        database_id=place_of(execution.catalog, execution.session).database.database_id,
        name="",
        arguments=(),
        result=VOID,
        language="sql",
        body="",
        owner_id=owner_id,
        is_security_definer=True,
        settings=(("search_path", search_path),),
    )
    nesting = execution.attempt.nesting = execution.attempt.nesting or Nesting()
    frame = execution.services.new_frame(execution, nesting, RoutineCall(routine, (), VOID))
    with own_settings(execution, routine, nesting):
        for statement in statements:
            await frame.run(NestedStatement(statement, ()), ())


def _in_schema(tree: ElementTree, schema: str) -> ElementTree:
    """Return an element whose relation has the schema in its name."""

    def qualified(parts: TableName) -> TableName:
        if len(parts) > 1 and parts[-2] != schema:
            message = f"CREATE specifies a schema ({parts[-2]}) different from the one being created ({schema})"
            raise InvalidSchemaDefinitionError(message)
        return type(parts)((*parts[:-2], schema, parts[-1]))  # the type says ONLY

    if isinstance(tree, CreateIndexStatement | CreateTriggerStatement):
        return msgspec.structs.replace(tree, table=qualified(tree.table))
    return tree if isinstance(tree, GrantStatement) else msgspec.structs.replace(tree, name=qualified(tree.name))


class InvalidSchemaDefinitionError(SqlError):
    """An element names another schema."""

    sqlstate = "42P15"
