"""Every form that the syntax blocks of docs/sql/statements.md allow is a statement, and they cover dsdb's own statements."""

import itertools
import re
from collections.abc import Iterator

import pytest

from dsdb.cli.shell.own_sql import OWN_STATEMENTS
from dsdb.driver.copying import read_copy
from dsdb.sql.admin.show import _CLUSTER_SUBJECTS, _SUBJECTS
from dsdb.sql.errors import SqlError
from dsdb.sql.parse.commands import _PRODUCTIONS
from dsdb.sql.parse.parser import parse_statements
from tests.driver.manual_examples import ROOT, blocks

TOKEN = re.compile(r"'[^']*'|\w+|, …|\S")
RULE = re.compile(r"(\w+): (.*)")
READ_BY_CLIENT = re.compile(r"'file'|STDOUT|STDIN(?! \( IMPORT)")
FILLED = {
    "SELECT … FROM": "SELECT * FROM",
    "time …": "time",
    "CREATE INDEX …": "CREATE INDEX ON table",
    "CREATE TABLE …": "CREATE TABLE table (a INT)",
    "a value of system_timestamp()": "471304160130105344",
    "symbol (": "+ (",
    "(key, …)": "(1, …)",
    "(size = { value": "(size = { 100000",
    "(rule = { value": "(rule = { '3'",
    "[(option, …)]": "[(FORMAT csv, …)]",
}
"""Examples for the parts that the page leaves open."""
EXAMPLES = {"table": "t", "column": "a", "database": "d", "number": "8", "pid": "7", "query": "SELECT 1", "value": "'1'", "time": "'-1s'"}
OWN_WORDS = re.compile(r"BACKUP|RESTORE|SCHEDULE|CHANGEFEED|CANCEL|IMPORT INTO|CLUSTER (SETTING|CONFIGURE)|ALTER (NODE|RANGE)|SHOW ")
"""Words that begin no statement of PostgreSQL."""


def forms(tokens: list[str], rules: dict[str, str]) -> list[list[str]]:
    """Consume choices up to a closing bracket, and return all their forms."""
    found: list[list[str]] = []
    parts: list[list[list[str]]] = []
    while (token := tokens.pop(0) if tokens else "}") not in ("]", "}"):
        if token == "|":
            found += joined(parts)
            parts = []
        elif token in ("[", "{"):
            parts.append(forms(tokens, rules) + ([[]] if token == "[" else []))
        elif token in rules:
            parts.append(forms(TOKEN.findall(rules[token]), rules))
        elif token != ", …":
            parts.append([[EXAMPLES.get(token, token)]])
    return found + joined(parts)


def joined(parts: list[list[list[str]]]) -> list[list[str]]:
    return [[word for part in choice for word in part] for choice in itertools.product(*parts)]


def statements_of(block: str) -> Iterator[str]:
    for open_part, example in FILLED.items():
        block = block.replace(open_part, example)
    lines = [line for line in block.replace("\n    ", " ").splitlines() if line]
    rules = {found[1]: found[2] for line in lines if (found := RULE.fullmatch(line))}
    for line in lines:
        if not RULE.fullmatch(line):
            yield from (" ".join(words) for words in forms(TOKEN.findall(line), rules))


def problems_of(block: str) -> list[str]:
    problems = []
    for statement in statements_of(block):
        try:
            read_copy(statement) if READ_BY_CLIENT.search(statement) else parse_statements(statement)
        except SqlError as error:
            # The examples of values need not suit every option.
            if error.sqlstate != "22023":
                problems.append(f"{statement}: {error}")
    return problems


@pytest.mark.parametrize(
    "block", [pytest.param(text, id=str(line)) for line, language, text in blocks(ROOT / "docs/sql/statements.md") if language == "text"]
)
def test_all_forms_are_parsed(block: str) -> None:
    assert problems_of(block) == []


def test_all_own_statements_and_subjects_of_show_are_described() -> None:
    described = [statement for entry in OWN_STATEMENTS.values() for statement in statements_of(entry.syntax)]
    heads = [head for head in map(" ".join, _PRODUCTIONS) if OWN_WORDS.search(head)]
    assert [head for head in heads if not any(statement.startswith(head) for statement in described)] == []
    subjects = {*_SUBJECTS, *_CLUSTER_SUBJECTS} - {"all", "create object"}
    shown = "\n".join(statement.lower() for statement in described if statement.startswith("SHOW"))
    assert [subject for subject in sorted(subjects) if subject not in shown] == []


def test_a_wrong_form_is_noticed() -> None:
    [problem] = problems_of("BACKUP [subject] INTO 'place'\n\nsubject: CLUSTER | SCHEMA name")
    assert problem.startswith("BACKUP SCHEMA name INTO 'place': syntax error")
