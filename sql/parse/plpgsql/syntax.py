"""The parts of a body in PL/pgSQL.  Offsets count the characters of the body from 0, and lines count from 1."""

import msgspec

from dsdb.sql.parse.session.cursors import Way


class Name(msgspec.Struct, frozen=True):
    """A name with its qualifiers."""

    parts: tuple[str, ...]
    offset: int

    def __str__(self) -> str:
        return ".".join(self.parts)


class Sql(msgspec.Struct, frozen=True):
    """An expression or a statement in SQL.  name: if it is nothing but a name."""

    text: str
    offset: int
    name: Name | None = None


class CopiedType(msgspec.Struct, frozen=True):
    """`name%TYPE` or `name%ROWTYPE`, or an array of it."""

    name: Name
    is_row: bool
    is_array: bool = False


class Variable(msgspec.Struct, frozen=True, kw_only=True):
    """The declaration of a variable, or of an argument of a cursor."""

    name: Name
    type: Sql | CopiedType
    line: int
    is_constant: bool = False
    is_not_null: bool = False
    collation: Name | None = None
    default: Sql | None = None


class Alias(msgspec.Struct, frozen=True, kw_only=True):
    """`name ALIAS FOR other`."""

    name: Name
    other: Name


class BoundCursor(msgspec.Struct, frozen=True, kw_only=True):
    """The declaration of a cursor with its query.  is_scrollable: None if it does not say."""

    name: Name
    line: int
    arguments: tuple[Variable, ...]
    query: Sql
    is_scrollable: bool | None


Declaration = Variable | Alias | BoundCursor


class Argument(msgspec.Struct, frozen=True):
    """An argument of a cursor or of a procedure.  name: "" if its position counts."""

    name: str
    value: Sql


class Subscript(msgspec.Struct, frozen=True):
    """`[lower]` or `[lower:upper]` in the target of an assignment."""

    lower: Sql | None
    upper: Sql | None = None
    is_slice: bool = False


class Into(msgspec.Struct, frozen=True):
    """`INTO [STRICT] targets`."""

    targets: tuple[Name, ...]
    is_strict: bool = False


class Dynamic(msgspec.Struct, frozen=True):
    """`EXECUTE text [USING values]`."""

    text: Sql
    values: tuple[Sql, ...] = ()


class _Statement(msgspec.Struct, frozen=True, kw_only=True):
    line: int
    offset: int


class Handler(msgspec.Struct, frozen=True):
    """`WHEN conditions THEN statements`.  codes: SQLSTATEs, or `OTHERS`."""

    codes: tuple[str, ...]
    body: "tuple[Statement, ...]"


OTHERS = "others"


class Block(_Statement, frozen=True, kw_only=True):
    """`[DECLARE …] BEGIN … [EXCEPTION …] END`."""

    label: str | None
    declarations: tuple[Declaration, ...]
    body: "tuple[Statement, ...]"
    handlers: tuple[Handler, ...]


class Assignment(_Statement, frozen=True, kw_only=True):
    """`target := value`.  steps: the subscripts and fields after the target's name; text: of the whole statement."""

    target: Name
    steps: tuple[Subscript | str, ...]
    value: Sql
    text: str


class Branch(msgspec.Struct, frozen=True):
    """A condition, or a list of values of a CASE with a subject, and its statements."""

    condition: Sql
    body: "tuple[Statement, ...]"


class Choice(_Statement, frozen=True, kw_only=True):
    """IF or CASE.  otherwise: None without ELSE."""

    is_case: bool
    subject: Sql | None
    branches: tuple[Branch, ...]
    otherwise: "tuple[Statement, ...] | None"


class While(msgspec.Struct, frozen=True):
    """The head of WHILE, or of a plain LOOP."""

    condition: Sql | None


class OverIntegers(msgspec.Struct, frozen=True, kw_only=True):
    """The head of `FOR name IN [REVERSE] first .. last [BY step]`."""

    name: Name
    first: Sql
    last: Sql
    step: Sql | None
    is_reverse: bool


