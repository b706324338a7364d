"""Makes the stored text of a new expression or query.  It binds the tree once, and writes the resolved types and names into it.

    in Asia/Tokyo      m = 'calm' AND t.at > '2020-01-01'
    stored             m = '8589934592'::pg_enum."57" AND at > '2019-12-31 15:00:00+00'::timestamp with time zone

Invariants:
- A stored text means the same in every session.  Only calls and casts of stable functions, such as now(), current_setting() and
  `at::date`, depend on the session that runs them, as in PostgreSQL.
- In a query, `*` is expanded, and tables and columns are qualified.  `ROW(t.*)` is expanded too, also for OLD and NEW.

Not here: which expressions a clause allows (`dsdb.sql.bind.definitions.expressions`).
"""

import contextlib
import math
from collections.abc import Callable, Mapping, Sequence

from dsdb.sql.bind.facts import IS_BUILT_IN
from dsdb.sql.bind.queries.output_names import UNNAMED, output_name
from dsdb.sql.bind.queries.scope import QueryScope
from dsdb.sql.bind.queries.state import NamedTable
from dsdb.sql.bind.scalars.binder import BindContext
from dsdb.sql.bind.scalars.domains import checking_domains
from dsdb.sql.bind.scalars.routines.casts import cast_tree
from dsdb.sql.bind.scalars.scalar import bind_scalar
from dsdb.sql.bind.scalars.set_functions import PUBLISHED_TABLES
from dsdb.sql.bind.stored.expression_printer import is_keyword_value
from dsdb.sql.bind.stored.notes import CastUse, Notes, noting
from dsdb.sql.bind.stored.object_names import put_collation_ids, put_ids, resolve_types
from dsdb.sql.bind.stored.printer import exact_text
from dsdb.sql.bind.stored.reading import catalog_table_of, is_renamed_by_position, own_columns
from dsdb.sql.bind.stored.routine_names import put_operator_id, put_routine_id
from dsdb.sql.catalog.code.extensions import EXTENSION_OF_FUNCTION
from dsdb.sql.catalog.code.named_types import id_of_type
from dsdb.sql.catalog.descriptors import TableDescriptor
from dsdb.sql.catalog.object_ids import object_oid
from dsdb.sql.catalog.policies import POLICY_ROW
from dsdb.sql.catalog.postgres_versions import PostgresVersion
from dsdb.sql.catalog.search_path import PUBLIC_SCHEMA, Names
from dsdb.sql.catalog.stored.texts import OID_END
from dsdb.sql.catalog.virtual.pg_catalog import CATALOG_TABLES, NEWER_TABLES
from dsdb.sql.catalog.virtual.system_tables import VIRTUAL_SCHEMAS
from dsdb.sql.errors import FeatureNotSupportedError, SqlError
from dsdb.sql.functions import BY_NAME
from dsdb.sql.ir.evaluate import compile_scalar
from dsdb.sql.parse.dialect.nodes import IS_NATIONAL, XmlCall
from dsdb.sql.parse.dialect.spellings import written_out
from dsdb.sql.parse.parser import parse_type
from dsdb.sql.parse.trees import START, copy_of, find_all, own_position, without_positions
from dsdb.sql.parse.type_names import built_in_type, type_from, type_node
from dsdb.sql.text.characters import is_digits
from dsdb.sql.text.names import name_parts, quoted_name
from dsdb.sql.types.search.configurations import REGCONFIG
from dsdb.sql.types.sql_type import BOOL, INT, OBJECT_NAMES, TEXT, SqlType, TypeName, unambiguous_name
from dsdb.sql.types.text_format import format_text
from dsdb.sql.types.times.time_fields import clock_word
from dsdb.sqlglot_copy import Dialect, exp

Bind = Callable[[exp.Expr], Mapping[int, NamedTable] | None]
"""Binds a tree in its context.  Returns the tables that it names, by their positions."""

