"""Text search dictionaries: their kind of object, CREATE, and the changes of their options.

Invariants:
- Each mapping has the present values of its dictionaries.
- Options do not change while a part of a table uses the dictionary, directly or by a configuration.

Not here: DROP, COMMENT ON, RENAME TO, SET SCHEMA and OWNER TO (`dsdb.sql.ddl.generic`).
"""

from collections.abc import Sequence
from typing import Any, Self

import msgspec

from dsdb.sql.bind.context.binder import StatementBinder
from dsdb.sql.catalog.catalog import key_of
from dsdb.sql.catalog.catalog_editor import CatalogEditor
from dsdb.sql.catalog.code.search_configurations import DictionaryDescriptor
from dsdb.sql.catalog.rights import Access
from dsdb.sql.catalog.stored.dictionary_values import value_of_dictionary
from dsdb.sql.ddl.core.objects import GraphOf, MemberObject, Place, place_of
from dsdb.sql.ddl.core.plan import DdlPlan
from dsdb.sql.ddl.text_search import check_no_table_uses
from dsdb.sql.errors import (
    DuplicateObjectError,
    FeatureNotSupportedError,
    InvalidObjectDefinitionError,
    InvalidParameterError,
    UndefinedObjectError,
)
from dsdb.sql.functions.search.dictionaries import stop_words
from dsdb.sql.parse.object_names import DICTIONARY, ObjectName
from dsdb.sql.parse.phrases import switch_of
from dsdb.sql.parse.schema.text_rules import DictionaryStatement
from dsdb.sql.session.context.execution import Execution
from dsdb.sql.session.state.result import Notice
from dsdb.sql.types.search.configurations import SIMPLE
from dsdb.sql.types.search.dictionaries import DICTIONARIES, SNOWBALL, UNACCENT

_OPTIONS = {SIMPLE: ("stopwords", "accept"), SNOWBALL: ("language", "stopwords"), UNACCENT: ("rules",)}
"""By template."""
_REQUIRED = ("language", "rules")
_NO_FILES = "dsdb reads no files of text search. It has those that come with PostgreSQL for simple, snowball and unaccent."


class SearchDictionary(MemberObject[DictionaryDescriptor]):
    """A text search dictionary of a user."""

    WORDS = (DICTIONARY,)
    DESCRIPTOR = DictionaryDescriptor
    LISTED_IN = "pg_ts_dict"
    DUMPED_AS = "dictionary"

    @classmethod
    def find(cls, name: ObjectName, place: Place) -> Self | None:
        """Find one.  Raises FeatureNotSupportedError for one that is built in."""
        found = place.names.dictionary(name.parts)
        if found is None and str(name).removeprefix("pg_catalog.") in DICTIONARIES:
            raise FeatureNotSupportedError(f'the built-in text search dictionary "{name}" cannot be changed', hint="Create your own.")
        return None if found is None else cls(place, found)

    @property
    def is_visible(self) -> bool:
        """Whether its name finds it without a schema."""
        return len(self.place.names.dictionary_parts(self.desc)) == 1

    def sql_name(self, *, for_grant: bool = False) -> str:
        """Return its kind and name, always with the schema: a built-in one may have the same name."""
        return f"{DICTIONARY} {self.named(is_qualified=True)}"

    def definition(self) -> str:
        """Return CREATE."""
        return f"CREATE {self.sql_name()} ({', '.join([f'TEMPLATE = {self.desc.template}', *self.desc.option_texts])})"

    def change(self, editor: CatalogEditor, **fields: Any) -> None:
        """Replace fields of its descriptor, and its value in all mappings."""
        super().change(editor, **fields)
        old, new = value_of_dictionary(self.desc), value_of_dictionary(msgspec.structs.replace(self.desc, **fields))
        for each in self.place.names.configurations():
            if (changed := each.with_texts(lambda value: new if value == old else value)) != each:
                editor.put(changed)
                editor.excused.add(key_of(changed))

    def relocate(self, editor: CatalogEditor, name: str, schema_id: int | None) -> None:
        """Rename or move it."""
        _check_name_is_free(name, schema_id or 0, self.place)
        self.change(editor, name=name, schema_id=schema_id)


