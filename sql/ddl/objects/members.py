"""What the members of schemas have in common as kinds of objects, and routines as one of these."""

from collections.abc import Iterable, Iterator
from typing import Any, ClassVar, Self, TypeVar

from dsdb.sql.bind.definitions.routines import find_routine
from dsdb.sql.bind.definitions.showing.aggregate_text import create_aggregate_text
from dsdb.sql.bind.definitions.showing.display import Display
from dsdb.sql.bind.definitions.showing.routine_text import create_routine_text, routine_name
from dsdb.sql.bind.stored.expression_printer import Style
from dsdb.sql.catalog.catalog_editor import CatalogEditor
from dsdb.sql.catalog.code.member import Member
from dsdb.sql.catalog.code.named_types import named_types_of
from dsdb.sql.catalog.code.routines import RoutineDescriptor
from dsdb.sql.catalog.roles import PUBLIC_ID, Grant, Right
from dsdb.sql.catalog.stored.needed_ids import needed_ids
from dsdb.sql.ddl.objects.catalog_object import NORMAL, DescribedObject, Need, Place, need_of
from dsdb.sql.errors.definitions import DuplicateFunctionError
from dsdb.sql.parse.object_names import ObjectName

MemberT = TypeVar("MemberT", bound=Member)


class MemberObject(DescribedObject[MemberT]):
    """An object whose descriptor is a `Member`."""

    DESCRIPTOR: ClassVar[type[Member]]

    def __init__(self, place: Place, held: MemberT) -> None:
        super().__init__(place, held)
        self.noun, self.schema_id = held.noun, held.schema_id

    @classmethod
    def every(cls, place: Place) -> Iterable[Self]:
        """List the members of the kind."""
        members: list[Any] = [each for each in place.catalog.members(place.database.database_id) if type(each) is cls.DESCRIPTOR]
        return [cls(place, each) for each in members]

    def needs(self) -> Iterator[Need]:
        """Yield its schema, its types, and all that its texts name."""
        types = [need for need in map(need_of, named_types_of(self.held)) if need.object_id != self.object_id]
        others = [Need(number) for number in needed_ids(self.held) if all(need.object_id != number for need in types)]
        return iter((*super().needs(), *types, *others))

    def needed_columns(self) -> Iterator[Need]:
        """Yield the columns that its texts read."""
        return (Need(each.table_id, NORMAL, column_id) for each in self.held.table_references for column_id, _ in each.columns)


class Routine(MemberObject[RoutineDescriptor]):
    """A function, a procedure or an aggregate."""

    WORDS = ("FUNCTION", "PROCEDURE", "ROUTINE", "AGGREGATE")
    DESCRIPTOR = RoutineDescriptor
    LISTED_IN = "pg_proc"
    DUMPED_AS = "routine"
    FIRST_GRANTS = (Grant(PUBLIC_ID, Right.EXECUTE),)

    @classmethod
    def find(cls, name: ObjectName, place: Place) -> Self:
        """Find a routine by its signature.  Raises UndefinedFunctionError, and other SqlErrors."""
        return cls(place, find_routine(name, place.names))

    @property
    def is_visible(self) -> bool:
        """Whether its signature finds it without a schema."""
        return self.held in self.place.names.routines((self.name,))

    @property
    def description(self) -> str:
        """Its signature.  PostgreSQL calls procedures functions here."""
        return f"function {routine_name(self.held, self.place.names)}"

    def written(self, *, for_grant: bool = False) -> str:
        """Return its kind and signature."""
        name = routine_name(self.held, self.place.names)
        if self.held.aggregate is None:
            return f"{self.noun.upper()} {name}"
        return f"FUNCTION {name}" if for_grant else f"AGGREGATE {name if self.held.arguments else name.removesuffix(')') + '*)'}"

    def definition(self) -> str:
        """Return CREATE FUNCTION, CREATE PROCEDURE or CREATE AGGREGATE."""
        held, display = self.held, Display(self.place.names, Style.POSTGRES, session=self.place.session)
        return create_routine_text(held, display, is_for_dump=True) if held.aggregate is None else create_aggregate_text(held, display)

    def relocate(self, editor: CatalogEditor, name: str, schema_id: int | None) -> None:
        """Rename or move it."""
        if any(map(self.held.clashes_with, editor.catalog.routines(self.held.database_id, schema_id or 0, name))):
            types = ", ".join([str(argument.type) for argument in self.held.inputs])
            raise DuplicateFunctionError(f'function {name}({types}) already exists in schema "{self.place.schema_name(schema_id or 0)}"')
        self.change(editor, name=name, schema_id=schema_id)