_KEYWORDS = Dialect.get_or_raise("postgres").tokenizer_class.KEYWORDS
_UNNAMED_TYPES = frozenset({TypeName.CHAR, TypeName.BIT, TypeName.RECORD, TypeName.UNKNOWN})
"""Types that no cast can name without a length, or at all.  Their literals mean the same everywhere."""
_ANY_TYPE_FROM = {"concat": 0, "concat_ws": 1, "format": 1, "num_nulls": 0, "num_nonnulls": 0}
_ANY_TYPE_FROM |= {f"{kind}_build_{what}": 0 for kind in ("json", "jsonb") for what in ("array", "object")}
"""The place of the first argument that may have any type, by function."""


def resolved(
    tree: exp.Expr,
    bind: Bind,
    names: Names,
    now: int | None,
    *,
    is_query: bool = False,
    only_enums: bool = False,
    keeps_qualifiers: bool = False,
) -> exp.Expr:
    """Return a copy of a tree in which literals have types and final values, and names are resolved.  Raises the errors of `bind`.

    now: the time for 'now' and 'today'; None leaves these words to each run.  only_enums: leave other literals and all columns alone.
    keeps_qualifiers: the expression has two rows of its table, OLD and NEW.
    """
    root = exp.Paren(this=copy_of(tree))
    nodes = _numbered_nodes(root)
    notes, tables = _bind_with_notes(root.this, tree, bind)
    own = set() if is_query else set(map(id, own_columns(root)))
    if _write_out_operators(nodes, notes) or (not only_enums and _expand_rows(nodes, notes, set() if keeps_qualifiers else own)):
        return resolved(root.this, bind, names, now, is_query=is_query, only_enums=only_enums, keeps_qualifiers=keeps_qualifiers)
    for position, use in notes.casts.items():
        _put_cast(nodes[position - 1], use, names)
    for position, node in _with_stars_last(nodes, notes):
        if _resolve_literal(node, notes.types.get(position, set()), names, now, only_enums=only_enums):
            continue
        if _resolve_call(node, position, notes, names) or only_enums:
            continue
        if isinstance(node, exp.Dot) and position in notes.fields:
            _put_fields(node, notes.fields[position])
        elif keeps_qualifiers:
            continue
        elif isinstance(node, exp.Table):
            _put_schema(node, tables.get(position), names)
        else:
            _resolve_column(node, position, notes, is_own=id(node) in own)
    resolve_types(root, names.type)
    put_collation_ids(root, names)
    without_positions(root)
    found: exp.Expr = root.this.pop()
    return found


def for_all_versions(tree: exp.Expr, postgres: PostgresVersion) -> exp.Expr:
    """Return a tree that reads the same columns of the catalogue in every version.  In stored texts, these forms mean those of 15:

    pg_class c (a, b)                 ─▶  (SELECT * FROM pg_class) c (a, b)
    pg_get_publication_tables('p')    ─▶  pg_get_publication_tables(VARIADIC ARRAY['p'])
    """
    if not postgres.has_newer_catalog or IS_BUILT_IN.is_on(tree):
        return tree
    tree = copy_of(tree)
    for node in list(find_all(tree, exp.Table, exp.Anonymous)):
        if not isinstance(node, exp.Table):
            if node.name == PUBLISHED_TABLES and len(node.expressions) == 1 and not isinstance(node.expressions[0], exp.Variadic):
                node.set("expressions", [exp.Variadic(this=exp.Array(expressions=node.expressions))])
        elif NEWER_TABLES.get(name := catalog_table_of(node)) is not CATALOG_TABLES.get(name) and is_renamed_by_position(node):
            alias = node.args.pop("alias", None) or exp.TableAlias(this=identifier(node.this.name))
            outer = node.replace(exp.Subquery(alias=alias, joins=node.args.pop("joins", None)))
            outer.set("this", exp.Select(expressions=[exp.Star()], from_=exp.From(this=node)))
    return tree


def stored_text(tree: exp.Expr, *, is_query: bool = False) -> str:
    """Print a resolved tree to be stored.  Raises FeatureNotSupportedError."""
    tree = copy_of(tree)
    put_ids(tree)
    return exact_text(tree, is_query=is_query)


def without_path(names: Names) -> Names:
    """Return the names of the same database without a search_path, so that each object needs its schema."""
    return Names(names.catalog, names.database_id, names.database, ())