def _check_name_is_free(name: str, schema_id: int, place: Place) -> None:
    if place.names.dictionary((schema := place.schema_name(schema_id), name)) is not None:
        raise DuplicateObjectError(f'text search dictionary "{name}" already exists in schema "{schema}"')


def plan_dictionary(statement: DictionaryStatement, binder: StatementBinder, graph_of: GraphOf) -> DdlPlan:
    """Plan CREATE or ALTER TEXT SEARCH DICTIONARY."""

    async def edit(execution: Execution, editor: CatalogEditor) -> tuple[Notice, ...]:
        graph = graph_of(place_of(editor.catalog, binder.session))
        if statement.is_new:
            editor.put(_new_dictionary(statement, await editor.new_id(), graph.place))
            return ()
        found = graph.find(ObjectName(kind=DICTIONARY, parts=statement.name))
        assert isinstance(found, SearchDictionary), found
        found.check_owner(Access(editor.catalog, binder.session.current_user))
        given = dict(statement.options)
        kept = [each for each in found.desc.options if each[0] not in given]
        options = _checked([*kept, *[(name, value) for name, value in given.items() if value is not None]], found.desc.template)
        if dict(options) != dict(found.desc.options):
            check_no_table_uses(found, graph)
        found.change(editor, options=options)
        return ()

    return DdlPlan(statement.tag, edit)


def _new_dictionary(statement: DictionaryStatement, dictionary_id: int, place: Place) -> DictionaryDescriptor:
    schema, written = place.names.new_place(statement.name), dict(statement.options).get("template")
    if schema is not None and schema.is_temporary:
        raise FeatureNotSupportedError("a text search dictionary cannot be temporary")
    if written is None:
        raise InvalidObjectDefinitionError("text search template is required")
    template = UNACCENT if written.endswith(f".{UNACCENT}") else written.removeprefix("pg_catalog.")
    if template in ("ispell", "synonym", "thesaurus"):
        raise FeatureNotSupportedError(f'text search template "{template}" is not supported', detail=_NO_FILES)
    if template not in _OPTIONS:
        raise UndefinedObjectError(f'text search template "{written}" does not exist')
    name, schema_id = statement.name[-1], 0 if schema is None else schema.schema_id
    _check_name_is_free(name, schema_id, place)
    options = [(option, "true" if value is None else value) for option, value in statement.options if option != "template"]
    return DictionaryDescriptor(
        dictionary_id=dictionary_id,
        database_id=place.database.database_id,
        name=name,
        schema_id=schema_id,
        template=template,
        options=_checked(options, template),
    )


def _checked(options: Sequence[tuple[str, str]], template: str) -> tuple[tuple[str, str], ...]:
    given = [name for name, _ in options]
    for name, value in options:
        if name not in _OPTIONS[template]:
            raise InvalidParameterError(f'unrecognized {template} dictionary parameter: "{name}"')
        if given.count(name) > 1:
            raise InvalidParameterError(f"multiple {name} parameters")
        if name == "accept":
            switch_of(name, value)
        elif name == "language":
            if f"{value.lower()}_stem" not in DICTIONARIES:
                raise UndefinedObjectError(f'no Snowball stemmer available for language "{value}" and encoding "UTF8"')
        elif value not in (stop_words() if name == "stopwords" else (UNACCENT,)):
            raise FeatureNotSupportedError(f'there is no built-in file of {name} "{value}"', detail=_NO_FILES)
    for name in _REQUIRED:
        if name in _OPTIONS[template] and name not in given:
            raise InvalidParameterError(f"missing {name.title()} parameter")
    return tuple(options)
