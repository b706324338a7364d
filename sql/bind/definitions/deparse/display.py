"""Shows stored expressions and queries as SQL with the current names of all objects.

Invariants:
- A shown text defines an equal expression or query, in a session with the search_path that it was shown for.
- A query that is created from the text for a dump is shown as the same text.
"""

import contextlib
import re
from collections.abc import Callable, Hashable, Sequence
from typing import NamedTuple

from dsdb.sql.bind.context.binder import StatementBinder, value_scope
from dsdb.sql.bind.context.session import Session
from dsdb.sql.bind.context.synchronous_calls import never_run
from dsdb.sql.bind.definitions.deparse.extension_members import mark_extension_members, write_out_operators
from dsdb.sql.bind.definitions.deparse.implicit_casts import put_implicit_casts
from dsdb.sql.bind.definitions.deparse.operand_types import annotate_types
from dsdb.sql.bind.definitions.deparse.query_names import branches_of, put_item_names, put_output_names, put_sort_keys, remove_qualifiers
from dsdb.sql.bind.definitions.deparse.table_names import TableRenamer, aliased, put_written_names, qualified_column
from dsdb.sql.bind.definitions.operators import is_visible
from dsdb.sql.bind.definitions.queries import bind_definition, row_scope
from dsdb.sql.bind.definitions.standard_bodies import bind_body_statement
from dsdb.sql.bind.definitions.stored_texts import identifier
from dsdb.sql.bind.facts import IS_DOMAIN_VALUE, IS_JSON_PATH, OF_EXTENSION, QUALIFIERS, TAKES_JSON_PATH
from dsdb.sql.bind.queries.output_names import UNNAMED, output_name
from dsdb.sql.bind.queries.scope import QueryScope
from dsdb.sql.bind.scalars.binder import Scope
from dsdb.sql.bind.scalars.routines.arguments import call_in
from dsdb.sql.bind.stored.expression_printer import Level, Style
from dsdb.sql.bind.stored.object_names import put_collation_names, put_constant_names, put_type_names, type_of_name
from dsdb.sql.bind.stored.printer import expression_text, line_text, nested_text, query_text
from dsdb.sql.bind.stored.reading import (
    body_statements,
    default_tree,
    policy_condition,
    row_columns,
    rule_tree,
    stored_tree,
    trigger_condition,
    view_query,
    with_current_types,
)
from dsdb.sql.bind.stored.routine_names import put_routine_names
from dsdb.sql.bind.writes.target_table import WriteTarget
from dsdb.sql.bind.writes.triggers import condition_scope
from dsdb.sql.catalog.catalog import Catalog
from dsdb.sql.catalog.code.domains import VALUE
from dsdb.sql.catalog.code.extensions import EXTENSION_OF_CLASS, EXTENSION_OF_FUNCTION, EXTENSION_OF_OPERATOR
from dsdb.sql.catalog.code.named_types import id_of_type
from dsdb.sql.catalog.code.operators import OperatorDescriptor
from dsdb.sql.catalog.code.routines import RoutineDescriptor
from dsdb.sql.catalog.code.rules import RuleDescriptor
from dsdb.sql.catalog.code.triggers import TriggerDescriptor
from dsdb.sql.catalog.descriptors import ColumnDescriptor, TableDescriptor
from dsdb.sql.catalog.policies import PolicyDescriptor
from dsdb.sql.catalog.search_path import PUBLIC_SCHEMA, Names
from dsdb.sql.catalog.stored.texts import Use
from dsdb.sql.errors import SqlError
from dsdb.sql.functions.times.time_zones import moment_in_zone, text_in_zone
from dsdb.sql.parse.dialect.nodes import PrefixOperator, UserOperator, symbol_of, without_parentheses
from dsdb.sql.parse.dialect.printing import sql_of
from dsdb.sql.parse.parser import parse_expression
from dsdb.sql.parse.trees import copy_of, find, find_all, walk
from dsdb.sql.text.names import quoted_name, quoted_text
from dsdb.sql.types.sql_type import DEFINITIONS, TEXT, TIMESTAMPTZ, SqlType
from dsdb.sql.types.times.time_fields import clock_word
from dsdb.sqlglot_copy import exp

