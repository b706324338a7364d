"""The shell's own commands, such as \\d.  Those that only list something are in `listings`."""

import contextlib
import difflib
import io
import itertools
import os
import shlex
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable
from getpass import getpass
from pathlib import Path
from typing import IO, NamedTuple

from dsdb.cli.shell import conditionals
from dsdb.cli.shell.conditionals import SWITCHES
from dsdb.cli.shell.listings import LISTINGS, definition_query, function_lines, kind_query, references_query, routines_query, view_query
from dsdb.cli.shell.result_formats import FORMATS, FormatError
from dsdb.cli.shell.runner import ResultChunks, Shell, fill_in
from dsdb.cli.shell.script_text import script_lines
from dsdb.cli.shell.statement_help import OUTLINES, outline
from dsdb.cli.shell.statement_text import QuitShell, describe_error
from dsdb.driver.statement_text import first_word
from dsdb.errors import DataError, Error
from dsdb.protocol.messages import Column
from dsdb.sql.catalog.virtual.system_tables import SYSTEM_SCHEMA
from dsdb.sql.ddl.roles.passwords import make_verifier
from dsdb.sql.errors import SqlError
from dsdb.sql.text.names import quoted_name, quoted_text

INCLUDES_MAX = 50
"""Files that include one another with \\i."""
WATCH_S = 2.0
"""Time between two runs of \\watch."""

HELP = """\
Statements
  ;               ends a statement, which may take several lines.  Ctrl-C cancels the one that runs
  \\g [FILE]       run the statement before it, or the last one again; write its result to a file, or to a program after |
  \\gx             the same, with rows as lists of their columns
  \\gset [PREFIX]  run it, and store its one row in variables that are named as the columns
  \\gexec          run it, and then each value of its result as a statement
  \\gdesc          show the columns of a query without running it
  \\watch [SEC]    run it again every 2 seconds until Ctrl-C
  \\e [FILE]       edit it, or a file, in $EDITOR, and run it; \\ef NAME edits a routine, and \\ev NAME a view
  \\p              print it; \\w FILE writes it, and \\r drops it
  \\errverbose     all fields of the last error
  \\h [STATEMENT]  the outline of a statement

Tables
  \\d [TABLE]      tables, or the columns and the definition of one, with its indexes and the foreign keys that refer to it;
                  \\d+ adds statistics and ranges
  \\dt [PATTERN]   tables; \\dt+ adds rows and sizes as estimated by statistics
  \\di [TABLE]     indexes                \\dv [PATTERN]  views
  \\ds             sequences              \\dn            schemas
  \\df [PATTERN]   routines, or if there are none, built-in functions; \\df+ adds languages, owners and privileges
  \\sf NAME        a routine's definition \\dD [PATTERN]  domains
  \\du             roles and their sessions
  \\dp [PATTERN]   privileges             \\ddp           default privileges
  \\l              databases              \\dT [PATTERN]  types
  \\sv NAME        a view's definition    \\dm [PATTERN]  materialized views
  \\dx [PATTERN]   extensions             \\dP [PATTERN]  partitioned tables
  \\da [PATTERN]   aggregates             \\do [PATTERN]  operators
  \\dO [PATTERN]   collations             \\dF [PATTERN]  text search configurations
  \\dL [PATTERN]   languages              \\dX [PATTERN]  statistics objects
  \\dRp [PATTERN]  publications           \\dRs [PATTERN] subscriptions
  \\drds [ROLE]    defaults of settings   \\dconfig [PATTERN] settings

Results
  \\x [auto]       show rows as lists of their columns, or no longer; auto: if a table is too wide
  \\a              leave out the padding of columns, or no longer; \\f TEXT sets their separator
  \\t [on|off]     show only rows, without names and count, or no longer
  \\short          show only the first and last rows, and the columns that fit, or no longer
  \\timing         show how long statements take, or no longer
  \\o [FILE]       write results to a file, or to a program after |, until the next \\o
  \\pset NAME VAL  null: text for NULL; pager: on, off; format: table, unaligned, csv, json, markdown, arrow, parquet;
                  also expanded, fieldsep and tuples_only

Files and variables
  \\copy …         COPY, as without the backslash: files are read and written here
  \\i FILE         run the statements of a file; \\ir FILE looks for it beside the file that runs
  \\set [NAME VAL] set a variable, used as :NAME, or quoted as :'NAME' or :"NAME"; \\unset NAME
  \\echo TEXT      print a text; \\qecho writes it among the results, and \\warn to standard error
  \\prompt [TEXT] NAME  read a variable from standard input
  \\getenv NAME VAR  set a variable from the environment; \\setenv VAR [VAL] changes the environment
  \\if VAL         run lines only if a value is true, with \\elif VAL, \\else and \\endif; :{?NAME} is true if a variable is set
  \\cd [DIR]       change the directory
  \\! [COMMAND]    run a command of the system

  \\c DATABASE     go on in another database
  \\conninfo       the connection; \\encoding shows its encoding
  \\password [ROLE] change a password, yours or that of a role
  \\?              this help
  \\q, exit, quit  end (also Ctrl-D)

At its start, the prompt runs ~/.dsdbrc ($DSDBRC).
"""

