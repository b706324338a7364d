"""Begins a session's next epoch (`dsdb.sql.session.state.epoch`)."""

from dsdb.sql.catalog.catalog import Catalog
from dsdb.sql.parse.parser import ParsedStatement
from dsdb.sql.session.context.counts import database_counts
from dsdb.sql.session.context.services import Services
from dsdb.sql.session.state.epoch import Epoch
from dsdb.sql.session.state.roles import follow_roles
from dsdb.sql.session.state.session_state import SessionState


def begin_epoch(session: SessionState, statement: ParsedStatement | None, catalog: Catalog, services: Services) -> Epoch:
    """Give a session the epoch for the catalogue of its statement, and return it.  Raises InvalidAuthorizationError."""
    context = plan_context(session, statement, catalog)
    settings = session.settings
    stamp = f"{services.epochs.number} {catalog.version} {settings.of_trees} {context}"
    is_guarded = bool(catalog.fences or services.watches.by_table)
    epoch = Epoch(catalog, stamp, context, is_guarded, database_counts(session, services))
    services.epochs.current.add(epoch)
    if settings.roles_version != catalog.version:
        # Its role was dropped.  This statement may choose another one, but the next must be checked again.
        epoch.catalog = epoch.stamp = None
    session.epoch = epoch
    return epoch


def plan_context(session: SessionState, statement: ParsedStatement | None, catalog: Catalog) -> str:
    """Return all that plans take from a session, after following its roles.  Raises InvalidAuthorizationError."""
    follow_roles(session, statement, catalog)
    return repr((session.database, session.user, session.temporary.number, session.settings.of_plans, session.random_values is not None))
