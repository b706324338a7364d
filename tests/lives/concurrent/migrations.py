"""Generates migrations: one online change, or a transaction of one to three changes.

A kind of change is a function that takes the present `Shape` and returns statements and the shape after them.  No kind changes a value
that the ledger knows without noting that in the migration's entry.
"""

import random
from collections.abc import Callable
from typing import NamedTuple

from tests.lives.concurrent.ledger import Entry, Item, Journal, apply
from tests.lives.concurrent.shape import (
    ADD_CHECK,
    CHECK,
    COLUMNS,
    COMMON_OWNERS,
    FOREIGN_KEY,
    INDEXES,
    NOT_NULL,
    OWNERS,
    TYPES,
    UNIQUE,
    Shape,
    add_foreign_key,
)

_ALL = f"{COLUMNS}, touched"
_RENAME_BACK = "ALTER TABLE items RENAME m TO n"


class Draft:
    """A migration while it is drawn."""

    def __init__(self, shape: Shape, journal: Journal, chance: random.Random, rows: int, *, is_transaction: bool) -> None:
        self.shape, self.journal, self.chance, self.is_transaction = shape, journal, chance, is_transaction
        self.rows = rows
        """The size of a large change."""
        self.entry = Entry()
        self.names: list[str] = []
        self.statements: list[str] = []
        self.validates: list[str] = []
        """The SQLSTATEs of the constraints that it checks."""
        self.afterwards: str | None = None
        """A statement that follows the commit, once the open writer has ended."""
        self.replaces_table = self.refreshes = False

    def change(self, **fields: object) -> None:
        self.shape = self.shape._replace(**fields)

    def concurrently(self) -> str:
        return "CONCURRENTLY " if not self.is_transaction and self.chance.random() < 0.5 else ""

    def own_rows(self) -> dict[int, Item]:
        rows = dict(self.journal.rows)
        apply(rows, self.entry)
        return rows


class Kind(NamedTuple):
    """A kind of change."""

    draw: Callable[[Draft], list[str]]
    weight: int
    is_single: bool
    """Whether it is one statement, which can run outside a transaction."""
    is_exclusive: bool
    """Whether PostgreSQL locks `items` against everybody at its first statement, so that later changes cause no deadlock."""


KINDS: list[Kind] = []


def kind(weight: int = 1, *, is_single: bool = True, is_exclusive: bool = False) -> Callable[[Callable[[Draft], list[str]]], Kind]:
    def register(draw: Callable[[Draft], list[str]]) -> Kind:
        KINDS.append(Kind(draw, weight, is_single, is_exclusive))
        return KINDS[-1]

    return register


@kind(3, is_single=False, is_exclusive=True)
def rebuild_by_rename(draft: Draft) -> list[str]:
    draft.replaces_table = True
    copy = f"INSERT INTO items ({_ALL}) SELECT {_ALL} FROM old_items"
    return [
        "ALTER TABLE items RENAME TO old_items",
        draft.shape.create_table("items"),
        copy,
        "DROP TABLE old_items",
        *draft.shape.complete_table(),
    ]


@kind(is_single=False, is_exclusive=True)
def rebuild_under_lock(draft: Draft) -> list[str]:
    draft.replaces_table = True
    copy = [draft.shape.create_table("new_items"), f"INSERT INTO new_items ({_ALL}) SELECT {_ALL} FROM items"]
    return ["LOCK TABLE items", *copy, "DROP TABLE items", "ALTER TABLE new_items RENAME TO items", *draft.shape.complete_table()]


@kind(is_single=False, is_exclusive=True)
def truncate_and_refill(draft: Draft) -> list[str]:
    keep = ["ALTER TABLE items ADD spare int", f"CREATE TABLE kept AS SELECT {_ALL} FROM items"]
    draft.validates.append(CHECK)
    return [*keep, "TRUNCATE items", f"INSERT INTO items ({_ALL}) SELECT * FROM kept", "DROP TABLE kept", "ALTER TABLE items DROP spare"]


@kind(is_single=False, is_exclusive=True)
def attach_and_detach(draft: Draft) -> list[str]:
    """Make `items` a partition for a while, and write its rows again through the parent."""
    attach = "ALTER TABLE whole ATTACH PARTITION items FOR VALUES FROM (MINVALUE) TO (MAXVALUE)"
    rewrite = f"WITH gone AS (DELETE FROM whole RETURNING {_ALL}) INSERT INTO kept SELECT * FROM gone"
    draft.validates.append(CHECK)
    return [
        "LOCK TABLE items",
        "CREATE TABLE whole (LIKE items) PARTITION BY RANGE (id)",
        f"CREATE TABLE kept AS SELECT {_ALL} FROM whole",
        attach,
        rewrite,
        f"INSERT INTO whole ({_ALL}) SELECT * FROM kept",
        "ALTER TABLE whole DETACH PARTITION items",
        "DROP TABLE whole, kept",
    ]


@kind(3, is_single=False, is_exclusive=True)
def move_column(draft: Draft) -> list[str]:
    """Copy `n` into a new column, which then takes its name.  The indexes that use `n` go with the old one."""
    name = draft.chance.choice(TYPES["n"])
    draft.shape = draft.shape.with_type("n", name)._replace(indexes=draft.shape.indexes & {"items_by_owner"})
    draft.validates.append(CHECK)
    return [f"ALTER TABLE items ADD m {name}", "UPDATE items SET m = n", "ALTER TABLE items DROP n", _RENAME_BACK]


