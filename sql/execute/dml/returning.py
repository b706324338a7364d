"""The target and RETURNING of a statement."""

from collections.abc import Sequence

from sqlglot import exp

from dsdb.sql.bind.queries.output_names import output_name, result_column
from dsdb.sql.bind.scalars.coerce import as_shown
from dsdb.sql.bind.writes.target_table import Target, find_written
from dsdb.sql.catalog.search_path import schema_name
from dsdb.sql.errors import FeatureNotSupportedError
from dsdb.sql.execute.query.query_plan import QueryPlan
from dsdb.sql.execute.services import table_parts
from dsdb.sql.execute.statement_binder import Compiled, StatementBinder, with_hidden_named
from dsdb.sql.parse.parser import position_of
from dsdb.sql.rows.result_columns import ResultColumn
from dsdb.sql.table.table_rows import Row
from dsdb.storage.datum import Datum


def bind_target(binder: StatementBinder, node: exp.Expr) -> Target:
    """Find the table that a statement writes.  Raises UndefinedTableError, FeatureNotSupportedError."""
    if type(node) is not exp.Table or isinstance(node.this, exp.Func | exp.Parameter):
        raise FeatureNotSupportedError("only a table can be written to", position=position_of(node))
    alias = node.args.get("alias")
    change = node.find_ancestor(exp.Insert, exp.Delete)
    verb = "insert into" if isinstance(change, exp.Insert) else "delete from" if isinstance(change, exp.Delete) else "update"
    table = find_written(table_parts(node), binder, verb, position=position_of(node))
    schema = schema_name(binder.catalog, table)
    return Target(table, binder.database.name, alias=alias.name if alias is not None else None, schema=schema)


def plan_rows_where(
    binder: StatementBinder, target: Target, table: exp.Expr, where: exp.Expr | None, commands: Sequence[str]
) -> QueryPlan:
    """Plan a query for the complete rows that satisfy a condition, to change them.

    table: the table as the statement names it; commands: those whose policies hold.
    """
    alias = exp.to_identifier(target.relation.alias, quoted=True)
    names = [exp.to_identifier(with_hidden_named(column).name, quoted=True) for column in target.table.columns]
    select = exp.Select(expressions=[exp.column(name, alias.copy()) for name in names])
    select.set("from_", exp.From(this=table.copy()))
    if where is not None:
        select.set("where", exp.Where(this=where.copy()))
    return binder.plan_query(select, unhide=target.table, changed={target.table.table_id: commands})


class Returning:
    """A compiled RETURNING clause."""

    def __init__(self, node: exp.Returning, target: Target, binder: StatementBinder) -> None:
        columns: list[ResultColumn] = []
        values: list[Compiled] = []
        for item in node.expressions:
            if isinstance(item, exp.Star) or (isinstance(item, exp.Column) and isinstance(item.this, exp.Star)):
                qualifiers = () if isinstance(item, exp.Star) else tuple(part.name for part in item.parts[:-1])
                for column in target.scope.expand_star(qualifiers, position_of(item)):
                    columns.append(ResultColumn(column.name, column.type))
                    values.append(_picker(column.ordinal))
                continue
            bound = binder.bind_scalar(item.this if isinstance(item, exp.Alias) else item, target.scope, "RETURNING")
            if not binder.is_evaluable(bound):
                raise FeatureNotSupportedError("RETURNING takes expressions without sub-queries", position=position_of(item))
            name, bound = output_name(item, binder.type_of(bound).name), as_shown(bound)
            columns.append(result_column(name, bound))
            values.append(binder.compile(bound, target.columns))
        self.columns = tuple(columns)
        self._values = tuple(values)

    def row(self, row: Row, parameters: Sequence[Datum]) -> Row:
        """Return the clause's values for a row."""
        return tuple([value(row, parameters) for value in self._values])


def _picker(position: int) -> Compiled:
    return lambda row, parameters: row[position]
