"""Schemas, and moves between them."""

from tests.lives.draw import Draw, kind
from tests.lives.families.tables import OBJECT_WORDS
from tests.lives.schema import quoted

NAMES = ("app", "Shop", "my schema")


@kind()
def create_schema(draw: Draw) -> str:
    return f"CREATE SCHEMA {quoted(draw.fresh(NAMES, draw.schema.schemas))}"


@kind()
def change_schema(draw: Draw) -> str:
    name = quoted(draw.pick(each for each in draw.schema.schemas if each != "public"))
    if draw.chance(0.7):
        return f"ALTER SCHEMA {name} RENAME TO {quoted(draw.fresh(NAMES, draw.schema.schemas))}"
    return f"DROP SCHEMA {name}{draw.maybe(' CASCADE', 0.5)}"


@kind()
def comment_on_schema(draw: Draw) -> str:
    name = quoted(draw.pick(each for each in draw.schema.schemas if each != "public"))
    return f"COMMENT ON SCHEMA {name} IS {draw.pick(('NULL', repr('a; b')))}"


@kind(2)
def set_schema(draw: Draw) -> str:
    relation = draw.relation("rvmS")
    return f"ALTER {OBJECT_WORDS[relation.kind]} {draw.name(relation)} SET SCHEMA {quoted(draw.pick(draw.schema.schemas))}"


@kind()
def create_schema_with_elements(draw: Draw) -> str:
    return f"{create_schema(draw)} CREATE VIEW seen AS SELECT id FROM kept CREATE TABLE kept (id int PRIMARY KEY, note text)"
