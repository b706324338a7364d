"""CHECKPOINT only checks the user's right, because a commit returns when most replicas have its writes on disk."""

from dsdb.sql.catalog.predefined_roles import CHECKPOINT
from dsdb.sql.errors import InsufficientPrivilegeError
from dsdb.sql.session.context.services import Execution
from dsdb.sql.session.state.result import Result


class CheckpointPlan:
    """A planned CHECKPOINT."""

    is_writing = is_reading = False

    async def run(self, execution: Execution) -> Result:
        """Check that the user may run it."""
        if not execution.access.has_role(CHECKPOINT):
            raise InsufficientPrivilegeError("must be superuser or have privileges of pg_checkpoint to do CHECKPOINT")
        return Result("CHECKPOINT")
