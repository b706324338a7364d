"""Transactions and savepoints around all other steps."""

from collections.abc import Iterator

from tests.lives.draw import Draw, habit, kind


@kind(10)
def begin(draw: Draw) -> str:
    return "SAVEPOINT s" if draw.life.in_transaction else f"BEGIN{draw.maybe(' READ ONLY', 0.05)}"


@kind(4)
def set_isolation(draw: Draw) -> Iterator[str]:
    # PostgreSQL and released nodes lack the setting.
    name = "CASE WHEN current_setting('isolation_mode', true) IS NULL THEN 'app.mode' ELSE 'isolation_mode' END"
    yield f"SELECT set_config({name}, '{draw.one('postgres', 'postgres', 'strict')}', false) AS mode"
    yield f"SET default_transaction_isolation = '{draw.one('read committed', 'read committed', 'repeatable read', 'serializable')}'"


@kind(4)
def savepoint(draw: Draw) -> Iterator[str]:
    if not draw.life.in_transaction:
        yield "BEGIN"
    yield "SAVEPOINT s"


@kind()
def set_constraints(draw: Draw) -> Iterator[str]:
    if draw.life.in_transaction:
        yield f"SET CONSTRAINTS ALL {draw.one('IMMEDIATE', 'DEFERRED')}"


@kind()
def discard_temporary(draw: Draw) -> str:
    return "DISCARD TEMP"


def _has_savepoint(draw: Draw) -> bool:
    words = (getattr(step, "sql", "").partition(" ")[0] for step in reversed(draw.life.script))
    return next((word for word in words if word in ("BEGIN", "SAVEPOINT", "RELEASE")), "") == "SAVEPOINT"


@habit
def end_transaction(draw: Draw) -> Iterator[str]:
    status = draw.session.theirs.status
    if status != "idle" and _has_savepoint(draw) and draw.chance(0.8 if status == "failed" else 0.15):
        yield "ROLLBACK TO s" if status == "failed" or draw.chance(0.7) else "RELEASE s"
    elif status == "failed" and draw.chance(0.95):
        yield draw.one("ROLLBACK", "ROLLBACK", "COMMIT")
    elif status == "open" and draw.chance(0.15):
        yield draw.one("COMMIT", "COMMIT", "COMMIT", "ROLLBACK")
