"""Parses a body: its options, its blocks, and the statements that control its flow.

Each function for a statement begins after the statement's first word, and ends before its `;`.
"""

from collections.abc import Callable

from dsdb.sql.errors import SqlSyntaxError, StatementTooComplexError
from dsdb.sql.parse.plpgsql import commands
from dsdb.sql.parse.plpgsql.commands import Place, parse_arguments, parse_query
from dsdb.sql.parse.plpgsql.declarations import parse_declarations
from dsdb.sql.parse.plpgsql.syntax import (
    Assignment,
    Block,
    Branch,
    Choice,
    Exit,
    Handler,
    Loop,
    LoopHead,
    Name,
    OverArray,
    OverCursor,
    OverIntegers,
    OverRows,
    Program,
    Return,
    ReturnQuery,
    Statement,
    Subscript,
    While,
)
from dsdb.sql.parse.plpgsql.tokens import Kind, Reader
from dsdb.sql.resources.limits import NESTING_MAX

_ENDS_STATEMENTS = frozenset({"end", "else", "elsif", "elseif", "when", "exception"})
_LOOPS = ("loop", "while", "for", "foreach")
_AFTER_TARGET = frozenset({":=", "=", "["})


def parse_program(text: str) -> Program:
    """Parse a body.  Raises SqlErrors, whose positions are in the body."""
    reader = Reader(text)
    conflict, prints = None, None
    while reader.take("#"):
        if reader.take("variable_conflict") and reader.peek().key in ("error", "use_variable", "use_column"):
            conflict = reader.next().key
        elif reader.take("print_strict_params") and reader.peek().key in ("on", "off"):
            prints = reader.next().key == "on"
        else:
            reader.expect("option", "dump")
    block = _block(reader, _label(reader), 0)
    reader.take(";")
    if reader.peek().kind is not Kind.END_OF_INPUT:
        raise reader.error()
    return Program(block=block, variable_conflict=conflict, print_strict_params=prints)


def _place(reader: Reader) -> Place:
    return Place(line=reader.peek().line, offset=reader.peek().start)


def _label(reader: Reader) -> str | None:
    if not reader.take("<<"):
        return None
    label = str(reader.word())
    reader.expect(">>")
    return label


def _end_label(reader: Reader, label: str | None) -> None:
    if not reader.peek().is_name:
        return
    end = reader.word()
    if label is None:
        raise SqlSyntaxError(f'end label "{end}" specified for unlabeled block', position=end.offset + 1)
    if str(end) != label:
        raise SqlSyntaxError(f'end label "{end}" differs from block\'s label "{label}"', position=end.offset + 1)


def _block(reader: Reader, label: str | None, depth: int) -> Block:
    declarations = parse_declarations(reader) if reader.take("declare") else ()
    place = _place(reader)
    reader.expect("begin")
    body, handlers = _statements(reader, depth), list[Handler]()
    if reader.take("exception"):
        while not handlers or reader.peek().key == "when":
            codes: list[str] = []
            reader.expect("when")
            while not codes or reader.take("or"):
                codes += commands.parse_condition(reader, allows_others=True)[1]
            reader.expect("then")
            handlers.append(Handler(tuple(codes), _statements(reader, depth)))
    reader.expect("end")
    _end_label(reader, label)
    return Block(label=label, declarations=declarations, body=body, handlers=tuple(handlers), **place)


def _is_assignment(reader: Reader) -> bool:
    following = reader.after_name()
    return following is not None and following.key in _AFTER_TARGET


def _statements(reader: Reader, depth: int) -> tuple[Statement, ...]:
    if depth >= NESTING_MAX:
        raise StatementTooComplexError(f"statements are nested more than {NESTING_MAX} levels deep", position=reader.peek().start + 1)
    statements = []
    while reader.peek().key not in _ENDS_STATEMENTS or _is_assignment(reader):
        if not reader.take("null"):
            statements.append(_statement(reader, depth + 1))
        reader.expect(";")
    return tuple(statements)


def _statement(reader: Reader, depth: int) -> Statement:
    label = _label(reader)
    place, first = _place(reader), reader.peek()
    if first.key in ("declare", "begin"):
        return _block(reader, label, depth)
    if first.key in _LOOPS:
        head = _loop_head(reader)
        reader.expect("loop")
        body = _statements(reader, depth)
        reader.expect("end", "loop")
        _end_label(reader, label)
        return Loop(label=label, head=head, body=body, **place)
    if label is not None:
        raise reader.error()
    if _is_assignment(reader):
        return _assignment(reader, place)
    if reader.take_any(("if", "case")):
        return _choice(reader, place, depth)
    if reader.take_any(_SIMPLE):
        return _SIMPLE[first.key](reader, place)
    if not first.is_name:
        raise reader.error()
    return commands.parse_command(reader, place)


