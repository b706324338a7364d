"""Corrects the privileges that release 0.6 gave to the objects of pg_cron.

There, the functions of pg_cron needed their caller's privileges.  So PUBLIC could write `cron.job` and call every function.  Now they bring
the privileges on their own schema with them (`Settings.extension_schema_id`), and PUBLIC has those of the original.

Invariants:
- An extension of revision 0 stays stored as 0.6 needs it, and each node corrects its members when it loads the catalogue.
- The first change of a member's grants stores all corrections, with the new revision.  That raises the cluster's format.
"""

from collections.abc import Iterator
from typing import Any, Protocol

import msgspec

from dsdb.sql.catalog.code.extensions import PG_CRON, ExtensionDescriptor
from dsdb.sql.catalog.code.routines import RoutineDescriptor
from dsdb.sql.catalog.roles import PUBLIC_ID, Right

REVISION, REVISION_SINCE = 1, 7
"""The revision of an extension whose stored members are right, and the first format that has it."""
FORMER_RIGHTS = (("job", Right.INSERT | Right.UPDATE | Right.DELETE), ("jobid_seq", Right.USAGE))
"""What PUBLIC had beyond `PG_CRON.public_rights`."""
_SEARCH_PATH = (("search_path", "pg_catalog, pg_temp"),)
_FORMER_HINT = " A date that never comes is refused."
_replace = msgspec.structs.replace


class _Descriptors(Protocol):
    def descriptor(self, kind: str, number: int) -> Any:
        """As in `Catalog`."""


def members_of(catalog: _Descriptors, extension: ExtensionDescriptor) -> Iterator[Any]:
    """Yield the tables, sequences and functions of an extension."""
    for number in extension.member_ids:
        yield from filter(None, [catalog.descriptor(kind, number) for kind in ("table", "sequence", RoutineDescriptor.KIND)])


def corrected_members(catalog: _Descriptors, extension: ExtensionDescriptor) -> list[Any]:
    """Return the members of pg_cron that still need the correction, with it."""
    return [new for member in members_of(catalog, extension) if (new := corrected(member)) != member]


def corrected(member: Any) -> Any:
    """Return a table, sequence or function of pg_cron as this version installs it."""
    former = dict(FORMER_RIGHTS).get(member.name, Right(0))
    if isinstance(member, RoutineDescriptor):
        former = Right.EXECUTE if member.name in PG_CRON.private_routines else Right(0)
        member = _replace(member, settings=member.settings or _SEARCH_PATH, body=member.body.replace(_FORMER_HINT, ""))
    grants = [
        _replace(grant, rights=grant.rights & ~int(former)) if grant.role_id == PUBLIC_ID and not grant.column_id else grant
        for grant in member.grants
    ]
    return _replace(member, grants=tuple([grant for grant in grants if grant.rights]))
