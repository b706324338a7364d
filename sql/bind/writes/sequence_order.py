"""Gives the uses of a sequence in a write PostgreSQL's order: row by row, and within a row column by column.

A write usually takes the numbers of a serial column for many rows at once, after their other values.  Only another use of the same
sequence can observe that.  If there may be one, all uses become calls with effects, which the row executor awaits in their order:

    VALUES (DEFAULT, currval('o_id_seq'))    ─▶    VALUES (COLUMN_NUMBER(16390), CURRENT_VALUE('o_id_seq'))

A volatile function in RETURNING needs the same order, because it sees the rows that have been written so far.
"""

import re
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import replace
from typing import NamedTuple

import msgspec

from dsdb.large_imports import deferrable_pattern
from dsdb.sql.bind.scalars.overloads import make_call
from dsdb.sql.bind.writes.assignments import assigned
from dsdb.sql.bind.writes.bound_write import Action, SequenceDefault, Write, write_of
from dsdb.sql.catalog.code.routines import RoutineDescriptor
from dsdb.sql.catalog.code.triggers import AFTER
from dsdb.sql.catalog.object_ids import descriptor_id
from dsdb.sql.catalog.search_path import Names
from dsdb.sql.functions.sessions.effects import AWAITED_READS, COLUMN_NUMBER, SEQUENCE_CALLS
from dsdb.sql.ir.relational import Modify, Output, ValuesList
from dsdb.sql.ir.rewriting import Tree, column_names, nodes_in, rewritten, with_scalars_rewritten
from dsdb.sql.ir.scalars import Call, Cast, CellValue, Scalar, case_of, column, constant, constant_of, is_constant
from dsdb.sql.text.names import name_parts
from dsdb.sql.types.sql_type import BIGINT, BOOL

_CALLED = deferrable_pattern(r'(?<![\w".])([\w".]++)\s*\(')
"""The name of a function in the body of a routine."""
_replace = msgspec.structs.replace


class _SequenceUse(NamedTuple):
    """name: of the sequence, without its schema; None if it may be any.  advances: the use may change its value."""

    name: str | None
    advances: bool

    def conflicts_with(self, other: "_SequenceUse") -> bool:
        """Tell whether the order of two uses may matter."""
        return (self.advances or other.advances) and (self.name is None or other.name in (None, self.name))


def in_sequence_order(node: Modify, outputs: tuple[Output, ...], names: Names) -> tuple[Modify, tuple[Output, ...]]:
    """Return a write and the outputs of its RETURNING; unchanged unless the order of their uses of sequences or functions may matter."""
    write = write_of(node)
    own = [*_uses_by_table(write, names), *_uses_in([*node.values, *dict(outputs).values()], names)]
    of_source = _uses_in([node.source], names) if own else []
    if not _have_conflict(own, of_source) and not any(_calls_volatile(value) for _, value in outputs):
        return node, outputs
    scalars, source = [rewritten(value, _awaited) for value in node.values], with_scalars_rewritten(node.source, _awaited)
    for numbered in write.actions[0].numbered:
        if numbered.rows is not None and isinstance(source, ValuesList):
            [name] = column_names([scalars[write.actions[0].values[numbered.position]]])
            source, of_source = _with_numbered_cells(source, name, numbered, write), own
    write = _in_column_order(write, scalars)
    # RETURNING is computed after the last row, so the write itself computes these outputs after each one.
    early = {name: rewritten(value, _awaited) for name, value in outputs if _uses_in([value], names) or _calls_volatile(value)}
    write = _replace(write, orders_source=bool(of_source), row_outputs=tuple(range(len(scalars), len(scalars) + len(early))))
    columns = {name: column(f"{name}_of_row", value.type, nullable=True) for name, value in early.items()}
    node = Modify(write, source, (*scalars, *early.values()), (*node.columns, *[each.name for each in columns.values()]))
    return node, tuple([Output(name, columns.get(name, value)) for name, value in outputs])


def load_in_sequence_order(write: Write, scalars: list[Scalar], names: Names) -> tuple[Write, list[Scalar]]:
    """Do the same for an INSERT whose source only has values, and its scalars."""
    if not _have_conflict([*_uses_by_table(write, names), *_uses_in(scalars, names)], ()):
        return write, scalars
    scalars = [rewritten(value, _awaited) for value in scalars]
    return _in_column_order(write, scalars), scalars


# ---- Finding the uses ----


def _have_conflict(uses: Sequence[_SequenceUse], of_source: Sequence[_SequenceUse]) -> bool:
    """Tell whether a use conflicts with another one.  The source orders its own."""
    of_source = list(dict.fromkeys(of_source))
    return any(use.conflicts_with(other) for at, use in enumerate(uses) for other in (*uses[:at], *of_source))


