"""The schema of the application, and the part of it that migrations vary.

items    (id, n, code, owner, note, touched)   the names stay, except that a moved `n` is `m` for a moment
events   (id)                                  writers add rows, TRUNCATE removes them, and the view `seen_events` has a copy
shops, stalls (id)                             the foreign key of `items.owner` refers to one of them, or is absent
"""

from collections.abc import Iterator
from typing import NamedTuple

from tests.lives.concurrent.ledger import COUNTERS, Item

OWNERS = {"shops": range(1, 21), "stalls": range(11, 31)}
COMMON_OWNERS = range(11, 21)
COLUMNS = "id, n, code, owner, note"
INDEXES = {
    "items_by_n": "(n)",
    "items_by_owner": "(owner, code DESC)",
    "items_by_note": "(lower(note)) WHERE n > 0",
}
TYPES = {
    "id": ("integer", "bigint"),
    "n": ("integer", "bigint", "numeric(12,0)"),
    "code": ("integer", "bigint"),
    "note": ("text", "character varying(40)"),
}
NOT_NULL, FOREIGN_KEY, UNIQUE, CHECK = "23502", "23503", "23505", "23514"


class Shape(NamedTuple):
    """The definition of `items`."""

    types: tuple[tuple[str, str], ...] = tuple((name, types[0]) for name, types in sorted(TYPES.items()))
    parent: str | None = "shops"
    """The table that the foreign key `items_owner` refers to."""
    is_code_unique: bool = False
    is_note_required: bool = False
    is_check_valid: bool | None = None
    """Whether the check `items_code_positive` is validated.  None if it is absent."""
    indexes: frozenset[str] = frozenset()

    def type_of(self, column: str) -> str:
        return dict(self.types)[column]

    def with_type(self, column: str, name: str) -> "Shape":
        return self._replace(types=tuple(sorted({**dict(self.types), column: name}.items())))

    def create_table(self, name: str) -> str:
        types, note = dict(self.types), " NOT NULL" * self.is_note_required
        columns = f"id {types['id']} PRIMARY KEY, n {types['n']}, code {types['code']}, owner int, note {types['note']}{note}"
        return f"CREATE TABLE {name} ({columns}, touched int DEFAULT 0)"

    def complete_table(self) -> Iterator[str]:
        """Yield the statements that give `items` its named constraints and indexes."""
        if self.parent:
            yield f"ALTER TABLE items {add_foreign_key(self.parent)}"
        if self.is_code_unique:
            yield "CREATE UNIQUE INDEX items_code ON items (code)"
        if self.is_check_valid is not None:
            yield ADD_CHECK + " NOT VALID" * (not self.is_check_valid)
        for name in sorted(self.indexes):
            yield f"CREATE INDEX {name} ON items {INDEXES[name]}"

    def violations(self, items: dict[int, Item]) -> Iterator[tuple[str, str]]:
        """Yield a title and details for each row that violates a validated constraint."""
        codes: set[int] = set()
        for key, item in items.items():
            for name, is_violated in (
                ("foreign key", self.parent and item.owner not in OWNERS[self.parent]),
                ("unique index", self.is_code_unique and item.code in codes),
                ("NOT NULL", self.is_note_required and item.note is None),
                ("check", self.is_check_valid and item.code is not None and item.code < 0),
            ):
                if is_violated:
                    yield f"a row violates the validated {name}", f"id {key}: {item} in {self}"
            codes.add(item.code)


ADD_CHECK = "ALTER TABLE items ADD CONSTRAINT items_code_positive CHECK (code >= 0)"


def add_foreign_key(parent: str) -> str:
    return f"ADD CONSTRAINT items_owner FOREIGN KEY (owner) REFERENCES {parent}"


def counter_code(key: int) -> int:
    return 2_000_000_000 - key


def create_schema() -> Iterator[str]:
    for name, ids in OWNERS.items():
        yield f"CREATE TABLE {name} (id int PRIMARY KEY)"
        yield f"INSERT INTO {name} SELECT generate_series({ids[0]}, {ids[-1]})"
    yield Shape().create_table("items")
    yield from Shape().complete_table()
    for key in COUNTERS:
        yield f"INSERT INTO items ({COLUMNS}) VALUES ({key}, 0, {counter_code(key)}, {COMMON_OWNERS[0]}, 'counter')"
    yield "CREATE TABLE events (id int PRIMARY KEY)"
    yield "CREATE MATERIALIZED VIEW seen_events AS SELECT id FROM events"
    yield "CREATE UNIQUE INDEX ON seen_events (id)"
