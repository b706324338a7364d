r"""The steps of a life, and their text.  A script has one step a line, and replays without the generator.

\connect a psycopg 3                     a command with its arguments; the families define the commands
a> INSERT INTO t VALUES ($1) \bind [7]   a statement of session a, with parameters in JSON
a> COPY t FROM STDIN \bind ["1\n"]       the only parameter of a COPY is its data
"""

import json
import shlex
from typing import Any, NamedTuple

_BIND = r" \bind "


class Statement(NamedTuple):
    """SQL for both databases.  The generator leaves `session` empty for the current one."""

    sql: str
    parameters: tuple[Any, ...] = ()
    session: str = ""

    def __str__(self) -> str:
        bound = _BIND + json.dumps(self.parameters, ensure_ascii=False) if self.parameters else ""
        return f"{self.session}> {self.sql}{bound}"


class Command(NamedTuple):
    """A step that PostgreSQL does not take: a restart, a backup, a comparison."""

    name: str
    arguments: tuple[str, ...] = ()

    def __str__(self) -> str:
        return "\\" + shlex.join((self.name, *self.arguments))


Step = Statement | Command


def call(name: str, *arguments: object) -> Command:
    return Command(name, tuple(map(str, arguments)))


def parse_script(text: str) -> list[Step]:
    """Read a script.  Empty lines and those that begin with # are left out."""
    steps: list[Step] = []
    for line in map(str.strip, text.splitlines()):
        if line.startswith("\\"):
            steps.append(call(*shlex.split(line[1:])))
        elif line and not line.startswith("#"):
            session, _, rest = line.partition("> ")
            sql, _, bound = rest.partition(_BIND)
            steps.append(Statement(sql, tuple(json.loads(bound or "[]")), session))
    return steps
