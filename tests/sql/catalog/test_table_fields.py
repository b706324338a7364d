"""Each field of a table's descriptor has a writer and a rule for old statements, and no job overwrites what others have written."""

import ast
import inspect
from typing import Any

import pytest
from msgspec.structs import replace

from dsdb.sql.catalog import compatibility
from dsdb.sql.catalog.descriptors import CheckDescriptor, ColumnDescriptor, IndexDescriptor, PendingChange, TableDescriptor
from dsdb.sql.catalog.table_fields import FIELDS, Writer, changes_shared_fields, overrides_job
from dsdb.sql.catalog.transition import completed, encode_target
from tests.sql.catalog.made_up_tables import table_of

NEWER = "a newer value"
FIRST = table_of("ab")
TARGET = replace(FIRST, checks=(CheckDescriptor(name="k", expression="b > 0"),))
PENDING = PendingChange(job_id=1, statement="", first=encode_target(FIRST), target=encode_target(TARGET))
BUSY = replace(FIRST, pending=(PENDING,))


@pytest.mark.parametrize("name", sorted(set(TableDescriptor.__struct_fields__) - {"version", "pending"}))
def test_an_edit_beside_a_job_waits_or_outlasts_it(name: str) -> None:
    edited = replace(BUSY, **{name: NEWER})
    assert overrides_job(BUSY, edited) or getattr(completed(edited), name) == NEWER


def test_a_change_with_steps_sets_no_field_that_they_would_ignore() -> None:
    assert [name for name in FIELDS[Writer.STATEMENTS] if not changes_shared_fields(FIRST, replace(FIRST, **{name: NEWER}))] == []
    assert not changes_shared_fields(FIRST, TARGET)


def test_an_edit_may_end_a_job() -> None:
    assert not overrides_job(BUSY, completed(BUSY))


NOT_COMPARED: dict[Any, dict[str, str]] = {
    TableDescriptor: {
        "never changes, or only counts": "table_id database_id version next_column_id next_index_id pending is_materialized",
        "does not decide which rows are right": """
            comment parameters is_unlogged tablespace_id estimated_rows on_commit ttl audited replica_identity
        """,
        "takes effect with each statement's version": """
            owner_id grants policies has_row_security forces_row_security query references is_populated
        """,
        "changes together with `generation`, or with the primary index": "partition_key child_moves",
    },
    ColumnDescriptor: {
        "does not decide which rows are right": "comment statistics_target storage compression parameters is_local arrow_decimal",
        "only notes the state of a backfill": "is_filling was_filled",
        "is fixed for a column id": "is_virtual",
    },
    IndexDescriptor: {
        "is fixed for an index id": """
            unique stored expressions predicate nulls_distinct buckets null_suffix rows_id hashed operator_classes method collations locale
            exclusion has_period is_brin class_options other_nulls has_corrected_entries collation_version filled_in_format
        """,
        "does not decide which entries are right": """
            is_constraint comment index_comment parameters is_clustered is_replica_identity parent_index statistics_targets tablespace_id
            is_key is_deferrable is_deferred
        """,
    },
    CheckDescriptor: {"does not decide which rows are right": "comment is_no_inherit is_local"},
}
"""The fields that `compatibility` does not read, by the reason.  It compares foreign keys whole, except for the fields that it names."""


@pytest.mark.parametrize("kind", NOT_COMPARED, ids=lambda kind: kind.__name__)
def test_a_new_field_is_compared_between_versions_or_has_a_reason(kind: Any) -> None:
    read = {node.attr for node in ast.walk(ast.parse(inspect.getsource(compatibility))) if isinstance(node, ast.Attribute)}
    excused = {name for names in NOT_COMPARED[kind].values() for name in names.split()}
    assert excused <= set(kind.__struct_fields__)
    assert set(kind.__struct_fields__) - read - excused == set(), "may statements of two versions that differ in it run together?"