_WITHOUT_OPERANDS = (exp.Column, exp.Identifier, exp.Literal, exp.Boolean, exp.Cast, exp.DataType)
"""Most defaults and keys have only these nodes, and need no binding."""
_SPECIAL_CALLS = (exp.Extract, exp.Substring, exp.Trim, exp.StrPosition, exp.Overlay, exp.AtTimeZone)
_EXTENSION_OF_NAME = {
    "regtype": {each.entry.name: each.extension for each in DEFINITIONS.values() if each.extension},
    "regproc": EXTENSION_OF_FUNCTION,
    "regdictionary": {"unaccent": "unaccent"},
}
"""The extensions of the objects that constants of these types can name."""
_MEMBER_NAME = re.compile(r"(?P<name>\w+)(?:\[\])?")
_Bind = Callable[[exp.Expr, StatementBinder], object]
"""Binds a tree in the context of its definition."""


class Display(NamedTuple):
    """Shows texts to one client.

    names: objects that its search_path finds have no schema; zone: the time zone of constants; session: PostgreSQL's styles need one, to
    bind the texts.
    """

    names: Names
    style: Style = Style.PLAIN
    zone: str = "UTC"
    session: Session | None = None
    cache: Callable[[Hashable, Callable[[Names], str]], str] | None = None
    """Returns the kept text of a key, or else the result of the function."""

    def expression(self, text: str, table: TableDescriptor, level: Level = Level.OR, assigned: SqlType | None = None) -> str:
        """Show an expression of a table, in parentheses unless it binds as tightly as `level`.  assigned: the type that gets its value."""
        # A text with the table's name may use the whole row.  Released texts find enums among the types of all columns.
        if self.cache is not None and table.name.partition('"')[0].lower() not in (lower := text.lower()):
            used = [each for each in table.columns if each.name.partition('"')[0].lower() in lower or id_of_type(each.type)]
            key = (text, self.style, level, assigned, table.schema_id, *[(each.name, each.type, each.generated) for each in used])
            return self.cache(key, lambda names: self._replace(names=names, cache=None).expression(text, table, level, assigned))
        tree = self._named(stored_tree(text, Use.DEFAULT, table, self.names), _in_row_of(table), assigned)
        return expression_text(tree, self.style, level)

    def free_expression(self, text: str, assigned: SqlType) -> str:
        """Show the default of an argument."""
        return expression_text(self._named(default_tree(text, self.names), _in_scope(QueryScope((), ())), assigned), self.style)

    def of_domain(self, text: str, base: SqlType, level: Level = Level.OR) -> str:
        """Show the default or a constraint of a domain over a type."""
        tree = self._named(stored_tree(text, Use.DEFAULT, None, self.names), _in_scope(value_scope(base)), base)
        for column in find_all(tree, exp.Column):
            IS_DOMAIN_VALUE.set(column, column.name == VALUE)
        return expression_text(tree, self.style, level)

    def default(self, column: ColumnDescriptor, table: TableDescriptor) -> str | None:
        """Show the DEFAULT of a column, or the sequence of its identity; None if it has neither."""
        if column.identity is None:
            # After DEFAULT, PostgreSQL's grammar has no conditions.
            level = Level.SUM if self.style is Style.PLAIN else Level.OR
            return None if column.default is None else self.expression(column.default, table, level, column.type)
        sequence = self.names.catalog.sequence_by_id(column.identity.sequence_id)
        if sequence is None:
            return None
        schema = self.names.schema_of(sequence)
        is_visible = schema == PUBLIC_SCHEMA if self.style is Style.PLAIN else self.names.relation((sequence.name,)) == sequence
        name = quoted_text(".".join(map(quoted_name, [sequence.name] if is_visible else [schema, sequence.name])))
        return f"nextval({name})" if self.style is Style.PLAIN else f"nextval({name}::regclass)"

    def listed_default(self, column: ColumnDescriptor, table: TableDescriptor) -> str | None:
        """Show a DEFAULT in the spelling that programs know from SHOW COLUMNS: `LOWER('X')`, without types that literals get anyway."""
        if column.identity is not None or column.default is None:
            return self.default(column, table)
        root = exp.Paren(this=self._named(stored_tree(column.default, Use.DEFAULT, table, self.names), _in_row_of(table)))
        for cast in list(find_all(root, exp.Cast)):
            is_implied = cast.parent is root or cast.to.sql().lower() in ("text", "regclass")
            if cast.this.is_string and is_implied and not find(cast.to, exp.DataTypeParam):
                cast.replace(cast.this)
        exact = expression_text(root.this)
        text = sql_of(root.this)
        with contextlib.suppress(SqlError):
            # sqlglot's generator changes the meaning of some trees.
            if expression_text(parse_expression(text)) == exact:
                return text
        return exact

    def key(self, text: str, table: TableDescriptor) -> str:
        """Show an expression as a key of an index, where PostgreSQL puts all but calls into parentheses."""
        tree, shown = stored_tree(text, Use.DEFAULT, table, self.names), self.expression(text, table)
        if isinstance(tree, exp.Collate) and self.style is not Style.PLAIN:
            operand = without_parentheses(tree.this)
            key = self.key(expression_text(parse_expression(text).this), table)
            return f"{key[1:-1] if isinstance(operand, exp.Column) else key} COLLATE {shown.rpartition(' COLLATE ')[2].removesuffix(')')}"
        if isinstance(tree, exp.Collate) and isinstance(tree.this, exp.Column):
            return shown
        is_call = call_in(tree) is not None or isinstance(without_parentheses(tree), _SPECIAL_CALLS)
        return shown if is_call and self.style is not Style.PLAIN else f"({shown})"

    def operator_class(self, name: str) -> str:
        """Show the name of an operator class, with the schema of its extension where PostgreSQL needs that."""
        qualifiers = () if self.style is Style.PLAIN else self.names.extension_qualifiers(EXTENSION_OF_CLASS.get(name))
        return ".".join([*map(quoted_name, qualifiers), name])

    def policy(self, table: TableDescriptor, policy: PolicyDescriptor, *, of_new_rows: bool) -> str | None:
        """Show USING or WITH CHECK of a policy; None without the clause."""
        if (policy.check if of_new_rows else policy.using) is None:
            return None
        tree = policy_condition(table, policy, self.names, of_new_rows=of_new_rows)
        tree = self._named(tree, lambda copy, binder: bind_definition(copy, row_scope(table, binder), binder), outer=table.name)
        _put_row_name(tree, table.name)
        return expression_text(tree, self.style)

    def trigger_condition(self, table: TableDescriptor, trigger: TriggerDescriptor) -> str:
        """Show WHEN of a trigger."""
        return nested_text(self._named(trigger_condition(table, trigger, self.names), _in_scope(condition_scope(table))), self.style)

    def of_rule(self, text: str, table: TableDescriptor, rule: RuleDescriptor, assigned: SqlType | None = None) -> str:
        """Show the condition of a rule, or its value for a column of a type."""
        return expression_text(
            self._named(rule_tree(text, table, rule, self.names), _in_scope(condition_scope(table)), assigned), self.style
        )

    def query(self, view: TableDescriptor) -> str:
        """Show the query of a view."""
        tree = self._named(view_query(view, self.names), lambda copy, binder: bind_definition(copy, None, binder), TEXT)
        if self.style is not Style.PLAIN:
            tree = _with_output_names(tree, view)
            if self.session is not None and not self.session.settings.postgres.qualifies_all_columns:
                remove_qualifiers(tree)
        return query_text(tree, self.style)

    def body(self, routine: RoutineDescriptor) -> str:
        """Show a standard body: RETURN … or BEGIN ATOMIC … END."""
        trees = [each.tree for each in body_statements(routine.body, routine.references) if isinstance(each.tree, exp.Expr)]
        for at, tree in enumerate(trees):
            tree = with_current_types(tree, self.names)
            self._annotate(tree, lambda copy, binder: bind_body_statement(copy, routine, binder), [each.type for each in routine.inputs])
            put_written_names(tree, self.names)
            trees[at] = _with_argument_names(self._named(tree, None), routine)
        if routine.is_return_body:
            return f"RETURN {line_text(trees[0].expressions[0].unalias(), self.style)}"
        return "BEGIN ATOMIC\n" + "".join([f" {query_text(tree, self.style, 1).lstrip()};\n" for tree in trees]) + "END"

    def _annotate(self, tree: exp.Expr, bind: _Bind, parameters: Sequence[SqlType] = ()) -> None:
        """Find the types of a tree's operands, if the style needs them."""
        session = self.session
        if self.style is Style.PLAIN or session is None or all(isinstance(node, _WITHOUT_OPERANDS) for node in walk(tree)):
            return

        def bind_copy(copy: exp.Expr) -> None:
            assert isinstance(self.names.catalog, Catalog), "a session sees a whole catalogue"
            bind(copy, StatementBinder(self.names.catalog, session, never_run).as_root())

        annotate_types(tree, bind_copy, parameters)

    def _named(self, tree: exp.Expr, bind: _Bind | None, assigned: SqlType | None = None, outer: str = "") -> exp.Expr:
        """Prepare a tree for the printer.

        bind: None if the tree is annotated already; assigned: the type that gets its value; outer: the table that its sub-queries see.
        """
        if bind is not None:
            self._annotate(tree, bind)
        root = exp.Paren(this=tree)
        if self.style is not Style.PLAIN:
            put_output_names(root)
            mark_extension_members(root)
            write_out_operators(root, self.names)
            put_implicit_casts(root, self.names, assigned)
        put_routine_names(root, self.names)
        _put_operator_names(root, self.names)
        tree = next(root.iter_expressions()).pop()
        for cast in find_all(tree, exp.Cast) if self.zone != "UTC" else ():
            if cast.this.is_string and type_of_name(cast.to) == TIMESTAMPTZ and clock_word(cast.this.name) is None:
                cast.this.set("this", text_in_zone(f":{self.zone}", moment_in_zone(":UTC", cast.this.name)))
        put_constant_names(tree, self.names)
        put_type_names(tree, self.names)
        put_collation_names(tree, self.names)
        TableRenamer(tree, self.names).put_names()
        if self.style is not Style.PLAIN:
            _cast_json_paths(tree)
            _qualify_extensions(tree, self.names)
            put_item_names(tree, {outer})
            put_sort_keys(tree)
        return tree


