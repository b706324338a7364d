"""Binds functions that take JSON or arrays apart into rows, in FROM and in the SELECT list.

    FROM t, jsonb_each(t.d) AS e(k, v)
        ─▶  (SELECT c[1] AS k, c[2] AS v FROM (SELECT unnest(from_json(MEMBERS(t.d), '[["VARCHAR"]]')) AS c))
    FROM jsonb_to_recordset('[…]') AS r(a int, b text)
        ─▶  (SELECT CAST(c->>'a' AS int) AS a, c->>'b' AS b FROM (SELECT unnest(…) AS c))

Invariants:
- A NULL argument results in no rows.
"""

from typing import NamedTuple

import msgspec
from sqlglot import exp

from dsdb.sql.bind.bound import as_output, constant, engine_text, type_of
from dsdb.sql.bind.queries.array_rows import ARRAY_ROWS, array_rows_call
from dsdb.sql.bind.queries.scope import FromItem, QueryScope, Relation, RelationColumn, function_relation
from dsdb.sql.bind.queries.state import Clause, QueryState
from dsdb.sql.bind.scalars.coerce import cast, coerce
from dsdb.sql.bind.scalars.overloads import make_call
from dsdb.sql.bind.scalars.type_names import type_from
from dsdb.sql.errors import FeatureNotSupportedError, InvalidColumnReferenceError, SqlSyntaxError
from dsdb.sql.parse.parser import position_of
from dsdb.sql.types.sql_type import BIGINT, JSON, JSONB, TEXT, SqlType


class _Expansion(NamedTuple):
    """function: returns the rows as a JSON array.  columns: their default names and types; None for the type of the argument."""

    function: str
    columns: tuple[tuple[str, SqlType | None], ...]


_EXPANSIONS = {
    "array_elements": _Expansion("ELEMENTS", (("value", None),)),
    "array_elements_text": _Expansion("ELEMENT_TEXTS", (("value", TEXT),)),
    "each": _Expansion("MEMBERS", (("key", TEXT), ("value", None))),
    "each_text": _Expansion("MEMBER_TEXTS", (("key", TEXT), ("value", TEXT))),
    "object_keys": _Expansion("KEYS", (("", TEXT),)),
    "path_query": _Expansion("PATH_QUERY", (("", None),)),
}
JSON_ROWS = {f"{code}_{name}": found for name, found in _EXPANSIONS.items() for code in ("json", "jsonb")}
"""The functions that return columns of their own."""
_POPULATE = "_populate_record"
JSON_RECORDS = frozenset(
    {f"{code}_{name}" for code in ("json", "jsonb") for name in ("to_record", "to_recordset", "populate_record", "populate_recordset")}
)
"""The functions whose columns are named by their alias, with their types, or by a table: jsonb_populate_record(NULL::t, …)."""


def rows_call(state: QueryState, node: exp.Expr, scope: QueryScope) -> tuple[exp.Expr, tuple[tuple[str, SqlType], ...]]:
    """Return the engine's list of the rows, and their columns."""
    if node.name in ARRAY_ROWS:
        return array_rows_call(state, node, scope)
    function, expansion = str(node.this), JSON_ROWS[str(node.this)]
    document = JSONB if function.startswith("jsonb") else JSON
    if not node.expressions:
        raise SqlSyntaxError(f"{function} takes an argument", position=position_of(node))
    first, *others = [state.scalar(part, scope, Clause.FUNCTION) for part in node.expressions]
    rows = make_call(expansion.function, [coerce(first, document), *others], position_of(node))
    shape = """'["VARCHAR"]'""" if len(expansion.columns) == 1 else """'[["VARCHAR"]]'"""
    call = exp.Anonymous(this="from_json", expressions=[rows, engine_text(shape, TEXT)])
    return call, tuple((name or function, type_ or document) for name, type_ in expansion.columns)


def bind_json_rows(state: QueryState, node: exp.Expr, scope: QueryScope) -> FromItem:
    """Bind one of these functions in FROM."""
    name, alias = str(node.this.this), node.args.get("alias")
    relation_name = alias.name if alias is not None and alias.name else name
    given = alias.columns if alias is not None else []
    if name in JSON_RECORDS:
        return _bind_records(state, node, scope, relation_name, given)
    call, types = rows_call(state, node.this, scope)
    row, place = state.engine_name(), state.engine_name()
    names = [column.name for column in given]
    total = len(types) + bool(node.args.get("ordinality"))
    if len(names) > total:
        message = f'table "{relation_name}" has {total} columns available but {len(names)} columns specified'
        raise InvalidColumnReferenceError(message, position=position_of(node))
    columns, outputs = [], []
    for index, (default, type_) in enumerate(types):
        # A function with one column gives it the alias of the table, unless the column has a name of its own.
        default = relation_name if len(types) == 1 and not (name in JSON_ROWS and default != name) else default
        found = RelationColumn(name=names[index] if index < len(names) else default, engine_name=state.engine_name(), type=type_)
        columns.append(found)
        text = row if len(types) == 1 else f"{row}[{index + 1}]"
        outputs.append(as_output(engine_text(text, type_), found.engine_name))
    if node.args.get("ordinality"):
        number = RelationColumn(name=names[-1] if len(names) == total else "ordinality", engine_name=state.engine_name(), type=BIGINT)
        columns.append(number)
        outputs.append(as_output(engine_text(place, BIGINT), number.engine_name))
    item = _listed_relation(state, relation_name, columns, outputs, _List(call, row, place))
    return msgspec.structs.replace(item, relations=(function_relation(relation_name, columns),))


