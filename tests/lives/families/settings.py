"""Sessions and their settings: the time zone, the search path, settings of the application, start-up options, resets, and executors."""

from collections.abc import Iterator

from tests.lives.clients import DRIVERS
from tests.lives.draw import Draw, habit, kind, listed
from tests.lives.life import SESSION_START, Life, Session, command
from tests.lives.schema import quoted
from tests.lives.script import Command, call
from tests.lives.servers import NODES

ZONES = ("UTC", "Asia/Tokyo", "America/New_York", "Asia/Kolkata")
OPTIONS = ("", "-c TimeZone=Asia/Tokyo", '-c search_path="Shop",public', "-c search_path=app,public -c app.shop=3")
_SHOWN = "SELECT current_user::text, current_schemas(false)::text, current_setting('TimeZone') AS zone"


def _set(draw: Draw) -> str:
    return "SET LOCAL" if draw.life.in_transaction and draw.chance(0.4) else "SET"


@kind(5)
def set_time_zone(draw: Draw) -> str:
    return f"{_set(draw)} TIME ZONE '{draw.pick(ZONES)}'"


@kind(4)
def set_search_path(draw: Draw) -> str:
    return f"{_set(draw)} search_path = {listed(map(quoted, draw.some(draw.schema.schemas, 3)))}"


@kind(2)
def set_own_setting(draw: Draw) -> str:
    value = draw.one(1, 2, 3)
    call = f"set_config('app.shop', '{value}', false)"
    return draw.one(f"{_set(draw)} app.shop = '{value}'", f"SELECT {call}", f"SELECT CASE WHEN {value} > 1 THEN {call} END AS shop")


@kind()
def use_setting_for_rows(draw: Draw) -> str:
    """Change a setting for some rows, and read it for all."""
    change = f"CASE WHEN n = {draw.one(1, 2, 4)} THEN set_config('app.shop', n::text, {draw.one('true', 'false')}) END"
    return f"SELECT n, {change} AS changed, current_setting('app.shop') AS shop FROM generate_series(1, 3) AS n"


@kind()
def set_read_only(draw: Draw) -> Iterator[str]:
    if draw.chance(0.4):
        yield "SET default_transaction_read_only = on"


@kind(3)
def reset(draw: Draw) -> Iterator[str]:
    yield draw.one("RESET ALL", "DISCARD ALL", "RESET search_path", "RESET TimeZone", "SET TIME ZONE DEFAULT")
    yield _SHOWN
    yield SESSION_START


@kind()
def show_settings(draw: Draw) -> str:
    # Released versions tell the native driver the name of the column in lower case.
    zone = _SHOWN if draw.session.driver == "native" else "SHOW TimeZone"
    return draw.one(_SHOWN, zone, "SHOW search_path", "SHOW is_superuser", "SHOW transaction_read_only", "SHOW app.shop")


@habit
def write_again(draw: Draw) -> Iterator[str]:
    if draw.schema.is_read_only and draw.chance(0.4):
        yield "RESET default_transaction_read_only"


@kind(8)
def choose_executor(draw: Draw) -> Command:
    return call("executor", draw.pick(draw.life.sessions), draw.one("engine", "engine", "rows", "auto"))


@command
def executor(life: Life, name: str, value: str) -> None:
    """Set the executor of a session in dsdb alone.  A failed transaction keeps the one that it has."""
    if name in life.sessions and life.sessions[name].ours.status != "failed":
        life.ask(f"SET executor = {value}", life.sessions[name].ours)


@kind(4)
def choose_distribution(draw: Draw) -> Command:
    return call("distribute", draw.pick(draw.life.sessions), draw.one("always", "always", "always", "never", "auto"))


@command
def distribute(life: Life, name: str, value: str) -> None:
    """Set whether a session of dsdb runs its queries as graphs of stages.  These need DuckDB."""
    if name in life.sessions and life.sessions[name].ours.status != "failed":
        executor(life, name, "engine")
        life.ask(f"SET distribute = {value}", life.sessions[name].ours)


@kind()
def choose_batching(draw: Draw) -> Command:
    return call("batch_routines", draw.pick(draw.life.sessions), draw.one("on", "on", "off"))


@command
def batch_routines(life: Life, name: str, value: str) -> None:
    """Set whether a session of dsdb runs routines for batches of rows."""
    if name in life.sessions and life.sessions[name].ours.status != "failed":
        life.ask(f"SET batch_routines = {value}", life.sessions[name].ours)


@kind(2)
def reconnect(draw: Draw) -> Command:
    driver = draw.pick(DRIVERS)
    options = draw.pick(OPTIONS) if driver != "native" else ""
    return call("connect", draw.pick(draw.life.sessions), driver, draw.random.randint(1, NODES), options)


@command
def connect(life: Life, name: str, driver: str, node: str, options: str = "") -> None:
    """Open a session, in place of the one of that name."""
    if name in life.sessions:
        life.sessions[name].close()
    life.sessions[name] = Session(life.servers, driver, int(node), options)


@kind()
def nonstandard_strings(draw: Draw) -> Iterator[str]:
    for value in ("off", "on"):
        yield f"SET standard_conforming_strings = {value}"
        yield rf"SELECT '\10{draw.one(1, 2)}\\' AS text"
