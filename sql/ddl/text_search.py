"""Text search configurations: their kind of object, CREATE, and the changes of their mappings.

Invariants:
- A mapping does not change while a part of a table uses it, because stored lexemes and index entries would no longer fit their rows.

Not here: DROP, COMMENT ON, RENAME TO, SET SCHEMA and OWNER TO (`dsdb.sql.ddl.generic`).
"""

from typing import Self

from dsdb.sql.bind.context.binder import StatementBinder
from dsdb.sql.catalog.catalog_editor import CatalogEditor
from dsdb.sql.catalog.code.search_configurations import ConfigurationDescriptor
from dsdb.sql.catalog.object_ids import descriptor_id
from dsdb.sql.catalog.rights import Access
from dsdb.sql.catalog.roles import Right
from dsdb.sql.catalog.search_path import Names
from dsdb.sql.catalog.stored.dictionary_values import value_of_dictionary
from dsdb.sql.ddl.core.objects import CatalogObject, DependencyGraph, GraphOf, MemberObject, Place, check_schema_right, place_of
from dsdb.sql.ddl.core.plan import DdlPlan
from dsdb.sql.ddl.tables.objects import TablePart
from dsdb.sql.errors import DuplicateObjectError, FeatureNotSupportedError, InvalidParameterError, UndefinedObjectError
from dsdb.sql.functions.search.conversion import check_parser
from dsdb.sql.functions.search.dictionaries import TokenMapping, mapping_of
from dsdb.sql.functions.search.tokens import TOKEN_TYPES
from dsdb.sql.parse.object_names import CONFIGURATION, ObjectName
from dsdb.sql.parse.schema.text_rules import CreateConfigurationStatement, MappingStatement
from dsdb.sql.session.context.execution import Execution
from dsdb.sql.session.state.result import Notice
from dsdb.sql.text.names import quoted_name
from dsdb.sql.types.search.configurations import built_in_configuration
from dsdb.sql.types.search.dictionaries import dictionary_named, dictionary_rules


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
        return self.place.names.configuration((self.name,)) == self.desc

    def sql_name(self, *, for_grant: bool = False) -> str:
        """Return its kind and name, always with the schema: a built-in one may have the same name."""
        return f"{CONFIGURATION} {self.named(is_qualified=True)}"

    def definition(self) -> str:
        """Return CREATE, and the statements that add its mapping."""
        types: dict[tuple[str, ...], list[str]] = {}
        for kind, dictionaries in self.desc.mapping:
            types.setdefault(tuple([_dictionary_name(each, self.place.names) for each in dictionaries]), []).append(kind)
        added = [f"ALTER {self.sql_name()} ADD MAPPING FOR {', '.join(kinds)} WITH {', '.join(names)}" for names, kinds in types.items()]
        return ";\n".join([f'CREATE {self.sql_name()} (PARSER = pg_catalog."default")', *added])

    def relocate(self, editor: CatalogEditor, name: str, schema_id: int | None) -> None:
        """Rename or move it."""
        check_name_is_free(name, schema_id or 0, self.place)
        self.change(editor, name=name, schema_id=schema_id)


def check_name_is_free(name: str, schema_id: int, place: Place) -> None:
    """Check that a schema has no configuration of a name.  Raises DuplicateObjectError."""
    if any((each.name, each.schema_id) == (name, schema_id) for each in place.names.configurations()):
        raise DuplicateObjectError(f'text search configuration "{name}" already exists in schema "{place.schema_name(schema_id)}"')