def _put_operator_names(root: exp.Expr, names: Names) -> None:
    """Give users' operators their schemas in place of their ids, unless `names` finds them without."""
    for node in find_all(root, UserOperator):
        if isinstance(operator := names.catalog.member(node.operator_id), OperatorDescriptor):
            node.set("schema", None if is_visible(operator, names) else quoted_name(names.schema_of(operator)))


def _put_row_name(tree: exp.Expr, name: str) -> None:
    """Qualify the columns of a policy's row by the name of its table.  Items of its sub-queries that have this name get another."""
    if not (columns := row_columns(tree)):
        return
    taken = {node.name for node in find_all(tree, exp.Table, exp.TableAlias)}
    free = next(each for number in range(1, len(taken) + 2) if (each := f"{name}_{number}") not in taken)
    for node in list(find_all(tree, exp.Table, exp.TableAlias, exp.Column)):
        if isinstance(node, exp.Column) and node.table == name:
            node.set("table", identifier(free))
        elif isinstance(node, exp.TableAlias) and node.name == name and not isinstance(node.parent, exp.CTE):
            node.set("this", identifier(free))
        elif isinstance(node, exp.Table) and node.name == name and not node.alias:
            node.set("alias", exp.TableAlias(this=identifier(free)))
    for column in columns:
        column.set("table", identifier(name))


