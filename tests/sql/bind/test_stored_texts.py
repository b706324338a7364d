"""The ids in stored texts are found and replaced, and nothing that only looks like one.  Older texts keep their meaning."""

from dsdb.sql.bind.stored.printer import parse_query, query_text
from dsdb.sql.catalog.descriptors import CheckDescriptor, IndexDescriptor, TableDescriptor
from dsdb.sql.catalog.stored.texts import ids_in, with_new_ids

TEXT = """m = '42'::pg_enum."57" AND s::pg_type."58" = n AND r <> '16390'::regclass AND r <> '1259'::regclass AND """
LOOKALIKES = """s <> 'it''s pg_type."59"' AND "'16391'::regclass" = '16392'::text"""


def test_ids_are_found_outside_literals_and_names() -> None:
    assert ids_in(TEXT + LOOKALIKES) == {57, 58, 6}


def test_a_stored_star_in_values_stays_one_value() -> None:
    assert query_text(parse_query("VALUES (t.*, (t).*)")) == "VALUES (COALESCE(t.*), COALESCE((t).*))"


def test_ids_are_replaced() -> None:
    primary, check = IndexDescriptor(index_id=1, name="k", columns=()), CheckDescriptor(name="c", expression=TEXT + LOOKALIKES)
    table = TableDescriptor(
        table_id=1, database_id=1, name="t", version=1, columns=(), primary=primary, checks=(check,), next_column_id=1, next_index_id=2
    )
    wanted = """m = '42'::pg_enum."157" AND s::pg_type."158" = n AND r <> '16490'::regclass AND r <> '1259'::regclass AND """
    assert with_new_ids(table, lambda old: old + 100).checks[0].expression == wanted + LOOKALIKES