def _numbered_nodes(root: exp.Expr) -> list[exp.Expr]:
    """Give each node of a tree a position of its own, by which the binder's notes refer to it.  Return the nodes in that order."""
    nodes = list(root.dfs())
    for number, node in enumerate(nodes):
        START.set(node, number)
    return nodes


def _bind_with_notes(numbered: exp.Expr, original: exp.Expr, bind: Bind) -> tuple[Notes, Mapping[int, NamedTable]]:
    """Bind a copy of a numbered tree.  Return the binder's decisions, and the tables by their positions."""
    try:
        with noting() as notes:
            tables = bind(copy_of(numbered)) or {}
    except SqlError:
        bind(copy_of(original))  # the same error, with its true position
        raise
    return notes, tables


def _with_stars_last(nodes: Sequence[exp.Expr], notes: Notes) -> list[tuple[int, exp.Expr]]:
    """Return the nodes with their positions.  A star of fields copies its row, so it comes after the row's parts."""
    return sorted(enumerate(nodes, start=1), key=lambda each: -each[0] if each[0] in notes.fields else -len(nodes) - 1)


def _resolve_literal(node: exp.Expr, types: set[SqlType], names: Names, now: int | None, *, only_enums: bool) -> bool:
    """Give a string its only noted type, or else cast N'…' to bpchar.  Tell whether the node needs no further step."""
    if node.is_string and len(types) == 1:
        [type_] = types
        if not only_enums or (type_.element or type_).labels is not None:
            _put_type(node, type_, names, now)
    elif IS_NATIONAL.is_on(node):
        node.replace(exp.Cast(this=exp.Literal.string(node.name), to=parse_type("bpchar")))
    else:
        return False
    return True


def _resolve_call(node: exp.Expr, position: int, notes: Notes, names: Names) -> bool:
    """Write the function or operator that the binder has chosen into a node.  Tell whether it has noted one."""
    if position in notes.routines and isinstance(node, exp.Anonymous):
        call = node.replace(exp.Anonymous(this=node.name, expressions=node.expressions)) if isinstance(node, XmlCall) else node
        put_routine_id(call, notes.routines[position])
    elif position in notes.operators:
        put_operator_id(node, notes.operators[position])
    elif position in notes.extension_calls:
        _put_call(node, notes.extension_calls[position], names)
    elif position in notes.calls and isinstance(node, exp.Column):
        node.replace(exp.Anonymous(this=node.name, expressions=[]))
    else:
        return False
    return True


def _resolve_column(node: exp.Expr, position: int, notes: Notes, *, is_own: bool) -> None:
    """Qualify a column or a star of a query.  is_own: it is a column in the definition of its table, and loses its qualifier."""
    if is_own and node.text("table") != POLICY_ROW:
        _refuse_whole_row(node, position, notes)
        node.replace(exp.Column(this=node.this))
    elif isinstance(node, exp.Column | exp.Star | exp.Dot):
        _put_columns(node, position, notes)


def _put_schema(node: exp.Table, named: NamedTable | None, names: Names) -> None:
    """Qualify a table by its schema.  named: None for an item that is no table, such as a query of WITH."""
    if named is not None:
        node.set("catalog", None)
        node.set("db", identifier(names.schema_of(named.table)))


def _write_out_operators(nodes: Sequence[exp.Expr], notes: Notes) -> bool:
    """Name the users' operators that nodes imply, because only a symbol has a place for an id.  Tell whether there were any."""
    implied = [node for position, node in enumerate(nodes, start=1) if position in notes.implied]
    for node in reversed(implied):
        node.replace(written_out(node, copy_of))
    return bool(implied)


def _expand_rows(nodes: Sequence[exp.Expr], notes: Notes, own: set[int]) -> bool:
    """Replace `t.*` and `(t).*` in row constructors by the columns that the table has now.  Tell whether there were any.

    own: ids of the nodes that name a table in its own definition.  They stay for `_refuse_whole_row`.
    """
    is_changed = False
    for position, node in enumerate(nodes, start=1):
        if position not in notes.expanded or isinstance(node.parent, exp.Select | exp.Returning):
            continue
        row = node.this.unnest() if isinstance(node, exp.Dot) else node
        names = notes.rows.get(own_position(row))
        # Two columns of a sub-query may have one name, and then only the star finds them.
        if isinstance(row, exp.Column) and id(row) not in own and names is not None and len(set(names)) == len(names):
            table = [part.name for part in (row.parts[:-1] if row.is_star else row.parts)]
            _replace_item(node, [_column_of(table, name) for name in names])
            is_changed = True
    return is_changed


