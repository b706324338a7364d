"""Extensions, which are created, moved and dropped."""

from tests.lives.draw import Draw, kind
from tests.lives.schema import quoted

NAMES = ("unaccent", "uuid-ossp")


@kind()
def change_extension(draw: Draw) -> str:
    name, schema = quoted(draw.pick(NAMES)), quoted(draw.pick(draw.schema.schemas))
    return draw.one(
        f"CREATE EXTENSION{draw.maybe(' IF NOT EXISTS')} {name}{draw.maybe(f' SCHEMA {schema}')}",
        f"ALTER EXTENSION {name} SET SCHEMA {schema}",
        f"DROP EXTENSION{draw.maybe(' IF EXISTS')} {name}",
    )
