"""What stands in a literal, a quoted name or a comment never changes how the statement around it is read.

`DSDB_EXPLORE=1` tries every word that any of the parsers knows in every statement.
"""

import os
import random
import re
from collections.abc import Iterator
from pathlib import Path

import msgspec
import pytest
import trio

from dsdb.cli.shell.runner import fill_in
from dsdb.cli.shell.statement_text import StatementSplitter
from dsdb.driver.copying import read_copy
from dsdb.driver.parameters.names import with_numbers
from dsdb.driver.statement_text import first_word, is_pipelined, is_read_only
from dsdb.session.statement_statistics import form_of
from dsdb.sql import parse
from dsdb.sql.errors import SqlError
from dsdb.sql.parse.parser import parse_expression, parse_statements, parse_type
from dsdb.sql.parse.schema.indexes import ColumnName
from dsdb.sql.parse.tokenizer import tokenize
from dsdb.sql.parse.transfer.copy_command import split_copies
from dsdb.sql.parse.type_names import type_from
from dsdb.sql.passwords.hiding import without_passwords
from dsdb.sql.session.state.session_state import SessionState
from dsdb.sql.text.names import name_parts, quoted_text
from dsdb.sql.text.scanner import unquoted
from dsdb.sqlglot_copy import Postgres, exp
from tests.sql.conformance import LocalDatabase

PARSER_FILES = sorted(Path(parse.__file__).parent.rglob("*.py"))
SIGNS = ("(", ")", ",", ";", "'", '"', "\\", "--", "/*", "*/", "$$", "$1", "?", ":a", "%(a)s", "!", "->", "\n", "é😀", "name$x", "desc$x")
PHRASES = ("overriding system value", "as of system time", "on commit drop", "for read only", "nulls not distinct", "with no data")
WORDS = sorted(
    {word.lower() for path in PARSER_FILES for word in re.findall(r'"([A-Z_]{2,})"', path.read_text())}
    | {word.lower() for word in (*Postgres.Tokenizer.KEYWORDS, *Postgres.Parser.CONSTRAINT_PARSERS, "COUNT", "pg_catalog", "FN", "D")}
)
STATEMENTS = """
SELECT @s, @s AS @n, @s @n, @n.@n, f(@s), (@s), @s::text, @n ? @s, @n ->> @s, @n !~ @s FROM @n @n WHERE @n IN (@s, @s) AND @n LIKE @s
SELECT @n @n FROM @n.@n JOIN @n ON @n = @s GROUP BY @n ORDER BY @n, @s
SELECT CASE @s WHEN @s THEN @s ELSE @n END, ARRAY[@s, @n], INTERVAL '1 day' @n, now() AT TIME ZONE @s, sum(@n) OVER @n FROM @n AS @n (@n)
WITH @n (@n) AS (VALUES (@s)) SELECT @s FROM @n AS OF SYSTEM TIME @s
INSERT INTO @n (@n, @n) VALUES (@s, @s, @s) ON CONFLICT (@n) DO UPDATE SET @n = @s RETURNING @n, @s
UPDATE @n SET @n = @s WHERE @n = @s
DELETE FROM @n USING @n WHERE @n = @s
CREATE TEMP TABLE @n (@n text DEFAULT @s, @n int CHECK (@n <> @s), CONSTRAINT @n PRIMARY KEY (@n, @n DESC), UNIQUE (@n)) ON COMMIT DROP
CREATE TABLE @n (@n text CONSTRAINT @n REFERENCES @n (@n), @n s.@n DEFAULT @s, @n text GENERATED ALWAYS AS (@s) STORED)
CREATE TABLE @n AS SELECT @s @n
CREATE UNIQUE INDEX @n ON @n (@n, (@n || @s)) NULLS NOT DISTINCT WHERE @n <> @s
CREATE VIEW @n (@n) AS SELECT @s @n
CREATE MATERIALIZED VIEW @n AS SELECT @n, @s @n WITH NO DATA
ALTER TABLE @n ADD @n text DEFAULT @s, ALTER @n SET DEFAULT @s, ALTER @n TYPE text USING @s, ADD CHECK (@n = @s), DROP @n
ALTER TABLE @n RENAME @n TO @n
ALTER TABLE @n SPLIT AT VALUES (@s, @s)
DROP TABLE @n, @n.@n
TRUNCATE @n, @n
COMMENT ON COLUMN @n.@n IS @s
CREATE TYPE @n AS ENUM (@s, @s)
ALTER TYPE @n ADD VALUE @s BEFORE @s
ALTER TYPE @n RENAME VALUE @s TO @s
CREATE SEQUENCE @n OWNED BY @n.@n
CREATE SCHEMA @n
CREATE POLICY @n ON @n USING (@n <> @s) WITH CHECK (@n IN (@s, @s))
CREATE ROLE @n PASSWORD @s VALID UNTIL @s
GRANT SELECT (@n) ON @n TO r
SET a.b = @s
SAVEPOINT @n
PREPARE @n (text) AS SELECT @s
EXECUTE @n (@s, @s)
DECLARE @n CURSOR FOR SELECT @s
FETCH 1 FROM @n
EXPLAIN SELECT @s
SHOW CREATE TABLE @n
ANALYZE @n (@n)
CREATE CHANGEFEED @n FOR TABLE @n INTO @s WITH (format @s)
BACKUP DATABASE @n INTO @s
COPY (SELECT @s WHERE @n <> @s) TO STDOUT
""".strip().splitlines()
"""@s is a literal and @n a quoted name.  Each blank may be a comment."""