_ALIASES = {
    "dg": "du",
    "edit": "e",
    "help": "h",
    "include": "i",
    "include_relative": "ir",
    "list": "l",
    "out": "o",
    "print": "p",
    "quit": "q",
    "reset": "r",
    "write": "w",
}
_WITHOUT_VARIABLES = ("!", "copy", "restrict", "unrestrict")
"""Commands whose arguments stay as they are typed.  So does a program after |."""


class _Output(NamedTuple):
    """Where \\o and \\g write: a file, or a program's input."""

    stream: IO[str]
    program: "subprocess.Popen[str] | None"

    def close(self) -> None:
        """Close it, and wait for the program.  Raises OSError."""
        self.stream.close()
        if self.program is not None:
            self.program.wait()


def _unquoted(text: str) -> str:
    """Return an argument without its single quotes, in which \\t is a tab and \\n a new line."""
    is_quoted = len(text) > 1 and text[0] == text[-1] == "'"
    return text[1:-1].replace("''", "'").replace("\\t", "\t").replace("\\n", "\n") if is_quoted else text


def _open_output(argument: str) -> _Output:
    if argument.startswith("|"):
        program = subprocess.Popen(argument[1:], shell=True, stdin=subprocess.PIPE, text=True)
        assert program.stdin is not None
        return _Output(program.stdin, program)
    return _Output(Path(argument).expanduser().open("w", encoding="utf-8"), None)


