"""Decides which Python an embedded node runs.

Every user of the machine can connect to such a node as a superuser, or as a node that writes descriptors and sends stages.  So roles and
the catalogue prove nothing.  The node runs a function only if its owner, the process that embeds the node, has sent its CREATE.

Invariants:
- Only a statement that the owner has sent itself adds trust.  Others may have written the routines and triggers that its session runs.
- RESTORE and CREATE DATABASE … TEMPLATE add none, because others may have written the backup or the template.
- Each call is checked, whatever has made its descriptor (`WorkerPool.check_trust`).
"""

from collections.abc import Sequence

from dsdb.sql.catalog.code.routines import UNTRUSTED_LANGUAGES, RoutineDescriptor
from dsdb.sql.duckdb.runtime.python_pool import CREATE_AGAIN
from dsdb.sql.errors import DiskFullError, InsufficientPrivilegeError, InsufficientResourcesError
from dsdb.sql.functions.python_sources import digest_of
from dsdb.sql.session.context.execution import Execution
from dsdb.sql.session.state.result import Notice
from dsdb.storage.errors import full_disk_reason


def check_author(language: str, execution: Execution) -> None:
    """Check that a statement may bring code in a language.  Raises InsufficientPrivilegeError."""
    is_of_owner = execution.session.is_of_owner and execution.outermost is None
    if language in UNTRUSTED_LANGUAGES and execution.services.python.trusted is not None and not is_of_owner:
        raise InsufficientPrivilegeError(
            f"permission denied for language {language}",
            detail="An embedded node takes Python only from the dsdb.connect() that has opened it, and not from within a routine or DO.",
            hint="To take it from all superusers, serve the directory with `dsdb start --python`.",
        )


async def trust(routine: RoutineDescriptor, execution: Execution) -> None:
    """Let the node run a routine that a statement creates.  Raises SqlErrors."""
    check_author(routine.language, execution)
    trusted = execution.services.python.trusted
    if trusted is not None and routine.language in UNTRUSTED_LANGUAGES:
        try:
            await trusted.add(digest_of(routine))
        except OSError as error:
            kind = InsufficientResourcesError if full_disk_reason(error) is None else DiskFullError
            raise kind(f"the node cannot write its list of trusted functions: {error.strerror or error}") from None


def check_restored(routines: Sequence[RoutineDescriptor], execution: Execution) -> list[Notice]:
    """Return a warning for each routine of a RESTORE that the node will not run.  Raises InsufficientPrivilegeError."""
    for routine in routines:
        check_author(routine.language, execution)
    return untrusted_warnings(routines, execution)


def untrusted_warnings(routines: Sequence[RoutineDescriptor], execution: Execution) -> list[Notice]:
    """Return a warning for each routine that the node will not run."""
    trusted, warnings = execution.services.python.trusted, []
    for routine in routines:
        if trusted is not None and routine.language in UNTRUSTED_LANGUAGES and digest_of(routine) not in trusted:
            warnings.append(Notice(f"this embedded node does not trust {routine.signature} yet", "01000", "WARNING", None, CREATE_AGAIN))
    return warnings
