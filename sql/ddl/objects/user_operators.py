"""Users' operators as a kind of objects."""

from typing import Self

from dsdb.sql.bind.definitions.operators import find_operator, is_visible
from dsdb.sql.bind.definitions.showing.aggregate_text import create_operator_text, operator_signature
from dsdb.sql.catalog.catalog_editor import CatalogEditor
from dsdb.sql.catalog.code.aggregates import OperatorReference
from dsdb.sql.catalog.code.operators import LINKS, OperatorDescriptor
from dsdb.sql.ddl.objects.catalog_object import Place
from dsdb.sql.ddl.objects.members import MemberObject
from dsdb.sql.errors.definitions import DuplicateFunctionError
from dsdb.sql.parse.object_names import ObjectName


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
        return is_visible(self.held, self.place.names)

    def named(self, *, is_qualified: bool) -> str:
        """Return its signature, which has a schema if the names of its place need one."""
        return operator_signature(self.held, self.place.names)

    def definition(self) -> str | None:
        """Return CREATE OPERATOR; None for a shell."""
        return None if self.held.function is None else create_operator_text(self.held, self.place.names)

    def relocate(self, editor: CatalogEditor, name: str, schema_id: int | None) -> None:
        """Move it to another schema."""
        if any(map(self.held.clashes_with, editor.catalog.members_named(schema_id or self.held.database_id, name))):
            raise DuplicateFunctionError(f'operator {name} already exists in schema "{self.place.schema_name(schema_id or 0)}"')
        self.change(editor, schema_id=schema_id)

    def remove(self, editor: CatalogEditor) -> None:
        """Remove it, and the references of other operators to it."""
        super().remove(editor)
        own = OperatorReference(operator_id=self.object_id)
        for other in self.every(self.place):
            if links := [link for link in LINKS if getattr(other.held, link) == own]:
                other.change(editor, **dict.fromkeys(links))
                editor.excused.add(other.stored_in)
