"""CREATE, ALTER and DROP ROLE, and GRANT and REVOKE of roles.

Invariants:
- A role never becomes a member of itself, also not through others.
- A role that owns something, or has rights on something, cannot be dropped.
- Only superusers make, change or grant superusers.  CREATEROLE does not suffice to grant a predefined role either.

Not here: who may log in (`dsdb.session`), and rights on objects.
"""

from collections.abc import Callable, Mapping, Sequence
from typing import assert_never

import msgspec

from dsdb.sql.catalog.catalog_editor import CatalogEditor
from dsdb.sql.catalog.descriptors import DatabaseDescriptor
from dsdb.sql.catalog.jobs.backup_schedules import BackupSchedule, backup_schedules
from dsdb.sql.catalog.jobs.subscriptions import Subscription
from dsdb.sql.catalog.object_ids import DATABASE_OWNER
from dsdb.sql.catalog.postgres_versions import without_prefix
from dsdb.sql.catalog.predefined_roles import PREDEFINED_BY_ID, check_not_predefined
from dsdb.sql.catalog.rights import Access, acting_role, administers, has_only_root, role_ids
from dsdb.sql.catalog.roles import ROOT_ID, Membership, RoleDescriptor
from dsdb.sql.ddl.core.checks import PRESENT_USER
from dsdb.sql.ddl.core.plan import DdlPlan
from dsdb.sql.ddl.core.removal import SHOWN_MAX
from dsdb.sql.ddl.roles.grants import plan_default_privileges, plan_grant
from dsdb.sql.ddl.roles.owners import named_by, plan_owned, present_subscriptions
from dsdb.sql.ddl.roles.passwords import PASSWORD_CHARS_MIN, make_verifier
from dsdb.sql.errors import (
    DependentObjectsError,
    DuplicateObjectError,
    FeatureNotSupportedError,
    InsufficientPrivilegeError,
    InvalidCatalogNameError,
    InvalidGrantError,
    InvalidParameterError,
    ObjectInUseError,
    ReservedNameError,
    UndefinedObjectError,
)
from dsdb.sql.parse.rights.grants import DefaultPrivilegesStatement, GrantStatement, OwnedStatement, RightsStatement
from dsdb.sql.parse.rights.roles import (
    AlterRoleStatement,
    CreateRoleStatement,
    DropRoleStatement,
    GrantRoleStatement,
    RoleOptions,
    RoleStatement,
)
from dsdb.sql.parse.session.settings import SetStatement
from dsdb.sql.session.commands.settings import check_may_set
from dsdb.sql.session.context.execution import Execution
from dsdb.sql.session.settings.values import DATABASE_SETTINGS, check_not_raised
from dsdb.sql.session.state.result import Notice
from dsdb.sql.session.state.session_state import SessionState, changeable_setting
from dsdb.sql.types.times.time_format import parse_timestamp
from dsdb.sql.types.times.time_zone import time_zone

_RESERVED = frozenset({"public", "none", "current_user", "session_user", "current_role", "user"})
_ONLY_ADMIN = {"is_admin": True, "inherits": False, "can_set": False}
"""The membership that the creator of a role gets as PostgreSQL 18."""
_FIRST_ROLE = Notice(
    "this is the first role: from now on, users without a role cannot connect or run statements. Create one for each", severity="WARNING"
)


def plan_role(statement: RoleStatement | RightsStatement) -> DdlPlan:
    """Plan a statement about roles and their rights."""
    match statement:
        case GrantStatement():
            return plan_grant(statement)
        case OwnedStatement():
            return plan_owned(statement)
        case DefaultPrivilegesStatement():
            return plan_default_privileges(statement)
        case CreateRoleStatement():
            return _planned("CREATE ROLE", lambda change: change.create(statement))
        case AlterRoleStatement():
            return _planned("ALTER DATABASE" if statement.name is None else "ALTER ROLE", lambda change: change.alter(statement))
        case DropRoleStatement():
            return _planned("DROP ROLE", lambda change: change.drop(statement))
        case GrantRoleStatement():
            tag = "REVOKE ROLE" if statement.is_revoked else "GRANT ROLE"
            return _planned(tag, lambda change: change.grant(statement))
        case _:
            assert_never(statement)