def _uses_by_table(write: Write, names: Names) -> Iterator[_SequenceUse]:
    """Yield those of serial columns, and of the triggers that fire between two rows."""
    for action in filter(None, [*write.actions, write.conflict.update if write.conflict else None]):
        for each in action.numbered:
            if not write.table.columns[each.position].hidden:
                yield _SequenceUse(each.sequence.name, True)
    for trigger, _, call, _ in write.triggers.triggers if write.triggers else ():
        if trigger.is_row and trigger.timing != AFTER and call is not None and _uses_sequences(call.routine, names):
            yield _SequenceUse(None, True)


def _uses_in(trees: Iterable[Tree], names: Names) -> list[_SequenceUse]:
    if not (calls := [node for tree in trees for node in nodes_in(tree) if isinstance(node, Call)]):
        return []
    built_in = [call for call in calls if call.routine is None and call.name in SEQUENCE_CALLS]
    routines = {call.routine.routine.routine_id: call.routine.routine for call in calls if call.routine is not None}
    return [
        *[_SequenceUse(_sequence_name(call.operands[0], names), call.overload.has_effect) for call in built_in],
        *[_SequenceUse(None, True) for routine in routines.values() if _uses_sequences(routine, names)],
    ]


def _calls_volatile(value: Scalar) -> bool:
    return any(isinstance(node, Call) and node.routine is not None and node.routine.routine.volatility == "v" for node in nodes_in(value))


def _sequence_name(argument: Scalar, names: Names) -> str | None:
    """Return the name that a constant of type text or regclass stands for; None for any other argument."""
    if isinstance(argument, Cast):
        return _sequence_name(argument.operands[0], names)
    if isinstance(argument, Call) and argument.name == "OBJECT_ID":
        return _sequence_name(argument.operands[1], names)
    if not is_constant(argument):
        return None
    text = str(constant_of(argument))
    if re.fullmatch(r"[0-9]{1,10}", text):
        sequence = names.catalog.sequence_by_id(descriptor_id(int(text)))
        return None if sequence is None else sequence.name
    return name_parts(text)[-1]


def _uses_sequences(routine: RoutineDescriptor, names: Names) -> bool:
    """Tell whether the text of a routine, or of one that it names, calls a function of sequences."""
    reached = [routine]
    for caller in reached:
        for parts in map(name_parts, dict.fromkeys(_CALLED.findall(caller.body))):
            if parts[-1] in SEQUENCE_CALLS:
                return True
            reached += [each for each in names.routines(parts if len(parts) == 2 else parts[-1:]) if each not in reached]
    return False


# ---- Making them calls with effects ----


def _awaited(node: Scalar) -> Scalar | None:
    if not isinstance(node, Call) or node.routine is not None or node.name not in AWAITED_READS:
        return None
    return make_call(AWAITED_READS[node.name], node.operands[:-1], node.position)  # without the number of the session


def _number(numbered: SequenceDefault, write: Write) -> Scalar:
    call = make_call(COLUMN_NUMBER, [constant(numbered.sequence.sequence_id, BIGINT)], None)
    return assigned(call, None, write.table.columns[numbered.position])


def _with_numbered_cells(source: ValuesList, name: str, numbered: SequenceDefault, write: Write) -> ValuesList:
    """Put calls into the cells of a column of VALUES that say DEFAULT."""
    index, chosen, table = source.columns.index(name), numbered.rows or frozenset(), source.table
    rows = list(map(list, source.rows))
    if table is None:
        for at in chosen:
            rows[at][index] = _number(numbered, write)
    else:
        is_default = CellValue(f"{name}_is_default", type=BOOL, is_nullable=False)
        table = table._replace(columns=(*table.columns, is_default.name), rows=[(*row, at in chosen) for at, row in enumerate(table.rows)])
        rows[0][index] = case_of([(is_default, _number(numbered, write))], rows[0][index], source.types[index])
    return replace(source, rows=tuple(map(tuple, rows)), table=table)


def _in_column_order(write: Write, scalars: list[Scalar]) -> Write:
    """Make the numbers of serial columns values of their actions, and put these into `scalars`."""

    def ordered(action: Action) -> Action:
        values = dict(zip(action.positions, action.values))
        row_ids = tuple([each for each in action.numbered if write.table.columns[each.position].hidden])
        for each in action.numbered:
            if each.rows is None and each not in row_ids:
                # An INSERT has a NULL in its place, and an UPDATE has no scalar yet.
                at = values.setdefault(each.position, len(scalars))
                scalars[at : at + 1] = [_number(each, write)]
        positions = tuple(sorted(values))
        return _replace(action, positions=positions, values=tuple([values[at] for at in positions]), numbered=row_ids)

    conflict = write.conflict
    if conflict is not None and conflict.update is not None:
        conflict = conflict._replace(update=ordered(conflict.update))
    return _replace(write, actions=tuple(map(ordered, write.actions)), conflict=conflict, is_ordered=True)
