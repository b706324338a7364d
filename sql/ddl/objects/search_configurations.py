"""Text search configurations as a kind of object."""

from typing import Self

from dsdb.sql.catalog.catalog_editor import CatalogEditor
from dsdb.sql.catalog.code.search_configurations import ConfigurationDescriptor
from dsdb.sql.ddl.objects.catalog_object import Place
from dsdb.sql.ddl.objects.members import MemberObject
from dsdb.sql.errors import DuplicateObjectError, FeatureNotSupportedError
from dsdb.sql.parse.object_names import CONFIGURATION, ObjectName
from dsdb.sql.types.search.configurations import built_in_configuration


class Configuration(MemberObject[ConfigurationDescriptor]):
    """A text search configuration of a user."""

    WORDS = (CONFIGURATION,)
    DESCRIPTOR = ConfigurationDescriptor
    LISTED_IN = "pg_ts_config"
    DUMPED_AS = "configuration"

    @classmethod
    def find(cls, name: ObjectName, place: Place) -> Self | None:
        """Find one.  Raises FeatureNotSupportedError for one that is built in."""
        if built_in_configuration(name.parts) is not None:
            hint = f"Run CREATE {CONFIGURATION} ... (COPY = {name}), and change the copy."
            raise FeatureNotSupportedError(f'the built-in text search configuration "{name}" cannot be changed', hint=hint)
        found = place.names.configuration(name.parts)
        return None if found is None else cls(place, found)

    @property
    def is_visible(self) -> bool:
        """Whether its name finds it without a schema."""
        return self.place.names.configuration((self.name,)) == self.held

    def written(self, *, for_grant: bool = False) -> str:
        """Return its kind and name, always with the schema: a built-in one may have the same name."""
        return f"{CONFIGURATION} {self.named(is_qualified=True)}"

    def definition(self) -> str:
        """Return CREATE, and the statements that add its mapping."""
        types: dict[tuple[str, ...], list[str]] = {}
        for kind, dictionaries in self.held.mapping:
            types.setdefault(dictionaries, []).append(kind)
        added = [f"ALTER {self.written()} ADD MAPPING FOR {', '.join(kinds)} WITH {', '.join(names)}" for names, kinds in types.items()]
        return ";\n".join([f'CREATE {self.written()} (PARSER = pg_catalog."default")', *added])

    def relocate(self, editor: CatalogEditor, name: str, schema_id: int | None) -> None:
        """Rename or move it."""
        check_name_is_free(name, schema_id or 0, self.place)
        self.change(editor, name=name, schema_id=schema_id)


def check_name_is_free(name: str, schema_id: int, place: Place) -> None:
    """Check that a schema has no configuration of a name.  Raises DuplicateObjectError."""
    if any((each.name, each.schema_id) == (name, schema_id) for each in place.names.configurations()):
        raise DuplicateObjectError(f'text search configuration "{name}" already exists in schema "{place.schema_name(schema_id)}"')
