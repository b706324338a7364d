"""RESTORE CLUSTER: makes all databases, roles and settings of a backup in an empty cluster, or changes nothing.

    ids for the roles ─▶ each database as "d (restoring)", with those ids ─▶ one commit: names of databases, roles, settings, paused jobs

Invariants:
- Until the last commit the cluster has none of the backup's roles and settings, and still counts as empty.  So the same user can repeat the
  statement after any failure, also after the node has died.
- A role of the cluster stays.  If the backup has one of its name, it gets that one's attributes, password and memberships.
"""

from collections.abc import Mapping, Sequence
from contextlib import AsyncExitStack
from functools import partial

import msgspec

from dsdb.backup.chain import Link
from dsdb.backup.cluster.contents import cluster_at, outdated_duties, read_database
from dsdb.backup.cluster.duties import DutiesRestore
from dsdb.backup.descriptor_rewrite import MARK, warning
from dsdb.backup.internal_session import InternalSession
from dsdb.backup.jobs import running
from dsdb.backup.new_ids import NewIds
from dsdb.backup.restoring import Contents, Restore, behaviour_warnings, is_empty
from dsdb.backup.threads import in_thread
from dsdb.sql.catalog.catalog import Catalog
from dsdb.sql.catalog.catalog_editor import CatalogEditor
from dsdb.sql.catalog.cluster_settings import SETTINGS_KEY, decode_settings, session_behaviour, settings_since
from dsdb.sql.catalog.code.tablespaces import TablespaceDescriptor
from dsdb.sql.catalog.options.tablespaces import users_tablespaces
from dsdb.sql.catalog.predefined_roles import PREDEFINED_BY_ID
from dsdb.sql.catalog.rights import Access, has_only_root
from dsdb.sql.catalog.roles import ROOT_ID, RoleDescriptor
from dsdb.sql.errors import InvalidParameterError, ObjectNotInStateError, SerializationError
from dsdb.sql.parse.schema.databases import DatabaseFlags
from dsdb.sql.parse.transfer.backups import RestoreStatement
from dsdb.sql.session.commands.administration import check_superuser
from dsdb.sql.session.context.execution import Execution
from dsdb.sql.session.state.result import Notice
from dsdb.storage.timestamp import Timestamp

_replace = msgspec.structs.replace


