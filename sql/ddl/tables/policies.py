"""Row-level security policies: their kind of object, CREATE and ALTER POLICY, their part in ALTER TABLE, and their SQL text.

Invariants:
- Only a table's owner changes its policies (`dsdb.sql.ddl.core.checks`).
- Conditions are checked when they are stored.

Not here: what policies do to statements (`dsdb.sql.bind.queries.row_security`).
"""

from collections.abc import Iterator, Sequence

import msgspec

from dsdb.sql.bind.context.binder import StatementBinder
from dsdb.sql.bind.context.session import find_table
from dsdb.sql.bind.definitions.deparse.constraint_text import relation_name
from dsdb.sql.bind.definitions.deparse.display import display_for_dumps
from dsdb.sql.bind.definitions.policies import independent_condition
from dsdb.sql.bind.definitions.queries import row_scope, stored_query
from dsdb.sql.bind.queries.from_clause import base_source
from dsdb.sql.bind.queries.scope import Relation, policy_scope
from dsdb.sql.bind.queries.state import Clause
from dsdb.sql.bind.queries.whole_query import query_state
from dsdb.sql.bind.stored.reading import own_columns, policy_condition, stored_tree
from dsdb.sql.catalog.catalog import Catalog
from dsdb.sql.catalog.catalog_editor import CatalogEditor
from dsdb.sql.catalog.descriptors import ColumnDescriptor, TableDescriptor
from dsdb.sql.catalog.object_ids import policy_oid
from dsdb.sql.catalog.policies import DELETE, INSERT, SELECT, PolicyDescriptor
from dsdb.sql.catalog.references import ViewReference
from dsdb.sql.catalog.roles import PUBLIC_ID
from dsdb.sql.catalog.stored.texts import Use
from dsdb.sql.ddl.core.checks import role_id_of
from dsdb.sql.ddl.core.objects import NORMAL, Address, Dependency
from dsdb.sql.ddl.core.plan import DdlPlan
from dsdb.sql.ddl.tables.alteration import Alteration
from dsdb.sql.ddl.tables.objects import NamedPart
from dsdb.sql.errors import DuplicateObjectError, FeatureNotSupportedError, SqlError, SqlSyntaxError, UndefinedObjectError
from dsdb.sql.parse.rights.policies import AlterPolicyStatement, CreatePolicyStatement, PolicyStatement
from dsdb.sql.parse.schema.alter_actions import SetRowSecurity
from dsdb.sql.parse.trees import ParseTree
from dsdb.sql.session.context.execution import Execution
from dsdb.sql.session.state.result import Notice
from dsdb.sql.text.names import quoted_name, quoted_text

_replace = msgspec.structs.replace


class Policy(NamedPart[PolicyDescriptor]):
    """A policy of row-level security."""

    WORDS = ("POLICY",)
    FIELD = "policies"
    DUMPED_AS = "policy"
    COLUMN_USE = "in a policy definition"
    noun = "policy"

    @property
    def address(self) -> Address:
        """Its row of pg_policy."""
        return Address("pg_policy", policy_oid(self.table, self.desc))

    @property
    def references(self) -> tuple[ViewReference, ...]:
        """The tables in its sub-queries."""
        return self.desc.references

    def texts(self) -> list[tuple[Use, str | None]]:
        """Return its conditions."""
        return [(Use.POLICY, self.desc.using), (Use.POLICY, self.desc.check)]

    def needed_columns(self) -> Iterator[Dependency]:
        """Yield the columns of its own table, and those in its sub-queries."""
        return iter((*self._own_columns(NORMAL, dict(self.desc.columns)), *super().needed_columns()))

    def named_roles(self) -> tuple[int, ...]:
        """Return the roles that it is for."""
        return self.desc.role_ids

    def remove_roles(self, editor: CatalogEditor, role_ids: set[int]) -> None:
        """Remove roles from it.  A policy for nobody else is dropped."""
        left = tuple([role_id for role_id in self.desc.role_ids if role_id not in role_ids])
        if not left:
            self.remove(editor)
        elif left != self.desc.role_ids:
            self.change(editor, role_ids=left)


