"""BACKUP, RESTORE, SHOW BACKUP and CHECK BACKUP, and CREATE DATABASE with a template, which the node's `BackupService` runs."""

from dsdb.sql.errors import FeatureNotSupportedError
from dsdb.sql.parse.schema.databases import CreateDatabaseStatement
from dsdb.sql.parse.transfer.backups import BackupCommand, RestoreStep
from dsdb.sql.session.context.services import Execution
from dsdb.sql.session.state.result import Result


class BackupPlan:
    """A planned statement about a backup, which uses transactions of its own; or a step of a restore within one of these."""

    def __init__(self, statement: BackupCommand | CreateDatabaseStatement) -> None:
        self._statement = statement
        self.is_writing = self.is_reading = isinstance(statement, RestoreStep)

    async def run(self, execution: Execution) -> Result:
        """Run the statement, which may take hours, without holding up changes of the catalogue."""
        if isinstance(self._statement, RestoreStep):
            await self._statement.work(execution)
            return Result("RESTORE")
        service = execution.services.backups
        if service is None:
            raise FeatureNotSupportedError("this node cannot make backups or copy databases")
        await execution.check_and_release_catalog()
        if isinstance(self._statement, CreateDatabaseStatement):
            return await service.clone(self._statement, execution)
        return await service.run(self._statement, execution)
