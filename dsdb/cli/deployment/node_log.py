"""The log of a node's process: the store's dsdb.log, standard error, or both, as text or as one JSON object a line.

Invariants:
- One process at a time writes a store's log.
- The log's last line tells how the process ended: LAST_WORDS at every level, or the fatal error of a library or the interpreter.  SIGKILL
  and a loss of power leave no such line; the next process with this store then says so, and so do further ones until one has started.
- If the user asks for the log on standard error, or for JSON there, the process prints no plain notices between its lines.
"""

import contextlib
import faulthandler
import io
import json
import logging
import logging.handlers
import signal
import sys
import threading
from datetime import UTC, datetime
from pathlib import Path
from typing import TextIO

import click

from dsdb.node.store_directory import full_disk_at_start
from dsdb.rpc.peer import REFUSALS

if sys.platform != "win32":
    import fcntl

LEVELS = ("debug", "info", "warning", "error")
FORMATS = ("text", "json")
LAST_WORDS = "the process ends with code"
_KILLED = "was killed, or the machine lost its power"
RECOVERED = "the node has recovered from the crash"
LOG_BYTES_MAX, LOG_FILES = 16 * 1024 * 1024, 5
"""Size of a store's log file, and how many old ones are kept."""
TAIL_BYTES = 64 * 1024
"""Bytes at the end of a log that are searched for a crash."""

log = logging.getLogger("dsdb")
_is_terminal_taken = threading.Event()
"""Set if the terminal gets only lines of the log."""


def log_path(store: Path | None) -> Path | None:
    """Return the file of a store's log; None for a node in memory."""
    return None if store is None else store / "dsdb.log"


def open_log(store: Path | None, *, level: str = "info", format: str = "text", to_stderr: bool = False) -> bool:
    """Send log lines to the store's file, and to standard error if asked or if there is no store.  Exits if the file cannot be written.

    Return whether the file shows that a process did not stop in order, and all starts since have failed.  If so, log
    RECOVERED as a warning once the node serves.
    """
    handlers: list[logging.Handler] = [logging.StreamHandler()] if to_stderr or store is None else []
    tail = ""
    if (path := log_path(store)) is None:
        _log_faults_to(sys.stderr)
    else:
        try:
            path.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
            handlers.append(_LogFile(path, maxBytes=LOG_BYTES_MAX, backupCount=LOG_FILES))
            tail = _tail(path)
        except BlockingIOError:
            click.echo(f"dsdb: the store {store} is in use by another process.", err=True)
            sys.exit(1)
        except OSError as error:
            reason = full_disk_at_start(store, error) or f"the store {store} cannot be written: {error.strerror}."
            click.echo(f"dsdb: {reason}", err=True)
            sys.exit(1)
    text = logging.Formatter("%(asctime)s.%(msecs)03d %(levelname)s %(name)s: %(message)s", "%Y-%m-%d %H:%M:%S")
    root = logging.getLogger()
    for handler in handlers:
        handler.setFormatter(_JsonLines() if format == "json" else text)
        root.addHandler(handler)
    log.setLevel(level.upper())
    # The debug lines of libraries may quote requests with their secrets.
    root.setLevel(max(log.level, logging.INFO))
    if to_stderr or (store is None and format == "json"):
        _is_terminal_taken.set()
    elif store is not None:
        at_terminal = logging.StreamHandler()
        at_terminal.setFormatter(logging.Formatter("dsdb: %(message)s"))
        REFUSALS.addHandler(at_terminal)
    threading.excepthook = lambda args: log.critical("a thread ended by an error: %s", args.thread, exc_info=args.exc_value)
    if (crash := describe_crash(tail)) is not None:
        log.warning("%s", crash)
    return crash is not None


def describe_crash(tail: str) -> str | None:
    """Return a warning if the end of a log shows a crash from which no process has recovered."""
    if (last := (tail.splitlines() or [""])[-1]) and LAST_WORDS not in last:
        doubt = "unless the lines above say why it ended, or the disk was too full for its last line"
        return f"the process before this one {_KILLED}, {doubt}"
    # Released versions do not write RECOVERED.
    if tail.rfind(_KILLED) > max(tail.rfind(RECOVERED), tail.rfind(f"{LAST_WORDS} 0")):
        return f"an earlier process {_KILLED}, and no start has succeeded since"
    return None


def tell(notice: str, *, err: bool = False, is_logged: bool = True) -> None:
    """Print a notice for the operator, unless the terminal shows the log.  is_logged: the log has a line of its own about it."""
    if not _is_terminal_taken.is_set():
        with contextlib.suppress(OSError):  # the terminal may be gone
            click.echo(f"dsdb: {notice}", err=err)
    elif not is_logged:
        log.log(logging.ERROR if err else logging.INFO, "%s", notice)


def close_log(code: int) -> None:
    """Write the last line with the exit code, whatever the level, and close the log."""
    log.handle(log.makeRecord(log.name, logging.INFO, __file__, 0, "%s %d", (LAST_WORDS, code), None))
    logging.shutdown()


class _JsonLines(logging.Formatter):
    """Formats a record as one line of JSON, also if it has a traceback."""

    def format(self, record: logging.LogRecord) -> str:
        line = {
            "time": datetime.fromtimestamp(record.created, UTC).isoformat(timespec="milliseconds").replace("+00:00", "Z"),
            "level": record.levelname.lower(),
            "logger": record.name,
            "pid": record.process,
            "message": record.getMessage(),
        }
        if record.exc_info:
            line["exception"] = self.formatException(record.exc_info)
        return json.dumps(line)


class _LogFile(logging.handlers.RotatingFileHandler):
    """The store's log.  Fatal errors of libraries and the interpreter go there, too.

    The file is locked while it is open.  Raises BlockingIOError if another process has it.
    """

    def _open(self) -> io.TextIOWrapper:
        stream = super()._open()
        if sys.platform != "win32":
            try:
                fcntl.flock(stream, fcntl.LOCK_EX | fcntl.LOCK_NB)
            except BlockingIOError:
                stream.close()
                raise
            except OSError:
                pass  # some network file systems have no locks
        _log_faults_to(stream)
        return stream

    def handleError(self, record: logging.LogRecord) -> None:
        """Write a line that the disk does not take to the terminal."""
        if isinstance(sys.exc_info()[1], OSError):
            with contextlib.suppress(OSError):
                sys.stderr.write(f"{self.format(record)}\n")
        else:
            super().handleError(record)


def _log_faults_to(stream: TextIO) -> None:
    """Have the stacks of all threads written to a stream at a fatal error, and at SIGUSR2."""
    faulthandler.enable(stream)
    if sys.platform != "win32":
        faulthandler.register(signal.SIGUSR2, stream)


def _tail(path: Path) -> str:
    """Return the end of a log, if there is one."""
    if not path.exists():
        return ""
    with path.open("rb") as file:
        file.seek(max(path.stat().st_size - TAIL_BYTES, 0))
        return file.read().decode(errors="replace")
