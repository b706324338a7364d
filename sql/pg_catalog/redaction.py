"""Redacts the tables about the cluster: it hides other users' statements, and values from tables that the user may not read.

Superusers see everything.  As in PostgreSQL, others see that a session exists, but not what it does.  While the node cannot
confirm its catalogue, all users but root count as having no privileges, because they may have lost them.
"""

from functools import cached_property

from msgspec.structs import replace

from dsdb.sql.catalog.catalog import Catalog
from dsdb.sql.catalog.descriptors import TableDescriptor
from dsdb.sql.catalog.predefined_roles import READ_ALL_STATS
from dsdb.sql.catalog.rights import Access
from dsdb.sql.catalog.roles import ROOT_ID
from dsdb.sql.ports.cluster import JobInfo
from dsdb.sql.session.context.execution import Execution
from dsdb.timeline import Times

HIDDEN = "<insufficient privilege>"


def may_watch(user: str, catalog: Catalog, access: Access) -> bool:
    """Tell whether somebody may see the statements of a user."""
    role = catalog.role(user)
    return access.has_role(READ_ALL_STATS) or (role is not None and access.owns(role.role_id))


class Viewer:
    """The user of a statement that shows the state of the cluster."""

    def __init__(self, execution: Execution) -> None:
        self.catalog: Catalog = execution.catalog
        self.access = execution.access
        lease, block = execution.services.catalogs, execution.session.transaction
        version = execution.attempt.held.version if block is None or block.catalog is None else block.rights_version
        self._is_in_doubt = (lease.unanswered_s > 0 or version == lease.doubted_version) and self.access.role.role_id != ROOT_ID
        if self._is_in_doubt:
            role = replace(self.access.role, is_superuser=False, member_of=())
            self.access = Access(self.catalog, role.name, role)

    @cached_property
    def sees_all(self) -> bool:
        """Whether nothing is hidden."""
        return self.access.role.is_superuser

    def may_watch(self, user: str) -> bool:
        """Tell whether the user has the rights of another one, and so may see what that one does."""
        return may_watch(user, self.catalog, self.access)

    def shown_times(self, times: Times) -> Times:
        """Return the times of a statement without those statements of its blockers that the user may not see."""
        blockers = [
            (each if not each.statement or self.may_watch(each.user) else replace(each, statement=HIDDEN), seconds)
            for each, seconds in times.blockers
        ]
        return replace(times, blockers=tuple(blockers))

    def may_read(self, table: TableDescriptor | None) -> bool:
        """Tell whether the user may see values of a table.  None: one that was dropped."""
        return self.sees_all or (table is not None and not self._is_in_doubt and self.access.may_read(table))

    def job_texts(self, job: JobInfo) -> tuple[str, str | None]:
        """Return what a job does, and the reason for its state.  Both may contain values of rows."""
        is_owner = job.owner_id is not None and self.access.owns(job.owner_id)
        if self.sees_all or is_owner or (job.kind == "schema change" and job.job_id in self._own_changes):
            return job.what, job.why
        return job.what if job.kind == "import" else HIDDEN, None if job.why is None else HIDDEN

    @cached_property
    def _own_changes(self) -> set[int]:
        """Ids of the unfinished schema changes of tables that the user owns."""
        tables = [table for database in self.catalog.databases() for table in self.catalog.tables(database.database_id)]
        return {pending.job_id for table in tables if self.access.owns(table.owner_id) for pending in table.pending}
