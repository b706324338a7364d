"""CREATE and ALTER POLICY.

Invariants:
- Only a table's owner changes its policies (`ownership`).
- Conditions are checked when they are stored.

Not here: what policies do to statements (`dsdb.sql.bind.queries.row_security`).
"""

import msgspec

from dsdb.sql.bind.context.binder import StatementBinder
from dsdb.sql.bind.context.session import find_table
from dsdb.sql.bind.definitions.policies import independent_condition
from dsdb.sql.bind.definitions.queries import row_scope, stored_query
from dsdb.sql.bind.queries.from_clause import base_source
from dsdb.sql.bind.queries.scope import Relation, policy_scope
from dsdb.sql.bind.queries.state import Clause
from dsdb.sql.bind.queries.whole_query import query_state
from dsdb.sql.bind.stored.reading import own_columns, stored_tree
from dsdb.sql.catalog.catalog_editor import CatalogEditor
from dsdb.sql.catalog.descriptors import TableDescriptor
from dsdb.sql.catalog.policies import DELETE, INSERT, SELECT, PolicyDescriptor
from dsdb.sql.catalog.references import ViewReference
from dsdb.sql.catalog.stored.texts import Use
from dsdb.sql.ddl.schema.ddl_plan import DdlPlan
from dsdb.sql.ddl.schema.roles.grants import role_id_of
from dsdb.sql.errors import DuplicateObjectError, FeatureNotSupportedError, SqlSyntaxError, UndefinedObjectError
from dsdb.sql.parse.rights.policies import AlterPolicyStatement, CreatePolicyStatement, PolicyStatement
from dsdb.sql.parse.trees import ParseTree
from dsdb.sql.session.state.result import Notice

_replace = msgspec.structs.replace


def plan_policy(statement: PolicyStatement, binder: StatementBinder) -> DdlPlan:
    """Plan a statement about policies."""
    find_table(statement.table, binder.catalog, binder.session)

    async def edit(editor: CatalogEditor) -> tuple[Notice, ...]:
        table = find_table(statement.table, editor.catalog, binder.session)
        change = _PolicyChange(table, editor, binder.for_catalog(editor.catalog))
        editor.put(change.of(statement))
        return ()

    return DdlPlan("CREATE POLICY" if isinstance(statement, CreatePolicyStatement) else "ALTER POLICY", lambda execution: edit)


class _PolicyChange:
    """One change of a table's policies."""

    def __init__(self, table: TableDescriptor, editor: CatalogEditor, binder: StatementBinder) -> None:
        self._table = table
        self._editor = editor
        self._binder = binder

    def of(self, statement: PolicyStatement) -> TableDescriptor:
        """Return the table after the statement."""
        if isinstance(statement, CreatePolicyStatement):
            return self._with(None, self._created(statement))
        old = next((policy for policy in self._table.policies if policy.name == statement.name), None)
        if old is None:
            raise UndefinedObjectError(f'policy "{statement.name}" for table "{self._table.name}" does not exist')
        return self._with(old, self._altered(old, statement))

    def _with(self, old: PolicyDescriptor | None, new: PolicyDescriptor) -> TableDescriptor:
        others = [policy for policy in self._table.policies if policy is not old]
        if any(policy.name == new.name for policy in others):
            raise DuplicateObjectError(f'policy "{new.name}" for table "{self._table.name}" already exists')
        return _replace(self._table, policies=tuple(sorted([*others, new], key=lambda policy: policy.name)))

    def _created(self, statement: CreatePolicyStatement) -> PolicyDescriptor:
        if statement.command in (SELECT, DELETE) and statement.check is not None:
            raise SqlSyntaxError("WITH CHECK cannot be applied to SELECT or DELETE")
        if statement.command == INSERT and statement.using is not None:
            raise SqlSyntaxError("only WITH CHECK expression allowed for INSERT")
        policy = PolicyDescriptor(
            name=statement.name, command=statement.command, is_permissive=statement.is_permissive, role_ids=self._roles(statement.roles)
        )
        return self._with_conditions(policy, statement.using, statement.check)

    def _altered(self, old: PolicyDescriptor, statement: AlterPolicyStatement) -> PolicyDescriptor:
        if old.command in (SELECT, DELETE) and statement.check is not None:
            raise SqlSyntaxError("only USING expression allowed for SELECT, DELETE")
        if old.command == INSERT and statement.using is not None:
            raise SqlSyntaxError("only WITH CHECK expression allowed for INSERT")
        if statement.roles:
            old = _replace(old, role_ids=self._roles(statement.roles))
        return self._with_conditions(old, statement.using, statement.check)

    def _roles(self, names: tuple[str, ...]) -> tuple[int, ...]:
        return tuple([role_id_of(name, self._editor, self._binder.session) for name in names])

    def _with_conditions(self, policy: PolicyDescriptor, using: ParseTree | None, check: ParseTree | None) -> PolicyDescriptor:
        columns = dict(policy.columns)
        for field, condition in (("using", using), ("check", check)):
            if condition is not None:
                stored, references, used = self._condition(condition)
                columns |= used
                policy = _replace(policy, **{field: stored, f"{field}_references": references})
        if len(set(columns.values())) < len(columns):
            # A column was renamed, and another one got its old name, since the other condition was stored.
            raise FeatureNotSupportedError(
                "the columns of this policy have changed their names", hint="Drop the policy, and create it again."
            )
        return _replace(policy, columns=tuple(sorted(columns.items())))

    def _condition(self, condition: ParseTree) -> tuple[str, tuple[ViewReference, ...], dict[int, str]]:
        """Check a condition.  Return its stored text, the tables in its sub-queries, and the columns."""
        binder = self._binder
        scope = row_scope(self._table, binder)
        tree = independent_condition(condition, scope, binder)
        stored = stored_query(tree, scope, binder)
        tree = stored_tree(stored.text, Use.POLICY, self._table, binder.names, stored.references)
        used = {column.name for column in own_columns(tree)}
        compile_condition(tree, self._table, binder)
        return stored.text, stored.references, {column.column_id: column.name for column in self._table.columns if column.name in used}


def compile_condition(tree: ParseTree, table: TableDescriptor, binder: StatementBinder) -> None:
    """Check that the stored condition of a policy fits a table.  Raises SqlErrors."""
    # Whether somebody may run the sub-queries shows when they do.
    state = query_state(binder.catalog, binder.database.database_id, binder.as_root().context)
    state.is_definition = True
    columns = base_source(state, table).columns
    with binder.formats():
        state.condition(tree, policy_scope(Relation(alias=table.name, columns=columns)), Clause.POLICY)
