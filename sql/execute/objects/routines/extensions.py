"""CREATE EXTENSION for a language.  All databases have all languages, so it only checks the user's right."""

from dsdb.sql.bind.statements.binder import StatementBinder
from dsdb.sql.execute.result import Result
from dsdb.sql.execute.services import Execution
from dsdb.sql.parse.objects.extension_statements import ExtensionStatement


class ExtensionPlan:
    """A planned `ExtensionStatement`."""

    is_writing = is_reading = False

    def __init__(self, statement: ExtensionStatement, _: StatementBinder) -> None:
        self._statement = statement

    async def run(self, execution: Execution) -> Result:
        """Raise InsufficientPrivilegeError if the user may not use the language."""
        execution.access.check_language(self._statement.name)
        return Result(self._statement.tag)
