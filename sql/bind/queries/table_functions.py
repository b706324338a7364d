"""Binds functions in FROM.

    FROM generate_series(1, 5) WITH ORDINALITY     ─▶  (SELECT c1 AS c3, c2 AS c4 FROM (SELECT SERIES(1, 5, 1) AS c1, ORDINALITY() AS c2))
    FROM t, unnest(t.tags)                         ─▶  (SELECT *, c5 AS c6 FROM (SELECT *, UNNEST(tags) AS c5 FROM t))
    FROM jsonb_to_recordset($1) AS r(a int)        ─▶  (SELECT CAST(c1 ->> 'a' AS int) AS c2 FROM (SELECT UNPACK(ELEMENTS($1)) AS c1))

Not here: the columns of each function (`dsdb.sql.bind.scalars.set_functions`), and the SELECTs with their calls (`expansion`).
"""

from collections.abc import Sequence

from sqlglot import exp

from dsdb.sql.bind.bound import as_output, column, constant, type_of
from dsdb.sql.bind.queries.expansion import Expansions
from dsdb.sql.bind.queries.scope import FromItem, QueryScope, Relation, RelationColumn, function_relation
from dsdb.sql.bind.queries.state import Clause, Environment, QueryState, refuse_clauses
from dsdb.sql.bind.scalars.coerce import cast, coerce
from dsdb.sql.bind.scalars.overloads import make_call
from dsdb.sql.bind.scalars.set_functions import PAIRS, SET_FUNCTIONS, UNNEST, Columns, ordinality, set_columns
from dsdb.sql.bind.scalars.type_names import type_from
from dsdb.sql.catalog.pg_catalog import CALLABLE_TABLES, PG_CATALOG
from dsdb.sql.errors import FeatureNotSupportedError, InvalidColumnReferenceError, SqlSyntaxError
from dsdb.sql.parse.parser import position_of
from dsdb.sql.types.sql_type import BIGINT, JSON, JSONB, TEXT, UNKNOWN, SqlType

_RECORDS = frozenset(
    {f"{code}_{name}" for code in ("json", "jsonb") for name in ("to_record", "to_recordset", "populate_record", "populate_recordset")}
)
"""The functions whose columns are named by their alias, with their types, or by a table: jsonb_populate_record(NULL::t, …)."""


def named_table(node: exp.Expr) -> exp.Table | None:
    """Return the virtual table that a call in FROM stands for, as pg_get_keywords() does; None for other functions."""
    call = node.this
    if not isinstance(call, exp.Anonymous) or call.name not in CALLABLE_TABLES or call.expressions:
        return None
    return exp.Table(this=exp.to_identifier(call.name), db=exp.to_identifier(PG_CATALOG), alias=node.args.get("alias"))


def as_table(node: exp.Unnest, lateral: exp.Expr | None = None) -> exp.Table:
    """Return the node for unnest() in FROM as that of any other function.  lateral: the LATERAL around it, which has the alias."""
    alias, offset = (lateral or node).args.get("alias"), node.args.get("offset")
    if alias is not None and isinstance(offset, exp.Identifier) and alias.columns:
        alias = alias.copy()
        alias.append("columns", offset.copy())
    call = exp.Anonymous(this=UNNEST, expressions=node.expressions)
    return exp.Table(this=call, alias=alias, ordinality=bool(offset))


def bind_table_function(state: QueryState, node: exp.Expr, environment: Environment) -> FromItem:
    """Bind a function in FROM.  One that returns no set is a relation with one row.  Raises SqlErrors."""
    refuse_clauses(node, "this", "alias", "joins", "ordinality", "view", "outer", "cross_apply", "db")
    function, alias, position = node.this, node.args.get("alias"), position_of(node)
    name = function.name if isinstance(function, exp.Anonymous) else str(function.key)
    schema = "information_schema" if name == PAIRS else PG_CATALOG
    if node.args.get("joins") or (node.args.get("db") and node.args["db"].name != schema):
        raise FeatureNotSupportedError("this form of a function in FROM is not supported", position=position)
    scope, source = environment.parent or QueryScope((), ()), None
    if name in _RECORDS:
        values, source = _records(state, node, scope)
    elif name in SET_FUNCTIONS:
        values = set_columns(name, function.expressions, lambda part: state.scalar(part, scope, Clause.FUNCTION), position_of(function))
    else:
        values = [("", state.scalar(function, scope, Clause.FUNCTION))]
        if type_of(values[0][1]) == UNKNOWN:
            raise FeatureNotSupportedError(f"this use of function {name} in FROM is not supported", position=position)
    if node.args.get("ordinality"):
        values.append(("ordinality", ordinality() if name in SET_FUNCTIONS else constant(1, BIGINT)))
    relation_name = alias.name if alias is not None and alias.name else name
    columns = _columns(state, values, [each.name for each in alias.columns] if alias is not None else [], relation_name, position)
    relation = Relation(alias=relation_name, columns=columns) if name in _RECORDS else function_relation(relation_name, columns)
    return _item(state, relation, [value for _, value in values], source)


