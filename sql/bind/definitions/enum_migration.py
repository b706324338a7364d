"""Migrates stored texts that have enum types and labels by name, before a statement changes these names.

    CHECK (m <> 'ok')    ─▶    m <> '8589934592'::pg_enum."57"

Released versions stored such texts.  They stay valid as long as no type, label or schema is renamed.

Invariants:
- A migrated text keeps its meaning.  Only its enums change, because the time zone of its other literals is unknown.
"""

import re
from collections.abc import Callable, Sequence

from dsdb.sql.bind.context.binder import StatementBinder
from dsdb.sql.bind.context.session import Session
from dsdb.sql.bind.context.synchronous_calls import never_run
from dsdb.sql.bind.definitions.expressions import enums_by_label
from dsdb.sql.bind.definitions.queries import bind_definition, row_scope
from dsdb.sql.bind.definitions.stored_texts import resolved, stored_text
from dsdb.sql.bind.queries.scope import QueryScope
from dsdb.sql.bind.stored.object_names import used_types
from dsdb.sql.bind.stored.printer import parse_query
from dsdb.sql.bind.stored.reading import named_tables, rule_tree, stored_tree, trigger_condition
from dsdb.sql.bind.writes.target_table import WriteTarget
from dsdb.sql.bind.writes.triggers import condition_scope
from dsdb.sql.catalog.catalog_editor import CatalogEditor
from dsdb.sql.catalog.code.rules import RuleDescriptor
from dsdb.sql.catalog.code.triggers import TriggerDescriptor
from dsdb.sql.catalog.descriptors import ColumnDescriptor, IndexDescriptor, TableDescriptor
from dsdb.sql.catalog.object_index import tables_naming
from dsdb.sql.catalog.policies import PolicyDescriptor
from dsdb.sql.catalog.references import ViewReference
from dsdb.sql.catalog.stored.texts import LABEL_SCHEMA, TYPE_SCHEMA, StoredText, Use, texts_of, with_texts
from dsdb.sql.errors import DependentObjectsError, ObjectInUseError
from dsdb.sql.parse.parser import parse_expression
from dsdb.sql.parse.trees import find_all
from dsdb.sql.types.enum_labels import EnumLabels
from dsdb.sqlglot_copy import exp


def with_type_ids(table: TableDescriptor, words: Sequence[str], binder: StatementBinder) -> TableDescriptor:
    """Return a table whose texts have ids, as far as they contain one of some names or labels.  Raises SqlErrors."""
    root = binder.as_root()
    return with_texts(table, lambda each: _migrated(each, table, root) if _may_name(each, words) else each.text)


def _may_name(stored: StoredText, words: Sequence[str]) -> bool:
    """Tell whether a text has a type of one of some names, or one of these words in a literal that may be of an enum type."""
    # A quote or a backslash has several spellings.
    parts = [max(re.split(r"""['"\\]""", word), key=len).lower() for word in words]
    # Rules have always been stored with ids.
    if stored.use is Use.RULE or not any(part in stored.text.lower() for part in parts):
        return False
    tree = _parsed(stored.text, stored.use)
    kinds = [kind for node in find_all(tree, exp.DataType) if isinstance(kind := node.args.get("kind"), exp.Expr)]
    if any(not isinstance(kind, exp.Dot) or kind.this.name not in (TYPE_SCHEMA, LABEL_SCHEMA) for kind in kinds):
        return True
    untyped = [node.name.lower() for node in find_all(tree, exp.Literal) if node.is_string and not isinstance(node.parent, exp.Cast)]
    return any(part in text for text in untyped for part in parts)


def check_indexes(table: TableDescriptor, labels: EnumLabels, binder: StatementBinder) -> None:
    """Check that no entry of an index was computed from a label, which released versions allowed.  Raises DependentObjectsError."""
    for stored in texts_of(table):
        if isinstance(stored.holder, IndexDescriptor) and labels.type_id in enums_by_label(stored, table, binder):
            raise DependentObjectsError(
                f'cannot rename: the entries of index "{stored.holder.name}" depend on the labels of type {labels}',
                hint="Drop the index, and index the enum itself instead of its text.",
            )


def replace_dependent(editor: CatalogEditor, old: TableDescriptor, new: TableDescriptor) -> None:
    """Replace a table that depends on a changed type, without checking its owner.  Raises ObjectInUseError."""
    if new == old:
        return
    if old.pending:
        raise ObjectInUseError(f'table "{old.name}" is being changed', hint="Wait for the schema change to end (SHOW JOBS).")
    editor.put(new)
    editor.excused.add(("table", old.table_id))


def migrate_types(types: Sequence[EnumLabels], editor: CatalogEditor, session: Session) -> None:
    """Migrate all texts of the session's database that name some types.  Raises SqlErrors."""
    binder = StatementBinder(editor.catalog, session, never_run)
    names = [labels.name for labels in types]
    for table in tables_naming(editor.catalog, binder.database.database_id, names) if names else ():
        replace_dependent(editor, table, with_type_ids(table, names, binder))


def _tree_and_binding(stored: StoredText, table: TableDescriptor, binder: StatementBinder) -> tuple[exp.Expr, Callable[[exp.Expr], None]]:
    """Return the tree of a stored text, and the function that binds it."""
    use, text, holder = stored
    references: Sequence[ViewReference] = table.references if use is Use.QUERY else ()
    scope = None
    if isinstance(holder, PolicyDescriptor):
        references = holder.using_references if text == holder.using else holder.check_references
        scope = row_scope(table, binder, dict(holder.columns))

    def bind(tree: exp.Expr) -> None:
        if use in (Use.QUERY, Use.POLICY):
            bind_definition(tree, scope, binder)
        else:
            columns = QueryScope((), ()) if use is Use.DEFAULT else WriteTarget(table, binder.database.name).stored_scope
            binder.bind_for(tree, use, columns, holder if isinstance(holder, ColumnDescriptor) else None)

    return stored_tree(text, use, table, binder.names, references), bind


def bind_stored(stored: StoredText, table: TableDescriptor, binder: StatementBinder) -> None:
    """Check that a stored text binds.  Raises SqlErrors."""
    if isinstance(stored.holder, TriggerDescriptor):
        binder.bind_condition(trigger_condition(table, stored.holder, binder.names), condition_scope(table), stored.use.value)
        return
    if isinstance(stored.holder, RuleDescriptor):
        binder.bind_scalar(rule_tree(stored.text, table, stored.holder, binder.names), condition_scope(table), stored.use.value)
        return
    tree, bind = _tree_and_binding(stored, table, binder)
    bind(tree)


def _migrated(stored: StoredText, table: TableDescriptor, binder: StatementBinder) -> str:
    use, text, _ = stored
    tree = resolved(*_tree_and_binding(stored, table, binder), binder.names, 0, only_enums=True)
    if not used_types(tree):
        return text
    new = stored_text(tree, is_query=use is Use.QUERY)
    if _tables(new, use) != _tables(text, use):
        # References go by the order of the text, in which the printer puts OFFSET before LIMIT.
        raise DependentObjectsError(f'cannot rename: "{table.name}" depends on the name', hint="Create the view or policy anew.")
    return new


def _tables(text: str, use: Use) -> list[tuple[str, str]]:
    return [(node.db, node.name) for node in named_tables(_parsed(text, use))]


def _parsed(text: str, use: Use) -> exp.Expr:
    return parse_query(text) if use is Use.QUERY else parse_expression(text)