def _assignment(reader: Reader, place: Place) -> Assignment:
    first, target = reader.at, reader.name()
    steps: list[Subscript | str] = []
    while sign := reader.take_any(("[", ".")):
        steps.append(reader.value() if sign == "." else _subscript(reader))
    if len(steps) + len(target.parts) > NESTING_MAX:
        raise StatementTooComplexError(f"a target has more than {NESTING_MAX} fields and subscripts", position=target.offset + 1)
    if not reader.take_any((":=", "=")):
        raise reader.error()
    value = reader.sql(";")
    return Assignment(target=target, steps=tuple(steps), value=value, text=reader.sql_from(first).text, **place)


def _subscript(reader: Reader) -> Subscript:
    lower = None if reader.peek().key == ":" else reader.sql("]", ":")
    is_slice = reader.take(":")
    upper = reader.sql("]") if reader.peek().key != "]" else None
    reader.expect("]")
    return Subscript(lower, upper, is_slice)


def _choice(reader: Reader, place: Place, depth: int) -> Choice:
    is_case = reader.peek(-1).key == "case"
    subject = reader.sql("when") if is_case and reader.peek().key != "when" else None
    branches: list[Branch] = []
    while not (is_case or branches) or reader.take_any(("when",) if is_case else ("elsif", "elseif")):
        condition = reader.sql("then")
        reader.expect("then")
        branches.append(Branch(condition, _statements(reader, depth)))
    otherwise = _statements(reader, depth) if reader.take("else") else None
    reader.expect("end", "case" if is_case else "if")
    return Choice(is_case=is_case, subject=subject, branches=tuple(branches), otherwise=otherwise, **place)


def _loop_head(reader: Reader) -> LoopHead:
    match reader.take_any(_LOOPS[1:]):
        case None:
            return While(None)
        case "while":
            return While(reader.sql("loop"))
        case "for":
            return _for_head(reader)
    targets, dimensions = reader.names(), 0
    if reader.take("slice"):
        if not reader.peek().key.isdecimal() or len(reader.peek().key) > 9:
            raise reader.error()
        dimensions = int(reader.next().key)
    reader.expect("in", "array")
    return OverArray(targets, dimensions, reader.sql("loop"))


def _for_head(reader: Reader) -> LoopHead:
    targets = reader.names()
    reader.expect("in")
    if reader.peek().key == "execute":
        return OverRows(targets, parse_query(reader, "loop"))
    is_reverse = reader.peek(1).key != ".." and reader.take("reverse")
    start, following = reader.at, reader.after_name()
    first = reader.sql("loop", "..")
    if reader.take(".."):
        last = reader.sql("loop", "by")
        step = reader.sql("loop") if reader.take("by") else None
        return OverIntegers(name=_single(targets, "integer"), first=first, last=last, step=step, is_reverse=is_reverse)
    if is_reverse:
        raise SqlSyntaxError("cannot specify REVERSE in query FOR loop", position=first.offset + 1)
    if following is None or following.key not in ("loop", "(") or reader.tokens[start].key in ("select", "values", "explain"):
        return OverRows(targets, first)
    reader.at = start
    return OverCursor(_single(targets, "cursor"), reader.name(), parse_arguments(reader))


def _single(targets: tuple[Name, ...], kind: str) -> Name:
    if len(targets) > 1:
        raise SqlSyntaxError(f"{kind} FOR loop must have only one target variable", position=targets[0].offset + 1)
    return targets[0]


def _exit(reader: Reader, place: Place) -> Exit:
    is_continue = reader.peek(-1).key == "continue"
    label = reader.word() if reader.peek().is_name else None
    return Exit(is_continue=is_continue, label=label, condition=reader.sql(";") if reader.take("when") else None, **place)


def _return(reader: Reader, place: Place) -> Return | ReturnQuery:
    if reader.peek(1).key != ";" and reader.take("query"):
        return ReturnQuery(query=parse_query(reader, ";"), **place)
    is_next = reader.take("next")
    return Return(is_next=is_next, value=None if reader.peek().key == ";" else reader.sql(";"), **place)


_SIMPLE: dict[str, Callable[[Reader, Place], Statement]] = {
    "assert": commands.parse_assert,
    "call": commands.parse_call,
    "close": commands.parse_close,
    "commit": commands.parse_end_transaction,
    "continue": _exit,
    "execute": commands.parse_execute,
    "exit": _exit,
    "fetch": commands.parse_fetch,
    "get": commands.parse_diagnostics,
    "move": commands.parse_fetch,
    "open": commands.parse_open,
    "perform": commands.parse_perform,
    "raise": commands.parse_raise,
    "return": _return,
    "rollback": commands.parse_end_transaction,
}
"""The statements that contain no others, by their first word."""