class MetaCommands:
    """Runs backslash commands on a shell."""

    def __init__(self, shell: Shell) -> None:
        self._shell = shell
        self._key: str | None = None
        """The key of \\restrict, which dumps of PostgreSQL begin with, so that their data cannot run commands."""
        self._output: _Output | None = None
        """What \\o has opened."""
        self._console = shell.out
        self._directories: list[Path] = []
        """Those of the files that run, the innermost last."""
        self.commands: dict[str, Callable[[str], bool]] = {
            "!": self._run_program,
            "?": self._help,
            "a": self._toggle_aligned,
            "c": self._change_database,
            "cd": self._change_directory,
            "connect": self._change_database,
            "conninfo": self._describe_connection,
            "copy": lambda argument: shell.run(f"COPY {argument}"),
            "d": self._describe,
            "d+": self._describe_more,
            "df": self._list_functions,
            "e": self._edit,
            "echo": self._say,
            "ef": lambda name: self._with_function(name, self._edit_text),
            "encoding": self._show_encoding,
            "errverbose": self._show_last_error,
            "ev": lambda name: self._with_view(name, self._edit_text),
            "f": self._set_separator,
            "g": self._go,
            "gdesc": self._describe_result,
            "getenv": self._read_environment,
            "gexec": self._go_and_execute,
            "gset": self._go_and_set,
            "gx": self._go_expanded,
            "h": self._outline,
            "i": self._include,
            "ir": lambda argument: self._include(str(self._directories[-1] / argument) if self._directories else argument),
            "o": self._redirect,
            "p": lambda _: self._say(shell.begun_statement or shell.last_statement),
            "password": self._change_password,
            "prompt": self._ask,
            "pset": self._set_view,
            "q": self._quit,
            "qecho": lambda text: self._say(_unquoted(text), shell.out),
            "r": self._drop_statement,
            "restrict": self._restrict,
            "set": self._set_variable,
            "setenv": self._set_environment,
            "sf": lambda name: self._with_function(name, self._say),
            "short": self._toggle_short,
            "sv": lambda name: self._with_view(name, lambda text: self._say(text, shell.out)),
            "t": self._toggle_only_rows,
            "timing": self._toggle_timing,
            "unrestrict": self._lift_restriction,
            "unset": self._unset_variable,
            "w": self._write_statement,
            "warn": lambda text: self._say(_unquoted(text), shell.err),
            "watch": self._watch,
            "x": self._toggle_expanded,
        }
        """By name without the backslash."""
        self.names = sorted([*self.commands, *LISTINGS, *conditionals.COMMANDS])

    def run(self, line: str) -> bool:
        """Run a command; say whether it succeeded.  Raises QuitShell."""
        name, _, argument = line.removeprefix("\\").replace("\t", " ", 1).partition(" ")
        if name.startswith("!") and len(name) > 1:
            name, argument = "!", f"{name[1:]} {argument}"
        name, argument = self._resolve(name.rstrip(";")), argument.strip()
        if name != "f" and argument.split() != ["fieldsep", ";"]:
            argument = argument.rstrip(";")
        if self._key is not None and name != "unrestrict":
            return self._fail("backslash commands are restricted; only \\unrestrict is allowed")
        if name not in _WITHOUT_VARIABLES and not argument.startswith("|"):
            argument = fill_in(argument, self._shell.variables)
        if name in conditionals.COMMANDS:
            problem = self._shell.conditionals.apply(name, _unquoted(argument))
            return problem is None or self._fail(problem)
        if not self._shell.conditionals.is_active:
            return True
        if name in LISTINGS:
            return self._shell.run(LISTINGS[name](argument))
        if name in self.commands:
            return self.commands[name](argument)
        close = difflib.get_close_matches(name, self.names, 1, cutoff=0.5)
        return self._fail(f"there is no command \\{name}; {f'did you mean {chr(92)}{close[0]}?  ' if close else ''}\\? lists them")

    def run_file(self, file: IO[bytes], encoding: str | None = None) -> bool:
        """Run a script, beside which its \\ir looks for files; say whether all of it succeeded.  Raises QuitShell, OSError, DataError."""
        name = getattr(file, "name", None)
        self._directories.append(Path(name).parent if isinstance(name, str) and os.path.isfile(name) else Path())
        try:
            return self._shell.run_lines(script_lines(file, encoding), self.run)
        finally:
            self._directories.pop()

    def close(self) -> None:
        """Close what \\o has opened."""
        if self._output is not None:
            output, self._output = self._output, None
            self._shell.use_output(self._console)
            output.close()

    def _resolve(self, name: str) -> str:
        """Return the command for another spelling.  A listing without more details also answers to its name with a plus sign."""
        plain = _ALIASES.get(name.removesuffix("+"), name.removesuffix("+"))
        return plain if name in _ALIASES or (plain in LISTINGS and name not in LISTINGS) else name

    def _fail(self, message: str) -> bool:
        self._shell.err.write(f"ERROR: {message}\n")
        return False

    def _say(self, message: str, out: IO[str] | None = None) -> bool:
        print(message, file=out or self._console, flush=True)
        return True

    def _confirm(self, message: str) -> bool:
        return self._shell.is_quiet or self._say(message)

    # The statement before the command, or the last one.

    def _take_statement(self) -> str:
        statement, self._shell.begun_statement = self._shell.begun_statement or self._shell.last_statement, ""
        return statement

    def _go(self, argument: str) -> bool:
        statement = self._take_statement()
        if not statement:
            return self._fail("there is no statement to run")
        if not argument:
            return self._shell.run_typed(statement, self._shell.lines)
        try:
            output = _open_output(argument)
            try:
                with self._shell.redirected(output.stream):
                    return self._shell.run_typed(statement, self._shell.lines)
            finally:
                output.close()
        except OSError as error:
            return self._fail(f"cannot write to {argument!r}: {error.strerror or error}")

    def _go_expanded(self, argument: str) -> bool:
        before, self._shell.is_expanded = self._shell.is_expanded, True
        try:
            return self._go(argument)
        finally:
            self._shell.is_expanded = before

    def _go_into(self, take_rows: Callable[[ResultChunks], None]) -> bool:
        self._shell.take_rows = take_rows
        try:
            return self._go("")
        finally:
            self._shell.take_rows = None

    def _go_and_set(self, prefix: str) -> bool:
        def store(result: ResultChunks) -> None:
            rows = list(itertools.islice(result.texts(), 2))
            if len(rows) != 1:
                raise FormatError(f"\\gset needs one row, but got {'several' if rows else 'none'}")
            for column, text in zip(result.columns, rows[0]):
                if not (name := prefix + column.name).isidentifier():
                    raise FormatError(f"{name!r} cannot be a variable: name the column with AS")
                if text is None:
                    self._unset_variable(name)
                else:
                    self._shell.variables[name] = text

        return self._go_into(store)

    def _go_and_execute(self, argument: str) -> bool:
        statements: list[str] = []
        is_read = self._go_into(lambda result: statements.extend(text for row in result.texts() for text in row if text))
        return is_read and all(map(self._shell.run, statements))

    def _describe_result(self, argument: str) -> bool:
        shell = self._shell
        shell.last_statement = self._take_statement()
        if first_word(shell.last_statement.lstrip("( ")) not in ("select", "with", "values", "table", "from"):
            return self._fail("\\gdesc needs a query")
        columns: list[Column] = []
        shell.take_rows = lambda result: columns.extend(result.columns)
        try:
            # A sub-query cannot have a WITH query that writes.
            is_valid = shell.run(f"SELECT * FROM (\n{fill_in(shell.last_statement, shell.variables)}\n) AS described LIMIT 0")
        finally:
            shell.take_rows = None
        rows = ", ".join(f"({quoted_text(column.name)}, {quoted_text(str(column.type).lower())})" for column in columns)
        return is_valid and (not rows or shell.run(f'SELECT * FROM (VALUES {rows}) AS described ("Column", "Type")'))

    def _drop_statement(self, argument: str) -> bool:
        self._shell.begun_statement = ""
        return self._confirm("The unfinished statement is dropped.")

    def _write_statement(self, argument: str) -> bool:
        try:
            with contextlib.closing(_open_output(_unquoted(argument))) as output:
                return self._say(self._shell.begun_statement or self._shell.last_statement, output.stream)
        except OSError as error:
            return self._fail(f"cannot write to {argument!r}: {error.strerror or error}")

    def _show_last_error(self, argument: str) -> bool:
        if (error := self._shell.last_error) is None:
            return self._say("No statement has failed.")
        return self._say("\n".join(f"{name}: {text}" for name, text in error.diag._asdict().items() if text))

    def _watch(self, argument: str) -> bool:
        options = {word.partition("=")[0] if "=" in word else "i": word.rpartition("=")[2] for word in argument.split()}
        try:
            pause_s, left = float(options.pop("i", WATCH_S)), int(options.pop("c", 0))
        except ValueError:
            pause_s, left = -1.0, 0
        if pause_s < 0 or options:
            return self._fail("expected \\watch [SECONDS] [c=COUNT]")
        statement = self._take_statement()
        if not statement:
            return self._fail("there is no statement to watch")
        view = self._shell.view
        was_paged, view.is_paged = view.is_paged, False
        try:
            while True:
                self._say(f"{time.strftime('%a %d %b %Y %H:%M:%S')} (every {pause_s:g} s)")
                if not self._shell.run_typed(statement):
                    return False
                left -= 1
                if not left:
                    return True
                time.sleep(pause_s)
        except KeyboardInterrupt:
            return self._say("")
        finally:
            view.is_paged = was_paged

    def _edit(self, argument: str) -> bool:
        return self._edit_file(Path(argument).expanduser()) if argument else self._edit_text(self._take_statement())

    def _edit_text(self, statement: str) -> bool:
        with tempfile.TemporaryDirectory(prefix="dsdb-") as directory:
            path = Path(directory, "statement.sql")
            path.write_text(f"{statement};\n", encoding="utf-8")
            return self._edit_file(path)

    def _edit_file(self, path: Path) -> bool:
        editor = os.environ.get("DSDB_EDITOR") or os.environ.get("VISUAL") or os.environ.get("EDITOR") or "vi"
        before = path.read_text(encoding="utf-8") if path.exists() else ""
        if subprocess.run(f"{editor} {shlex.quote(str(path))}", shell=True, check=False).returncode:
            return self._fail(f"the editor {editor!r} failed; $EDITOR names another one")
        text = path.read_text(encoding="utf-8") if path.exists() else ""
        if text == before:
            return self._say("Nothing was changed, and nothing was run.")
        self._say(text.rstrip("\n"))
        return self._shell.run_lines(io.StringIO(text), self.run)

    def _outline(self, argument: str) -> bool:
        if not argument:
            return self._say("\\h STATEMENT describes one of: " + ", ".join(OUTLINES))
        text = outline(argument)
        return self._fail(f"there is no outline of {argument!r}; \\h lists the statements") if text is None else self._say(text)

    # Tables and connections.

    def _describe(self, argument: str) -> bool:
        if not argument:
            return self._shell.run("SHOW TABLES")
        is_described = self._shell.run(f"SHOW COLUMNS FROM {argument}")
        if not is_described or argument.lower().startswith(f"{SYSTEM_SCHEMA}."):
            return is_described
        query = references_query(argument)
        return self._shell.run(f"SHOW CREATE TABLE {argument}") and (not self._found(query) or self._shell.run(query))

    def _found(self, query: str) -> list[str]:
        """Return the first column of a query about the catalogue; nothing if it fails."""
        try:
            return [str(row[0]) for row in self._shell.rows(query)]
        except Error as error:
            self._shell.ignore(error)
            return []

    def _describe_more(self, argument: str) -> bool:
        if not argument:
            return self.run("\\dt+")
        details = (f"SHOW STATISTICS FOR TABLE {argument}", f"SHOW RANGES FROM TABLE {argument}")
        return self._describe(argument) and (self._found(kind_query(argument)) == ["v"] or all(map(self._shell.run, details)))

    def _list_functions(self, pattern: str) -> bool:
        """List the routines of users.  If none has such a name, list the built-in functions."""
        query = routines_query(pattern)
        if self._found(query):
            return self._shell.run(query)
        return self._say("\n".join(function_lines(pattern)) or f"no function is named like {pattern}")

    def _with_function(self, argument: str, use: Callable[[str], bool]) -> bool:
        if not argument:
            return self._fail("expected NAME, or NAME(TYPES) if several routines have the name")
        try:
            return use(str(self._shell.rows(definition_query(argument))[0][0]).rstrip("\n"))
        except Error as error:
            return self._fail(error.message)

    def _with_view(self, argument: str, use: Callable[[str], bool]) -> bool:
        found = self._found(view_query(argument)) if argument else []
        return use(found[0].rstrip(";")) if found else self._fail(f"{argument!r} is not a view; \\dv lists them")

    def _show_encoding(self, argument: str) -> bool:
        if not argument:
            return self._say("UTF8")
        return _unquoted(argument).upper() in ("UTF8", "UTF-8") or self._fail("the shell uses UTF8; --encoding names that of a script")

    def _change_database(self, argument: str) -> bool:
        if not argument:
            return self._say(f'The database is "{self._shell.target.database}", the user "{self._shell.target.user}".')
        try:
            known = {str(row[0]) for row in self._shell.rows("SHOW DATABASES")}
            if argument not in known:
                return self._fail(f'database "{argument}" does not exist; \\l lists them')
            self._shell.change_database(argument)
        except Error as error:
            self._shell.err.write(describe_error(error, "") + "\n")
            return False
        return self._confirm(f'The database is "{argument}" now.')

    def _describe_connection(self, argument: str) -> bool:
        target, connection = self._shell.target, self._shell.connection
        if target.is_embedded:
            place = f"embedded in this process, with data in {target.directory or 'memory'}"
        else:
            hosts = ", ".join(f"{host}:{port}" for host, port in target.hosts)
            place = f"node {connection.node_id} of {hosts}, {'without' if target.sslmode == 'disable' else 'with'} TLS"
        return self._say(f'Database "{target.database}", user "{target.user}", {place}; {connection.server_version}.')

    def _change_password(self, argument: str) -> bool:
        """Send the verifier of a new password: the node never sees the password itself."""
        try:
            role = argument.strip('"') or str(self._shell.rows("SELECT current_user")[0][0])
            password = getpass(f'Enter new password for role "{role}": ')
            if getpass("Enter it again: ") != password:
                return self._fail("the passwords differ")
            least = int(self._shell.rows("SHOW CLUSTER SETTING password_chars_min")[0][0])
            return self._shell.run(f"ALTER ROLE {quoted_name(role)} PASSWORD '{make_verifier(role, password, least)}'")
        except (Error, SqlError) as error:
            return self._fail(error.message)

    # Files and programs.

    def _include(self, argument: str) -> bool:
        if len(self._directories) >= INCLUDES_MAX:
            return self._fail(f"{argument!r} is not run: {INCLUDES_MAX} files include one another")
        path = Path(argument).expanduser()
        try:
            with path.open("rb") as file:
                return self.run_file(file)
        except (OSError, DataError) as error:
            return self._fail(f"cannot read {argument!r}: {error}")

    def _redirect(self, argument: str) -> bool:
        try:
            self.close()
            if argument:
                self._output = _open_output(argument)
                self._shell.use_output(self._output.stream)
        except OSError as error:
            return self._fail(f"cannot write to {argument!r}: {error.strerror or error}")
        return True

    def _run_program(self, argument: str) -> bool:
        self._console.flush()
        code = subprocess.run(argument.strip() or os.environ.get("SHELL", "sh"), shell=True, check=False).returncode
        return not code or self._fail(f"the command ended with code {code}")

    def _change_directory(self, argument: str) -> bool:
        try:
            os.chdir(Path(argument or "~").expanduser())
        except OSError as error:
            return self._fail(f"cannot change to {argument!r}: {error.strerror or error}")
        return True

    # Variables and the look of results.

    def _set_variable(self, argument: str) -> bool:
        name, _, value = argument.partition(" ")
        if not name:
            known = [f"{each} = {text!r}" for each, text in sorted(self._shell.variables.items())]
            return self._say("\n".join(known) or "No variable is set.")
        if not name.isidentifier():
            return self._fail(f"{name!r} cannot be a variable: expected letters, digits and _")
        if name == "AUTOCOMMIT" and not SWITCHES.get(_unquoted(value.strip()).lower()):
            return self._fail("each statement commits at once: type BEGIN for a transaction")
        value = value.strip()
        if len(value) > 1 and value[0] == value[-1] == "'":
            value = value[1:-1].replace("''", "'")
        self._shell.variables[name] = value
        return True

    def _unset_variable(self, argument: str) -> bool:
        self._shell.variables.pop(argument, None)
        return True

    def _ask(self, argument: str) -> bool:
        text, _, name = argument.rpartition(" ")
        if not name.isidentifier():
            return self._fail("expected \\prompt [TEXT] NAME")
        print(_unquoted(text.strip()), end="", file=self._console, flush=True)
        # A piped script is read from the same buffer.
        self._shell.variables[name] = sys.stdin.buffer.readline().decode(errors="replace").rstrip("\r\n")
        return True

    def _read_environment(self, argument: str) -> bool:
        if len(words := argument.split()) != 2:
            return self._fail("expected \\getenv NAME VARIABLE")
        if words[1] in os.environ:
            self._shell.variables[words[0]] = os.environ[words[1]]
        return True

    def _set_environment(self, argument: str) -> bool:
        name, _, value = argument.partition(" ")
        if not name.isidentifier():
            return self._fail("expected \\setenv VARIABLE [VALUE]")
        if value:
            os.environ[name] = _unquoted(value.strip())
        else:
            os.environ.pop(name, None)
        return True

    def _toggle_aligned(self, argument: str) -> bool:
        was_aligned = self._shell.output_format == "table"
        self._shell.output_format = "unaligned" if was_aligned else "table"
        return self._confirm(f"Output format is {'unaligned' if was_aligned else 'aligned'}.")

    def _toggle_only_rows(self, argument: str) -> bool:
        if argument and argument.lower() not in SWITCHES:
            return self._fail(f"expected on or off, not {argument!r}")
        view = self._shell.view
        view.has_only_rows = _switched(view.has_only_rows, argument)
        return bool(argument) or self._confirm(f"Tuples only is {'on' if view.has_only_rows else 'off'}.")

    def _set_separator(self, argument: str) -> bool:
        if argument:
            self._shell.view.separator = _unquoted(argument)
        return self._confirm(f'Field separator is "{self._shell.view.separator}".')

    def _set_view(self, argument: str) -> bool:
        view, (name, _, value) = self._shell.view, argument.partition(" ")
        if name == "fieldsep":
            return self._set_separator(value.strip())
        value = value.strip().strip("'")
        if name == "null":
            view.null = value.replace("''", "'")
        elif name == "pager" and value in ("on", "off"):
            view.is_paged = value == "on"
        elif name == "format" and value in (*FORMATS, "aligned"):
            self._shell.output_format = "table" if value == "aligned" else value
        elif name in ("tuples_only", "t"):
            return self._toggle_only_rows(value)
        elif name in ("expanded", "x"):
            return self._toggle_expanded(value)
        else:
            return self._fail(
                f"expected \\pset null TEXT, pager on or off, expanded, fieldsep, tuples_only, or format: {', '.join(FORMATS)}"
            )
        return True

    def _toggle_timing(self, argument: str) -> bool:
        self._shell.is_timing = _switched(self._shell.is_timing, argument)
        return self._confirm(f"Timing is {'on' if self._shell.is_timing else 'off'}.")

    def _toggle_expanded(self, argument: str) -> bool:
        shell, is_auto = self._shell, argument.lower() == "auto"
        if not is_auto and argument and argument.lower() not in SWITCHES:
            return self._fail(f"expected on, off or auto, not {argument!r}")
        shell.is_expanded = not is_auto and _switched(shell.is_expanded or shell.view.expands_wide, argument)
        shell.view.expands_wide = is_auto
        shown = "lists if a table is too wide" if is_auto else "lists" if shell.is_expanded else "tables"
        return self._confirm(f"Rows are shown as {shown}.")

    def _toggle_short(self, argument: str) -> bool:
        view = self._shell.view
        view.is_short = _switched(view.is_short, argument)
        return self._confirm(f"Long results are shown {'shortened' if view.is_short else 'whole'}.")

    # Dumps of PostgreSQL, help and the end.

    def _restrict(self, argument: str) -> bool:
        if not argument:
            return self._fail("\\restrict: missing required argument")
        self._key = argument
        return True

    def _lift_restriction(self, argument: str) -> bool:
        if self._key is None or argument != self._key:
            return self._fail("\\unrestrict: wrong key" if self._key is not None else "\\unrestrict: not currently in restricted mode")
        self._key = None
        return True

    def _help(self, argument: str) -> bool:
        return self._say(HELP.rstrip("\n"))

    def _quit(self, argument: str) -> bool:
        raise QuitShell


def _switched(is_on: bool, argument: str) -> bool:
    return SWITCHES.get(argument.lower(), not is_on)
