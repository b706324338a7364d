"""Checks CREATE RULE, and makes its descriptor.  It accepts only rules that do nothing or insert one row."""

from dsdb.sql.bind.context.binder import StatementBinder
from dsdb.sql.bind.definitions.deparse.table_names import qualified_column
from dsdb.sql.bind.definitions.expressions import text_to_store
from dsdb.sql.bind.definitions.stored_texts import identifier
from dsdb.sql.bind.stored.reading import own_columns
from dsdb.sql.bind.writes.assignments import is_default
from dsdb.sql.bind.writes.rules import bind_rule_expression
from dsdb.sql.bind.writes.target_table import WriteTarget
from dsdb.sql.bind.writes.triggers import condition_scope
from dsdb.sql.catalog.code.rules import RuleDescriptor
from dsdb.sql.catalog.code.triggers import NEW, OLD
from dsdb.sql.catalog.descriptors import ColumnDescriptor, TableDescriptor
from dsdb.sql.catalog.policies import DELETE, INSERT, SELECT
from dsdb.sql.catalog.references import ViewReference
from dsdb.sql.errors import InvalidObjectDefinitionError, SqlSyntaxError, UndefinedColumnError, UndefinedTableError
from dsdb.sql.functions import BY_NAME
from dsdb.sql.parse.parser import position_of
from dsdb.sql.parse.schema.rules import CreateRuleStatement, unsupported_rule
from dsdb.sql.parse.trees import copy_of, find
from dsdb.sql.parse.writes import target_of
from dsdb.sql.text.names import quoted_name
from dsdb.sqlglot_copy import exp


def read_rule(statement: CreateRuleStatement, table: TableDescriptor, binder: StatementBinder) -> RuleDescriptor:
    """Return the descriptor of a new rule.  Raises SqlErrors."""
    binder.access.check_owner(table)
    if table.query is not None or statement.command == SELECT:
        raise unsupported_rule("on a view or for SELECT")
    texts = _RuleTexts(table, statement.command, binder)
    condition = None if statement.condition is None else texts.stored(statement.condition, None)
    target, values = (None, ()) if statement.action is None else _insertion(statement.action, texts, binder)
    if target is not None and statement.command != INSERT and not texts.columns:
        raise unsupported_rule("for UPDATE or DELETE whose action uses neither OLD nor NEW")
    return RuleDescriptor(
        name=statement.name,
        command=statement.command,
        is_instead=statement.is_instead,
        condition=condition,
        columns=tuple(sorted(texts.columns.items())),
        target=target,
        values=values,
    )


class _RuleTexts:
    """Stores the expressions of one rule, and collects the columns that they use."""

    def __init__(self, table: TableDescriptor, command: str, binder: StatementBinder) -> None:
        self._table, self._command, self._binder = table, command, binder
        self._lacking = {INSERT: OLD, DELETE: NEW}.get(command)
        self.columns: dict[int, str] = {}

    def expanded(self, value: exp.Expr) -> list[exp.Expr]:
        """Return the columns of `OLD.*` or `NEW.*`, or else the value."""
        if not (isinstance(value, exp.Column) and value.is_star):
            return [value]
        return [qualified_column(value.table, each.name) for each in self._table.columns if not each.hidden]

    def stored(self, tree: exp.Expr, target: ColumnDescriptor | None) -> str:
        """Return the text of the value for a column, or with None that of the condition."""
        if find(tree, exp.Query) is not None:
            raise unsupported_rule("with a sub-query")
        binder, scope, tree = self._binder, condition_scope(self._table), copy_of(tree)
        for node in own_columns(tree):
            if target is None and self._lacking and not node.table and self._table.column(node.name):
                node.set("table", identifier(NEW if self._lacking == OLD else OLD))
            elif target is not None and not node.table and node.name not in (OLD, NEW) and self._table.column(node.name):
                hint = f"Name its row, as in {'OLD' if self._lacking == NEW else 'NEW'}.{quoted_name(node.name)}."
                raise UndefinedColumnError(f'column "{node.name}" does not exist', hint=hint, position=position_of(node))
            self._note(node, is_condition=target is None)

        def bind(each: exp.Expr) -> None:
            bind_rule_expression(each, scope, target, binder)

        return text_to_store(tree, bind, binder, allowed=() if target is None else BY_NAME, keeps_qualifiers=True)

    def _note(self, node: exp.Column, *, is_condition: bool) -> None:
        row, column = node.table or node.name, self._table.column(node.name) if node.table else None
        if row == self._lacking:
            error = UndefinedTableError if is_condition else InvalidObjectDefinitionError
            raise error(f"ON {self._command.upper()} rule cannot use {row.upper()}")
        is_whole = row in (OLD, NEW) and (node.is_star or not node.table)
        for each in self._table.columns if is_whole else () if column is None else (column,):
            if each.is_virtual or (each.generated is not None and row == NEW):
                raise unsupported_rule(f'that uses the generated column "{each.name}"')
            if not each.hidden:
                self.columns[each.column_id] = each.name


def _inserted_row(action: exp.Expr) -> list[exp.Expr]:
    """Return the values of an action that is a plain INSERT of one row.  Raises FeatureNotSupportedError for other actions."""
    rows = action.expression if type(action) is exp.Insert else None
    if action.args.get("returning") or action.args.get("conflict"):
        raise unsupported_rule("with RETURNING or ON CONFLICT")
    has_more = any(each.args.get(name) for each in (action, rows or action) for name in ("with_", "limit", "offset"))
    if not isinstance(rows, exp.Values) or len(rows.expressions) != 1 or has_more:
        raise unsupported_rule("with another action than a plain INSERT of one row of VALUES")
    [row] = rows.expressions
    return row.expressions if isinstance(row, exp.Tuple) else [row]


def _insertion(action: exp.Expr, texts: _RuleTexts, binder: StatementBinder) -> tuple[ViewReference, tuple[str | None, ...]]:
    row = _inserted_row(action)
    named = target_of(action)
    assert isinstance(named, exp.Table), named
    table = binder.names.changed_table([part.name for part in named.parts])
    listed = action.this.expressions if isinstance(action.this, exp.Schema) else []
    if table.query is not None or not all(isinstance(each, exp.Identifier) for each in listed):
        raise unsupported_rule("that inserts into a view or into a part of a column")
    binder.access.check_schema(table)
    target = WriteTarget(table, binder.database.name)
    values = [value for each in row for value in texts.expanded(each)]
    columns = [table.columns[at] for at in target.positions(listed) or target.visible_positions()[: len(values)]]
    if len(columns) != len(values):
        more = "expressions than target columns" if len(values) > len(columns) else "target columns than expressions"
        raise SqlSyntaxError(f"INSERT has more {more}")
    names = tuple([(each.column_id, each.name) for each in columns])
    reference = ViewReference(table_id=table.table_id, schema=binder.names.schema_of(table), name=table.name, columns=names)
    return reference, tuple([None if is_default(value) else texts.stored(value, column) for value, column in zip(values, columns)])
