"""Collations, which are created, given to columns, moved and dropped, and the locale of a database.  PostgreSQL needs ICU for them."""

from tests.lives.draw import Draw, kind
from tests.lives.life import Life, Session, command
from tests.lives.schema import quoted

NAMES = ("german", "By Number")


@command
def locale(life: Life, name: str) -> None:
    """Create the database again, with a locale of ICU.  It must be the first step."""
    assert not life.sessions, "they would be ended"
    life.inspector.close()
    life.servers.renew(f"TEMPLATE template0 LOCALE_PROVIDER icu ICU_LOCALE '{name}'")
    life.inspector = Session(life.servers, "psycopg", 1)


@kind()
def change_collation(draw: Draw) -> str:
    name = quoted(draw.pick(NAMES))
    return draw.one(
        f"CREATE COLLATION {name} (provider = icu, locale = '{draw.one('de', 'und-u-kn')}')",
        f'CREATE COLLATION IF NOT EXISTS {name} FROM "sv-x-icu"',
        f"ALTER COLLATION {name} RENAME TO {quoted(draw.pick(NAMES))}",
        f"DROP COLLATION IF EXISTS {name}",
    )


@kind(2)
def collate_column(draw: Draw) -> str:
    """Give a column one collation, or take it.  Two columns with different ones could not be compared."""
    table = draw.relation()
    column = draw.pick(each for each in table.columns if each.sort == "text" and not each.is_generated)
    return f"""ALTER TABLE {draw.name(table)} ALTER {column} TYPE {column.type}{draw.maybe(' COLLATE "de-x-icu"', 0.8)}"""
