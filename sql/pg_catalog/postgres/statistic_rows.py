"""Rows of pg_statistic, which has the contents of pg_stats by oids and in numbered slots."""

from dsdb.sql.pg_catalog.postgres.listed_rows import column_statistics_rows
from dsdb.sql.pg_catalog.postgres.relation_rows import Fields, Rows
from dsdb.sql.pg_catalog.postgres.shown import Shown, relation_oid

_COPIED = {"stanullfrac": "null_frac", "stawidth": "avg_width", "stadistinct": "n_distinct"}
_SLOTS = ((1, "most_common_vals", "most_common_freqs"), (2, "histogram_bounds", ""))
"""The kind of each slot, and the columns of pg_stats that have its values and numbers."""


def statistic_rows(shown: Shown) -> Rows:
    """Yield pg_statistic for the columns that the user may read."""
    for table in shown.tables():
        names: list[object] = [column.name for column in table.columns if not column.hidden]
        for row in column_statistics_rows(Shown(shown.execution, only=(table,))):
            fields: Fields = {"starelid": relation_oid(table), "staattnum": names.index(row["attname"]) + 1}
            for slot, (kind, values, numbers) in enumerate([each for each in _SLOTS if row[each[1]] is not None], start=1):
                fields |= {f"stakind{slot}": kind, f"stavalues{slot}": row[values], f"stanumbers{slot}": row.get(numbers)}
            yield fields | {own: row[name] for own, name in _COPIED.items()}
