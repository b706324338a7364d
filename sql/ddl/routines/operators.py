"""Operators: their kind of object, CREATE OPERATOR, and ALTER OPERATOR … SET.

Invariants:
- An operator's commutator and negator name it in turn, unless they name another.  One that does not exist yet is created as a shell, whose
  id its definition takes over.
"""

from typing import Self

import msgspec

from dsdb.sql.bind.context.binder import StatementBinder
from dsdb.sql.bind.definitions.operators import bind_operator, find_operator, is_visible, operator_reference, with_estimators
from dsdb.sql.catalog.catalog_editor import CatalogEditor
from dsdb.sql.catalog.code.aggregates import OperatorReference
from dsdb.sql.catalog.code.operators import LINKS, OperatorDescriptor
from dsdb.sql.ddl.core.checks import is_temporary
from dsdb.sql.ddl.core.new_objects import names_for_new
from dsdb.sql.ddl.core.objects import MemberObject, Place
from dsdb.sql.ddl.core.plan import DdlPlan
from dsdb.sql.ddl.routines.text import create_operator_text, operator_signature
from dsdb.sql.errors import DuplicateFunctionError, FeatureNotSupportedError, InvalidFunctionDefinitionError
from dsdb.sql.parse.object_names import ObjectName
from dsdb.sql.parse.schema.aggregates import AlterOperatorStatement, CreateOperatorStatement
from dsdb.sql.session.context.execution import Execution
from dsdb.sql.session.state.result import Notice

_replace = msgspec.structs.replace


class Operator(MemberObject[OperatorDescriptor]):
    """An operator that a user has created, or named as the commutator or negator of one."""

    WORDS = ("OPERATOR",)
    DESCRIPTOR = OperatorDescriptor
    LISTED_IN = "pg_operator"
    DUMPED_AS = "operator"

    @classmethod
    def find(cls, name: ObjectName, place: Place) -> Self:
        """Find an operator by its signature.  Raises UndefinedFunctionError, and other SqlErrors."""
        return cls(place, find_operator(name, place.names))

    @property
    def is_visible(self) -> bool:
        """Whether its signature finds it without a schema."""
        return is_visible(self.desc, self.place.names)

    def named(self, *, is_qualified: bool) -> str:
        """Return its signature, which has a schema if the names of its place need one."""
        return operator_signature(self.desc, self.place.names)

    def definition(self) -> str | None:
        """Return CREATE OPERATOR; None for a shell."""
        return None if self.desc.function is None else create_operator_text(self.desc, self.place.names)

    def relocate(self, editor: CatalogEditor, name: str, schema_id: int | None) -> None:
        """Move it to another schema."""
        if any(map(self.desc.clashes_with, editor.catalog.members_named(schema_id or self.desc.database_id, name))):
            raise DuplicateFunctionError(f'operator {name} already exists in schema "{self.place.schema_name(schema_id or 0)}"')
        self.change(editor, schema_id=schema_id)

    def remove(self, editor: CatalogEditor) -> None:
        """Remove it, and the references of other operators to it."""
        super().remove(editor)
        own = OperatorReference(operator_id=self.object_id)
        for other in self.every(self.place):
            if links := [link for link in LINKS if getattr(other.desc, link) == own]:
                other.change(editor, **dict.fromkeys(links))
                editor.excused.add(other.stored_in)


def plan_create_operator(statement: CreateOperatorStatement, binder: StatementBinder) -> DdlPlan:
    """Plan CREATE OPERATOR."""

    async def edit(execution: Execution, editor: CatalogEditor) -> tuple[Notice, ...]:
        names = await names_for_new(statement.name, editor, binder.session)
        schema, present = names.new_place(statement.name), binder.for_catalog(editor.catalog)
        new = bind_operator(statement, 0 if schema is None else schema.schema_id, present)
        if (old := _same_signature(new, editor)) is None:
            new = _replace(new, operator_id=await editor.new_id())
        elif old.function is not None:
            raise DuplicateFunctionError(f"operator {new.name} already exists")
        else:
            new = _replace(new, operator_id=old.operator_id, owner_id=old.owner_id, comment=old.comment, is_temporary=old.is_temporary)
        editor.put(new)
        for link in [link for link in LINKS if link in statement.attributes]:
            await _link(new, link, statement.attributes[link], editor, present)
        return ()

    return DdlPlan(statement.tag, edit)


def _same_signature(operator: OperatorDescriptor, editor: CatalogEditor) -> OperatorDescriptor | None:
    """Return the operator of the same schema, symbol and operands, with the editor's changes."""
    named = editor.catalog.changed(editor.changes).members_named(operator.schema_id or operator.database_id, operator.name)
    return next((each for each in named if isinstance(each, OperatorDescriptor) and each.clashes_with(operator)), None)


async def _link(new: OperatorDescriptor, link: str, parts: tuple[str, ...], editor: CatalogEditor, binder: StatementBinder) -> None:
    """Give a new operator its commutator or its negator."""
    operands = new.operands[::-1] if link == "commutator" else new.operands
    reference = operator_reference(parts, operands, binder.names, takes_shell=True)
    other = None if reference is None else editor.catalog.member(reference.operator_id)
    if reference is None:
        schema = binder.names.new_place(parts)
        schema_id = 0 if schema is None else schema.schema_id
        shell = OperatorDescriptor(operator_id=0, database_id=new.database_id, schema_id=schema_id, name=parts[-1], operands=operands)
        if (other := _same_signature(shell, editor)) is None:
            editor.put(other := _replace(shell, operator_id=await editor.new_id()))
        reference = OperatorReference(operator_id=other.operator_id)
    elif other is not None:
        binder.access.check_owner(other)
    if link == "negator" and reference.operator_id == new.operator_id:
        raise InvalidFunctionDefinitionError("operator cannot be its own negator or sort operator")
    editor.put(_replace(editor.current(new) or new, **{link: reference}))
    if other is not None and getattr(other := editor.current(other) or other, link) is None:
        editor.put(_replace(other, **{link: OperatorReference(operator_id=new.operator_id)}))
    if other is not None and is_temporary(other, editor.catalog) != is_temporary(new, editor.catalog):
        raise FeatureNotSupportedError(f"an operator and its {link} must both be temporary, or neither")


def plan_alter_operator(statement: AlterOperatorStatement, binder: StatementBinder) -> DdlPlan:
    """Plan ALTER OPERATOR … SET."""

    async def edit(execution: Execution, editor: CatalogEditor) -> tuple[Notice, ...]:
        present = binder.for_catalog(editor.catalog)
        operator = find_operator(statement.name, present.names)
        present.access.check_schema(operator)
        present.access.check_owner(operator)
        editor.put(with_estimators(operator, statement.estimators))
        return ()

    return DdlPlan(statement.tag, edit)