class OverRows(msgspec.Struct, frozen=True):
    """The head of `FOR targets IN query`."""

    targets: tuple[Name, ...]
    query: Sql | Dynamic


class OverCursor(msgspec.Struct, frozen=True):
    """The head of `FOR name IN cursor [(arguments)]`."""

    name: Name
    cursor: Name
    arguments: tuple[Argument, ...] | None


class OverArray(msgspec.Struct, frozen=True):
    """The head of `FOREACH targets [SLICE dimensions] IN ARRAY array`."""

    targets: tuple[Name, ...]
    dimensions: int
    array: Sql


LoopHead = While | OverIntegers | OverRows | OverCursor | OverArray


class Loop(_Statement, frozen=True, kw_only=True):
    """Any loop."""

    label: str | None
    head: LoopHead
    body: "tuple[Statement, ...]"


class Exit(_Statement, frozen=True, kw_only=True):
    """EXIT or CONTINUE."""

    is_continue: bool
    label: Name | None
    condition: Sql | None


class Return(_Statement, frozen=True, kw_only=True):
    """RETURN or RETURN NEXT."""

    is_next: bool
    value: Sql | None


class ReturnQuery(_Statement, frozen=True, kw_only=True):
    """RETURN QUERY."""

    query: Sql | Dynamic


class Raise(_Statement, frozen=True, kw_only=True):
    """RAISE.  condition: as it was written, with its SQLSTATE in `code`; pieces: the texts around the `%` signs of the message."""

    level: str = "exception"
    condition: str | None = None
    code: str | None = None
    pieces: tuple[str, ...] = ()
    values: tuple[Sql, ...] = ()
    options: tuple[Argument, ...] = ()


class Assert(_Statement, frozen=True, kw_only=True):
    """ASSERT."""

    condition: Sql
    message: Sql | None


class Command(_Statement, frozen=True, kw_only=True):
    """A statement in SQL, or EXECUTE.  The text has blanks in the place of INTO."""

    query: Sql | Dynamic
    into: Into | None


class Perform(_Statement, frozen=True, kw_only=True):
    """PERFORM.  Its query begins with SELECT."""

    query: Sql


class Call(_Statement, frozen=True, kw_only=True):
    """CALL."""

    query: Sql
    procedure: Name
    arguments: tuple[Argument, ...]


class Diagnostics(_Statement, frozen=True, kw_only=True):
    """GET [STACKED] DIAGNOSTICS.  items: targets, with the names of their values in lower case."""

    is_stacked: bool
    items: tuple[tuple[Name, str], ...]


class Open(_Statement, frozen=True, kw_only=True):
    """OPEN.  query: None for a bound cursor."""

    cursor: Name
    arguments: tuple[Argument, ...] | None = None
    query: Sql | Dynamic | None = None
    is_scrollable: bool | None = None


class Fetch(_Statement, frozen=True, kw_only=True):
    """FETCH, or MOVE if it has no targets.  The count is `count`, times `factor` if there is one."""

    cursor: Name
    way: Way
    count: int
    factor: Sql | None
    targets: tuple[Name, ...]


class Close(_Statement, frozen=True, kw_only=True):
    """CLOSE."""

    cursor: Name


class EndTransaction(_Statement, frozen=True, kw_only=True):
    """COMMIT or ROLLBACK."""

    is_commit: bool
    is_chained: bool


Statement = (
    Block
    | Assignment
    | Choice
    | Loop
    | Exit
    | Return
    | ReturnQuery
    | Raise
    | Assert
    | Command
    | Perform
    | Call
    | Diagnostics
    | Open
    | Fetch
    | Close
    | EndTransaction
)


class Program(msgspec.Struct, frozen=True, kw_only=True):
    """A whole body.  The other fields are its `#` options, or None."""

    block: Block
    variable_conflict: str | None = None
    print_strict_params: bool | None = None