def plan_policy(statement: PolicyStatement, binder: StatementBinder) -> DdlPlan:
    """Plan a statement about policies."""
    find_table(statement.table, binder.catalog, binder.session)

    async def edit(execution: Execution, editor: CatalogEditor) -> tuple[Notice, ...]:
        table = find_table(statement.table, editor.catalog, binder.session)
        change = _PolicyChange(table, editor, binder.for_catalog(editor.catalog))
        editor.put(change.of(statement))
        return ()

    return DdlPlan("CREATE POLICY" if isinstance(statement, CreatePolicyStatement) else "ALTER POLICY", edit)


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
        # During a conversion, the hidden column that will replace another one has the same name.
        columns = {column.column_id: column.name for column in self._table.columns if column.name in used and not column.hidden}
        return stored.text, stored.references, columns


def compile_condition(tree: ParseTree, table: TableDescriptor, binder: StatementBinder) -> None:
    """Check that the stored condition of a policy fits a table.  Raises SqlErrors."""
    # Whether somebody may run the sub-queries shows when they do.
    state = query_state(binder.catalog, binder.database.database_id, binder.as_root().context)
    state.is_definition = True
    columns = base_source(state, table, is_only=True).columns
    with binder.formats():
        state.condition(tree, policy_scope(Relation(alias=table.name, columns=columns)), Clause.POLICY)


def set_row_security(action: SetRowSecurity, alteration: Alteration) -> None:
    """Switch the table's policies on or off, for other roles or for its owner."""
    alteration.set_access(**{"forces_row_security" if action.is_forcing else "has_row_security": action.is_on})


def drop_policies(alteration: Alteration, column: ColumnDescriptor, *, cascade: bool) -> None:
    """Drop the table's own policies that use a column.  Raises DependentObjectsError without `cascade`."""
    table = alteration.table
    users = [policy for policy in table.policies if policy.uses(table.table_id, column.column_id)]
    if users:
        # The error names only the first.
        described = [f"policy {policy.name} on table {table.name}" for policy in (users if cascade else users[:1])]
        alteration.cascade_to(described, alteration.describe(column), cascade=cascade)
        alteration.set_access(policies=tuple([policy for policy in table.policies if policy not in users]))


def check_policies_fit(alteration: Alteration, column: ColumnDescriptor) -> None:
    """Check that the table's policies fit the new type of a column.  Raises FeatureNotSupportedError."""
    table, binder = alteration.table, alteration.binder
    for policy in [each for each in table.policies if each.uses(table.table_id, column.column_id)]:
        for of_new_rows in [each for each in (False, True) if policy.condition(of_new_rows=each) is not None]:
            try:
                compile_condition(policy_condition(table, policy, binder.names, of_new_rows=of_new_rows), table, binder)
            except SqlError as error:
                raise FeatureNotSupportedError(
                    "cannot alter type of a column used in a policy definition",
                    detail=f'policy {policy.name} on table {table.name} does not fit the new type of column "{column.name}": {error}',
                    hint="Drop the policy and create it again, in one transaction with this statement.",
                ) from None


def policy_texts(table: TableDescriptor, catalog: Catalog) -> Iterator[tuple[str, Sequence[str]]]:
    """Yield the statements that give a table its policies, each with the roles that it names."""
    name = relation_name(table, catalog)
    for policy in table.policies:
        names = [grantee_name(role_id, catalog) for role_id in policy.role_ids]
        roles = ", ".join(["PUBLIC" if name is None else quoted_name(name) for name in names])
        kind = "" if policy.is_permissive else " AS RESTRICTIVE"
        text = f"CREATE POLICY {quoted_name(policy.name)} ON {name}{kind} FOR {policy.command.upper()} TO {roles}"
        for clause in ("USING", "WITH CHECK"):
            shown = display_for_dumps(catalog, table).policy(table, policy, of_new_rows=clause == "WITH CHECK")
            if shown is not None:
                text += f" {clause} ({shown})"
        needed = [name for name in names if name is not None]
        yield text, needed
        if policy.comment is not None:
            yield f"COMMENT ON POLICY {quoted_name(policy.name)} ON {name} IS {quoted_text(policy.comment)}", needed
    if table.audited:
        yield f"ALTER TABLE {name} SET (audit = '{', '.join(table.audited)}')", ()
    if table.has_row_security:
        yield f"ALTER TABLE {name} ENABLE ROW LEVEL SECURITY", ()
    if table.forces_row_security:
        yield f"ALTER TABLE {name} FORCE ROW LEVEL SECURITY", ()


def grantee_name(role_id: int, catalog: Catalog) -> str | None:
    """Return the name of a role; None for PUBLIC."""
    role = catalog.role_by_id(role_id)
    return None if role_id == PUBLIC_ID else str(role_id) if role is None else role.name
