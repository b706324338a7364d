"""Finds the columns that the functions of triggers read and change, from their parsed bodies.

    IF NEW.price > OLD.price THEN NEW.changed := now(); END IF; RETURN NEW;        reads price and changed, changes changed

Invariants:
- The answer may name too many columns, but never too few.  A body that is not understood uses all.

Not here: the tables that a body uses, which are known only once its statements are bound (`dsdb.sql.routines.batches`).
"""

from contextlib import suppress
from functools import lru_cache
from typing import NamedTuple

import msgspec

from dsdb.sql.bind.scalars.variables import mark_variables
from dsdb.sql.bind.writes.triggers import BoundTrigger, BoundTriggers
from dsdb.sql.catalog.code.triggers import AFTER, NEW, OLD
from dsdb.sql.catalog.descriptors import TableDescriptor
from dsdb.sql.catalog.policies import INSERT, UPDATE
from dsdb.sql.errors import SqlError
from dsdb.sql.ir.rewriting import column_names
from dsdb.sql.parse.parser import parse_body
from dsdb.sql.parse.plpgsql import syntax
from dsdb.sql.parse.plpgsql.statements import parse_program

BODY_CHARS_MAX = 20_000
"""To parse a longer body would hold up the node."""
BODIES_MAX = 256
"""Size of the cache of analysed bodies."""
_WHOLE = "*"
"""Stands for all fields of a row."""
_OWN_ROWS = ("null", "coalesce(new,old)", "coalesce(old,new)")
"""Results that change no further field."""


class _BodyUse(NamedTuple):
    """Names of fields of NEW and OLD.  The changed ones count as read too.  commands: the first words of the body's SQL statements."""

    read: set[str]
    changed: set[str]
    commands: set[str]


def read_by_triggers(bound: BoundTriggers) -> set[int]:
    """Return the positions of the columns that triggers may read in an updated or deleted row."""
    read, width = set[int](), len(bound.table.columns)
    for trigger in [each for each in bound.triggers if each.command != INSERT]:
        descriptor = trigger.descriptor
        # A deferred trigger runs the function as it is at the commit.
        if descriptor.old_table or descriptor.new_table or descriptor.is_deferrable:
            return set(range(width))
        if descriptor.is_row:
            read |= _positions(_use_of(trigger).read, bound.table)
        if trigger.condition is not None:
            names = column_names([trigger.condition])
            read.update([at % width for at, name in enumerate(bound.columns) if name in names])
    return read


def changed_by_triggers(bound: BoundTriggers) -> set[int]:
    """Return the positions of the columns that BEFORE triggers may change in an updated row."""
    fired = [each for each in bound.triggers if each.command == UPDATE and each.descriptor.timing != AFTER and each.descriptor.is_row]
    return _positions({name for each in fired for name in _use_of(each).changed}, bound.table)


def is_followed_by_writes(bound: BoundTriggers) -> bool:
    """Tell whether an AFTER trigger is likely to write."""
    fired = [each for each in bound.triggers if each.descriptor.timing == AFTER]
    return any(not _use_of(each).commands.isdisjoint(("insert", "update", "delete", "merge")) for each in fired)


def _positions(names: set[str], table: TableDescriptor) -> set[int]:
    """Return all positions if a name is no stored column.  It may be the name of a function of the row."""
    positions = {column.name: at for at, column in enumerate(table.columns) if not (column.hidden or column.is_virtual)}
    return {positions[name] for name in names} if _WHOLE not in names and names <= positions.keys() else set(range(len(table.columns)))


def _use_of(trigger: BoundTrigger) -> _BodyUse:
    if trigger.call is not None and (routine := trigger.call.routine).language == "plpgsql" and len(routine.body) <= BODY_CHARS_MAX:
        with suppress(SqlError, RecursionError):
            return _use_in_body(routine.body)
    return _BodyUse({_WHOLE}, {_WHOLE}, set())


@lru_cache(maxsize=BODIES_MAX)
def _use_in_body(body: str) -> _BodyUse:
    use = _BodyUse(set(), set(), set())
    _visit(parse_program(body), "", use)
    use.read.update(use.changed)
    return use


def _visit(node: object, role: str, use: _BodyUse) -> None:
    """Note the fields in a part of a body.  role: the attribute of its parent that holds it."""
    match node:
        case syntax.Name():  # outside SQL, a name is a target or a declaration
            use.changed.update(_fields([node.parts]))
        case syntax.Sql():
            use.commands.update(node.text.lower().split()[:1] if role == "query" else ())
            use.read.update(_fields(_names_in(node.text if role == "query" else f"SELECT {node.text}")))
        case syntax.Call():  # a procedure may assign its arguments
            use.changed.update(_fields(_names_in(node.query.text)))
        case syntax.Return(value=syntax.Sql() as value):
            is_own_row = value.name is not None and value.name.parts in ((NEW,), (OLD,))
            if not is_own_row and "".join(value.text.lower().split()) not in _OWN_ROWS:
                use.changed.add(_WHOLE)
        case tuple():
            for item in node:
                _visit(item, role, use)
        case msgspec.Struct():
            for name in node.__struct_fields__:
                _visit(getattr(node, name), name, use)


def _names_in(text: str) -> list[tuple[str, ...]]:
    """Return the dotted names in a statement that may be variables.  Raises SqlErrors."""
    names: list[tuple[str, ...]] = []

    def note(name: tuple[str, ...]) -> bool:
        names.append(name)
        return False

    # Most pieces name no row, and need no parsing.  Within U&"…", any letter may be escaped.
    if any(word in text.lower() for word in (NEW, OLD, "u&")):
        for statement in parse_body(text):
            mark_variables(statement, note, "error")
    return names


def _fields(names: list[tuple[str, ...]]) -> set[str]:
    """Return the fields of NEW and OLD among some names.  The function's name may stand before a row's."""
    rests = [name[at + 1 :] for name in names for at, part in enumerate(name[:2]) if part in (NEW, OLD)]
    return {rest[0] if rest else _WHOLE for rest in rests}