def plan_create_configuration(statement: CreateConfigurationStatement, binder: StatementBinder, graph_of: GraphOf) -> DdlPlan:
    """Plan CREATE TEXT SEARCH CONFIGURATION."""

    async def edit(execution: Execution, editor: CatalogEditor) -> tuple[Notice, ...]:
        place, access = place_of(editor.catalog, binder.session), Access(editor.catalog, binder.session.current_user)
        schema = place.names.new_place(statement.name)
        if schema is not None and schema.is_temporary:
            raise FeatureNotSupportedError("a text search configuration cannot be temporary")
        name, schema_id = statement.name[-1], 0 if schema is None else schema.schema_id
        check_schema_right(place.schema_name(schema_id), Right.CREATE, place, access)
        check_name_is_free(name, schema_id, place)
        if statement.parser:
            check_parser(statement.parser)
            mapping: TokenMapping = ()
        elif (built_in := built_in_configuration(statement.copied)) is not None:
            mapping = mapping_of(built_in)
        else:
            mapping = _found(statement.copied, graph_of(place)).desc.mapping
        editor.put(
            ConfigurationDescriptor(
                configuration_id=await editor.new_id(),
                database_id=place.database.database_id,
                name=name,
                schema_id=schema_id,
                owner_id=access.role.role_id,
                mapping=mapping,
            )
        )
        return ()

    return DdlPlan(statement.tag, edit)


def plan_mapping(statement: MappingStatement, binder: StatementBinder, graph_of: GraphOf) -> DdlPlan:
    """Plan ADD, ALTER or DROP MAPPING."""

    async def edit(execution: Execution, editor: CatalogEditor) -> tuple[Notice, ...]:
        graph = graph_of(place_of(editor.catalog, binder.session))
        found = _found(statement.name, graph)
        found.check_owner(Access(editor.catalog, binder.session.current_user))
        mapping, notices = _changed(statement, found.desc.mapping, graph.place)
        if mapping != found.desc.mapping:
            check_no_table_uses(found, graph)
        found.change(editor, mapping=mapping)
        return notices

    return DdlPlan(statement.tag, edit)


def check_no_table_uses(changed: CatalogObject, graph: DependencyGraph) -> None:
    """Check that no table has lexemes of a configuration or a dictionary.  Raises FeatureNotSupportedError."""
    users = [each for each, _ in graph.dependents(changed)]
    users += [further for each in users if isinstance(each, Configuration) for further, _ in graph.dependents(each)]
    if user := next((each for each in users if isinstance(each, TablePart)), None):
        hint = "Drop that first, and create it again afterwards."
        raise FeatureNotSupportedError(f"cannot change {changed.description} because {user.description} uses it", hint=hint)


def _dictionary_value(parts: tuple[str, ...], place: Place) -> str:
    place.names.check_usage(parts, Access(place.catalog, place.session.current_user))
    return dictionary_named(parts) if (own := place.names.dictionary(parts)) is None else value_of_dictionary(own)


def _dictionary_name(value: str, names: Names) -> str:
    own = names.catalog.member(descriptor_id(dictionary_rules(value).oid))
    return value if own is None else ".".join(map(quoted_name, names.dictionary_parts(own)))


def _found(parts: tuple[str, ...], graph: DependencyGraph) -> Configuration:
    found = graph.find(ObjectName(kind=CONFIGURATION, parts=parts))
    assert isinstance(found, Configuration), found
    return found


def _changed(statement: MappingStatement, before: TokenMapping, place: Place) -> tuple[TokenMapping, tuple[Notice, ...]]:
    mapping, notices = dict(before), list[Notice]()
    dictionaries = tuple([_dictionary_value(parts, place) for parts in statement.dictionaries])
    replaced = _dictionary_value(statement.replaced, place) if statement.replaced else None
    for kind in dict.fromkeys(statement.token_types or TOKEN_TYPES):
        if kind not in TOKEN_TYPES:
            raise InvalidParameterError(f'token type "{kind}" does not exist')
        if replaced is not None:
            mapping[kind] = tuple([dictionaries[0] if name == replaced else name for name in mapping.get(kind, ())])
        elif statement.action == "ADD" and kind in mapping:
            raise DuplicateObjectError(f'mapping for token type "{kind}" already exists')
        elif statement.action != "DROP" or kind in mapping:
            mapping[kind] = dictionaries
        elif statement.if_exists:
            notices.append(Notice(f'mapping for token type "{kind}" does not exist, skipping'))
        else:
            raise UndefinedObjectError(f'mapping for token type "{kind}" does not exist')
    return tuple([(kind, mapping[kind]) for kind in TOKEN_TYPES if mapping.get(kind)]), tuple(notices)
