"""Derives from a plan, once, which duties an attempt has around it.

Not here: performing them, and their order (`attempt`).
"""

import msgspec

from dsdb.sql.bind.context.effects import is_always_serializable
from dsdb.sql.catalog.virtual.system_tables import is_virtual
from dsdb.sql.cursors.statements import DeclarePlan
from dsdb.sql.execute.plans.query_plan import QueryPlan
from dsdb.sql.parse.admin.show import ShowStatement
from dsdb.sql.parse.parser import ParsedStatement, PrepareStatement
from dsdb.sql.parse.session.calls import CallStatement, DoStatement
from dsdb.sql.rows.client_tables import is_given
from dsdb.sql.session.commands.notifications import ChannelPlan
from dsdb.sql.session.context.execution import Plan
from dsdb.sql.session.state.speculation import Effect, effect_of_language
from dsdb.sql.statements.effects import EXTERNAL_FUNCTIONS


class Duties(msgspec.Struct, frozen=True, kw_only=True):
    """The facts about a plan that decide its duties.  Each default is the safe one."""

    is_query: bool = False
    """Whether it is a query or a change of rows.  Other plans look tables up while they run, so they cannot move to a later catalogue."""
    is_pure: bool = False
    """Whether it is a plain read without volatile calls."""
    has_effects: bool = True
    """Whether a second run could do harm."""
    is_always_serializable: bool
    """Whether the commit validates its reads at every isolation level."""
    is_recorded: bool
    """Whether the journal needs it, because it may read rows or leave something for the commit."""
    effect: Effect = Effect.EXTERNAL
    """Decides whether it may run within a speculative attempt."""
    may_speculate: bool = False
    """Whether it may begin such an attempt (rule 65)."""
    pure_query: QueryPlan | None = None
    """The plan, if it is pure, and running it is the same as running its operators."""
    may_read_latched: bool = False
    """Whether that plan reads only the present rows of stored tables, so that it may try without a timestamp (rule 62)."""


def duties_of(statement: ParsedStatement, plan: Plan, *, is_plain_read: bool) -> Duties:
    """Return the duties of a statement's plan."""
    uses_rows = plan.is_reading or plan.is_writing
    if not isinstance(plan, QueryPlan):
        is_transactional = isinstance(plan, ChannelPlan) or isinstance(statement.tree, CallStatement | DoStatement | ShowStatement)
        return Duties(
            is_always_serializable=is_always_serializable(statement),
            is_recorded=not isinstance(statement.tree, PrepareStatement) and (uses_rows or isinstance(plan, ChannelPlan | DeclarePlan)),
            effect=Effect.TRANSACTIONAL if is_transactional else Effect.EXTERNAL,
        )
    effects = plan.query.effects
    is_pure = is_plain_read and not effects.has_volatile
    of_routines = [effect_of_language(call.routine.language) for call in effects.routines]
    is_transactional = EXTERNAL_FUNCTIONS.isdisjoint(effects.calls) and Effect.EXTERNAL not in of_routines
    # Both shortcuts read the present, and may need a second run, for which a client cannot send its rows again.
    allows_shortcuts = statement.as_of is None and not any(map(is_given, effects.reads))
    return Duties(
        is_query=True,
        is_pure=is_pure,
        has_effects=plan.has_effects,
        is_always_serializable=is_always_serializable(statement),
        is_recorded=uses_rows or plan.has_effects,
        effect=Effect.TRANSACTIONAL if is_transactional else Effect.EXTERNAL,
        may_speculate=allows_shortcuts and is_transactional,
        pure_query=plan if is_pure and plan.is_only_tree else None,
        may_read_latched=allows_shortcuts and is_pure and plan.is_reading and not any(map(is_virtual, effects.reads)),
    )
