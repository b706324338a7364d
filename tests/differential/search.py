"""Compares full-text search with PostgreSQL's: tokens, lexemes, queries, matches, ranks and headlines.

    python -m tests.differential.search "host=127.0.0.1 port=5432 user=root dbname=postgres" [COUNT]

The real texts are the paragraphs of Python's own documentation.  Seeded random texts, documents and queries try the edges.
"""

import ast
import random
import sys
import sysconfig
from collections.abc import Iterable, Iterator, Sequence
from pathlib import Path
from pydoc_data.topics import topics
from typing import Any

import psycopg

from dsdb.sql.errors import SqlError
from dsdb.sql.functions import OVERLOADS
from dsdb.sql.functions.registry import type_of_code
from dsdb.sql.types.search.configurations import CONFIGURATIONS
from dsdb.sql.types.text_format import format_text, parse_text

PIECES = (
    *("a", "ab", "com", "Org", "e", "E", "x", "1", "25", "0", "é", "Über", "\u0301", "中", "٣", "—", "\xa0", "the", "running"),
    *" .....---___//@@:+~&;#<>'\"=\\?!,",
    *(" ", " ", "://", "..", "<b>", "</b>", "<!--", "-->", "<script>", "</script>", "<a b=", "&amp;", ".com", "1.5"),
)
QUERY_PIECES = ("cat", "rats", "the", "a-b", "'x y'", "or", "OR", ":*", ":aB", "<->", "<2>", "<0>", " ", " ", " ", *"&|!()'\"-\\:<,")
DOCUMENT_PIECES = ("a", "b", "'c d'", "é", " ", " ", ":1", ":2A", ",3b", ",70000", *":,'\\*0dC")
OPTIONS = ("", "MaxWords=8, MinWords=3", "MaxFragments=2, MaxWords=7, MinWords=2", "HighlightAll=on", "MaxFragments=5, ShortWord=1")
SHOWN_MAX = 5


def real_texts() -> Iterator[str]:
    docstrings = [
        ast.get_docstring(node) or ""
        for path in sorted(Path(sysconfig.get_path("stdlib")).glob("[h-p]*/*.py"))
        for node in ast.walk(ast.parse(path.read_bytes()))
        if isinstance(node, ast.Module | ast.ClassDef | ast.FunctionDef)
    ]
    yield from dict.fromkeys(part for text in (*topics.values(), *docstrings) for part in text.split("\n\n") if len(part) > 60)


def mixed(chance: random.Random, pieces: Sequence[str], most: int) -> str:
    return "".join(chance.choices(pieces, k=chance.randint(1, most)))


def drawn_query(chance: random.Random, words: Sequence[str], depth: int = 3) -> str:
    if not depth or chance.random() < 0.25:
        return chance.choice(words) + chance.choice(("", "", "", "", "", "", ":*", ":A", ":BD"))
    left, right = (drawn_query(chance, words, depth - 1) for _ in range(2))
    operator = chance.choice(("&", "&", "|", "|", "<->", "<->", "<2>", "<0>"))
    return f"{chance.choice(('', '', '', '!'))}({left} {operator} {chance.choice(('', '', '', '!'))}{right})"


def drawn_document(chance: random.Random, words: Sequence[str]) -> str:
    places = ["" if chance.random() < 0.05 else f":{chance.randint(1, 9)}{chance.choice('ABCDDD')}" for _ in range(chance.randint(0, 9))]
    return " ".join([chance.choice(words) + place for place in places])


def ours(key: str, texts: Sequence[str]) -> str:
    overload = OVERLOADS[key]
    try:
        found = overload.evaluate(*[parse_text(text, type_of_code(code)) for text, code in zip(texts, overload.arguments)])
    except SqlError as error:
        return error.sqlstate
    return format_text(found, type_of_code(overload.result))


def theirs(connection: psycopg.Connection, key: str, texts: Sequence[str]) -> str:
    overload = OVERLOADS[key]
    arguments = ['%s::"char"' if code == "char" else f"%s::{code}" for code in overload.arguments]
    call = f"{overload.name}({', '.join(arguments)})" if overload.name[0].isalpha() else f" {overload.name} ".join(arguments)
    try:
        return connection.execute(f"SELECT concat({call})", texts).fetchall()[0][0]
    except psycopg.DatabaseError as error:
        return str(error.sqlstate)


def compare(connection: psycopg.Connection, title: str, key: str, cases: Iterable[Sequence[Any]]) -> int:
    """Print how many calls of an overload differ, and the shortest ones.  Return their number."""
    results = [(case, ours(key, case), theirs(connection, key, case)) for case in cases]
    different = sorted([result for result in results if result[1] != result[2]], key=lambda result: len(str(result[0])))
    print(f"{title}: {len(different)} of {len(results)} differ")
    for case, own, other in different[:SHOWN_MAX]:
        print(f"  {case!r}\n    dsdb       {own!r}\n    PostgreSQL {other!r}")
    return len(different)


def checks(count: int) -> Iterator[tuple[str, str, list[Sequence[str]]]]:
    chance, words = random.Random(1), ("a", "ab", "b", "c", "d")
    texts = list(real_texts())[:count]
    yield "real texts", "to_tsvector(regconfig,text)", [("english", text) for text in texts]
    yield "languages", "to_tsvector(regconfig,text)", [(name, text) for name in CONFIGURATIONS for text in chance.sample(texts, 8)]
    yield "random texts", "to_tsvector(regconfig,text)", [("english", mixed(chance, PIECES, 12)) for _ in range(count * 3)]
    for name in ("to_tsquery", "websearch_to_tsquery", "phraseto_tsquery"):
        yield name, f"{name}(regconfig,text)", [("english", mixed(chance, QUERY_PIECES, 8)) for _ in range(count)]
    yield "stop words", "to_tsquery(regconfig,text)", [("english", drawn_query(chance, words)) for _ in range(count)]
    yield "literals", "||(tsvector,tsvector)", [(mixed(chance, DOCUMENT_PIECES, 7), drawn_document(chance, words)) for _ in range(count)]
    yield "querytree", "querytree(tsquery)", [(drawn_query(chance, words),) for _ in range(count)]
    yield "@@", "@@(tsvector,tsquery)", [(drawn_document(chance, words), drawn_query(chance, words)) for _ in range(count * 2)]
    asked = []
    for text in texts:
        query = drawn_query(chance, [word for word in text.split() if word.isalpha()] or ["cat"], chance.randint(0, 2))
        asked.append((text, ours("to_tsvector(regconfig,text)", ("english", text)), ours("to_tsquery(regconfig,text)", ("english", query))))
    pairs = [each[1:] for each in asked] + [(drawn_document(chance, words), drawn_query(chance, words, 2)) for _ in range(count)]
    for name in ("ts_rank", "ts_rank_cd"):
        yield name, f"{name}(tsvector,tsquery,int4)", [(*pair, str(chance.choice((0, chance.randrange(64))))) for pair in pairs]
    yield "ts_headline", "ts_headline(regconfig,text,tsquery,text)", [("english", text, q, chance.choice(OPTIONS)) for text, _, q in asked]


if __name__ == "__main__":
    with psycopg.connect(sys.argv[1], autocommit=True) as postgres:
        sys.exit(any([compare(postgres, *check) for check in checks(int(sys.argv[2]) if sys.argv[2:] else 3_000)]))  # noqa: C419