def _column_of(table: Sequence[str], name: str) -> exp.Column:
    return exp.Column(this=identifier(name), **dict(zip(("table", "db", "catalog"), map(identifier, reversed(table)))))


def _put_call(operator: exp.Expr, function: str, names: Names) -> None:
    """Replace an operator by its function, unless their extension was created.  Dumps find the others by the names in texts."""
    if names.extension_schema(EXTENSION_OF_FUNCTION[function]) is None:
        _keep_output_name(operator, names)
        operator.replace(exp.Anonymous(this=function, expressions=list(filter(None, (operator.this, operator.expression)))))


def _put_cast(node: exp.Expr, use: CastUse, names: Names) -> None:
    """Write out a user's cast of a node."""
    _keep_output_name(node, names)
    node.replace(exp.Null()).replace(cast_tree(use, node, names))


def _keep_output_name(node: exp.Expr, names: Names) -> None:
    """Give an alias to the output of a query that has a node, before that is replaced."""
    item = node
    while item.parent is not None and not isinstance(item.parent, exp.Select):
        item = item.parent
    if item.parent is not None and item.arg_key == "expressions" and not isinstance(item, exp.Alias):
        type_name = type_from(item.to, names.type).name if isinstance(item, exp.Cast) else None
        item.replace(exp.Alias(alias=identifier(output_name(item, type_name)))).set("this", item)


def _refuse_whole_row(node: exp.Expr, position: int, notes: Notes) -> None:
    """Refuse the row of a table in its own definition, where each new column would change it.  Released versions took it for JSON."""
    if position in notes.rows and not (isinstance(node.parent, exp.Anonymous) and "json" in node.parent.name):
        raise FeatureNotSupportedError("the definition of a table cannot use its whole row", hint="Name the columns, as in ROW(a, b).")


def _put_type(literal: exp.Expr, type_: SqlType, names: Names, now: int | None) -> None:
    """Give a literal its type, and the text that PostgreSQL shows for its value."""
    if (type_.element or type_).name in _UNNAMED_TYPES and not id_of_type(type_):
        return
    literal.set("this", _final_text(literal.name, type_, names, now))
    outer = literal
    while isinstance(outer.parent, exp.Paren) and outer.parent.parent is not None:
        outer = outer.parent
    if isinstance(outer.parent, exp.Cast) or (type_ == TEXT and _takes_any_type(outer)):
        return
    typed: exp.Expr
    if type_ == BOOL:
        typed = exp.Boolean(this=literal.name == "t")
    elif type_ == INT and literal.name.isdigit():
        typed = exp.Literal.number(literal.name)
    else:
        typed = exp.Cast(this=exp.Literal.string(literal.name), to=_type_node(type_))
    # The type would give a column of a query another name.
    outer.replace(exp.alias_(typed, UNNAMED, quoted=True) if isinstance(outer.parent, exp.Select) else typed)


def _takes_any_type(argument: exp.Expr) -> bool:
    """Tell whether a node is an argument that PostgreSQL leaves without a type.  A literal is a text there in every session."""
    call = argument.parent
    return (
        isinstance(call, exp.Anonymous)
        and not isinstance(call.parent, exp.Dot)
        and (argument.index or 0) >= _ANY_TYPE_FROM.get(call.name, math.inf)
    )


def _type_node(type_: SqlType) -> exp.DataType:
    return type_node(type_) if id_of_type(type_) else parse_type(unambiguous_name(type_))


