"""Table inheritance and rules.  Kinds of other families run on a parent.

The tables do not stay, because many kinds take a ctid or a key to be unique in what a table shows, and rules forbid MERGE.
"""

import contextlib
from collections.abc import Iterator

from tests.lives.draw import KINDS, Draw, Steps, UnfitError, habit, kind, listed
from tests.lives.families.partitions import ID
from tests.lives.families.writes import insert_rows
from tests.lives.schema import Relation
from tests.lives.script import Command, Statement

_NAMES = ("elder", "heir", "grandheir", "ruled")
_WRITES = ("insert", "update", "update_parameters", "write_by_other_table", "merge", "delete", "copy_from")
_READS = ("select", "select_in_order", "select_parameters", "aggregate", "join", "lock_rows", "copy_to")
_CHANGES = ("add_column", "add_check", "change_type", "change_default", "drop_column", "rename_column", "create_index", "truncate")
_COPIES = ("clone_database", "dump_and_load", "compare_catalogue")


def _table(draw: Draw, name: str) -> Relation:
    return draw.pick(each for each in draw.schema.of_kind("r") if each.name == name)


class _ParentDraw(Draw):
    """Gives the parent wherever a table will do."""

    def relation(self, kinds: str = "r") -> Relation:
        return _table(self, "elder") if "r" in kinds else super().relation(kinds)


@kind(2)
def use_parent(draw: Draw) -> Iterator[Steps]:
    columns = [ID]
    for _ in range(3):
        columns.append(draw.new_column(columns))
    *inherited, own = [f"{column} {column.type}" for column in columns]
    yield f"CREATE TABLE public.elder ({listed(inherited)})"
    yield f"CREATE TABLE public.heir ({own}{draw.maybe(', CHECK (id > 0)')}) INHERITS (public.elder)"
    yield f"CREATE TABLE public.grandheir ({own}, LIKE public.elder{draw.maybe(', PRIMARY KEY (id)', 0.5)})"
    yield f"ALTER TABLE public.grandheir INHERIT public.{draw.one('elder', 'heir')}"
    yield from (insert_rows(draw, _table(draw, name), 3, " ON CONFLICT DO NOTHING") for name in _NAMES[:3])
    if draw.chance(0.3):
        action = f"{draw.one('ALSO', 'INSTEAD')} INSERT INTO public.ruled VALUES (OLD.id)"
        yield "CREATE TABLE public.ruled (id bigint)"
        yield f"CREATE RULE r AS ON {draw.one('UPDATE', 'DELETE')} TO public.elder WHERE OLD.id > 2 DO {action}"
        yield draw.one("UPDATE public.elder SET id = id + 1000", "DELETE FROM public.elder WHERE id < 5")
        yield "SELECT * FROM public.ruled"
        yield "DROP TABLE public.ruled CASCADE"
    parent = _ParentDraw(draw.random, draw.life, next(name for name, each in draw.life.sessions.items() if each is draw.session))
    for names in (_WRITES, _CHANGES, _READS, _WRITES, (*_READS, *_COPIES)):
        with contextlib.suppress(UnfitError):
            steps = KINDS[draw.pick(names)].draw(parent)
            yield from [steps] if isinstance(steps, str | Statement | Command) else steps
    yield "SELECT * FROM public.heir"


@habit
def drop_family(draw: Draw) -> Iterator[str]:
    if left := [str(each) for each in draw.schema.of_kind("r") if each.name in _NAMES]:
        yield f"DROP TABLE {listed(left)} CASCADE"
