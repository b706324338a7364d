"""Rewrites the descriptors of a backup for the target database: new ids, the roles of this cluster, and free names.

    a whole database    everything is created
    some tables         they and their own sequences are created; schemas, types, routines and other sequences unless the database has their
                        names; tables that their policies or queries read, or whose row types they use, must be there

Invariants:
- Roles are found by name.  A missing one gets nothing, but is an error in a policy: without the policy, others could see more rows.
  It is also an error as the owner of a SECURITY DEFINER routine, which would otherwise run as the superuser who restores it.
- A user who is no superuser owns all that is restored, and needs the rights to create it.
- A row TTL is paused.  Otherwise it would delete the rows that have expired since, which may be just those that are wanted.
- The jobs of pg_cron are paused, because the original may still run them.
- No existing object is changed, except that the database gets types.
- A restore checks no row, so an existing domain must demand nothing that the backup's did not.
- Triggers and stored expressions were bound to the backup's routine, so all its calls must be valid for an existing one.
"""

from collections.abc import Collection, Mapping, Sequence
from itertools import count

import msgspec

from dsdb.backup.definitions import Definitions, Part, id_of, needed_by
from dsdb.backup.new_ids import OBJECT_FIELDS, ROLE_FIELDS, NewIds, ids_in
from dsdb.scheduler import turn
from dsdb.sql.bind.definitions.inherited_parts import detached
from dsdb.sql.bind.stored.printer import expression_key
from dsdb.sql.catalog import large_objects
from dsdb.sql.catalog.catalog import Catalog
from dsdb.sql.catalog.catalog_editor import CatalogEditor
from dsdb.sql.catalog.code.casts import CastDescriptor
from dsdb.sql.catalog.code.domains import DomainDescriptor
from dsdb.sql.catalog.code.extensions import CRON_LAUNCHES, PG_CRON, ExtensionDescriptor, fixed_extension
from dsdb.sql.catalog.code.member import Member
from dsdb.sql.catalog.code.named_types import id_of_type, with_each_type
from dsdb.sql.catalog.code.operators import OperatorDescriptor, operation_text
from dsdb.sql.catalog.code.routines import RoutineDescriptor
from dsdb.sql.catalog.code.search_configurations import ConfigurationDescriptor, DictionaryDescriptor
from dsdb.sql.catalog.descriptors import DatabaseDescriptor, SchemaDescriptor, SequenceDescriptor, TableDescriptor
from dsdb.sql.catalog.draft import is_in_public
from dsdb.sql.catalog.inheritance import parents_of, with_parents
from dsdb.sql.catalog.locales import locale_clause
from dsdb.sql.catalog.options.tablespaces import users_tablespaces
from dsdb.sql.catalog.references import ViewReference
from dsdb.sql.catalog.rights import Access
from dsdb.sql.catalog.roles import Right, RoleDescriptor
from dsdb.sql.catalog.search_path import schema_name
from dsdb.sql.catalog.stored.dictionary_values import has_same_lexemes
from dsdb.sql.catalog.stored.texts import with_new_labels
from dsdb.sql.ddl.routines.functions import check_replacement
from dsdb.sql.ddl.types.enums import give_types
from dsdb.sql.errors import (
    DatatypeMismatchError,
    DuplicateTableError,
    FeatureNotSupportedError,
    InsufficientPrivilegeError,
    InvalidFunctionDefinitionError,
    InvalidParameterError,
    InvalidSchemaNameError,
    SqlError,
    UndefinedColumnError,
    UndefinedObjectError,
    UndefinedTableError,
)
from dsdb.sql.session.state.result import Notice
from dsdb.sql.text.names import quoted_name
from dsdb.sql.types.enum_labels import EnumLabels

MARK = " (restoring)"
"""Ends the name of a database until it is complete."""
_OVERLOADED = (RoutineDescriptor, OperatorDescriptor)
_replace = msgspec.structs.replace


def warning(text: str) -> Notice:
    """Return a notice that clients show."""
    return Notice(text, "01000", "WARNING")