def _columns(state: QueryState, values: Columns, names: Sequence[str], relation: str, position: int | None) -> tuple[RelationColumn, ...]:
    """Name the columns of a function: by its alias, else by their own names, else as the relation."""
    if len(names) > len(values):
        message = f'table "{relation}" has {len(values)} columns available but {len(names)} columns specified'
        raise InvalidColumnReferenceError(message, position=position)
    names = [*names, *(own or relation for own, _ in values[len(names) :])]
    types = [type_of(value) for _, value in values]
    return tuple([RelationColumn(name=name, engine_name=state.engine_name(), type=type_) for name, type_ in zip(names, types)])


def _item(state: QueryState, relation: Relation, values: Sequence[exp.Expr], source: exp.Expr | None) -> FromItem:
    """Return the item of a function.  source: the item that the values are computed from, if they call no set-returning function."""
    expansions = Expansions(state)
    outputs = [as_output(expansions.without_calls(value), found.engine_name) for value, found in zip(values, relation.columns)]

    def repeat(left: FromItem, is_outer: bool) -> exp.Select:
        rows = expansions.over(left.tree, left.joins, is_outer=is_outer)
        return exp.Select(expressions=[exp.Star(), *[output.copy() for output in outputs]], from_=exp.From(this=rows))

    source = expansions.over(None) if expansions.levels else source
    tree = exp.Select(expressions=outputs, from_=None if source is None else exp.From(this=source)).subquery(state.query_name(), copy=False)
    repetition = repeat if expansions.levels else None
    return FromItem(tree=tree, joins=[], relations=(relation,), visible=relation.columns, filterable=(), repetition=repetition)


def _records(state: QueryState, node: exp.Expr, scope: QueryScope) -> tuple[Columns, exp.Expr | None]:
    """Bind one of _RECORDS.  Return its columns, and the item that gives its only record."""
    function, arguments = str(node.this.this), list(node.this.expressions)
    given = node.args["alias"].columns if node.args.get("alias") else []
    if "_populate_" in function and arguments:
        fields = _fields_of_table(state, arguments.pop(0), function)
    elif given and all(isinstance(each, exp.ColumnDef) for each in given):
        fields = [(each.name, type_from(each.args["kind"], state.context.find_type)) for each in given]
    else:
        raise SqlSyntaxError('a column definition list is required for functions returning "record"', position=position_of(node))
    if node.args.get("ordinality") or len(arguments) != 1 or len(given) > len(fields):
        raise FeatureNotSupportedError(f"this form of {function} is not supported", position=position_of(node))
    code = function.partition("_")[0]
    value, source = coerce(state.scalar(arguments[0], scope, Clause.FUNCTION), JSONB if code == "jsonb" else JSON), None
    if function.endswith("set"):
        [(_, record)] = SET_FUNCTIONS[name := f"{code}_array_elements"](name, [value], position_of(node))
    else:
        record = column(state.engine_name(), type_of(value), nullable=True, ordinal=0)
        source = exp.Select(expressions=[as_output(value, record.name)]).subquery(state.query_name(), copy=False)
    return [(name, _member(record.copy(), name, type_)) for name, type_ in fields], source


def _member(record: exp.Expr, name: str, type_: SqlType) -> exp.Expr:
    """Bind the member of a JSON object as a value of a type."""
    operands = [make_call("AS_RECORD", [record], None), constant(name, TEXT)]
    member = make_call("->" if type_.is_json or type_.is_array else "->>", operands, None)
    if type_.is_json:
        member = make_call("AS_JSON", [make_call("nullif", [cast(member, TEXT, explicit=True), constant("null", TEXT)], None)], None)
    if type_.element is not None:
        member = make_call("ARRAY_TEXT" if type_.element.is_json else "FLAT_ARRAY_TEXT", [member], None)
    return member if type_of(member) == type_ else cast(member, type_, explicit=False)


def _fields_of_table(state: QueryState, row: exp.Expr, function: str) -> list[tuple[str, SqlType]]:
    """Return the columns of the table that NULL::table names, with their types."""
    kind = row.args["to"].args.get("kind") if isinstance(row, exp.Cast) and isinstance(row.this, exp.Null) else None
    if not isinstance(kind, exp.Identifier | exp.Dot):
        message = f"{function} takes NULL as the type of a table first, as in {function}(NULL::t, …)"
        raise FeatureNotSupportedError(message, position=position_of(row))
    if kind.name == "record":
        raise FeatureNotSupportedError(f"{function} of the type record is not supported", hint="Use json_to_record or json_to_recordset.")
    name, schema = (kind.expression, kind.this) if isinstance(kind, exp.Dot) else (kind, None)
    table = state.table(exp.Table(this=name.copy(), db=None if schema is None else schema.copy()))
    return [(column.name, column.type) for column in table.columns if not column.hidden]
