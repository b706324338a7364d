"""The shell on a terminal: a prompt with history, highlighting, completion, and statements over several lines."""

import io
import os
from pathlib import Path

from prompt_toolkit import PromptSession
from prompt_toolkit.application import get_app
from prompt_toolkit.auto_suggest import AutoSuggestFromHistory
from prompt_toolkit.buffer import Buffer
from prompt_toolkit.filters import Condition
from prompt_toolkit.history import FileHistory, History, InMemoryHistory
from prompt_toolkit.key_binding import KeyBindings, KeyPressEvent
from prompt_toolkit.lexers import PygmentsLexer
from pygments.lexers.sql import PostgresLexer  # type: ignore[import-untyped]

from dsdb.cli.output_encoding import describe_unwritable
from dsdb.cli.shell.backslash_commands import MetaCommands
from dsdb.cli.shell.completion import SqlCompleter
from dsdb.cli.shell.runner import Shell
from dsdb.cli.shell.statement_text import BackslashCommand, QuitShell, StatementSplitter, is_farewell
from dsdb.sql.passwords.hiding import without_passwords
from dsdb.sql.ports.transaction_status import TransactionStatus

HISTORY_FILE = "~/.dsdb_history"
SETTINGS_FILE = "~/.dsdbrc"


def prompt_mark(status: TransactionStatus) -> str:
    """Return `*` in an open transaction, and `!` in a failed one, as psql does."""
    return {TransactionStatus.ACTIVE: "*", TransactionStatus.FAILED: "!"}.get(status, "")


def _keys() -> KeyBindings:
    """Let Enter keep the indentation of the line before, but not within quotes, where it would become part of the value."""
    keys = KeyBindings()

    @keys.add("enter", filter=Condition(lambda: not _is_complete(get_app().current_buffer.text)))
    def _(event: KeyPressEvent) -> None:
        splitter = StatementSplitter()
        splitter.feed(event.current_buffer.document.text_before_cursor)
        event.current_buffer.newline(copy_margin=not splitter.is_within_quotes)

    return keys


def _is_complete(text: str) -> bool:
    """Return whether Enter runs the text: a backslash command, or statements that all end with `;`."""
    if not text.strip() or text.lstrip().startswith("\\") or is_farewell(text):
        return True
    splitter = StatementSplitter()
    found = splitter.feed(text + "\n")
    return splitter.is_blank or (bool(found) and isinstance(found[-1], BackslashCommand))


class _StatementHistory(FileHistory):
    """Statements in a file, without the passwords of roles."""

    def store_string(self, string: str) -> None:
        """Add a statement."""
        super().store_string(without_passwords(string))


def _history() -> History:
    path = Path(os.environ.get("DSDB_HISTORY", HISTORY_FILE)).expanduser()
    try:
        with path.open("a"):
            pass
    except OSError:
        return InMemoryHistory()
    return _StatementHistory(str(path))


def _run_settings(meta: MetaCommands) -> None:
    """Run the user's file of settings, if there is one."""
    path = Path(os.environ.get("DSDBRC", SETTINGS_FILE)).expanduser()
    if path.is_file():
        meta.run(f"\\i {path}")


def run_prompt(shell: Shell, meta: MetaCommands, *, runs_settings: bool = True) -> None:
    """Read and run until the user ends it."""
    if runs_settings:
        _run_settings(meta)
    shell.is_prompting = True
    session: PromptSession[str] = PromptSession(
        history=_history(),
        lexer=PygmentsLexer(PostgresLexer),
        completer=SqlCompleter(shell, meta.names),
        complete_while_typing=False,
        auto_suggest=AutoSuggestFromHistory(),
        prompt_continuation=lambda width, line, wrapped: "> ".rjust(width),
    )
    session.key_bindings = _keys()
    session.multiline = Condition(lambda: not _is_complete(_buffer(session).text))
    while True:
        try:
            unfinished, shell.unfinished = shell.unfinished, ""
            sign = "=" if shell.conditionals.is_active else "@"
            text = session.prompt(f"{shell.target.database}{sign}{prompt_mark(shell.connection.transaction_status)}> ", default=unfinished)
        except KeyboardInterrupt:
            del shell.conditionals.blocks[-1:]
            continue
        except EOFError:
            return
        try:
            shell.run_lines(io.StringIO(text + "\n"), meta.run)
        except QuitShell:
            return
        except KeyboardInterrupt:
            shell.err.write("interrupted\n")
        except UnicodeEncodeError as error:
            shell.err.write(f"ERROR: {describe_unwritable(error)}\n")


def _buffer(session: PromptSession[str]) -> Buffer:
    return session.default_buffer