@kind(3, is_exclusive=True)
def swap_foreign_key(draft: Draft) -> list[str]:
    parent = draft.chance.choice([name for name in OWNERS if name != draft.shape.parent])
    actions = ["DROP CONSTRAINT IF EXISTS items_owner", add_foreign_key(parent)]
    draft.change(parent=parent)
    draft.validates.insert(0, FOREIGN_KEY)
    return [f"ALTER TABLE items {action}" for action in (actions if draft.is_transaction else [", ".join(actions)])]


@kind()
def toggle_foreign_key(draft: Draft) -> list[str]:
    if draft.shape.parent:
        draft.change(parent=None)
        return ["ALTER TABLE items DROP CONSTRAINT items_owner"]
    draft.change(parent=draft.chance.choice(list(OWNERS)))
    draft.validates.insert(0, FOREIGN_KEY)
    return [f"ALTER TABLE items {add_foreign_key(draft.shape.parent)}"]


@kind(3)
def toggle_index(draft: Draft) -> list[str]:
    name = draft.chance.choice(list(INDEXES))
    draft.change(indexes=draft.shape.indexes ^ {name})
    if name in draft.shape.indexes:
        return [f"CREATE INDEX {draft.concurrently()}{name} ON items {INDEXES[name]}"]
    return [f"DROP INDEX {draft.concurrently()}{name}"]


@kind(2)
def toggle_unique(draft: Draft) -> list[str]:
    draft.change(is_code_unique=not draft.shape.is_code_unique)
    if not draft.shape.is_code_unique:
        return ["DROP INDEX items_code"]
    draft.validates.insert(0, UNIQUE)
    return [f"CREATE UNIQUE INDEX {draft.concurrently()}items_code ON items (code)"]


@kind(2, is_exclusive=True)
def toggle_not_null(draft: Draft) -> list[str]:
    draft.change(is_note_required=not draft.shape.is_note_required)
    draft.validates.insert(0, NOT_NULL)
    return [f"ALTER TABLE items ALTER note {'SET' if draft.shape.is_note_required else 'DROP'} NOT NULL"]


@kind(2)
def advance_check(draft: Draft) -> list[str]:
    """Add the check, validate it or drop it."""
    before = draft.shape.is_check_valid
    draft.change(is_check_valid={None: draft.chance.random() < 0.5, False: True, True: None}[before])
    draft.validates.insert(0, CHECK)
    if before is None:
        return [ADD_CHECK + " NOT VALID" * (not draft.shape.is_check_valid)]
    return [f"ALTER TABLE items {'DROP' if before else 'VALIDATE'} CONSTRAINT items_code_positive"]


@kind(3, is_exclusive=True)
def change_type(draft: Draft) -> list[str]:
    column = draft.chance.choice(list(TYPES))
    name = draft.chance.choice([each for each in TYPES[column] if each != draft.shape.type_of(column)])
    draft.shape = draft.shape.with_type(column, name)
    return [f"ALTER TABLE items ALTER {column} TYPE {name}"]


@kind(is_exclusive=True)
def replace_column(draft: Draft) -> list[str]:
    default = draft.chance.choice(("0", "(random() * 9)::int"))
    return [f"ALTER TABLE items DROP touched, ADD touched int DEFAULT {default}"]


@kind()
def truncate_events(draft: Draft) -> list[str]:
    draft.entry.truncates_events, draft.refreshes = True, False
    return ["TRUNCATE events"]


@kind(2)
def refresh_view(draft: Draft) -> list[str]:
    draft.refreshes = not draft.entry.truncates_events
    return [f"REFRESH MATERIALIZED VIEW {draft.chance.choice(('', 'CONCURRENTLY '))}seen_events"]


@kind(2)
def update_all_rows(draft: Draft) -> list[str]:
    draft.entry.may_deadlock = True
    draft.validates.append(CHECK)
    return ["UPDATE items SET touched = touched + 1"]


@kind()
def insert_many_rows(draft: Draft) -> list[str]:
    keys = [draft.journal.new_id() for _ in range(draft.rows)]
    draft.entry.items.update({key: Item(key % 7, key, COMMON_OWNERS[0], "bulk") for key in keys})
    return [f"INSERT INTO items ({COLUMNS}) SELECT i, i % 7, i, {COMMON_OWNERS[0]}, 'bulk' FROM generate_series({keys[0]}, {keys[-1]}) i"]


@kind()
def change_many_rows(draft: Draft) -> list[str]:
    rest, is_deletion = draft.chance.randrange(3), draft.chance.random() < 0.5
    rows = {key: item for key, item in draft.own_rows().items() if key % 3 == rest}
    draft.entry.items.update({key: None if is_deletion else item._replace(n=item.n + 1) for key, item in rows.items()})
    return [f"{'DELETE FROM items' if is_deletion else 'UPDATE items SET n = n + 1'} WHERE note = 'bulk' AND id % 3 = {rest}"]


def draw_migration(shape: Shape, journal: Journal, chance: random.Random, rows: int) -> Draft:
    draft = Draft(shape, journal, chance, rows, is_transaction=chance.random() < 0.7)
    kinds = [each for each in KINDS if each.is_single or draft.is_transaction]
    chosen = chance.choices(kinds, [each.weight for each in kinds], k=chance.choice((1, 1, 2, 3)) if draft.is_transaction else 1)
    for each in chosen:
        draft.names.append(each.draw.__name__)
        draft.statements += each.draw(draft)
    if draft.statements[-1] == _RENAME_BACK and chance.random() < 0.7:
        draft.afterwards = draft.statements.pop()
    draft.entry.may_deadlock |= len(chosen) > 1 and not chosen[0].is_exclusive
    return draft
