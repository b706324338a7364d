"""Drops, doubles and swaps tokens and clauses in the statements of the golden scripts, and compares dsdb with PostgreSQL.

    statement ─▶ mutants ─▶ both parsers refuse it, or it runs on the tables that the script has created so far

A fault is an invalid statement that runs, a valid one that gets a syntax error, or an internal error.
"""

import random
import re
from collections import Counter
from collections.abc import Iterator
from pathlib import Path

from dsdb.sql.text.scanner import masked, statement_spans
from tests.differential.grammar.databases import CANCELLED, INTERNAL, SYNTAX, Ours, Theirs, empty_databases
from tests.differential.grammar.kept_forms import in_postgres_forms, with_quoted_names

SCRIPTS = sorted((Path(__file__).parents[2] / "sql" / "scripts").glob("*.sql"))
SCRIPTS = [script for script in SCRIPTS if not script.stem.startswith("newer_")]
"""Without those whose syntax PostgreSQL 15 lacks."""

_TOKEN = re.compile(r"""'#*'|"#*"|\d+\.\d+|[\w$]+|::|:=|\.\.|[-+*/<>=~!@#%^&|?]+|\S""")
_BEGINS_CLAUSE = re.compile(
    r"(?i),|;|SELECT|FROM|WHERE|GROUP|HAVING|WINDOW|ORDER|LIMIT|OFFSET|FETCH|FOR|JOIN|ON|USING|SET|VALUES|RETURNING|WITH|WHEN|THEN|ELSE|AS"
    r"|UNION|OVER|FILTER|INTO|TO|DEFAULT|NOT|CHECK|PRIMARY|UNIQUE|REFERENCES|CONSTRAINT|COLLATE|GENERATED|INCLUDE|INITIALLY|LANGUAGE"
)
_ONLY_PARSED = re.compile(
    r"(?i)(BEGIN|START|COMMIT|END|ROLLBACK|ABORT|SAVEPOINT|RELEASE|PREPARE TRANSACTION"
    r"|COPY|VACUUM|DISCARD|SET|RESET|EXECUTE|DEALLOCATE|\w+ DATABASE)\b"
)
"""Statements that would disturb the transaction in which mutants run."""
_READS = re.compile(r"(?i)(SELECT|VALUES|EXPLAIN|TABLE)\b")


def statements_of(script: Path) -> Iterator[str]:
    """Yield the statements of a golden script."""
    for block in script.read_text().strip().split("\n\n"):
        code = "\n".join(line for line in block.split("\n---")[0].split("\n") if not line.startswith("#"))
        yield from (code[start:end].rstrip(";") for start, end in statement_spans(code))


def tokens_of(statement: str) -> list[str]:
    """Split a statement into tokens, also within a body in PL/pgSQL."""
    pieces = statement.split("$$")
    if len(pieces) == 3 and re.search(r"(?i)^DO\b|plpgsql", statement):
        return [*tokens_of(pieces[0]), "$$", *tokens_of(pieces[1]), "$$", *tokens_of(pieces[2])]
    return [statement[found.start() : found.end()] for found in _TOKEN.finditer(masked(statement))]


def mutant(tokens: list[str], chance: random.Random) -> str:
    """Drop or double a token or a clause, or swap it with the next one."""
    clauses = [at for at, token in enumerate(tokens) if token == "(" or _BEGINS_CLAUSE.fullmatch(token)]
    if clauses and chance.random() < 0.4:
        start = chance.choice(clauses)
        middle = _end_of_clause(tokens, start)
        end = _end_of_clause(tokens, middle)
    else:
        start = chance.randrange(len(tokens))
        middle, end = start + 1, start + 2
    first, second = tokens[start:middle], tokens[middle:end]
    return " ".join([*tokens[:start], *chance.choice([second, first + first + second, second + first]), *tokens[end:]])


def _end_of_clause(tokens: list[str], start: int) -> int:
    depth = 0
    for at in range(start, len(tokens)):
        if not depth and at > start and (tokens[start] == "(" or tokens[at] in (")", "$$") or _BEGINS_CLAUSE.fullmatch(tokens[at])):
            return at
        depth = max(depth + (tokens[at] == "(") - (tokens[at] == ")"), 0)
    return len(tokens)


async def faults_in(script: Path, postgres: str, seed: int, count: int, counts: Counter[str]) -> list[str]:
    """Try `count` mutants of each statement of a script.  counts: gets the numbers of valid and invalid ones."""
    faults: list[str] = []
    async with empty_databases(postgres) as (theirs, ours):
        theirs.keep("SET statement_timeout = 1000")  # a changed loop or recursion may never end
        for statement in statements_of(script):
            chance, tokens = random.Random(f"{seed} {statement}"), tokens_of(statement)
            runs = _may_run(statement)
            is_shared = not (theirs.attempt if runs else theirs.parse)(statement).sqlstate
            for text in dict.fromkeys(mutant(tokens, chance) for _ in range(count)):
                if is_shared:
                    faults += await _compare(text, theirs, ours, counts, runs=runs and _may_run(text))
                elif (outcome := ours.parse(text)).sqlstate == INTERNAL:
                    faults.append(f"internal error: {text}\n    {outcome.message}")
            if is_shared and runs and not _READS.match(statement) and not (await ours.keep(statement)).sqlstate:
                theirs.keep(statement)
    return faults


def _may_run(text: str) -> bool:
    """A mutant can be several statements: without BEGIN ATOMIC, the END of a body would commit."""
    return not any(_ONLY_PARSED.match(text, start) for start, _ in statement_spans(text))


async def _compare(text: str, theirs: Theirs, ours: Ours, counts: Counter[str], *, runs: bool) -> list[str]:
    ask = theirs.attempt if runs else theirs.parse
    expected, found = ask(text), ours.parse(text)
    if runs and not found.sqlstate and expected.sqlstate != CANCELLED:
        found = await ours.attempt(text)
    counts["invalid" if expected.sqlstate == SYNTAX else "valid"] += 1
    if found.sqlstate == INTERNAL:
        return [f"internal error: {text}\n    {found.message}"]
    # PostgreSQL finds a wrong option only when the statement runs, and has its object, and so with an assignment without a value.
    has_checked = (runs and not re.search("IF EXISTS|= ;", text)) or found.message.startswith("syntax error")
    # Of an unknown attribute PostgreSQL only warns, and dsdb refuses what it would have to ignore.
    is_unknown_attribute = re.fullmatch(r'(aggregate|operator) attribute "\w+" not recognized', found.message)
    if found.sqlstate == SYNTAX and not expected.sqlstate and has_checked and not is_unknown_attribute:
        return [f"valid, but refused: {text}\n    {found.message}"]
    if expected.sqlstate == SYNTAX and not found.sqlstate:
        is_listed = any(ask(each).sqlstate != SYNTAX for each in in_postgres_forms(text))
        if not is_listed and all(ask(each).sqlstate for each in with_quoted_names(text)):
            return [f"invalid, but ran: {text}\n    {expected.message}"]
        counts["kept forms"] += 1
    return []
