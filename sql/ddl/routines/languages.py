"""The languages of routines as a kind of object.  They are built in, but each database can give them an owner, grants and a comment.

Not here: CREATE LANGUAGE, which is CREATE EXTENSION.
"""

from collections.abc import Iterable
from typing import Any, Self

import msgspec

from dsdb.sql.catalog.catalog_editor import CatalogEditor
from dsdb.sql.catalog.code.routines import LANGUAGE_OIDS, UNTRUSTED_LANGUAGES
from dsdb.sql.catalog.descriptors import LanguageEntry
from dsdb.sql.ddl.core.objects import Address, CatalogObject, Place
from dsdb.sql.errors import DependentObjectsError, FeatureNotSupportedError, WrongObjectTypeError
from dsdb.sql.parse.object_names import ObjectName


class RoutineLanguage(CatalogObject):
    """A language.  It is stored in the descriptor of its database."""

    WORDS = ("LANGUAGE",)
    LISTED_IN = "pg_language"
    DUMPED_AS = "language"
    FIRST_GRANTS = LanguageEntry("").grants
    noun = "language"

    def __init__(self, place: Place, name: str) -> None:
        entry = place.database.language(name)
        self.place, self.name, self.stored_in = place, name, ("database", place.database.database_id)
        self.owner_id, self.grants, self.comment = entry.owner_id, entry.grants, entry.comment

    @classmethod
    def every(cls, place: Place) -> Iterable[Self]:
        """List those that a statement has changed."""
        return [cls(place, each.name) for each in place.database.languages]

    @classmethod
    def find(cls, name: ObjectName, place: Place) -> Self | None:
        """Find one."""
        return cls(place, str(name)) if str(name) in LANGUAGE_OIDS else None

    @property
    def key(self) -> tuple[object, ...]:
        """Its kind and name."""
        return (type(self), self.name)

    @property
    def address(self) -> Address:
        """It has the same oid in each database."""
        return Address(self.LISTED_IN, LANGUAGE_OIDS[self.name])

    def change(self, editor: CatalogEditor, **fields: Any) -> None:
        """Store its owner, grants or comment.  Raises WrongObjectTypeError for grants on one that only superusers may use."""
        if self.name in UNTRUSTED_LANGUAGES and fields.keys() == {"grants"}:
            raise WrongObjectTypeError(f'language "{self.name}" is not trusted')
        database = editor.current(self.place.database)
        assert database is not None, "the session's"
        entries = {name: database.language(name) for name in LANGUAGE_OIDS}
        entries[self.name] = msgspec.structs.replace(entries[self.name], **fields)
        editor.put(
            msgspec.structs.replace(database, languages=tuple([each for each in entries.values() if each != LanguageEntry(each.name)]))
        )
        # The statement has checked the rights on the language, whose owner need not own the database.
        editor.excused.add(self.stored_in)

    def remove(self, editor: CatalogEditor) -> None:
        """Refuse to drop it."""
        needing = "it is required by the database system" if self.name == "sql" else f"extension {self.name} requires it"
        raise DependentObjectsError(f"cannot drop language {self.name} because {needing}")

    def relocate(self, editor: CatalogEditor, name: str, schema_id: int | None) -> None:
        """Refuse to rename it."""
        raise FeatureNotSupportedError(f'language "{self.name}" cannot be renamed')