def literal(text: str, chance: random.Random) -> str:
    """Return one of the spellings of a string."""
    cut = chance.randint(0, len(text))
    return chance.choice(
        [
            quoted_text(text),
            "E'" + text.replace("\\", "\\\\").replace("'", "\\'") + "'",
            "e'" + "".join(f"\\x{byte:02x}" for byte in text[:cut].encode()) + "'\n" + quoted_text(text[cut:].replace("\\", "\\\\")),
            "U&'" + "".join(f"!+{ord(character):06X}" for character in text) + "' UESCAPE '!'",
            f"$tag${text}$tag$",
            quoted_text(text[:cut]) + " -- '\n" + quoted_text(text[cut:]),
        ]
    )


def name(text: str, chance: random.Random) -> str:
    """Return one of the spellings of a quoted name."""
    quoted = '"' + text.replace('"', '""') + '"'
    return chance.choice([quoted, "U&" + quoted.replace("\\", "\\\\")])


def comment(text: str, chance: random.Random) -> str:
    """Return a comment with a text in it."""
    inner = text.replace("/*", "/ *").replace("*/", "* /")
    return chance.choice([f" /* /* {inner} */ {inner} */ ", " --" + text.replace("\n", " ") + "\n"])


def filled(template: str, texts: list[str], chance: random.Random) -> str:
    """Put texts into the places of a statement, in turn, and comments with them between its words."""
    places = iter(range(1000))

    def put(found: re.Match[str]) -> str:
        if found[0] == " ":
            return comment(chance.choice(texts), chance) if chance.random() < 0.2 else " "
        return (literal if found[0] == "@s" else name)(texts[next(places) % len(texts)], chance)

    return re.sub(r"@[sn]|(?<!'1) ", put, template)


def texts_to_try(chance: random.Random, count: int) -> Iterator[list[str]]:
    """Yield lists of three texts: signs, keywords, and phrases that begin at any place."""
    is_exploring = bool(os.environ.get("DSDB_EXPLORE"))
    yield from ([word] * 3 for word in ((*SIGNS, *WORDS) if is_exploring else ("(", ")", *chance.sample([*SIGNS, *WORDS], count))))
    for _ in range(count):
        words = chance.choice(PHRASES).split() * 2
        yield words[(begin := chance.randrange(3)) : begin + 3]
        yield ["".join(chance.choices([*SIGNS, *PHRASES, " "], k=4)) for _ in range(3)]