def _final_text(text: str, type_: SqlType, names: Names, now: int | None) -> str:
    if type_ == REGCONFIG and (found := names.configuration_in_text(text)) is not None:
        return str(object_oid(found.configuration_id))
    if type_.name is TypeName.REGDICTIONARY and (dictionary := names.dictionary_in_text(text)) is not None:
        return str(object_oid(dictionary.dictionary_id))
    if type_.name in OBJECT_NAMES:
        return text if is_digits(text) or text == "-" else _object_text(text, type_, names)
    if type_.is_text or type_ != type_.shown or (now is None and clock_word(text) is not None):
        return text
    # Each use of the stored text checks the domains in the value, whose constraints may call routines.
    with checking_domains(None):
        bound = bind_scalar(exp.Literal.string(text), QueryScope((), ()), BindContext(), expected=type_)
    return format_text(compile_scalar(bound, {})((), (now, 0)), type_)


def _object_text(text: str, type_: SqlType, names: Names) -> str:
    """Return the oid of an object of a user; for other objects, a name that needs no search_path.  Raises UndefinedTableError."""
    parts = name_parts(text)
    match type_.name:
        case TypeName.REGTYPE:
            return _type_text(text, names.type(parts), names)
        case TypeName.REGPROC | TypeName.REGPROCEDURE:
            return _routine_text(text, names)
        case TypeName.REGNAMESPACE if parts[-1] != PUBLIC_SCHEMA:
            return _oid_or_text(names.schema_id(parts[-1]), text)
        case TypeName.REGCLASS if set(parts[-2:-1]).isdisjoint(VIRTUAL_SCHEMAS):
            return _relation_text(text, parts, names)
    return text


def _type_text(text: str, found: SqlType | None, names: Names) -> str:
    """found: the user's type that the text names."""
    if found is None:
        with contextlib.suppress(SqlError):
            text = built_in_type(text).general_name
        return text
    if found.labels is not None:
        return _oid_or_text(found.labels.type_id, text)
    return ".".join(map(quoted_name, without_path(names).type_parts(found)))


def _routine_text(text: str, names: Names) -> str:
    name = name_parts(text.partition("(")[0])
    routines = names.routines(name) if len(name) == 1 and name[0] not in BY_NAME else []
    return f"{quoted_name(names.schema_of(routines[0]))}.{text}" if len({each.schema_id for each in routines}) == 1 else text


def _relation_text(text: str, parts: Sequence[str], names: Names) -> str:
    if (index := names.index(parts)) is not None:
        return f"{quoted_name(names.schema_of(index[0]))}.{quoted_name(index[1].name)}"
    relation = names.relation(parts)
    if relation is None and parts[-1] in NEWER_TABLES:
        return text
    relation = relation or names.table(parts)
    return _oid_or_text(relation.table_id if isinstance(relation, TableDescriptor) else relation.sequence_id, text)


def _oid_or_text(number: int | None, text: str) -> str:
    """Return the oid for the id of an object, or its text if it has no valid oid."""
    return text if number is None or not 0 < object_oid(number) < OID_END else str(object_oid(number))


def _put_columns(node: exp.Expr, position: int, notes: Notes) -> None:
    """Replace a name or `*` of a query by the qualified columns that it stands for."""
    found = notes.columns.get(position)
    if not found or None in found or is_keyword_value(node):
        return
    columns = [
        exp.Column(this=identifier(parts[-1], is_free=len(parts) > 1), table=identifier(parts[0]) if len(parts) > 1 else None)
        for parts in found
        if parts is not None
    ]
    if node.is_star:
        _replace_item(node, columns)
    else:
        columns[0].this.set("quoted", (node.expression if isinstance(node, exp.Dot) else node.this).args.get("quoted"))
        node.replace(columns[0])


def _put_fields(node: exp.Expr, names: Sequence[str]) -> None:
    """Replace `(row).*` in a list by the fields that it stands for."""
    _replace_item(node, [exp.Dot(this=copy_of(node.this), expression=identifier(name, is_free=True)) for name in names])


def _replace_item(node: exp.Expr, new: Sequence[exp.Expr]) -> None:
    assert node.parent is not None, "an item of a list"
    assert node.index is not None, "an item of a list"
    items = node.parent.expressions
    node.parent.set("expressions", [*items[: node.index], *new, *items[node.index + 1 :]])


def identifier(name: str, *, is_free: bool = False) -> exp.Identifier:
    """Make an identifier, in quotes if it is a keyword to released versions.  is_free: it follows a dot, where keywords are names."""
    return exp.Identifier(this=name, quoted=not is_free and name.upper() in _KEYWORDS)
