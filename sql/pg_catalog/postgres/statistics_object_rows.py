"""Rows of pg_statistic_ext, and the functions that show its objects.  pg_stats_ext stays empty, as before ANALYZE in PostgreSQL."""

from collections.abc import Callable

from dsdb.sql.bind.definitions.deparse.display import Display
from dsdb.sql.bind.definitions.statistics_objects import present_keys
from dsdb.sql.catalog.code.statistics_objects import STATISTICS_KINDS, StatisticsDescriptor
from dsdb.sql.catalog.object_ids import descriptor_id, object_oid, role_oid, schema_oid
from dsdb.sql.ddl.statistics_objects import StatisticsObject
from dsdb.sql.pg_catalog.catalog_view import CatalogView, Rows
from dsdb.storage.datum import Datum


def statistics_object_rows(view: CatalogView) -> Rows:
    """Yield pg_statistic_ext."""
    for each in StatisticsObject.every(view.place):
        desc, names = each.desc, [column.name for column in each.table.columns if not column.hidden]
        yield {
            "oid": object_oid(each.object_id),
            "stxrelid": object_oid(each.table.table_id),
            "stxname": desc.name,
            "stxnamespace": schema_oid(desc.schema_id),
            "stxowner": role_oid(desc.owner_id),
            "stxstattarget": view.statistics_target(desc.target),
            "stxkeys": tuple([names.index(name) + 1 for name in present_keys(desc, each.table)[0]]),
            "stxkind": (*[STATISTICS_KINDS[kind] for kind in desc.kinds], *["e"] * bool(desc.expressions)),
            "stxexprs": ", ".join(_expressions(each, view.display())) or None,
        }


def _expressions(found: StatisticsObject, display: Display) -> tuple[str, ...]:
    return tuple([display.expression(text, found.table) for text in present_keys(found.desc, found.table)[1]])


def _by_oid(answer: Callable[[StatisticsObject, CatalogView], Datum]) -> Callable[[CatalogView, int], Datum]:
    def evaluate(view: CatalogView, oid: int) -> Datum:
        found = view.catalog.member(descriptor_id(oid))
        if not isinstance(found, StatisticsDescriptor) or found.database_id != view.database_id:
            return None
        return answer(StatisticsObject(view.place._replace(names=view.names), found), view)

    return evaluate


STATISTICS_FUNCTIONS = {
    "pg_get_statisticsobjdef": _by_oid(lambda found, view: found.create_text(view.display(is_pretty=True))),
    "pg_get_statisticsobjdef_columns": _by_oid(lambda found, view: found.keys_text(view.display(is_pretty=True))),
    "pg_get_statisticsobjdef_expressions": _by_oid(lambda found, view: _expressions(found, view.display()) or None),
    "pg_statistics_obj_is_visible": _by_oid(lambda found, _: found.is_visible),
}
"""By name."""