def _planned(tag: str, apply: Callable[["_RoleChange"], Sequence[Notice]]) -> DdlPlan:
    async def edit(execution: Execution, editor: CatalogEditor) -> tuple[Notice, ...]:
        change = _RoleChange(editor, execution.session, await editor.new_id() if tag == "CREATE ROLE" else ROOT_ID)
        if tag in ("CREATE ROLE", "ALTER ROLE"):
            settings = await execution.services.steering.settings()
            change.password_chars_min = int(settings.get("password_chars_min", PASSWORD_CHARS_MIN))
        if tag == "DROP ROLE":
            change.schedules = await backup_schedules(execution.services.begin())
            change.subscriptions = await present_subscriptions(execution)
        return tuple(apply(change))

    return DdlPlan(tag, edit)


def _check_not_reserved(name: str) -> None:
    if name in _RESERVED or name.startswith("pg_"):
        raise ReservedNameError(f'role name "{name}" is reserved')


def _membership(member: RoleDescriptor, group: RoleDescriptor, options: Mapping[str, bool]) -> Membership:
    """Return a membership with some options.  An existing one keeps its others."""
    old = next((each for each in member.member_of if each.role_id == group.role_id), Membership(group.role_id))
    return msgspec.structs.replace(old, **options)


class _RoleChange:
    """One change of roles.  new_id: id of a role that it creates."""

    def __init__(self, editor: CatalogEditor, session: SessionState, new_id: int) -> None:
        self._editor = editor
        self._session = session
        self.password_chars_min = PASSWORD_CHARS_MIN
        self.schedules: Sequence[BackupSchedule] = ()
        self.subscriptions: Sequence[Subscription] = ()
        self._new_id = new_id
        self._present = acting_role(editor.catalog, session.current_user)
        self._needs_admin = session.settings.postgres.has_role_administrators and not self._present.is_superuser

    def create(self, statement: CreateRoleStatement) -> Sequence[Notice]:
        """Create a role."""
        catalog, name = self._editor.catalog, statement.name
        if not self._present.creates_roles and not self._present.is_superuser:
            raise InsufficientPrivilegeError("permission denied to create role", hint="It needs the attribute CREATEROLE.")
        _check_not_reserved(name)
        if catalog.role(name) is not None:
            if statement.if_not_exists:
                return (Notice(f'role "{name}" already exists, skipping', DuplicateObjectError.sqlstate),)
            raise DuplicateObjectError(f'role "{name}" already exists')
        role = self._changed(RoleDescriptor(role_id=self._new_id, name=name), statement.options)
        for group in statement.options.groups:
            role = self._joined(role, self._role(group), {})
        self._editor.add_role(role)
        if self._needs_admin:
            granted = self._session.settings["createrole_self_grant"].lower()
            self._join(self._present, role, {"is_admin": True, "inherits": "inherit" in granted, "can_set": "set" in granted})
        for names, is_admin in ((statement.options.members, False), (statement.options.admins, True)):
            for member in names:
                self._join(self._role(member), role, {"is_admin": True} if is_admin else {})
        return (_FIRST_ROLE,) if has_only_root(catalog) else ()

    def alter(self, statement: AlterRoleStatement) -> Sequence[Notice]:
        """Change a role, or the settings of all roles in a database."""
        if statement.name is None:
            assert statement.setting is not None, statement
            database = self._database(statement.database)
            settings = self._with_setting(database.settings, statement.setting, is_for_database=True)
            Access(self._editor.catalog, self._session.current_user).check_owner(database)
            self._editor.replace_database(database, msgspec.structs.replace(database, settings=settings))
            return ()
        role = self._role(statement.name)
        check_not_predefined(role)
        options, setting = statement.options, statement.setting
        only_password = options is not None and options == RoleOptions(password=options.password)
        if role != self._present or not (only_password or setting is not None):
            self._check_may_change(role)
        if statement.new_name is not None:
            return self._rename(role, statement.new_name)
        if options is not None:
            self._set_options(role, options)
        elif setting is not None and statement.database is None:
            self._store_settings(role, msgspec.structs.replace(role, settings=self._with_setting(role.settings, setting)))
        elif setting is not None:
            self._set_in_database(role, self._database(statement.database), setting)
        return ()

    def _set_options(self, role: RoleDescriptor, options: RoleOptions) -> None:
        if role.role_id == ROOT_ID and not (options.flags.get("is_superuser", True) and options.flags.get("can_login", True)):
            raise FeatureNotSupportedError('role "root" stays a superuser who may log in')
        new = self._changed(role, options)
        if new.inherits != role.inherits and self._session.settings.postgres.keeps_inheritance:
            kept = [msgspec.structs.replace(each, inherits=role.inherits_by(each)) for each in role.member_of]
            new = msgspec.structs.replace(new, member_of=tuple(kept))
        self._editor.replace_role(role, new)
        for member in options.members:
            self._join(self._role(member), new, {})

    def _set_in_database(self, role: RoleDescriptor, database: DatabaseDescriptor, setting: SetStatement) -> None:
        """Change a role's setting for one database, and forget its settings for databases that were dropped."""
        place = database.database_id
        others = [each for each in role.database_settings if each[0] != place and self._editor.catalog.descriptor("database", each[0])]
        own = [(place, *each) for each in self._with_setting(role.settings_in(place), setting)]
        self._store_settings(role, msgspec.structs.replace(role, database_settings=(*others, *own)))
        if database is self._editor.catalog.implicit_database:
            self._editor.replace_database(database, database)
            self._editor.excused.add(("database", place))

    def _store_settings(self, role: RoleDescriptor, new: RoleDescriptor) -> None:
        if not self._present.is_superuser and not self._present.creates_roles:
            check_not_raised(role, new)
        self._editor.replace_role(role, new)

    def _rename(self, role: RoleDescriptor, name: str) -> Sequence[Notice]:
        if role.role_id == ROOT_ID or role == self._present:
            raise FeatureNotSupportedError("session user cannot be renamed" if role.role_id else 'role "root" cannot be renamed')
        _check_not_reserved(name)
        if self._editor.catalog.role(name) is not None:
            raise DuplicateObjectError(f'role "{name}" already exists')
        self._editor.replace_role(role, msgspec.structs.replace(role, name=name))
        return ()

    def _with_setting(
        self, settings: Sequence[tuple[str, str]], change: SetStatement, *, is_for_database: bool = False
    ) -> tuple[tuple[str, str], ...]:
        """Return stored settings after SET or RESET.  Each new session checks whether its user may take a `role` among them."""
        name = without_prefix(change.name.lower())
        # Otherwise the owner of a copy could resume the jobs of other roles.
        reserved = DATABASE_SETTINGS if is_for_database and not self._present.is_superuser else ()
        if name == "all" and change.is_reset:
            return tuple([each for each in settings if each[0] in reserved])
        kept, value = dict(settings), self._session.setting(name) if change.is_current else change.value
        if value is None:
            if name in reserved:
                check_may_set(name, self._present, is_for_database=True)
            kept.pop(name, None)
        elif name in ("session_authorization", "transaction_read_only", "dialect"):
            raise FeatureNotSupportedError(f'parameter "{name}" cannot be stored for new sessions')
        else:
            changeable_setting(name).checked(name, value)
            check_may_set(name, self._present, is_for_database=is_for_database)
            kept[name] = value
        return tuple(kept.items())

    def _database(self, name: str | None) -> DatabaseDescriptor:
        found = self._editor.catalog.database(name or "")
        if found is None:
            raise InvalidCatalogNameError(f'database "{name}" does not exist')
        return found

    def drop(self, statement: DropRoleStatement) -> Sequence[Notice]:
        """Drop roles, and end their memberships."""
        catalog, notices = self._editor.catalog, list[Notice]()
        for name in statement.names:
            if self._find(name) is None and name not in PRESENT_USER and statement.if_exists:
                notices.append(Notice(f'role "{name}" does not exist, skipping'))
                continue
            role = self._role(name)
            if role.role_id in PREDEFINED_BY_ID:
                raise DependentObjectsError(f"cannot drop role {role.name} because it is required by the database system")
            if role.role_id in (self._present.role_id, ROOT_ID):
                raise ObjectInUseError("current user cannot be dropped" if role.role_id else 'role "root" cannot be dropped')
            self._check_may_change(role)
            self._end_memberships_in(role)
            self._check_no_dependents(role)
            self._editor.remove(role)
            root = self._latest(next(each for each in catalog.roles() if each.role_id == ROOT_ID))
            if not root.has_outlived_role:
                self._editor.replace_role(root, msgspec.structs.replace(root, has_outlived_role=True))
        return notices

    def _end_memberships_in(self, role: RoleDescriptor) -> None:
        for member in filter(None, map(self._editor.current, self._editor.catalog.roles())):
            left = tuple([each for each in member.member_of if each.role_id != role.role_id])
            if left != member.member_of:
                self._editor.replace_role(member, msgspec.structs.replace(member, member_of=left))

    def _check_no_dependents(self, role: RoleDescriptor) -> None:
        """Raise DependentObjectsError if an object, a subscription or a schedule names a role."""
        holding = named_by(self._editor.catalog, role.role_id, self._session)
        holding += [f"owner of subscription {each.name}" for each in self.subscriptions if each.owner_id == role.role_id]
        if holding:
            raise DependentObjectsError(
                f'role "{role.name}" cannot be dropped because some objects depend on it',
                detail="\n".join(holding[:SHOWN_MAX]),
                hint=f'REASSIGN OWNED BY and DROP OWNED BY "{role.name}" remove the dependencies, in each database.',
            )
        if scheduled := [each.name for each in self.schedules if each.owner_id == role.role_id]:
            raise DependentObjectsError(
                f'role "{role.name}" cannot be dropped because it owns schedule "{scheduled[0]}"',
                hint="DROP SCHEDULE removes it. Another role can create it again.",
            )

    def grant(self, statement: GrantRoleStatement) -> Sequence[Notice]:
        """Grant groups to roles, or revoke them."""
        notices = list[Notice]()
        for group in map(self._role, statement.roles):
            if not self._may_grant(group):
                raise InsufficientPrivilegeError(f'must have admin option on role "{group.name}"')
            for member in map(self._role, statement.members):
                if not statement.is_revoked:
                    self._join(member, group, statement.options)
                elif not self._leave(member, group, statement.options):
                    notices.append(Notice(f'role "{member.name}" is not a member of role "{group.name}"', severity="WARNING"))
        return notices

    def _may_grant(self, group: RoleDescriptor) -> bool:
        if self._present.is_superuser or group.is_superuser:
            return self._present.is_superuser
        is_managed = group.role_id == self._new_id if self._needs_admin else group.role_id not in PREDEFINED_BY_ID
        return (self._present.creates_roles and is_managed) or administers(self._editor.catalog, self._present, group)

    def _join(self, member: RoleDescriptor, group: RoleDescriptor, options: Mapping[str, bool]) -> None:
        member = self._latest(member)
        self._editor.replace_role(member, self._joined(member, group, options))

    def _joined(self, member: RoleDescriptor, group: RoleDescriptor, options: Mapping[str, bool]) -> RoleDescriptor:
        if not self._may_grant(group):
            raise InsufficientPrivilegeError(f'must have admin option on role "{group.name}"')
        if group is DATABASE_OWNER:
            raise FeatureNotSupportedError(f'role "{group.name}" cannot have explicit members')
        check_not_predefined(member)
        drafted = self._editor.catalog.changed(self._editor.changes)
        if member.role_id in role_ids(drafted, self._latest(group), is_inherited=False):
            raise InvalidGrantError(f'role "{group.name}" is a member of role "{member.name}"')
        # PostgreSQL keeps the creator's membership beside a further grant.  Here, one membership has the options of both.
        if not self._present.is_superuser and _membership(member, group, {}) == Membership(group.role_id, **_ONLY_ADMIN):
            options = {"inherits": member.inherits, "can_set": True, **options, "is_admin": True}
        others = tuple([each for each in member.member_of if each.role_id != group.role_id])
        return msgspec.structs.replace(member, member_of=(*others, _membership(member, group, options)))

    def _leave(self, member: RoleDescriptor, group: RoleDescriptor, options: Mapping[str, bool]) -> bool:
        check_not_predefined(member)
        member = self._latest(member)
        others = tuple([each for each in member.member_of if each.role_id != group.role_id])
        if others == member.member_of:
            return False
        if self._needs_admin and member.role_id == self._present.role_id and _membership(member, group, {}).is_admin:
            options = options or _ONLY_ADMIN
        left = (*others, _membership(member, group, options)) if options else others
        self._editor.replace_role(member, msgspec.structs.replace(member, member_of=left))
        return True

    def _role(self, name: str) -> RoleDescriptor:
        """Find a role.  Raises UndefinedObjectError."""
        if name in PRESENT_USER:
            return self._present
        found = self._find(name)
        if found is None:
            raise UndefinedObjectError(f'role "{name}" does not exist')
        return found

    def _find(self, name: str) -> RoleDescriptor | None:
        """Find a role as the change has it so far."""
        found = self._editor.catalog.role(name)
        return None if found is None else self._editor.current(found)

    def _latest(self, role: RoleDescriptor) -> RoleDescriptor:
        """Return a role as the change has it so far."""
        changed = self._editor.changes.get(("role", role.role_id), (None, role))[1]
        assert isinstance(changed, RoleDescriptor), "no statement uses a role that it drops"
        return changed

    def _check_may_change(self, role: RoleDescriptor) -> None:
        if self._needs_admin and not administers(self._editor.catalog, self._present, role):
            raise InsufficientPrivilegeError(
                f'permission denied to change role "{role.name}"', hint="It needs CREATEROLE and ADMIN OPTION."
            )
        if self._present.is_superuser or (self._present.creates_roles and not role.is_superuser and not role.replicates):
            return
        raise InsufficientPrivilegeError(f'permission denied to change role "{role.name}"')

    def _changed(self, role: RoleDescriptor, options: RoleOptions) -> RoleDescriptor:
        """Return a role with the options of a statement."""
        for flag in ("is_superuser", "bypasses_policies", "replicates"):
            if flag in options.flags and options.flags[flag] != getattr(role, flag) and not self._present.is_superuser:
                raise InsufficientPrivilegeError("must be superuser to create superusers, or roles that replicate or bypass policies")
        changed = msgspec.structs.replace(role, **options.flags)
        if self._needs_admin and changed.creates_databases != role.creates_databases and not self._present.creates_databases:
            raise InsufficientPrivilegeError("only roles with the attribute CREATEDB may give or take it")
        if isinstance(options.connections_max, int):
            if options.connections_max < -1:
                raise InvalidParameterError(f"invalid connection limit: {options.connections_max}")
            changed = msgspec.structs.replace(changed, connections_max=options.connections_max)
        if isinstance(options.valid_until, str):
            zone = time_zone(self._session.settings["timezone"])
            end = parse_timestamp(options.valid_until, with_zone=True, zone=zone) if options.valid_until != "infinity" else None
            changed = msgspec.structs.replace(changed, valid_until=end)
        if not isinstance(options.password, msgspec.UnsetType):
            verifier = None if options.password is None else make_verifier(role.name, options.password, self.password_chars_min)
            changed = msgspec.structs.replace(changed, password=verifier)
        return changed
