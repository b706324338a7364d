"""Text search configurations, which are created, changed, indexed with and dropped."""

from tests.lives.draw import Draw, kind
from tests.lives.schema import quoted

NAMES = ("plain words", "stems")


@kind()
def change_configuration(draw: Draw) -> str:
    name = f"TEXT SEARCH CONFIGURATION {quoted(draw.pick(NAMES))}"
    return draw.one(
        f"DROP {name.replace('CONFIGURATION', 'CONFIGURATION IF EXISTS')} CASCADE; CREATE {name} (COPY = english);"
        f" ALTER {name} ALTER MAPPING FOR asciiword WITH {draw.one('simple', 'german_stem')}",
        f"COMMENT ON {name} IS 'words'",
        f"DROP {name}{draw.maybe(' CASCADE')}",
    )


@kind()
def index_words(draw: Draw) -> str:
    table = draw.relation()
    column = draw.pick(each for each in table.columns if each.sort == "text")
    return f"CREATE INDEX ON {draw.name(table)} USING gin (to_tsvector('{draw.one('english', *map(quoted, NAMES))}', {column}))"