def _in_scope(scope: Scope) -> _Bind:
    return lambda tree, binder: binder.bind_scalar(tree, scope, "a definition")


def _in_row_of(table: TableDescriptor) -> _Bind:
    return lambda tree, binder: binder.bind_scalar(tree, WriteTarget(table, binder.database.name).stored_scope, "a definition")


def _qualify_extensions(tree: exp.Expr, names: Names) -> None:
    """Give the types and operators of extensions their schemas, where PostgreSQL needs them."""
    for node in [node for node in walk(tree) if OF_EXTENSION.is_on(node)]:
        QUALIFIERS.set(node, names.extension_qualifiers(OF_EXTENSION.of(node)))
    for node in find_all(tree, exp.DataType, exp.Operator, PrefixOperator):
        if not isinstance(node, exp.DataType):
            extension = OF_EXTENSION.get(node) or EXTENSION_OF_OPERATOR.get(symbol_of(node))
            QUALIFIERS.set(node, names.extension_qualifiers(extension))
        elif (type_ := type_of_name(node)) is not None:
            QUALIFIERS.set(node, names.type_qualifiers(type_))
    for cast in [cast for cast in find_all(tree, exp.Cast) if cast.this.is_string]:
        _qualify_constant(cast, names)


def _qualify_constant(cast: exp.Cast, names: Names) -> None:
    """Put the schema into a constant that names a type, a function or a dictionary of an extension."""
    call, type_, literal = cast.parent, type_of_name(cast.to), cast.this
    kind = "" if type_ is None else str(type_)
    if isinstance(call, exp.Anonymous) and call.name in ("ts_lexize", "unaccent") and (cast.index, len(call.expressions)) == (0, 2):
        # In dsdb this argument is a text, which PostgreSQL would refuse.  Both take a literal without a type.
        if kind != "regdictionary":
            cast.replace(literal)
        kind = "regdictionary"
    if kind in _EXTENSION_OF_NAME and (found := _MEMBER_NAME.fullmatch(literal.name)):
        qualifiers = names.extension_qualifiers(_EXTENSION_OF_NAME[kind].get(found["name"]))
        literal.set("this", ".".join([*map(quoted_name, qualifiers), literal.name]))


