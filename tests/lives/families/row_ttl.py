"""Row TTLs, which PostgreSQL lacks.  They are paused, so they delete nothing, but changes of the schema, dumps and backups meet them."""

from tests.lives.draw import Draw, kind, literal
from tests.lives.families.cluster import find_table, stored_table
from tests.lives.life import REFUSED, DifferenceError, Life, command
from tests.lives.script import Command, call

LASTING = "TIMESTAMPTZ '2999-01-01 00:00+00'"
"""Names no column, so the TTL stops no statement that PostgreSQL runs."""


@kind()
def set_row_ttl(draw: Draw) -> Command:
    table = stored_table(draw)
    return call("row_ttl", table, draw.pick(table.columns), draw.one("stays", "stays", "goes"))


@command
def row_ttl(life: Life, name: str, column: str, end: str) -> str | None:
    """Give a table a TTL that uses a column, see that it follows a rename, and leave a lasting one or none."""
    table = find_table(life, name)
    if table is None or column not in map(str, table.columns):
        return "skipped"
    change = f"ALTER TABLE {name} SET (ttl_pause = true, ttl_expiration_expression = "
    if life.ask(change + literal(f"CASE WHEN {column} IS NULL THEN {LASTING} END") + ")", or_else=(REFUSED,)).sqlstate:
        return REFUSED
    life.ask(f"ALTER TABLE {name} RENAME {column} TO renamed_for_ttl")
    [(_, shown)] = life.ask(f"SHOW CREATE TABLE {name}").rows
    life.ask(f"ALTER TABLE {name} RENAME renamed_for_ttl TO {column}")
    life.ask(f"{change}{literal(LASTING)})" if end == "stays" else f"ALTER TABLE {name} RESET (ttl)")
    if "renamed_for_ttl" not in str(shown).partition("ttl_expiration_expression")[2]:
        raise DifferenceError("the TTL does not follow its column", str(shown))
    return None