class _List(NamedTuple):
    """A list that becomes rows.  row, place: the engine's names for its elements and their numbers."""

    call: exp.Expr
    row: str
    place: str

    def unnested(self, state: QueryState, rows: exp.Select, is_outer: bool) -> exp.Expr:
        """Return the sub-query with each of the rows repeated for each element of the list.  is_outer: as `Repetition` says."""
        listed = state.engine_name()
        rows = rows.select(as_output(self.call.copy(), listed), copy=False)
        elements = f"CASE WHEN len({listed}) > 0 THEN {listed} ELSE [NULL] END" if is_outer else listed
        outputs = [
            exp.Star(),
            as_output(engine_text(f"unnest({elements})", TEXT), self.row),
            as_output(engine_text(f"unnest(range(1, len({listed}) + 1))", BIGINT), self.place),
        ]
        source = exp.From(this=rows.subquery(state.query_name(), copy=False))
        return exp.Select(expressions=outputs, from_=source).subquery(state.query_name(), copy=False)


def _listed_relation(state: QueryState, name: str, columns: list[RelationColumn], outputs: list[exp.Expr], listed: _List) -> FromItem:
    """Return the relation of a list's elements.  outputs: its columns, computed from an element."""

    def repeat(rows: exp.Select, is_outer: bool) -> exp.Select:
        source = listed.unnested(state, rows, is_outer)
        return exp.Select(expressions=[exp.Star(), *[output.copy() for output in outputs]], from_=exp.From(this=source))

    item = _relation(state, name, columns, outputs, listed.unnested(state, exp.Select(), is_outer=False))
    return msgspec.structs.replace(item, call=listed.call, repetition=repeat)


def _relation(state: QueryState, name: str, columns: list[RelationColumn], outputs: list[exp.Expr], source: exp.Expr) -> FromItem:
    tree = exp.Select(expressions=outputs, from_=exp.From(this=source)).subquery(state.query_name(), copy=False)
    relation = Relation(alias=name, columns=tuple(columns))
    return FromItem(tree=tree, joins=[], relations=(relation,), visible=relation.columns, filterable=())


def _bind_records(state: QueryState, node: exp.Expr, scope: QueryScope, relation_name: str, given: list[exp.Expr]) -> FromItem:
    """Bind one of JSON_RECORDS: each column is the member of its name, cast to its type."""
    function, arguments = str(node.this.this), list(node.this.expressions)
    if _POPULATE in function and arguments:
        fields = _fields_of_table(state, arguments.pop(0), function)
    elif given and all(isinstance(column, exp.ColumnDef) for column in given):
        fields = [(column.name, type_from(column.args["kind"], state.context.find_type)) for column in given]
        given = []
    else:
        raise SqlSyntaxError('a column definition list is required for functions returning "record"', position=position_of(node))
    if node.args.get("ordinality") or len(arguments) != 1 or len(given) > len(fields):
        raise FeatureNotSupportedError(f"this form of {function} is not supported", position=position_of(node))
    document = JSONB if function.startswith("jsonb") else JSON
    value = coerce(state.scalar(arguments[0], scope, Clause.FUNCTION), document)
    row = state.engine_name()
    columns, outputs = [], []
    for at, (name, type_) in enumerate(fields):
        key = engine_text(_literal(name), TEXT)
        record = make_call("AS_RECORD", [engine_text(row, document)], None)
        member = make_call("->" if type_.is_json or type_.is_array else "->>", [record, key], None)
        if type_.is_json:
            member = make_call("AS_JSON", [make_call("nullif", [cast(member, TEXT, explicit=True), constant("null", TEXT)], None)], None)
        if type_.element is not None:
            member = make_call("ARRAY_TEXT" if type_.element.is_json else "FLAT_ARRAY_TEXT", [member], None)
        member = member if type_of(member) == type_ else cast(member, type_, explicit=False)
        shown = given[at].name if at < len(given) else name
        columns.append(RelationColumn(name=shown, engine_name=state.engine_name(), type=type_))
        outputs.append(as_output(member, columns[-1].engine_name))
    if function.endswith("set"):
        call = exp.Anonymous(this="from_json", expressions=[make_call("ELEMENTS", [value], None), engine_text("""'["VARCHAR"]'""", TEXT)])
        return _listed_relation(state, relation_name, columns, outputs, _List(call, row, state.engine_name()))
    source = exp.Select(expressions=[as_output(value, row)]).subquery(state.query_name(), copy=False)
    return _relation(state, relation_name, columns, outputs, source)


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


def _literal(text: str) -> str:
    return "'" + text.replace("'", "''") + "'"
