"""The types that a client declares for its parameters by oid, as far as they need the catalogue: users' types, and names of objects.

    oid ─▶ `find_types` ─▶ the client's bytes are read as `sent_type` ─▶ a query checks domains and looks up names

Invariants:
- The types are those of the present catalogue at each run, so a prepared statement knows the labels that an enum has got since.
- As in PostgreSQL, a value that its domain refuses is an error also if the statement does not use it.
"""

from collections.abc import Sequence

from dsdb.sql.bind.context.session import names_of
from dsdb.sql.catalog.catalog import Catalog
from dsdb.sql.catalog.code.named_types import id_of_type
from dsdb.sql.session.context.services import Services
from dsdb.sql.session.state.session_state import SessionState
from dsdb.sql.types.sql_type import TEXT, UNKNOWN, SqlType, array_of, row_of


async def find_types(services: Services, session: SessionState, oids: Sequence[int]) -> list[SqlType]:
    """Return the user's type that each oid stands for; UNKNOWN if the session's database has none.  Raises SqlErrors."""
    transaction, catalogs = session.transaction, services.catalogs
    if transaction is not None and transaction.draft is not None:
        return _types(transaction.draft.catalog, session, oids)
    await catalogs.renew_if_old()
    held = catalogs.acquire_nowait() or await catalogs.acquire()
    try:
        return _types(session.temporary.shown_in(held), session, oids)
    finally:
        catalogs.release(held)


def _types(catalog: Catalog, session: SessionState, oids: Sequence[int]) -> list[SqlType]:
    names = names_of(catalog, session)
    return [names.type_by_oid(oid) or UNKNOWN for oid in oids]


def needs_conversion(type_: SqlType) -> bool:
    """Tell whether reading a value is not enough to make it one of a type."""
    return type_.shown is not type_ or (bool(id_of_type(type_)) and _without_limits(type_) != type_)


def sent_type(type_: SqlType, *, is_binary: bool) -> SqlType:
    """Return the type of what a client sends for a parameter.  The text of a REGCLASS is a name, and its binary form an oid."""
    return _without_limits(type_) if is_binary or type_.shown is type_ else TEXT


def _without_limits(type_: SqlType) -> SqlType:
    """Return a type without domains, lengths and precisions, also within it."""
    if type_.element is not None:
        return array_of(_without_limits(type_.element))
    if type_.fields is not None and (types := tuple(map(_without_limits, type_.fields.types))) != type_.fields.types:
        return row_of(type_.fields.names, types)
    return type_.base.plain
