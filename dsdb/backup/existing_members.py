"""Checks that the routines and domains of a database can stand for those of the same names in a backup of which tables are restored.

Invariants:
- A restore checks no row, so a domain must demand nothing that the backup's did not.
- Triggers and stored expressions were bound to the backup's routine, so all its calls must be valid for the existing one.

Not here: the fields of composite types, which `placing` compares in the columns that have them.
"""

from dsdb.sql.catalog.code.domains import DomainDescriptor
from dsdb.sql.catalog.code.routines import RoutineDescriptor
from dsdb.sql.ddl.routines.functions import check_replacement
from dsdb.sql.errors import DatatypeMismatchError, SqlError
from dsdb.sql.errors.definitions import InvalidFunctionDefinitionError


def check_domain(saved: DomainDescriptor, existing: DomainDescriptor) -> None:
    """Check that all values of the backup's domain are values of the existing one.  Raises DatatypeMismatchError."""
    satisfied = {check.expression for check in saved.checks if check.is_valid}
    demands = [f'constraint "{check.name}"' for check in existing.checks if check.is_valid and check.expression not in satisfied]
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
