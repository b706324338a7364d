"""Partitioned tables.  Their partitions are tables to all other families; some of their kinds also run on the parents."""

from collections.abc import Iterator

from tests.lives.draw import KINDS, Draw, Steps, UnfitError, kind, listed
from tests.lives.families.writes import insert_rows
from tests.lives.schema import Column, Relation

PARENTS_MAX = 2
ID = Column("id", "int", is_key=True)
_BOUNDS = (
    *("FROM (MINVALUE) TO (2)", "FROM (2) TO (6)", "FROM (5) TO (30)", "FROM (30) TO (MAXVALUE)"),
    *("IN (0, 1, NULL)", "IN (2, 3, 4)", "IN (4, 100)"),
    *("WITH (MODULUS 2, REMAINDER 0)", "WITH (MODULUS 4, REMAINDER 1)", "WITH (MODULUS 4, REMAINDER 3)"),
)
_STRATEGIES = {"RANGE": "FROM", "LIST": "IN", "HASH": "WITH"}
_WRITES = ("insert", "insert_parameters", "upsert", "update", "update_parameters", "write_by_other_table", "merge", "delete", "copy_from")
_OTHERS = ("select", "select_in_order", "select_parameters", "aggregate", "join", "lock_rows", "create_logging_trigger", "truncate")


class _ParentDraw(Draw):
    """Gives a partitioned table wherever a table will do."""

    def relation(self, kinds: str = "r") -> Relation:
        return super().relation("p" if "r" in kinds else kinds)


def _bound(draw: Draw) -> str:
    return f"FOR VALUES {draw.pick(_BOUNDS)}" if draw.chance(0.8) else "DEFAULT"


@kind(3)
def create_partitioned(draw: Draw) -> Iterator[Steps]:
    before = {each.oid for each in draw.schema.of_kind("p")}
    if len(before) >= PARENTS_MAX:
        raise UnfitError
    columns, strategy, name = [ID], draw.pick(_STRATEGIES), draw.new_name()
    for _ in range(2):
        columns.append(draw.new_column(columns))
    parts = [f"id int{draw.maybe(' PRIMARY KEY', 0.7)}", *(f"{column} {column.type}" for column in columns[1:])]
    yield f"CREATE TABLE {name} ({listed(parts)}) PARTITION BY {strategy} (id)"
    for table in [each for each in draw.schema.of_kind("p") if each.oid not in before]:
        bounds = [f"FOR VALUES {each}" for each in _BOUNDS if each.startswith(_STRATEGIES[strategy])]
        for bound in bounds if strategy == "HASH" else [*draw.some(bounds), "DEFAULT"]:
            yield f"CREATE TABLE {draw.new_name([f'part{number}' for number in range(12)])} PARTITION OF {table} {bound}"
        yield from (insert_rows(draw, table, 4, " ON CONFLICT DO NOTHING") for _ in range(2))


@kind(2)
def change_partitions(draw: Draw) -> str:
    parent = draw.name(draw.relation("p"))
    table = draw.name(draw.pick(each for each in draw.schema.of_kind("r") if each.name.startswith("part")))
    return draw.one(
        f"ALTER TABLE {parent} DETACH PARTITION {table}",
        *(f"ALTER TABLE {parent} ATTACH PARTITION {table} {_bound(draw)}" for _ in range(2)),
        f"CREATE TABLE {draw.new_name([f'part{number}' for number in range(12)])} PARTITION OF {parent} {_bound(draw)}",
    )


@kind(2)
def attach_other_layout(draw: Draw) -> Iterator[str]:
    """Attach a table whose columns have other numbers than those of its parent."""
    parent, name = draw.relation("p"), draw.new_name([f"part{number}" for number in range(12)])
    yield f"CREATE TABLE {name} (gone int, LIKE {draw.name(parent)} INCLUDING CONSTRAINTS)"
    yield f"ALTER TABLE {name} DROP gone"
    yield f"ALTER TABLE {draw.name(parent)} ATTACH PARTITION {name} {_bound(draw)}"


@kind(2)
def refer_to_partitioned(draw: Draw) -> Iterator[str]:
    """Remove referenced rows.  The child does not stay, because PostgreSQL gives it a further constraint for each partition."""
    parent, child = draw.name(draw.relation("p")), "referring"
    yield f"CREATE TABLE {child} (id int PRIMARY KEY REFERENCES {parent}{draw.maybe(' ON DELETE CASCADE', 0.3)})"
    yield f"INSERT INTO {child} SELECT id FROM {parent} WHERE id % 2 = 0"
    yield draw.one(f"DELETE FROM {parent} WHERE id < 3", f"UPDATE {parent} SET id = id - 1000 WHERE id = 2")
    yield f"DROP TABLE IF EXISTS {child}"


@kind()
def index_only_parent(draw: Draw) -> str:
    return f"CREATE {draw.maybe('UNIQUE ', 0.7)}INDEX ON ONLY {draw.name(draw.relation('p'))} (id)"


@kind(6)
def use_partitioned(draw: Draw) -> Steps:
    parents = _ParentDraw(draw.random, draw.life, next(name for name, each in draw.life.sessions.items() if each is draw.session))
    return KINDS[draw.pick((*_WRITES, *_WRITES, *_OTHERS, "create_index", "several_actions", "rename_column"))].draw(parents)
