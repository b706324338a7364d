"""The golden scripts of `test_statement_scripts`, over PostgreSQL's protocol and through node 3 of a cluster.

Each script gets a cluster of its own, in simulated time.  A few scripts run by default; `make scripts` runs all.
"""

import os
import re
from pathlib import Path

import pytest

from dsdb.env import Address
from dsdb.protocol.postgres.frames import Fields, message
from dsdb.sql.errors import SqlError
from dsdb.sql.parse.parser import parse_statements
from dsdb.sql.parse.tokenizer import split_statements, tokenize
from dsdb.sql.text.dialects import DIALECT_HINT
from tests.node.hosts import Host, Hosts, simulate
from tests.session.postgres_client import SYNC, Client, bind, describe, execute, parse, text
from tests.sql.golden_scripts import SCRIPTS

SAMPLE = frozenset({"sequences_are_altered", "sessions_have_settings"})
CHOSEN = [path for path in SCRIPTS if os.environ.get("DSDB_ALL_SCRIPTS") or path.stem in SAMPLE]
OF_DEPLOYMENT = re.compile(
    r"\bEXPLAIN\b|\bSHOW (RANGES|NODES|STATISTICS|CONSISTENCY|JOBS)|\bsystem\.|CONFIGURE PLACEMENT|SCATTER|ALTER NODE|CANCEL JOB"
    r"|pg_stat_activity|::bytea::text"
)
"""Statements whose output shows nodes, ranges, sessions or times, or follows `bytea_output`.  They must only have no internal error."""


def statements_of(code: str) -> list[str]:
    """Split a text, because the scripts expect each statement to commit by itself.  A text with a syntax error stays whole."""
    try:
        parse_statements(code)
    except SqlError:
        return [code]
    return [code[group[0].start : group[-1].end + 1] for group in split_statements(tokenize(code))]


async def shown(client: Client, code: str) -> str:
    """Run a text, and return its output as the scripts have it."""
    outputs = []
    for statement in statements_of(code):
        is_done, output = await shown_alone(client, statement)
        if not is_done:
            return output
        outputs.append(output)
    return re.sub(r"pg_temp_\d+", "pg_temp_0", "\n".join(outputs))


async def shown_alone(client: Client, statement: str) -> tuple[bool, str]:
    """Prepare, describe and run a statement, as asyncpg and JDBC do.  Return whether it succeeded, and its output."""
    await client.stream.send_all(parse(statement, "s") + describe("S", "s") + bind(name="s") + execute() + SYNC)
    lines, notices, error = list[str](), list[str](), None
    while (heard := await client.next()) is not None and heard[0] != ord("Z"):
        kind, fields = chr(heard[0]), Fields(heard[1])
        if kind == "T":
            names = [(fields.text(), fields.take(18))[0] for _ in range(fields.count())]
            lines += [" | ".join(names)] if names else []
        elif kind == "D":
            values = [fields.value() for _ in range(fields.count())]
            texts = ["NULL" if value is None else value.decode() for value in values]
            lines.append(" | ".join(texts) if texts else "(a row without columns)")
        elif kind == "C":
            lines, notices = [*lines, *notices, fields.text()], []
        elif kind in "EN":
            parts = {chr(part[0]): part[1:].decode() for part in heard[1].split(b"\0") if part}
            if kind == "N":
                notices.append(f"{parts['S'].lower()}: {parts['C']} {parts['M']}")
            else:
                # Sessions add this hint, and the scripts run without one.
                if hint := parts.pop("H", "").removeprefix(DIALECT_HINT).lstrip():
                    parts["H"] = hint
                more = [f"{word}: {parts[key]}" for key, word in (("D", "detail"), ("H", "hint")) if key in parts]
                error = "\n".join([f"{parts['C']} {parts['M']}", *more])
    await client.ask(message(b"C", text("Ss")), SYNC)
    return error is None, error or "\n".join(lines)


@pytest.mark.parametrize("path", CHOSEN, ids=lambda path: path.stem)
def test_script_through_node_3(path: Path) -> None:
    differences, blocks = [], path.read_text().strip().split("\n\n")

    async def body(hosts: Hosts) -> None:
        first = await hosts.start(Host("a", Address("10.0.0.1", 7432)))
        await hosts.start(Host("b", Address("10.0.0.2", 7432)), first)
        third = await hosts.start(Host("c", Address("10.0.0.3", 7432)), first)
        clients: dict[str, Client] = {}
        for block in blocks:
            statement, _, expected = f"{block}\n".partition("\n---\n")
            code = "\n".join(line for line in statement.split("\n") if not line.startswith("#"))
            if not code.strip():
                continue
            other = re.match(r"-- session (\w+)\n", code)
            user = "root" if other is None else other[1]
            if user not in clients:
                clients[user] = Client(await hosts.network.host("client").connect(third.address))
                await clients[user].open(user=user)
            found = await shown(clients[user], code)
            if found.startswith("XX") or (found != expected.removesuffix("\n") and not OF_DEPLOYMENT.search(code)):
                differences.append(f"{code}\n--- expected\n{expected}--- found\n{found}\n")

    simulate(body)
    assert not differences, "\n".join(differences)
