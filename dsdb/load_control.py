"""The controller of load: `decide` is a pure function from measurements to the slots of a gateway and the share of long work.

A queue puts the whole wait of a transaction into its first statement, which fails clients that limit the time of each statement.
So the slots depend on what the gateway's clients have shown.  The first state that applies counts:

    SLOW_TRANSACTIONS   they give up on transactions           as few slots as keep the node busy, so that transactions are short
    LAGGING             a loop lags so that leases may lapse   fewer, in proportion to the lag
    SLOW_STATEMENTS     they give up on statements             as many as keep the running statements short
    OPEN                nobody gives up                        as many as want to run

Long work burdens other nodes too, so its share depends on the statements of the whole cluster:

    AWAITED             a statement waits for a lock           all idle time, and half of a busy loop, because it may hold that lock
    FULL                statements fill some node              a tenth of the time
    BEHIND              clients have a backlog beside it       the same, and large steps wait
    FREE                none of these                          all idle time, and a tenth of a busy loop

Invariants:
- The slots depend only on the gateway's measurements, and the share only on the cluster's.  So each caller gives only its own.

Not here: the queue that obeys the slots (`dsdb.session.admission`); the turns and rests that obey the share (`dsdb.scheduler`,
`dsdb.env.traffic`).
"""

import enum
from collections.abc import Sequence
from typing import NamedTuple, assert_never

SLOTS, SLOTS_LAGGING, SLOTS_MIN = 32, 16, 4
"""Slots at the start; the fewest to which lag reduces them; the fewest while clients give up."""
FALL, RISE = 0.93, 1.02
"""Factors of the number of slots at each sweep.  Unused slots go as slowly as needed ones come."""
AGE_PART = 0.25
"""The target for the median age of admitted work, as a part of the clients' patience."""
LAG_SAFE_S = 0.5
"""The slots may grow below this lag of an event loop, and must fall above it.  A store's support lasts for half as long again."""
RISE_MAX = 4.0
"""The factor while nobody gives up, as far as the lag stays safe."""
RISE_FAR_BELOW, FAR_BELOW = 1.1, 4
"""The factor while clients give up on statements, but the running ones are so many times younger than they need to be."""
LAG_HIGH_S = 0.02
"""Average lag above which the slots become fewer while clients give up on transactions."""
SHARE_MIN = 0.1
"""Share of the time for long work, if short work leaves none."""
SHARE_AWAITED = 0.5
"""The same while a statement waits for a lock."""


class Usage(enum.Enum):
    """What an admitted transaction does, unless it is idle, sleeps, or waits for its client."""

    SHORT = enum.auto()
    """It runs short statements, and always has a slot."""
    LONG = enum.auto()
    """It runs a long one, and has a slot only in an overload."""
    WAIT = enum.auto()
    """It waits for a lock or a range, and has a slot only in an overload with a convoy, which further transactions would lengthen."""


class Running(NamedTuple):
    """An admitted transaction at a sweep.  Its ages lack the wait for admission."""

    usage: Usage
    transaction_s: float
    statement_s: float


class Load(NamedTuple):
    """The measurements."""

    # Of a gateway, at one sweep.  Each lag is the higher of this node's and that of the nodes for which it waits.
    slots: float = SLOTS
    """Their number so far."""
    running: Sequence[Running] = ()
    """The transactions that have slots."""
    waiting: int = 0
    """The length of the queue."""
    patience_s: float = 0.0
    """How long clients wait before they give up; 0 without an overload."""
    limits_transactions: bool = False
    """Clients give up on whole transactions, although their statements are quick."""
    has_crowd: bool = False
    """Transactions still run that began before the slots were cut.  Their ages do not tell how many slots are right."""
    last_lag_s: float = 0.0
    lasting_lag_s: float = 0.0
    """The lag that both of the last two sweeps have had, so that a single stall does not count."""
    average_lag_s: float = 0.0

    # Of the cluster, by the reports of its nodes.
    is_active: bool = False
    """Some statement runs."""
    has_company: bool = False
    """Statements are steady, and come from several sessions.  The only session of a cluster gains nothing if its own long work yields."""
    has_long: bool = False
    """A long statement runs."""
    is_full: bool = False
    """Short statements fill some node."""
    is_behind: bool = False
    """The clients of some gateway have a backlog."""
    is_awaited: bool = False
    """A statement waits for a lock."""


class LoadState(enum.Enum):
    """What limits the slots."""

    SLOW_TRANSACTIONS = enum.auto()
    LAGGING = enum.auto()
    SLOW_STATEMENTS = enum.auto()
    OPEN = enum.auto()


