"""Views and materialized views, whose queries must keep their meaning while names, labels and settings change."""

from tests.lives.draw import Draw, UnfitError, kind, listed
from tests.lives.schema import Relation

VIEWS_MAX = 4


def _query(draw: Draw, source: Relation) -> str:
    if len(draw.schema.of_kind("vm")) >= VIEWS_MAX:
        raise UnfitError
    if draw.chance(0.2):
        other, column = draw.relation(), draw.pick(source.columns)
        inner = f"SELECT {draw.matching(column, other.columns)} FROM {draw.name(other)}"
        return f"SELECT {column} FROM {draw.name(source)} WHERE {column} IN ({inner})"
    items = draw.one("*", listed(draw.some(source.columns, 3)))
    if draw.chance(0.4):
        items += f", {draw.any_expression(source.columns)} AS computed{len(source.columns)}"
    return f"SELECT {items} FROM {draw.name(source)}{draw.where(source.columns)}"


@kind(4)
def create_view(draw: Draw) -> str:
    options = draw.maybe(f" WITH ({draw.one('security_invoker = true', 'check_option = cascaded')})", 0.2)
    return f"CREATE VIEW {draw.new_name()}{options} AS {_query(draw, draw.relation('rvm'))}"


@kind()
def replace_view(draw: Draw) -> str:
    view = draw.relation("v")
    table = draw.pick(each for each in draw.schema.of_kind("r") if {c.name for c in view.columns} <= {c.name for c in each.columns})
    return f"CREATE OR REPLACE VIEW {draw.name(view)} AS SELECT {listed(view.columns)} FROM {draw.name(table)}{draw.where(table.columns)}"


@kind(2)
def create_materialized_view(draw: Draw) -> str:
    return f"CREATE MATERIALIZED VIEW {draw.new_name()} AS {_query(draw, draw.relation('rv'))}"


@kind(2)
def refresh(draw: Draw) -> str:
    return f"REFRESH MATERIALIZED VIEW {draw.name(draw.relation('m'))}"