class DescriptorRewrite:
    """Rewrites the descriptors of one restore."""

    def __init__(
        self,
        definitions: Definitions,
        only: Collection[int] | None,
        catalog: Catalog,
        target: DatabaseDescriptor,
        access: Access,
        roles: Mapping[int, RoleDescriptor] | None = None,
    ) -> None:
        """only: ids of the tables to restore, None for the whole database; target: a database of the catalogue, empty for a whole one.

        roles: those that a restore of the cluster will publish, by their old ids.
        """
        self._new_roles = roles
        self._definitions = definitions
        self._old = definitions.catalog()
        self._only = only
        self._catalog = catalog
        self._target = target
        self._access = access
        self.ids = {definitions.database.database_id: target.database_id}
        """New ids by old ones."""
        self._types: dict[int, EnumLabels] = {}
        """The types in the target, by old id."""
        self._existing: dict[int, TableDescriptor] = {}
        """Tables of the target that stand for those which restored ones read, by old id."""
        self.routines: list[RoutineDescriptor] = []
        """The new routines."""
        self.notices: list[Notice] = []

    async def edit(self, editor: CatalogEditor) -> None:
        """Add all new descriptors to an editor.  Raises SqlErrors."""
        self._check_locale()
        wanted, wanted_types = self._wanted()
        # These come last, because the types of their arguments decide whether the target has them.
        parts = await self._numbered([part for part in wanted if not isinstance(part, _OVERLOADED)], editor)
        types = await self._new_types(wanted_types, editor)
        parts += await self._numbered([part for part in wanted if isinstance(part, _OVERLOADED)], editor)
        self._check_public(parts, types)
        database = self._definitions.database if self._only is None else None
        self._find_tablespaces((*parts, database))
        new_ids = NewIds(self.ids, self._roles(parts, database), self._access.role.role_id, self._replaced)
        made: list[Part] = []
        for part in parts:
            made.append(self._paused(self._owned(new_ids.renumbered(self._with_labels(part)))))
            await turn()
        self.routines = [part for part in made if isinstance(part, RoutineDescriptor)]
        for part in self._with_free_names(_with_children(made)):
            if isinstance(part, TableDescriptor):
                editor.add_table(part)
            else:
                editor.put(part)
        if database is not None:
            editor.replace_database(self._target, self._with_paused_jobs(self._database(new_ids.renumbered(database))))
        elif types:
            editor.replace_database(self._target, self._with_types(types))
            give_types([labels.type_id for labels in types], self._access.role.role_id, self._target, editor)
        draft = editor.catalog.changed(editor.changes)
        self._check_types(made, draft)
        self._check_existing(wanted, new_ids, draft)

    def _wanted(self) -> tuple[list[Part], list[EnumLabels]]:
        """Return the objects and the enums to restore: all of them, or those that the named tables need."""
        if self._only is None:
            return list(self._definitions.parts.values()), list(self._definitions.database.types)
        definitions = self._without_outer_keys(self._only)
        needed = needed_by(definitions, self._only)
        parts = [part for number, part in definitions.parts.items() if number in needed]
        return parts, [each for each in definitions.database.types if each.type_id in needed]

    def _check_locale(self) -> None:
        """Refuse single tables of a database with another locale, on which their keys, checks and generated values depend."""
        saved = self._definitions.database
        if self._only is not None and saved.locale != self._target.locale:
            raise InvalidParameterError(
                f'the tables of the backup need another locale than database "{self._target.name}" has',
                hint=f"Restore them into a database with {locale_clause(saved)}, or restore the whole database.",
            )

    def _find_tablespaces(self, restored: tuple[object, ...]) -> None:
        """Find the tablespaces of some descriptors by name, unless they have their ids already."""
        there = {each.name: each.tablespace_id for each in users_tablespaces(self._catalog)}
        used = set(ids_in(restored, frozenset({"tablespace_id"}))) - self.ids.keys() if self._definitions.tablespaces else ()
        for saved in [each for each in self._definitions.tablespaces if each.tablespace_id in used]:
            self.ids[saved.tablespace_id] = there.get(saved.name, 0)
            if saved.name not in there:
                self.notices.append(warning(f'tablespace "{saved.name}" does not exist here, so the default one is used'))

    def _check_public(self, parts: Sequence[Part], types: Sequence[EnumLabels]) -> None:
        """Check that the target has schema `public` if single tables need it.  Raises InvalidSchemaNameError."""
        held = [part for part in parts if not isinstance(part, SchemaDescriptor)]
        is_needed = any(map(is_in_public, held)) or any(not labels.schema_id for labels in types)
        if is_needed and self._only is not None and not self._target.has_public:
            raise InvalidSchemaNameError('schema "public" does not exist', hint="Run CREATE SCHEMA public first.")

    def _check_types(self, made: Sequence[Part], draft: Catalog) -> None:
        """Check that the types of the target which restored tables use are those of their rows.  Raises DatatypeMismatchError."""
        for table in [part for part in made if isinstance(part, TableDescriptor)]:
            for column in table.columns:
                if draft.present_type(column.type) != column.type:
                    message = f'type {column.type} differs from that of column "{column.name}" of "{table.name}" in the backup'
                    raise DatatypeMismatchError(message, hint="Rename the type, or restore into another database.")

    def _check_existing(self, wanted: Sequence[Part], new_ids: NewIds, draft: Catalog) -> None:
        """Check the domains, configurations and routines of the target that stand for those of the backup.  Raises SqlErrors."""
        for part in wanted:
            existing = self._catalog.member(self.ids[id_of(part)])
            if isinstance(part, DomainDescriptor) and isinstance(existing, DomainDescriptor):
                check_domain(with_each_type(new_ids.renumbered(self._with_labels(part)), draft.present_type), existing)
            elif isinstance(part, ConfigurationDescriptor | DictionaryDescriptor) and existing is not None:
                if not has_same_lexemes(new_ids.renumbered(part), existing):
                    message = f'{part.noun} "{part.name}" differs from that in the backup'
                    raise DatatypeMismatchError(message, hint="Rename it, or restore into another database.")
            elif isinstance(part, OperatorDescriptor) and isinstance(existing, OperatorDescriptor):
                if part.function is not None and new_ids.renumbered(part.function) != existing.function:
                    message = f"operator {operation_text(part.name, existing.operands)} has another function than in the backup"
                    raise DatatypeMismatchError(message, hint="Drop it, or restore into another database.")
            elif isinstance(part, RoutineDescriptor) and isinstance(existing, RoutineDescriptor):
                # The columns that the backup's body reads need not exist.
                saved = with_each_type(new_ids.renumbered(_replace(part, references=())), draft.present_type)
                check_routine(saved, existing)
                if (saved.language, saved.body, saved.aggregate) != (existing.language, existing.body, existing.aggregate):
                    self.notices.append(warning(f"{existing.noun} {existing.signature} is kept, although the backup has another body"))

    def _with_types(self, types: Sequence[EnumLabels]) -> DatabaseDescriptor:
        """Return the target with new types and their comments."""
        target, new = self._target, {labels.type_id for labels in types}
        saved = self._definitions.database.type_comments
        comments = [_replace(each, type_id=self.ids[each.type_id]) for each in saved if self.ids.get(each.type_id) in new]
        return _replace(target, types=(*target.types, *types), type_comments=(*target.type_comments, *comments))

    def _without_outer_keys(self, only: Collection[int]) -> Definitions:
        """Leave out the foreign keys to tables that are not restored, and the ownership of sequences by such tables."""
        parts: list[Part] = []
        left: list[str] = []
        for part in self._definitions.parts.values():
            if isinstance(part, TableDescriptor) and part.table_id in only:
                table = self._without_outer_rules(self._without_outer_parents(part, only), only)
                left += [f"{key.name} of {self._path(table)}" for key in table.foreign_keys if key.parent_id not in only]
                parts.append(_replace(table, foreign_keys=tuple([key for key in table.foreign_keys if key.parent_id in only])))
            elif isinstance(part, SequenceDescriptor) and part.owner_table_id not in only:
                parts.append(_replace(part, owner_table_id=None, owner_column_id=None, cache=part.asked_cache))
            else:
                parts.append(part)
        if left:
            self.notices.append(warning(f"foreign keys to tables that are not restored were left out: {', '.join(left)}"))
        return self._definitions.with_parts(parts)

    def _without_outer_parents(self, table: TableDescriptor, only: Collection[int]) -> TableDescriptor:
        """Detach a partition or child from the parents that are not restored."""
        if table.partition_of is not None and table.partition_of.parent_id not in only:
            self.notices.append(warning(f"{self._path(table)} is restored as a table of its own, without its parent"))
            table = detached(table, self._old.ancestors(table.table_id)[0])
        if any(each not in only for each in table.inherits_from):
            self.notices.append(warning(f"{self._path(table)} no longer inherits from the tables that are not restored"))
            table = with_parents(table, [each for each in parents_of(table, self._old) if each.table_id in only])
        return table

    def _without_outer_rules(self, table: TableDescriptor, only: Collection[int]) -> TableDescriptor:
        """Leave out the rules whose targets are not restored."""
        for rule in [each for each in table.rules if each.target is not None and each.target.table_id not in only]:
            self.notices.append(warning(f"rule {rule.name} of {self._path(table)} was left out, because its target is not restored"))
            table = _replace(table, rules=tuple([each for each in table.rules if each is not rule]))
        return table

    # ---- Ids ----

    async def _numbered(self, parts: Sequence[Part], editor: CatalogEditor) -> list[Part]:
        """Find or take an id for each part, for schemas first.  Return the parts to create."""
        new: list[Part] = []
        for part in parts:
            found = None if self._only is None else self._found(part, self._only)
            self.ids[id_of(part)] = await self._new_id(id_of(part), editor) if found is None else id_of(found)
            new += [part] if found is None else []
        return new

    async def _new_id(self, old_id: int, editor: CatalogEditor) -> int:
        return self.ids[old_id] if old_id in self.ids else await editor.new_id()

    def _found(self, part: Part, only: Collection[int]) -> Part | None:
        """Return the object of the target that stands for a part; None to create it.  Raises UndefinedTableError."""
        if isinstance(part, SchemaDescriptor):
            return self._catalog.schema(self._target.database_id, part.name)
        place = self.ids.get(part.schema_id, self._target.database_id)
        if isinstance(part, Member):
            renumbered = NewIds(self.ids, {}, 0, self._replaced).renumbered
            wanted = with_each_type(part, renumbered) if isinstance(part, _OVERLOADED) else part
            return next(filter(wanted.clashes_with, self._catalog.members_named(place, part.name)), None)
        if isinstance(part, SequenceDescriptor):
            sequence = None if part.owner_table_id is not None else self._catalog.sequence(place, part.name)
            if sequence is not None:
                self._access.check(sequence, Right.USAGE | Right.UPDATE)
            return sequence
        if part.table_id in only:
            return None
        table = self._catalog.table(place, part.name)
        if table is None:
            message = f'relation "{self._path(part)}" does not exist, which a restored table reads or has as a type'
            raise UndefinedTableError(message, hint="Restore it, too, or create it first.")
        self._existing[part.table_id] = table
        return table

    async def _new_types(self, types: Sequence[EnumLabels], editor: CatalogEditor) -> list[EnumLabels]:
        """Find or create each type.  Return the new ones."""
        there = {(labels.schema_id, labels.name): labels for labels in self._target.types}
        new: list[EnumLabels] = []
        for labels in types:
            schema_id = self.ids.get(labels.schema_id, 0)
            found = there.get((schema_id, labels.name))
            if found is None:
                found = _replace(labels, type_id=await self._new_id(labels.type_id, editor), schema_id=schema_id)
                new.append(found)
            self._types[labels.type_id], self.ids[labels.type_id] = found, found.type_id
        return new

    def _with_labels[PartT: Part](self, part: PartT) -> PartT:
        """Give the labels in a table's expressions the numbers that they have in the target's types.  Raises SqlErrors."""
        old = {labels.type_id: labels for labels in self._definitions.database.types}
        if not isinstance(part, TableDescriptor | Member):
            return part
        # Bounds have the numbers of labels, and the rows of ranges depend on their order.
        types = tuple(part.partition_types()) if isinstance(part, TableDescriptor) and part.partition_key is not None else ()
        for labels in [old[number] for number in ids_in(types, OBJECT_FIELDS) if number in old]:
            if self._types[labels.type_id].values != labels.values:
                message = f'cannot restore table "{part.name}": it is partitioned by type {labels}, which has other labels here'
                raise FeatureNotSupportedError(message, hint="Restore it into another database, and copy its rows.")
        return with_new_labels(part, lambda type_id, number: self._types[type_id].number(old[type_id].label(number)))

    def _replaced(self, value: msgspec.Struct) -> msgspec.Struct | None:
        """Return the target's form of a type, or of a reference to one of its own tables.  Raises UndefinedColumnError."""
        if isinstance(value, EnumLabels):
            return self._types.get(value.type_id)
        if not isinstance(value, ViewReference) or value.table_id not in self._existing:
            return None
        old, table = self._old.table_by_id(value.table_id), self._existing[value.table_id]
        assert old is not None, "it was looked for by its name"
        columns = []
        for column_id, used in value.columns:
            name = old.column_by_id(column_id).name
            column = table.column(name)
            if column is None:
                raise UndefinedColumnError(f'column "{name}" of relation "{table.name}" does not exist, which a restored table reads')
            columns.append((column.column_id, used))
        return _replace(value, table_id=table.table_id, columns=tuple(columns))

    # ---- Roles ----

    def _roles(self, parts: Sequence[Part], database: DatabaseDescriptor | None) -> dict[int, int]:
        """Return the ids of roles in this cluster, by their old ones.  Raises UndefinedObjectError."""
        names = self._definitions.roles
        roles = {number: role.role_id for number, name in names.items() if (role := self._role_for(number, name)) is not None}
        for table in parts:
            for number in ids_in(table.policies, ROLE_FIELDS) if isinstance(table, TableDescriptor) else ():
                if number not in roles:
                    assert isinstance(table, TableDescriptor), "it has policies"
                    message = f"role {names.get(number, number)} does not exist, which a policy of {self._path(table)} names"
                    raise UndefinedObjectError(message, hint="Create it first.")
        for routine in [part for part in parts if isinstance(part, RoutineDescriptor) and part.is_security_definer]:
            if routine.owner_id > 0 and routine.owner_id not in roles and self._access.role.is_superuser:
                message = f"role {names.get(routine.owner_id)} does not exist, with whose rights {routine.noun} {routine.signature} runs"
                raise UndefinedObjectError(message, hint="Create it first.")
        missing = sorted({names[number] for number in ids_in((*parts, database), ROLE_FIELDS) if number in names and number not in roles})
        if missing:
            self.notices.append(warning(f"roles that do not exist here were given nothing: {', '.join(missing)}"))
        return roles

    def _role_for(self, role_id: int, name: str) -> RoleDescriptor | None:
        """Return the role of this cluster that stands for one of the definitions."""
        return self._catalog.role(name) if self._new_roles is None else self._new_roles.get(role_id)

    def _owned(self, part: Part) -> Part:
        role = self._access.role
        if role.is_superuser:
            return part
        if isinstance(part, SchemaDescriptor) and part.name == large_objects.SCHEMA:
            # Their functions use these tables as root, so no other role may decide what is in them.
            raise InsufficientPrivilegeError("must be superuser to restore a database that has had large objects")
        if isinstance(part, ExtensionDescriptor) and part.name == PG_CRON.name:
            # Its rows say as whom commands run.
            raise InsufficientPrivilegeError("must be superuser to restore a database with pg_cron")
        if isinstance(part, CastDescriptor) and not (id_of_type(part.source) or id_of_type(part.target)):
            raise InsufficientPrivilegeError("must be superuser to restore a cast between built-in types")
        if isinstance(part, RoutineDescriptor):
            self._access.check_language(part.language, self._target)
            part = _replace(part, is_leakproof=False)
        return _replace(part, owner_id=role.role_id)

    def _paused(self, part: Part) -> Part:
        if not isinstance(part, TableDescriptor) or part.ttl is None or part.ttl.is_paused:
            return part
        self.notices.append(warning(f'the row TTL of table "{part.name}" is paused: ALTER TABLE … RESET (ttl_pause) resumes it'))
        return _replace(part, ttl=_replace(part.ttl, is_paused=True))

    def _with_paused_jobs(self, database: DatabaseDescriptor) -> DatabaseDescriptor:
        if fixed_extension(self._old, self._definitions.database.database_id, PG_CRON) is None:
            return database
        name = quoted_name(database.name.removesuffix(MARK))
        self.notices.append(warning(f"the jobs of pg_cron are paused: ALTER DATABASE {name} SET {CRON_LAUNCHES} = on resumes them"))
        return _replace(database, settings=tuple((dict(database.settings) | {CRON_LAUNCHES: "off"}).items()))

    def _database(self, database: DatabaseDescriptor) -> DatabaseDescriptor:
        database = _replace(database, name=self._target.name, is_template=False, allows_connections=True, connections_max=-1)
        role = self._access.role
        if role.is_superuser:
            return database
        own = tuple([each for each in database.default_grants if self._access.owns(each.creator_id)])
        types = tuple([_replace(each, owner_id=role.role_id) for each in database.type_owners])
        return _replace(database, owner_id=role.role_id, public_owner_id=None, default_grants=own, type_owners=types)

    # ---- Names ----

    def _with_free_names(self, parts: Sequence[Part]) -> Sequence[Part]:
        """Give other names to indexes and own sequences whose names are taken, as by a renamed table.  Raises DuplicateTableError."""
        if self._only is None:
            return parts
        taken = {(part.schema_id, part.name) for part in parts if isinstance(part, TableDescriptor | SequenceDescriptor)}
        taken |= {(part.schema_id, each.name) for part in parts if isinstance(part, TableDescriptor) for each in part.indexes}

        def is_there(schema_id: int, name: str) -> bool:
            return self._catalog.is_relation(schema_id or self._target.database_id, name)

        def free(schema_id: int, name: str) -> str:
            if not is_there(schema_id, name):
                return name
            others = (f"{name}{number}" for number in count(1))
            found = next(other for other in others if not is_there(schema_id, other) and (schema_id, other) not in taken)
            taken.add((schema_id, found))
            self.notices.append(Notice(f'relation "{name}" already exists, so the restored one is called "{found}"'))
            return found

        named: list[Part] = []
        for part in parts:
            if isinstance(part, TableDescriptor):
                if is_there(part.schema_id, part.name):
                    hint = "Rename or drop it first, or restore into another database: RESTORE TABLE ... INTO another_database."
                    raise DuplicateTableError(f'relation "{part.name}" already exists', hint=hint)
                primary, *indexes = [_replace(each, name=free(part.schema_id, each.name)) for each in (part.primary, *part.indexes)]
                named.append(_replace(part, primary=primary, indexes=tuple(indexes)))
            else:
                named.append(_replace(part, name=free(part.schema_id, part.name)) if isinstance(part, SequenceDescriptor) else part)
        return named

    def _path(self, table: TableDescriptor) -> str:
        return f"{schema_name(self._old, table)}.{table.name}"