class WorkState(enum.Enum):
    """What limits long work."""

    AWAITED = enum.auto()
    FULL = enum.auto()
    BEHIND = enum.auto()
    FREE = enum.auto()

    @property
    def share(self) -> float:
        """Return the share of the time in which each piece of long work does not rest."""
        return SHARE_MIN if self in (WorkState.FULL, WorkState.BEHIND) else 1.0

    @property
    def share_min(self) -> float:
        """Return the share of a busy loop that all long work gets together."""
        return SHARE_AWAITED if self is WorkState.AWAITED else SHARE_MIN


class Decision(NamedTuple):
    """What holds until the next measurements."""

    state: LoadState
    slots: float
    work: WorkState


class Pacing(NamedTuple):
    """How some long work rests beyond what its turns do.  The longest rest that applies counts."""

    share: float = 1.0
    """It takes at most this share of the time while any statement runs."""
    rest_max_s: float = 0.0
    """Beside other sessions it rests for as long as its step has taken, up to this.  For large steps that cannot wait for an idle loop."""
    catch_up_s: float = 0.0
    """It waits for up to so long while clients are behind."""


def decide(load: Load) -> Decision:
    """Return the states, and with them the slots and the share of long work."""
    state = _state_of(load)
    return Decision(state, _next_slots(load, state), _work_state_of(load))


def rest_s(load: Load, pacing: Pacing, step_s: float) -> float:
    """Return how long work has to rest after a step."""
    work = _work_state_of(load)
    # The next turn rests for the state's share, which counts towards the work's own.
    for_share_s = step_s * (work.share / pacing.share - 1) if load.is_active else 0.0
    for_others_s = min(step_s, pacing.rest_max_s) if load.has_company else 0.0
    for_backlog_s = pacing.catch_up_s if work is WorkState.BEHIND else 0.0
    return max(for_share_s, for_others_s, for_backlog_s)


def _work_state_of(load: Load) -> WorkState:
    if load.is_awaited:
        return WorkState.AWAITED
    if load.has_company and load.is_full:
        return WorkState.FULL
    return WorkState.BEHIND if load.has_company and load.has_long and load.is_behind else WorkState.FREE


def _state_of(load: Load) -> LoadState:
    if load.limits_transactions:
        return LoadState.SLOW_TRANSACTIONS
    if load.lasting_lag_s > LAG_SAFE_S:
        return LoadState.LAGGING
    return LoadState.SLOW_STATEMENTS if load.patience_s else LoadState.OPEN


def _next_slots(load: Load, state: LoadState) -> float:
    match state:
        case LoadState.SLOW_TRANSACTIONS:
            return _keep_transactions_short(load)
        case LoadState.LAGGING:
            return _reduce_lag(load)
        case LoadState.SLOW_STATEMENTS:
            return _keep_statements_short(load)
        case LoadState.OPEN:
            safe_rise = LAG_SAFE_S / max(load.last_lag_s, LAG_SAFE_S / RISE_MAX)
            return _follow_demand(load, max(safe_rise, 1.0))
        case _:
            assert_never(state)


def _keep_transactions_short(load: Load) -> float:
    age_s = _median([each.transaction_s for each in load.running])
    if _is_too_old(load, age_s) and not load.has_crowd:
        return _fewer(load)
    if load.average_lag_s > LAG_HIGH_S and load.slots >= SLOTS_LAGGING:
        return max(load.slots * FALL, SLOTS_LAGGING)
    return load.slots if load.has_crowd else _follow_demand(load, RISE)


def _reduce_lag(load: Load) -> float:
    used = min(load.slots, len(load.running))
    return max(used * LAG_SAFE_S / load.lasting_lag_s, min(load.slots, SLOTS_LAGGING))


def _keep_statements_short(load: Load) -> float:
    age_s = max(_median([each.statement_s for each in load.running]), load.lasting_lag_s)
    if _is_too_old(load, age_s):
        return _fewer(load)
    return _follow_demand(load, RISE if _is_too_old(load, FAR_BELOW * age_s) else RISE_FAR_BELOW)


def _follow_demand(load: Load, rise: float) -> float:
    """Add slots while transactions wait, and otherwise return slowly to the number at the start."""
    if load.waiting and len(load.running) + load.waiting > load.slots:
        return load.slots * rise
    if load.slots < SLOTS:
        return min(load.slots * rise, SLOTS)
    if len(load.running) < load.slots / 2:
        return max(load.slots / RISE, SLOTS)
    return load.slots


def _fewer(load: Load) -> float:
    return max(min(load.slots, len(load.running)) * FALL, SLOTS_MIN)


def _is_too_old(load: Load, age_s: float) -> bool:
    return age_s > AGE_PART * load.patience_s > 0


def _median(ages_s: list[float]) -> float:
    return sorted(ages_s)[len(ages_s) // 2] if ages_s else 0.0
