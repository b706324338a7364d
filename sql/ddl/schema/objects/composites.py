"""CREATE TYPE … AS (…), and ALTER TYPE and COMMENT ON of its attributes.

Not here: DROP, RENAME TO, OWNER TO and the other statements that all kinds of objects share (`dsdb.sql.ddl.objects`).
"""

from collections.abc import Sequence

import msgspec

from dsdb.sql.bind.context.binder import StatementBinder
from dsdb.sql.bind.context.session import names_of
from dsdb.sql.bind.definitions.tables import check_storable
from dsdb.sql.bind.type_names import type_from
from dsdb.sql.catalog.catalog_editor import CatalogEditor
from dsdb.sql.catalog.code.composite_types import CompositeDescriptor
from dsdb.sql.catalog.rights import Access
from dsdb.sql.catalog.search_path import Names
from dsdb.sql.ddl.objects.composite_changes import follow_row_change
from dsdb.sql.ddl.objects.new_place import names_for_new
from dsdb.sql.ddl.schema.ddl_plan import DdlPlan
from dsdb.sql.errors import (
    DuplicateColumnError,
    DuplicateObjectError,
    DuplicateTableError,
    ProgramLimitError,
    UndefinedColumnError,
    UndefinedTableError,
    WrongObjectTypeError,
)
from dsdb.sql.parse.schema.user_types import AttributeChange, CompositeStatement
from dsdb.sql.session.context.services import BlockNeededError, Execution
from dsdb.sql.session.state.result import Notice, Result
from dsdb.sql.types.sql_type import SqlType, stored_type

ATTRIBUTES_MAX = 1_600
"""As in PostgreSQL."""
_replace = msgspec.structs.replace


class CompositePlan(DdlPlan):
    """A planned CREATE TYPE or ALTER TYPE."""

    def __init__(self, statement: CompositeStatement, binder: StatementBinder) -> None:
        super().__init__(statement.tag, lambda execution: self._create if statement.is_new else self._alter)
        self._statement = statement
        self._session = binder.session

    async def run(self, execution: Execution) -> Result:
        """Change the catalogue.  ALTER needs a transaction, whose commit keeps others from the tables that store the type."""
        if not self._statement.is_new and not execution.is_in_block:
            raise BlockNeededError
        return await super().run(execution)

    async def _create(self, editor: CatalogEditor) -> tuple[Notice, ...]:
        parts = self._statement.name
        names = await names_for_new(parts, editor, self._session)
        schema = names.new_place(parts)
        if names.type((schema.name if schema else "public", parts[-1])) is not None:
            raise DuplicateObjectError(f'type "{parts[-1]}" already exists')
        if editor.catalog.is_relation(schema.schema_id if schema else names.database_id, parts[-1]):
            raise DuplicateTableError(f'relation "{parts[-1]}" already exists')
        attributes = [change.name for change in self._statement.changes]
        if len(set(attributes)) < len(attributes):
            raise DuplicateColumnError(f'column "{max(attributes, key=attributes.count)}" specified more than once')
        empty = CompositeDescriptor(type_id=0, database_id=names.database_id, name=parts[-1], schema_id=schema.schema_id if schema else 0)
        editor.put(_replace(_changed(empty, self._statement.changes, names, []), type_id=await editor.new_id()))
        return ()

    async def _alter(self, editor: CatalogEditor) -> tuple[Notice, ...]:
        names, notices = names_of(editor.catalog, self._session), list[Notice]()
        old = find_composite(self._statement.name, names)
        Access(editor.catalog, self._session.current_user).check_owner(old)
        changes = self._statement.changes
        new = _changed(old, changes, names, notices)
        if new != old or len(notices) < len(changes):
            editor.put(new)
            keeps_values = all(change.verb in ("ADD", "RENAME") for change in changes)
            renames = {change.name: change.new_name for change in changes if change.verb == "RENAME"}
            follow_row_change(old.defined_type, new.defined_type, "type", editor, self._session, keeps_values=keeps_values, renames=renames)
        return tuple(notices)


def plan_attribute_comment(parts: Sequence[str], name: str, text: str | None, binder: StatementBinder) -> DdlPlan:
    """Plan COMMENT ON COLUMN for an attribute."""

    async def edit(editor: CatalogEditor) -> tuple[Notice, ...]:
        found = find_composite(parts, names_of(editor.catalog, binder.session))
        if name not in found.names:
            raise UndefinedColumnError(f'column "{name}" of relation "{found.name}" does not exist')
        comments = [each for each in found.comments if each[0] != name] + ([] if text is None else [(name, text)])
        editor.put(_replace(found, comments=tuple(comments)))
        return ()

    return DdlPlan("COMMENT", lambda execution: edit)


def find_composite(parts: Sequence[str], names: Names) -> CompositeDescriptor:
    """Find a composite type.  Raises UndefinedTableError, WrongObjectTypeError."""
    type_ = names.type(parts)
    found = None if type_ is None or type_.domain is not None else names.catalog.member(type_.row_type_id)
    if isinstance(found, CompositeDescriptor):
        return found
    if names.relation(parts) is not None:
        raise WrongObjectTypeError(f'"{parts[-1]}" is not a composite type', hint="Use ALTER TABLE instead.")
    raise UndefinedTableError(f'relation "{".".join(parts)}" does not exist')


def _changed(old: CompositeDescriptor, changes: Sequence[AttributeChange], names: Names, notices: list[Notice]) -> CompositeDescriptor:
    types, comments = dict(zip(old.names, old.types)), dict(old.comments)
    # As in PostgreSQL, attributes are dropped first.
    for change in sorted(changes, key=lambda change: change.verb != "DROP"):
        taken = change.name if change.verb == "ADD" else change.new_name
        if change.verb != "ADD" and change.name not in types:
            place = "" if change.verb == "RENAME" else f' of relation "{old.name}"'
            if not change.if_exists:
                raise UndefinedColumnError(f'column "{change.name}"{place} does not exist')
            notices.append(Notice(f'column "{change.name}"{place} does not exist, skipping'))
        elif taken in types:
            raise DuplicateColumnError(f'column "{taken}" of relation "{old.name}" already exists')
        elif change.type is not None:
            types[change.name] = names.collated(_attribute_type(change.name, type_from(change.type, names.type)), change.collation)
        elif change.verb == "DROP":
            del types[change.name]
            comments.pop(change.name, None)
        else:
            types = {taken if name == change.name else name: type_ for name, type_ in types.items()}
            comments = {taken if name == change.name else name: text for name, text in comments.items()}
    if len(types) > ATTRIBUTES_MAX:
        raise ProgramLimitError(f"a composite type can have at most {ATTRIBUTES_MAX} attributes")
    return _replace(old, names=tuple(types), types=tuple(types.values()), comments=tuple(comments.items()))


def _attribute_type(name: str, type_: SqlType) -> SqlType:
    check_storable(name, type_)
    return type_ if type_.domain is not None else stored_type(type_)