def _with_children(parts: Sequence[Part]) -> list[Part]:
    """Let each table list those whose foreign keys refer to it."""
    children: dict[int, list[int]] = {}
    for part in parts:
        if isinstance(part, TableDescriptor):
            for parent_id in sorted({key.parent_id for key in part.foreign_keys} - {part.table_id}):
                children.setdefault(parent_id, []).append(part.table_id)
    parents = {part.table_id: part.partition_of.parent_id for part in parts if isinstance(part, TableDescriptor) and part.partition_of}

    def listed(table_id: int) -> list[int]:
        return [*children.get(table_id, ()), *(listed(parents[table_id]) if table_id in parents else ())]

    return [
        _replace(part, referenced_by=tuple([each for each in dict.fromkeys(listed(part.table_id)) if each != part.table_id]))
        if isinstance(part, TableDescriptor)
        else part
        for part in parts
    ]


def check_domain(saved: DomainDescriptor, existing: DomainDescriptor) -> None:
    """Check that all values of the backup's domain are values of the existing one.  Raises DatatypeMismatchError."""
    satisfied = {expression_key(check.expression) for check in saved.checks if check.is_valid}
    lacking = [check for check in existing.checks if check.is_valid and expression_key(check.expression) not in satisfied]
    demands = [f'constraint "{check.name}"' for check in lacking]
    demands += ["NOT NULL"] if existing.is_required and not saved.is_required else []
    demands += [f"the base type {existing.base}"] if existing.base != saved.base else []
    if demands:
        raise DatatypeMismatchError(
            f"domain {existing.defined_type} differs from that in the backup",
            detail=f"The restored rows may not satisfy {', '.join(demands)}.",
            hint="Rename the domain, or restore into another database.",
        )


def check_routine(saved: RoutineDescriptor, existing: RoutineDescriptor) -> None:
    """Check that all calls of the backup's routine are valid for the existing one.  Raises InvalidFunctionDefinitionError."""
    message = f"{existing.noun} {existing.signature} differs from that in the backup"
    hint = f"Rename the {existing.noun}, or restore into another database."
    try:
        check_replacement(saved, existing)
    except SqlError as error:
        raise InvalidFunctionDefinitionError(message, detail="It has another kind, result or arguments.", hint=hint) from error
    if saved.volatility == "i" and existing.volatility != "i":
        raise InvalidFunctionDefinitionError(message, detail="It is not IMMUTABLE.", hint=hint)
