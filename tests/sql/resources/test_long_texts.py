"""Long texts have the same tokens, errors and results as short ones."""

import random

import pytest
import trio

from dsdb.sql.errors import SqlSyntaxError
from dsdb.sql.parse.parser import parse_statements
from dsdb.sql.parse.tokenizer import tokenize
from dsdb.sql.session.state.session_state import SessionState
from tests.sql.conformance import LocalDatabase

PARTS = (
    "1, ",
    "'it''s, --', ",
    '"a, ""b", ',
    "-- one, two\n",
    "/* a, 'b */ ",
    "$$ x, ' $$, ",
    "$tag$ , $$ $tag$ , ",
    "a AND b IS NOT NULL OR ",
    "CASE WHEN a THEN b ",
    "ORDER BY c, ",
    "x::text || 'é, ', ",
    "E'a\\', ', ",
    "/* a /* b, */ c, */ ",
)


@pytest.mark.parametrize("seed", range(4))
def test_a_long_text_has_the_tokens_of_its_parts(seed: int) -> None:
    parts = random.Random(seed).choices(PARTS, k=2_000)
    expected, offset = [], 0
    for part in parts:
        expected += [(token.kind, token.text, token.start + offset, token.end + offset) for token in tokenize(part)]
        offset += len(part)
    assert [(token.kind, token.text, token.start, token.end) for token in tokenize("".join(parts))] == expected


def test_an_error_in_a_long_text_has_its_position() -> None:
    text = "SELECT " + "1, " * 5_000 + "2 FROM WHERE"
    with pytest.raises(SqlSyntaxError) as caught:
        parse_statements(text)
    assert caught.value.position == text.index("WHERE") + 1


def test_any_of_a_long_array_works_like_a_list_of_values() -> None:
    async def scenario() -> None:
        database, session = LocalDatabase(), SessionState()
        await database.found()
        try:
            await database.run(session, "CREATE TABLE t (id INT PRIMARY KEY); INSERT INTO t VALUES (1), (2), (3)")
            [(_, rows)] = await database.run(session, "EXPLAIN SELECT * FROM t WHERE id = ANY (ARRAY[1, 3])")
            assert rows[0][0].startswith("Index Scan using t_pkey")
            least, many = -(2**63), ", ".join(map(str, range(-100, 3)))
            found = await database.run(session, f"SELECT count(*) FROM t WHERE id + 0 IN ({least}, {many})")
            assert found[0][1] == [(2,)]
            shown = "SELECT 1 = ANY (ARRAY[1, NULL]), 1 = ANY (ARRAY[2, NULL]), 1 = ANY (ARRAY[2, 3])"
            assert (await database.run(session, shown))[0][1] == [(True, None, False)]
        finally:
            database.close()

    trio.run(scenario)