def shape(value: object) -> list[object]:
    """Return the classes and values in a parsed statement, in order.  A kept SQL text counts as its tokens."""
    if isinstance(value, exp.Expr):
        return [type(value), *shape({key: part for key, part in value.args.items() if part})]
    if isinstance(value, msgspec.Struct):
        found: list[object] = [type(value)]
        for key, part in msgspec.structs.asdict(value).items():
            is_sql = isinstance(part, str) and (key == "query" or (key == "text" and hasattr(value, "tree")))
            is_sql |= key == "text" and hasattr(value, "query")
            found += [token.text for token in tokenize(part)] if is_sql else [] if key in ("start", "position") else shape(part)
        return found
    if isinstance(value, ColumnName):
        return [value.name, value.is_descending]
    if isinstance(value, list | tuple | dict):
        return [each for part in (value.items() if isinstance(value, dict) else value) for each in shape(part)]
    return [value]


@pytest.mark.parametrize("template", STATEMENTS, ids=lambda template: " ".join(template.split()[:3]))
def test_any_text_in_quotes_or_comments_leaves_a_statement_as_it_is(template: str) -> None:
    chance = random.Random(template)
    read = split_copies if template.startswith("COPY") else parse_statements
    plain = ["zqa", "zqb", "zqc"]
    model = shape(read(filled(template, plain, chance)))
    for texts in texts_to_try(chance, 6):
        sql = filled(template, texts, chance)
        assert shape(read(sql)) == [texts[plain.index(part)] if part in plain else part for part in model], sql


def test_the_driver_and_the_shell_skip_any_text_in_quotes_or_comments() -> None:
    chance = random.Random(1)
    for texts in texts_to_try(chance, 40):
        first, second = filled(" SELECT @s AS @n , ", texts, chance), filled(" UPDATE @n SET a = @s ", texts, chance)
        assert (first_word(first), is_read_only(first + "1;"), is_read_only(f"{first}1;{second}")) == ("select", True, False)
        assert (is_pipelined(second), is_pipelined(second + "RETURNING a")) == (True, False)
        assert with_numbers(f"{first}:a, {second}", {"a": 1}) == (f"{first}$1, {second}", [1])
        assert fill_in(f"{first}:a, :'a'{second}", {"a": "x"}) == f"{first}x, 'x'{second}"
        splitter = StatementSplitter()
        lines = f"{first}1;{second}+1;".splitlines(keepends=True)
        assert [found for line in lines for found in splitter.feed(line)] == [f"{first}1".strip(), f"{second}+1".strip()]
        assert form_of(filled("SELECT @s FROM t", texts, chance)) == "SELECT ? FROM t"
        assert without_passwords(f"PASSWORD{comment(texts[0], chance)}{literal(texts[1], chance)} LOGIN") == "PASSWORD '****' LOGIN"
        copy = read_copy(filled(" COPY t (@n) FROM @s (NULL @s, HEADER) ", texts, chance))
        assert (copy.columns, copy.file, copy.options) == ((texts[0],), texts[1], {"null": texts[2], "header": "true"})
        query = filled("SELECT @s, (@n) ", texts, chance)
        assert read_copy(f"COPY ({query}) TO {literal(') TO STDOUT', chance)}").query == query


