"""Text search configurations, which are created, changed, indexed with and dropped."""

from collections.abc import Iterator

from tests.lives.draw import Draw, kind
from tests.lives.schema import quoted

KIND = "TEXT SEARCH CONFIGURATION"
NAMES = ("plain words", "stems")


@kind()
def use_configuration(draw: Draw) -> Iterator[str]:
    name, table = quoted(draw.pick(NAMES)), draw.relation()
    column = draw.pick(each for each in table.columns if each.sort == "text")
    yield f"DROP {KIND} IF EXISTS {name} CASCADE"
    yield f"CREATE {KIND} {name} (COPY = english)"
    if (dictionary := draw.one("simple", "german_stem", "roots")) == "roots":
        yield "DROP TEXT SEARCH DICTIONARY IF EXISTS roots CASCADE"
        yield "CREATE TEXT SEARCH DICTIONARY roots (TEMPLATE = snowball, language = english)"
    yield f"ALTER {KIND} {name} ALTER MAPPING FOR asciiword WITH {dictionary}"
    yield f"CREATE INDEX ON {draw.name(table)} USING gin (to_tsvector('{name}', {column}))"
    yield f"SELECT {column} FROM {draw.name(table)} WHERE to_tsvector('{name}', {column}) @@ 'ab | long:*'"


@kind()
def change_configuration(draw: Draw) -> str:
    name = f"{KIND} {quoted(draw.pick(NAMES))}"
    return draw.one(f"COMMENT ON {name} IS 'words'", f"DROP {name}{draw.maybe(' CASCADE')}")


@kind()
def index_words(draw: Draw) -> str:
    table = draw.relation()
    column = draw.pick(each for each in table.columns if each.sort == "text")
    return f"CREATE INDEX ON {draw.name(table)} USING gin (to_tsvector('english', {column}))"