class ClusterRestore:
    """One run of RESTORE CLUSTER."""

    def __init__(self, statement: RestoreStatement, execution: Execution) -> None:
        self._statement = statement
        self._execution = execution
        self._services = execution.services
        self._roles: dict[int, RoleDescriptor] = {}
        """The backup's roles with their ids in this cluster, by their old ids.  The ids within them are still the old ones."""
        self._new_role_ids: set[int] = set()
        self._tablespaces: list[TablespaceDescriptor] = []
        """The backup's tablespaces, with all ids of this cluster."""
        self._databases: list[tuple[Restore, Contents]] = []
        self.notices: list[Notice] = []

    async def run(self, chain: Sequence[Link], moment: Timestamp) -> list[Restore]:
        """Restore a moment, and return the restores of its databases.  Raises SqlErrors, PortError."""
        if self._statement.target is not None:
            hint = "Name one of its databases: RESTORE DATABASE name FROM ... INTO another_name."
            raise InvalidParameterError(f"{chain[0].folder.name} is a backup of the cluster, which INTO cannot rename", hint=hint)
        self._check_target(self._execution.catalog)
        cluster = cluster_at(chain, moment)
        duties = DutiesRestore(cluster.duties, self._services)
        present = session_behaviour(decode_settings(*await self._services.begin().get([SETTINGS_KEY])))
        self.notices += behaviour_warnings("this cluster", present, session_behaviour(cluster.settings), "SET CLUSTER SETTING")
        await self._number_roles(cluster.roles)
        for database in cluster.databases:
            restore = Restore(self._statement, self._execution, self._roles, cluster.duties.rules)
            self._databases.append((restore, await restore.plan(await in_thread(read_database, chain, database), moment)))
        await self._number_tablespaces()
        job = self._services.steering.begin_import(f"RESTORE of the cluster from {chain[0].folder.name}", "restore")
        job.total = sum(contents.row_count for _, contents in self._databases)
        async with running(job), AsyncExitStack() as unpublished:
            for restore, contents in self._databases:
                await unpublished.enter_async_context(restore.unpublished(contents, job))
            restores = [restore for restore, _ in self._databases]
            jobs = await duties.job_rows(restores, {old_id: role.role_id for old_id, role in self._roles.items()})
            await job.begin_commit()
            committed = self._execution.session.note_commit
            self.notices += await self._services.catalogs.change(partial(self._publish, cluster.settings, jobs), committed=committed)
        await self._services.steering.spread_settings()
        await duties.configure_cluster()
        self.notices += duties.notices
        if (outdated := outdated_duties(chain, moment)) is not None:
            self.notices.append(warning(outdated))
        for restore, contents in self._databases:
            # A view reads with the rights of its owner, who exists only now.
            await restore.refresh(InternalSession(self._execution, restore.database), contents)
            self.notices += restore.notices
        return restores

    def _check_target(self, catalog: Catalog) -> None:
        """Check that the user is a superuser, and the cluster empty.  Raises InsufficientPrivilegeError, ObjectNotInStateError."""
        check_superuser(Access(catalog, self._execution.session.current_user), "restore the cluster")
        for database in catalog.databases():
            if not database.name.endswith(MARK) and not is_empty(database, catalog):
                raise ObjectNotInStateError(
                    f'a backup of the cluster is restored only into an empty one, and database "{database.name}" is not empty',
                    hint="Start a new cluster, or take single databases: RESTORE DATABASE name FROM ...",
                )

    async def _number_roles(self, roles: Sequence[RoleDescriptor]) -> None:
        """Give each role the id of the existing one of its name, or a new one."""
        existing = {role.name: role.role_id for role in self._execution.catalog.roles()}
        names = [role.name for role in roles if role.name not in existing]
        new = dict(zip(names, await self._services.catalogs.take_ids(len(names)))) if names else {}
        ids, self._new_role_ids = existing | new, set(new.values())
        self._roles = {role.role_id: _replace(role, role_id=ids[role.name]) for role in roles}

    async def _number_tablespaces(self) -> None:
        """Do the same for the tablespaces, which the backup of each database has."""
        saved = {each.name: each for _, contents in self._databases for each in contents.definitions.tablespaces}
        existing = {each.name: each.tablespace_id for each in users_tablespaces(self._execution.catalog)}
        ids = {each.tablespace_id: existing.get(name) or await self._services.catalogs.take_id() for name, each in saved.items()}
        new_ids = NewIds(ids, {old_id: role.role_id for old_id, role in self._roles.items()}, ROOT_ID, lambda _: None)
        self._tablespaces = list(map(new_ids.renumbered, saved.values()))
        for restore, _ in self._databases:
            restore.tablespace_ids = ids

    async def _publish(self, settings: dict[str, float], jobs: Mapping[bytes, bytes | None], editor: CatalogEditor) -> list[Notice]:
        """Name the databases, and write roles, settings and the rows of jobs.  Return warnings.  Raises SqlErrors."""
        self._check_target(editor.catalog)
        database_ids: dict[int, int] = {}
        for restore, contents in self._databases:
            saved, database = contents.definitions.database, await restore.publish(editor)
            editor.replace_database(database, _replace(database, **{name: getattr(saved, name) for name in DatabaseFlags._fields}))
            database_ids[saved.database_id] = database.database_id
        replaced = [role.name for role in self._roles.values() if role.role_id != ROOT_ID and role.role_id not in self._new_role_ids]
        for role in self._roles.values():
            self._put_role(role, database_ids, editor)
        for space in self._tablespaces:
            if any(each.name == space.name and each.object_id != space.object_id for each in users_tablespaces(editor.catalog)):
                raise SerializationError(f'could not serialize access: tablespace "{space.name}" was created during the restore')
            editor.put(space)
        editor.rows[SETTINGS_KEY] = msgspec.msgpack.encode(settings)
        editor.least_format = max(editor.least_format, settings_since(settings))
        editor.rows.update(jobs)
        notices = [warning(f"these roles existed, and are now as in the backup: {', '.join(sorted(replaced))}")] if replaced else []
        draft, user = editor.catalog.changed(editor.changes), self._execution.session.user
        if draft.role(user) is None and not has_only_root(draft):
            notices.append(warning(f'user "{user}" has no role in the backup and can run no more statements: connect as one of its roles'))
        return notices

    def _put_role(self, role: RoleDescriptor, database_ids: Mapping[int, int], editor: CatalogEditor) -> None:
        """Add or replace a role.  database_ids: new ones by old ones.  Raises SerializationError."""
        existing = editor.catalog.role(role.name)
        if (None if existing is None else existing.role_id) != (None if role.role_id in self._new_role_ids else role.role_id):
            message = f'could not serialize access: role "{role.name}" was created, renamed or dropped during the restore'
            raise SerializationError(message)
        groups = [_replace(each, role_id=self._roles[each.role_id].role_id) for each in role.member_of if each.role_id in self._roles]
        groups += [each for each in role.member_of if each.role_id in PREDEFINED_BY_ID]
        settings = [(database_ids[place], name, value) for place, name, value in role.database_settings if place in database_ids]
        role = _replace(role, member_of=tuple(groups), database_settings=tuple(settings))
        if existing is not None and role.role_id == ROOT_ID:
            # The restore must neither lock the administrator out, nor admit users without a role again.
            has_outlived_role = role.has_outlived_role or existing.has_outlived_role
            role = _replace(role, password=role.password or existing.password, has_outlived_role=has_outlived_role)
        editor.put(role)