def _cast_json_paths(tree: exp.Expr) -> None:
    """Give the paths of JSON functions and operators PostgreSQL's type.  In dsdb they are texts, which PostgreSQL would refuse."""
    paths = [node.expression for node in find_all(tree, exp.Operator) if symbol_of(node) == "@?"]
    paths += [node.expression for node in find_all(tree, exp.Operator) if TAKES_JSON_PATH.get(node)]
    paths += [path for node in find_all(tree, exp.Anonymous) if node.name.startswith("jsonb_path_") for path in node.expressions[1:2]]
    for path in paths:
        if not isinstance(path, exp.Kwarg):
            is_text = isinstance(path, exp.Cast) and type_of_name(path.to) == TEXT
            cast = path if is_text else path.replace(exp.Cast(this=copy_of(path), to=exp.DataType.build("text")))
            IS_JSON_PATH.put(cast.args["to"])


def _with_argument_names(tree: exp.Expr, routine: RoutineDescriptor) -> exp.Expr:
    """Put the names of a routine's arguments in place of positional parameters; with the routine's name if there are columns too."""
    items = [each.alias_or_name for each in find_all(tree, exp.Table, exp.TableAlias)]
    for node in [] if routine.name in items else list(find_all(tree, exp.Parameter)):
        name = routine.inputs[int(node.name) - 1].name
        if name and node.find_ancestor(exp.Order, exp.Group, exp.Distinct) is None:
            node.replace(qualified_column(routine.name, name) if items else exp.Column(this=identifier(name)))
    return tree


def display_for_dumps(catalog: Catalog, table: TableDescriptor) -> Display:
    """Return the display for SQL that any session can run: each object has its schema."""
    database = catalog.descriptor("database", table.database_id)
    # System tables are in no database.
    return Display(Names(catalog, table.database_id, "" if database is None else database.name, ()))


def _with_output_names(tree: exp.Expr, view: TableDescriptor) -> exp.Expr:
    """Return a view's query whose columns have the view's names, as pg_dump expects."""
    names, first = [column.name for column in view.columns if not column.hidden], next(branches_of(tree))
    items = first.expressions if isinstance(first, exp.Select) else []
    if len(items) != len(names) or any(item.is_star for item in items):
        is_same = isinstance(first, exp.Values) and names == [f"column{number}" for number in range(1, len(names) + 1)]
        return tree if is_same else _wrapped(tree, view, names)
    if _renaming_changes_keys(tree, items, names):
        return _wrapped(tree, view, names)
    for branch in branches_of(tree):
        if isinstance(branch, exp.Select) and (branch is first or not _sorts_by_name(branch)) and len(branch.expressions) == len(names):
            branch.set("expressions", [aliased(item.unalias(), name) for item, name in zip(branch.expressions, names)])
    return tree


def _renaming_changes_keys(tree: exp.Expr, items: Sequence[exp.Expr], names: Sequence[str]) -> bool:
    """Tell whether ORDER BY, GROUP BY or DISTINCT ON has the old or the new name of an output that gets another one."""
    bare = {node.name for node in find_all(tree, exp.Column) if not node.table and node.find_ancestor(exp.Order, exp.Group, exp.Distinct)}
    changes = [(old, new) for item, new in zip(items, names) if (old := output_name(item, None)) not in (new, UNNAMED)]
    return any(bare.intersection(pair) for pair in changes)


def _sorts_by_name(query: exp.Select) -> bool:
    return any(not node.table and node.find_ancestor(exp.Order, exp.Group, exp.Distinct) for node in find_all(query, exp.Column))


def _wrapped(tree: exp.Expr, view: TableDescriptor, names: list[str]) -> exp.Expr:
    alias = exp.TableAlias(this=identifier(view.name), columns=list(map(identifier, names)))
    outputs = [qualified_column(view.name, name) for name in names]
    return exp.Select(expressions=outputs, from_=exp.From(this=exp.Subquery(this=tree, alias=alias)))
