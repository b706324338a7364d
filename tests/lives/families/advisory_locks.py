"""Advisory locks.  They are shared, so that no session waits; unlocking shows how often a session still holds one."""

from tests.lives.draw import Draw, kind


@kind()
def advisory_lock(draw: Draw) -> str:
    key = draw.one("1", "hashtext('a'), 2")
    return f"SELECT {draw.one('pg_try_advisory_lock', 'pg_try_advisory_xact_lock', 'pg_advisory_unlock')}_shared({key})"
