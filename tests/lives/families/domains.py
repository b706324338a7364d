"""Domains over integers, whose constraints and defaults change under the columns that have them."""

from tests.lives.draw import Draw, kind
from tests.lives.schema import quoted

NAMES = ("amount", "Level")
_CONDITIONS = ("VALUE >= 0", "VALUE < 100", "VALUE <> 7", "VALUE % 11 < 10")
_CONSTRAINTS = ("lower", "upper")


@kind(2)
def create_domain(draw: Draw) -> str:
    base = draw.name(draw.pick(draw.schema.domains)) if draw.schema.domains and draw.chance(0.3) else "int"
    return f"CREATE DOMAIN {draw.new_name(NAMES)} AS {base}{draw.maybe(' DEFAULT 3')}{draw.maybe(f' CHECK ({draw.pick(_CONDITIONS)})')}"


@kind(3)
def alter_domain(draw: Draw) -> str:
    constraint = draw.pick(_CONSTRAINTS)
    action = draw.one(
        f"ADD CONSTRAINT {constraint} CHECK ({draw.pick(_CONDITIONS)})",
        f"DROP CONSTRAINT IF EXISTS {constraint}",
        f"{draw.one('SET', 'DROP', 'DROP')} NOT NULL",
        draw.one("SET DEFAULT 2", "DROP DEFAULT"),
    )
    return f"ALTER DOMAIN {draw.name(draw.pick(draw.schema.domains))} {action}"


@kind()
def move_domain(draw: Draw) -> str:
    name = draw.name(draw.pick(draw.schema.domains))
    return draw.one(
        f"ALTER DOMAIN {name} RENAME TO {quoted(draw.pick(NAMES))}",
        f"ALTER DOMAIN {name} SET SCHEMA {quoted(draw.pick(draw.schema.schemas))}",
        f"ALTER DOMAIN {name} OWNER TO {draw.role()}",
        f"DROP DOMAIN {name}",
    )
