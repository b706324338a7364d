"""Finds the golden scripts of statements, runs them over a local store, and prints their results."""

import re
from pathlib import Path

from dsdb.sql.errors import SqlError
from dsdb.sql.session.state.session_state import SessionState
from dsdb.sql.types.text_format import format_text
from tests.sql.conformance import LocalDatabase

SCRIPTS = sorted((Path(__file__).parent / "scripts").glob("*.sql"))


async def shown(database: LocalDatabase, session: SessionState, statement: str) -> str:
    try:
        gathered = await database.run(session, statement)
    except SqlError as error:
        lines = [f"{error.sqlstate} {error.message}"]
        lines += [f"detail: {error.detail}"] if error.detail else []
        lines += [f"hint: {error.hint}"] if error.hint else []
        return "\n".join(lines)
    lines = []
    for result, rows in gathered:
        if result.columns:
            lines.append(" | ".join(column.name for column in result.columns))
        for row in rows:
            values = ["NULL" if value is None else format_text(value, column.type) for value, column in zip(row, result.columns)]
            lines.append(" | ".join(values) if values else "(a row without columns)")
        lines += [f"{notice.severity.lower()}: {notice.sqlstate} {notice}" for notice in result.notices]
        lines.append(result.tag if result.batches is None else f"{result.tag} {len(rows)}")
    return "\n".join(lines)


async def replayed(text: str, locale: str = "") -> str:
    """Run a script, and return it with its current output.  locale: options of CREATE DATABASE, for a database of its own."""
    database, blocks = LocalDatabase(), []
    sessions = {"root": SessionState()}
    await database.found()
    if locale:
        await database.run(sessions["root"], f"CREATE DATABASE own {locale}")
        sessions["root"] = SessionState(database="own")
    for block in text.strip().split("\n\n"):
        statement = block.split("\n---\n")[0].removesuffix("\n---")
        code = "\n".join(line for line in statement.split("\n") if not line.startswith("#"))
        other = re.match(r"-- session (\w+)\n", code)
        user = "root" if other is None else other[1]
        session = sessions.setdefault(user, SessionState(user=user))
        blocks.append(f"{statement}\n---\n{await shown(database, session, code)}" if code else statement)
    database.close()
    return "\n\n".join(blocks) + "\n"


def comparable(script: str) -> list[list[str]]:
    """Return the lines of the blocks that both executors must answer alike.  Without ORDER BY, they are sorted."""
    left_out = re.compile(r"\bEXPLAIN\b|# Executors differ:")
    blocks = [block for block in script.strip().split("\n\n") if not left_out.search(block.split("\n---\n")[0])]
    return [block.split("\n") if "ORDER BY" in block else sorted(block.split("\n")) for block in blocks]
