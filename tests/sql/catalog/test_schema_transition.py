"""Random schema changes, led from version to version: neighbours can coexist, and every change arrives, also after it was turned back."""

from __future__ import annotations

import itertools
import random

import msgspec
import pytest

from dsdb.sql.catalog.compatibility import can_coexist, can_outlive
from dsdb.sql.catalog.descriptors import (
    CheckDescriptor,
    ColumnDescriptor,
    IndexColumn,
    IndexDescriptor,
    IndexState,
    TableDescriptor,
)
from dsdb.sql.catalog.row_layouts import known_layouts, with_columns
from dsdb.sql.catalog.transition import WorkKind, decode_target, encode_target, has_work, next_step
from dsdb.sql.types.sql_type import BIGINT, INT, TEXT
from tests.sql.catalog.made_up_tables import table_of

STEPS_MAX = 16
replace = msgspec.structs.replace


def changed(table: TableDescriptor, chance: random.Random) -> TableDescriptor:
    """Return a table after a random ALTER TABLE of some parts."""
    columns = list(table.columns)
    indexes, checks = list(table.indexes), list(table.checks)
    number = table.next_column_id
    if chance.random() < 0.4 and len(columns) > 2:
        gone = columns.pop(chance.randrange(1, len(columns)))
        indexes = [index for index in indexes if all(part.column_id != gone.column_id for part in index.columns)]
        checks = [check for check in checks if gone.name not in check.expression]
    for _ in range(chance.choice((0, 0, 1, 2))):
        is_filling = chance.random() < 0.3
        initial = b"x" if not is_filling and chance.random() < 0.5 else None
        columns.append(
            ColumnDescriptor(
                column_id=number,
                name=f"c{number}",
                type=chance.choice((INT, BIGINT, TEXT)),
                nullable=chance.random() < 0.5,
                initial=initial,
                is_filling=is_filling,
            )
        )
        number += 1
    at = chance.randrange(1, len(columns)) if len(columns) > 1 else 0
    columns[at] = replace(columns[at], nullable=chance.random() < 0.5 and at > 0)
    if chance.random() < 0.5:
        columns_of_key = (IndexColumn(chance.choice(columns).column_id),)
        indexes.append(IndexDescriptor(index_id=table.next_index_id, name="i", columns=columns_of_key, unique=chance.random() < 0.5))
    elif indexes and chance.random() < 0.5:
        indexes.pop()
    if chance.random() < 0.3:
        checks.append(CheckDescriptor(name=f"k{table.version}", expression=f"{columns[-1].name} > 0", is_valid=chance.random() < 0.7))
    target = with_columns(table, columns)
    return replace(target, indexes=tuple(indexes), checks=tuple(checks), next_column_id=number, next_index_id=table.next_index_id + 1)


def lead(table: TableDescriptor, target: TableDescriptor, steps_max: int = STEPS_MAX) -> list[TableDescriptor]:
    """Return the versions from a table to the target, or the first of them."""
    versions = [table]
    while (step := next_step(versions[-1], target)) is not None and len(versions) <= steps_max:
        versions.append(step.table)
        assert step.table.version == versions[-2].version + 1
    return versions


@pytest.mark.parametrize("seed", range(300))
def test_neighbours_coexist_and_every_change_arrives(seed: int) -> None:
    chance = random.Random(seed)
    table = table_of("abc")
    layouts = {}
    for _ in range(4):
        target = decode_target(encode_target(changed(table, chance)))
        versions = lead(table, target)
        is_undone = chance.random() < 0.4
        if is_undone:
            versions = versions[: chance.randint(1, len(versions))]
            assert not has_work(versions[-1], target) or not has_work(versions[-1], table), "undoing could fail"
            versions += lead(versions[-1], table)[1:]
        assert len(versions) < 2 * STEPS_MAX, "the change never arrives"
        for old, new in itertools.pairwise(versions):
            assert can_coexist(old, new), (old, new)
            assert can_outlive(new, new, has_written=True)
        for version in versions:
            for layout in known_layouts(version):
                assert layouts.setdefault(layout.layout_id, layout) == layout, "a layout id means other columns"
        table, wanted = versions[-1], table if is_undone else target
        assert [column.name for column in table.columns] == [column.name for column in wanted.columns]
        assert [column.hidden for column in table.columns] == [column.hidden for column in wanted.columns]
        assert {index.index_id: index.state for index in table.indexes} == {index.index_id: IndexState.PUBLIC for index in wanted.indexes}
        assert {check.name: check.is_valid for check in table.checks} == {check.name: check.is_valid for check in wanted.checks}


def test_a_unique_index_is_filled_before_it_is_enforced_and_validated_before_it_is_read() -> None:
    table = table_of("ab")
    index = IndexDescriptor(index_id=2, name="i", columns=(IndexColumn(2),))
    target = replace(table, indexes=(index,), next_index_id=3)
    seen = []
    while (step := next_step(table, target)) is not None:
        table = step.table
        seen.append(([work.kind for work in step.work], table.indexes[0].state))
    assert seen == [
        ([], IndexState.ABSENT),
        ([WorkKind.LOAD_INDEX], IndexState.DELETE_ONLY),
        ([], IndexState.WRITE_ONLY),
        ([WorkKind.FILL_INDEX], IndexState.ENFORCED),
        ([WorkKind.VALIDATE_INDEX], IndexState.PUBLIC),
    ]


def test_a_column_with_a_constant_default_needs_no_work() -> None:
    table = table_of("a")
    column = ColumnDescriptor(column_id=2, name="b", type=INT, nullable=False, default="5", initial=b"five")
    target = replace(with_columns(table, (*table.columns, column)), next_column_id=3)
    versions = lead(table, target)
    assert len(versions) == 4, "known, hidden, visible"
    assert all(step is None or not step.work for step in [next_step(version, target) for version in versions])


def test_a_transaction_survives_what_does_not_concern_it() -> None:
    table = table_of("ab")
    index = IndexDescriptor(index_id=2, name="i", columns=(IndexColumn(2),), unique=False)
    versions = lead(table, replace(table, indexes=(index,)))
    _, absent, delete_only, write_only, public = versions
    assert can_outlive(absent, public, has_written=False)
    assert can_outlive(write_only, public, has_written=True)
    assert not can_outlive(delete_only, write_only, has_written=True), "its new rows would have no entries"
    assert not can_outlive(public, lead(public, table)[-1], has_written=False), "nobody maintains the index that it read"
    assert not can_outlive(table, replace(table, name="u", version=2), has_written=True), "a migration may have copied the rows"
