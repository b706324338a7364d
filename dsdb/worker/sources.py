"""Compiles the bodies of functions, and describes their exceptions as PostgreSQL does."""

import re
import traceback
from functools import lru_cache
from types import CodeType

from dsdb.sql.python.messages import Failure, Returned, Source
from dsdb.worker.exceptions import ATTRIBUTES, ConversionError, Error, Fatal, SPIError

ENTRY = "__function__"
"""The name that the compiled text defines."""
COMPILED_MAX = 256
MESSAGE_CHARS_MAX = 1 << 20
FRAMES_MAX = 50
"""Frames that a traceback shows."""
_FILE = "<string>"
_LINE_END = re.compile(r"\r\n?|\n")


@lru_cache(COMPILED_MAX)
def compiled(body: str, parameters: str = "") -> CodeType:
    """Compile the definition of a function with a body.  Like PostgreSQL, this indents all lines, also those within strings."""
    lines = _LINE_END.split(body)
    # Only a body without a statement gets one, because any other may have an indentation of its own.
    is_empty = all(line.lstrip()[:1] in ("", "#") for line in lines)
    indented = "\n\t".join(["pass"] if is_empty else lines)
    return compile(f"def {ENTRY}({parameters}):\n\t{indented}\n", _FILE, "exec", dont_inherit=True)


def check(source: Source) -> Returned | Failure:
    """Tell whether a function compiles."""
    try:
        compiled(source.body)
    except (SyntaxError, ValueError, RecursionError, MemoryError) as error:
        return compile_failure(source, error)
    return Returned()


def compile_failure(source: Source, error: BaseException) -> Failure:
    """Return the error of a body that does not compile."""
    what = "anonymous PL/Python code block" if source.kind == "block" else f'PL/Python function "{source.name}"'
    return Failure("38000", f"could not compile {what}", {"detail": _message(error)})


def failure(source: Source, error: BaseException, has_state: bool = False) -> Failure:
    """Return the error for an exception that has ended a call."""
    sqlstate, message, fields = "38000", _message(error), {}
    if isinstance(error, MemoryError):
        sqlstate, fields = "53200", {"hint": "Start the node with more --python-memory."}
    elif isinstance(error, Error | Fatal | SPIError | ConversionError):
        sqlstate = given if re.fullmatch("[0-9A-Z]{5}", given := str(getattr(error, "sqlstate", None))) else sqlstate
        fields = {field: _printable(value) for field, name in ATTRIBUTES.items() if (value := getattr(error, name, None)) is not None}
    whole = "PL/Python anonymous code block" if source.kind == "block" else f'PL/Python {source.kind} "{source.name}"'
    fields["context"] = "\n".join([*_traceback(source, error), *getattr(error, "__notes__", ()), whole])
    return Failure(sqlstate, message, fields, has_state)


def _printable(value: object) -> str:
    try:
        return str(value)[:MESSAGE_CHARS_MAX].replace("\0", "\\x00").encode(errors="backslashreplace").decode()
    except Exception:  # the root of a call has caught the first error, which one in the user's __str__ must not hide
        return "unknown"


def _message(error: BaseException) -> str:
    kind = type(error)
    if isinstance(error, ConversionError):
        return _printable(error)
    return f"{'' if kind.__module__ in ('builtins', '__main__') else f'{kind.__module__}.'}{kind.__name__}: {_printable(error)}"


def _traceback(source: Source, error: BaseException) -> list[str]:
    where = "PL/Python anonymous code block" if source.kind == "block" else f'PL/Python function "{source.name}"'
    texts, lines = _LINE_END.split(source.body), []
    frames = [(frame.f_code, number) for frame, number in traceback.walk_tb(error.__traceback__) if frame.f_code.co_filename == _FILE]
    for code, number in frames[-FRAMES_MAX:]:
        lines.append(f"  {where}, line {number - 1}, in {'<module>' if code.co_name == ENTRY else code.co_name}")
        lines += [f"    {text.strip()}" for text in texts[number - 2 : number - 1]]
    return ["Traceback (most recent call last):", *lines] if lines else []
