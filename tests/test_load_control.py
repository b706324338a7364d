"""The states, the slots, the share of long work and its rests that follow from measurements."""

import ast
import importlib
import inspect

import pytest

from dsdb.load_control import Load, LoadState, Pacing, Running, Usage, WorkState, decide, rest_s


def running(count: int, *, transaction_s: float = 0.01, statement_s: float = 0.01) -> list[Running]:
    return [Running(Usage.SHORT, transaction_s, statement_s)] * count


FULL = Load(slots=100, running=running(100), waiting=50)
IMPATIENT = FULL._replace(patience_s=2.0)
DEADLINES = IMPATIENT._replace(limits_transactions=True)
CASES = {
    "patient clients get slots quickly": (FULL, LoadState.OPEN, 400),
    "but no more than keep the lag safe": (FULL._replace(last_lag_s=0.25), LoadState.OPEN, 200),
    "a single stall takes none away": (FULL._replace(last_lag_s=3.0), LoadState.OPEN, 100),
    "a lasting lag does": (FULL._replace(last_lag_s=1.0, lasting_lag_s=1.0), LoadState.LAGGING, 50),
    "and leaves sixteen": (FULL._replace(last_lag_s=60.0, lasting_lag_s=60.0), LoadState.LAGGING, 16),
    "slow statements": (IMPATIENT._replace(running=running(100, statement_s=0.6)), LoadState.SLOW_STATEMENTS, 93),
    "long transactions of quick statements": (IMPATIENT._replace(running=running(100, transaction_s=1.9)), LoadState.SLOW_STATEMENTS, 110),
    "the same with deadlines": (DEADLINES._replace(running=running(100, transaction_s=1.9)), LoadState.SLOW_TRANSACTIONS, 93),
    "an earlier crowd proves nothing": (
        DEADLINES._replace(running=running(100, transaction_s=1.9), has_crowd=True),
        LoadState.SLOW_TRANSACTIONS,
        100,
    ),
    "four slots stay": (DEADLINES._replace(slots=4, running=running(4, transaction_s=1.9)), LoadState.SLOW_TRANSACTIONS, 4),
    "short transactions get slots slowly": (DEADLINES, LoadState.SLOW_TRANSACTIONS, 102),
}


@pytest.mark.parametrize("name", CASES)
def test_one_sweep(name: str) -> None:
    load, state, slots = CASES[name]
    decision = decide(load)
    assert (decision.state, round(decision.slots)) == (state, slots)


ALONE = Load(is_active=True, has_long=True)
SHARED = ALONE._replace(has_company=True)
BEHIND = SHARED._replace(is_behind=True)
WORK_CASES = {
    "the only session gains nothing by a rest": (ALONE._replace(is_full=True, is_behind=True), WorkState.FREE, 1),
    "a backlog beside a long statement": (BEHIND, WorkState.BEHIND, 0.1),
    "a backlog without one": (BEHIND._replace(has_long=False), WorkState.FREE, 1),
    "a full node": (BEHIND._replace(is_full=True), WorkState.FULL, 0.1),
    "a wait for a lock comes first": (BEHIND._replace(is_full=True, is_awaited=True), WorkState.AWAITED, 1),
}


@pytest.mark.parametrize("name", WORK_CASES)
def test_the_share_of_long_work(name: str) -> None:
    load, state, share = WORK_CASES[name]
    work = decide(load).work
    assert (work, work.share) == (state, share)


REST_CASES = {
    "an idle cluster limits nothing": (Load(), Pacing(share=0.2), 0),
    "any statement enforces a share": (ALONE, Pacing(share=0.2), 0.4),
    "the rests of turns count towards it": (SHARED._replace(is_full=True), Pacing(share=0.05), 0.1),
    "a large step of the only session": (ALONE, Pacing(rest_max_s=1), 0),
    "a large step beside others": (SHARED, Pacing(rest_max_s=1), 0.1),
    "its rest has a limit": (BEHIND, Pacing(rest_max_s=0.02), 0.02),
    "clients are behind": (BEHIND, Pacing(catch_up_s=0.5), 0.5),
    "on a full node they cannot catch up": (BEHIND._replace(is_full=True), Pacing(catch_up_s=0.5), 0),
}


@pytest.mark.parametrize("name", REST_CASES)
def test_the_rest_after_a_step_of_a_tenth_of_a_second(name: str) -> None:
    load, pacing, seconds = REST_CASES[name]
    assert rest_s(load, pacing, 0.1) == pytest.approx(seconds)


MODULES = (
    *("dsdb.load_control", "dsdb.session.admission", "dsdb.session.overload"),
    *("dsdb.scheduler", "dsdb.env.traffic", "dsdb.node.foreground", "dsdb.session.backlog", "dsdb.store.raft_loop.apply_pacing"),
)
CONSTANTS = 56
"""The number may only shrink."""


def constants_of(module_name: str) -> list[str]:
    """Return the public numbers and pacings that a module defines, including those that it derives from others."""
    module = importlib.import_module(module_name)
    assignments = [node for node in ast.parse(inspect.getsource(module)).body if isinstance(node, (ast.Assign, ast.AnnAssign))]
    names = [node.id for each in assignments for node in ast.walk(each) if isinstance(node, ast.Name) and isinstance(node.ctx, ast.Store)]
    return [name for name in names if not name.startswith("_") and type(getattr(module, name, None)) in (int, float, Pacing)]


def test_admission_and_pacing_get_no_further_constant() -> None:
    constants = [name for module in MODULES for name in constants_of(module)]
    assert len(constants) == CONSTANTS, constants