def test_any_text_is_stored_and_read_back() -> None:
    script = (
        "CREATE TABLE @n (@n text DEFAULT @s CHECK (@n <> @s || 'x'), zq int, PRIMARY KEY (@n DESC))",
        "CREATE INDEX ON @n (zq) WHERE @n = @s",
        "CREATE POLICY @n ON @n USING (@n = @s)",
        "CREATE VIEW zq AS SELECT @n, @s AS zq FROM @n WHERE @n = @s",
        "COMMENT ON TABLE @n IS @s",
        "INSERT INTO @n (zq) VALUES (1)",
    )

    async def scenario() -> None:
        database, session, chance = LocalDatabase(), SessionState(), random.Random(2)
        await database.found()
        try:
            for text, *_ in texts_to_try(chance, 3):
                text = text[:15]
                for template in script:
                    await database.run(session, filled(template, [text], chance))
                table = quoted_text(' public . "' + text.replace('"', '""') + '" ')
                [(result, rows)] = await database.run(session, f"SELECT *, obj_description({table}::regclass) FROM zq")
                assert (result.columns[0].name, rows) == (text, [(text, text, text)])
                await database.run(session, filled("DROP TABLE @n CASCADE", [text], chance))
        finally:
            database.close()

    trio.run(scenario)


@pytest.mark.parametrize(
    ("word", "value"),
    [
        (r"E'\b\f\n\r\t\v\q\\\'''\101\x41\xc3\xa9\xg'", "\b\f\n\r\tvq\\''AAéxg"),
        (r"E'\u00e9\uD83D\uDE00\U0001F600'", "é😀😀"),
        (r"U&'d\0061t\+000061 \\ \D83D\DE00'", "data \\ 😀"),
        ("""u&"d!0061t!!" /* a */ uescape '!'""", "dat!"),
        ("$a$ $b$ $$ $a$", " $b$ $$ "),
        (r"'\'", "\\"),
    ],
)
def test_a_literal_has_postgresqls_value(word: str, value: str) -> None:
    assert unquoted(word) == value


@pytest.mark.parametrize(
    ("sqlstate", "words"),
    [
        ("22025", [r"E'caf\u0e9'", r"E'\U00e9'"]),
        ("22021", [r"E'\xff'", r"E'\0'", r"E'\xc3'"]),
        ("22P02", ["B'12'", "X'g'"]),
        ("42601", [r"E'\uD83D'", r"E'\u0000'", r"U&'\00e'", r"U&'\+110000'", "U&'a' UESCAPE '+'", "'a' 'b'", "'a' /**/\n'b'"]),
        ("42601", ["'a", r"E'a\'", '"a', "$a$ $b$", "1 /* /* */", "1 {# a #}"]),
    ],
)
def test_a_bad_literal_has_postgresqls_error(sqlstate: str, words: list[str]) -> None:
    for word in words:
        with pytest.raises(SqlError) as caught:
            parse_statements(f"SELECT {word}")
        assert caught.value.sqlstate == sqlstate, word


def test_escapes_that_a_released_version_stored_keep_their_values() -> None:
    assert parse_expression(r"e'\v \u0e9 \xff \n '''").name == "\v u0e9 ÿ \n '"


@pytest.mark.parametrize("type_name", ["Date", "map", "array", "text x", "int[]"])
def test_a_quoted_type_is_the_users_unless_it_is_spelled_as_a_built_in_one(type_name: str) -> None:
    assert parse_expression(f'NULL::"{type_name}"').args["to"].args["kind"].name == type_name


def test_a_built_in_type_in_quotes_may_have_any_case_if_no_type_of_the_user_has_that_name() -> None:
    names = ('"INTEGER"', '"double precision"', '"VARCHAR"(3)')
    assert [type_from(parse_type(name)) for name in names] == [type_from(parse_type(name.replace('"', ""))) for name in names]


def test_names_are_not_taken_for_marks_or_split_at_blanks() -> None:
    assert parse_expression("(SELECT 1 AS call$x, 2 AS name$x)").this.named_selects == ["call$x", "name$x"]
    assert parse_expression('extract("year" FROM d)').name.lower() == "year"
    assert name_parts(' "public" . "a . b" ') == ("public", "a . b")


def test_parsers_compare_words_through_keyword_alone() -> None:
    """`token.text` is the same for the keyword USING, the name "using" and the string 'using'."""
    found = [f"{path.name}: {line.strip()}" for path in PARSER_FILES for line in path.read_text().splitlines() if ".text.upper()" in line]
    assert [line for line in found if not line.startswith("cursor.py")] == []
