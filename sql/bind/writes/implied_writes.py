"""Binds implicit writes: the INSERTs of COPY, the action of a foreign key, and a replicated change."""

from collections.abc import Collection, Sequence

from dsdb.sql.bind.facts import CHECKS_INSERTED_ONLY
from dsdb.sql.bind.writes.assignments import assigned
from dsdb.sql.bind.writes.bound_write import Action, Check, ImpliedWrite, SequenceDefault, Write
from dsdb.sql.bind.writes.partition_keys import bind_bounds, bind_partitions
from dsdb.sql.bind.writes.sequence_order import load_in_sequence_order
from dsdb.sql.bind.writes.target_table import RowConstraints, TableBinder, WriteTarget, bind_default, bind_writer, policy_violation
from dsdb.sql.bind.writes.triggers import BoundTriggers, bind_triggers
from dsdb.sql.catalog.descriptors import ForeignKeyAction
from dsdb.sql.catalog.inheritance import with_root_identities
from dsdb.sql.catalog.policies import DELETE, INSERT, UPDATE
from dsdb.sql.catalog.stored.domain_defaults import with_domain_defaults
from dsdb.sql.errors import InvalidColumnReferenceError
from dsdb.sql.ir.scalars import Scalar, column, constant
from dsdb.sql.parse.cursor import TableName
from dsdb.sql.parse.parser import ParsedStatement, parse_general
from dsdb.sql.rows.result_columns import ResultColumn
from dsdb.sql.table.references import Reference
from dsdb.sql.text.names import quoted_name
from dsdb.sqlglot_copy import exp


def bind_load(
    target: WriteTarget,
    binder: TableBinder,
    positions: Sequence[int],
    *,
    changed: Collection[int] | None = None,
    policy_names: Sequence[str] = (),
) -> ImpliedWrite:
    """Bind an INSERT of the columns at some positions, which come in their own types.  Raises SqlErrors.

    changed: for rows that a schema change copies, the positions of their new values; these rows fire no triggers.  policy_names: the
    table's columns in the condition of a policy, which the caller adds as the last scalar.
    """
    table = with_root_identities(target.table, binder.catalog, binder.context.postgres)
    columns, names = with_domain_defaults(table, binder.catalog).columns, policy_names or list(target.columns)
    given = {at: ResultColumn(names[at], columns[at].type) for at in positions}
    scalars, numbered = list[Scalar](), list[SequenceDefault]()
    for at, each in enumerate(columns):
        if at in given:
            scalars.append(_value_of(given[at]))
        elif each.identity is None:
            scalars.append(bind_default(target, each, binder) or constant(None, each.type))
        else:
            scalars.append(constant(None, each.type))
            numbered.append(SequenceDefault(at, binder.sequence(each.identity.sequence_id)))
    every, checks = tuple(range(len(columns))), (Check(len(scalars), policy_violation(target.table)),) if policy_names else ()
    action = Action(command=INSERT, positions=every, values=every, numbered=tuple(numbered), new_checks=checks)
    triggers = bind_triggers(target.table, binder, (INSERT,)) if changed is None else None
    write, scalars = load_in_sequence_order(_write(target, binder, names, action, changed, triggers), scalars, binder.names)
    return ImpliedWrite(write, scalars, list(given.values()))


def bind_key_action(target: WriteTarget, binder: TableBinder, reference: Reference, *, is_deleted: bool) -> ImpliedWrite:
    """Bind CASCADE, SET NULL or SET DEFAULT, for rows of the parent that were deleted, or else updated.  Raises SqlErrors.

    A row of its source is one of the child.  After an update the new key follows it, in the order of the parent's index.
    """
    child, key, names = reference.child, reference.foreign_key, list(target.columns)
    kind, named = (key.on_delete, key.delete_columns) if is_deleted else (key.on_update, ())
    new_key = [] if is_deleted else [ResultColumn(f"new_{at}", reference.parent.columns[at].type) for at in reference.parent_positions]
    numbered: list[SequenceDefault] = []
    if kind is ForeignKeyAction.CASCADE:
        values = {at: assigned(_value_of(new), None, child.columns[at]) for at, new in zip(reference.child_positions, new_key)}
    else:
        chosen = {at: child.columns[at] for at in reference.child_positions if not named or child.columns[at].column_id in named}
        defaults = {at: bind_default(target, each, binder) for at, each in chosen.items() if kind is ForeignKeyAction.SET_DEFAULT}
        values = {at: defaults.get(at) or constant(None, each.type) for at, each in chosen.items()}
        numbered = [SequenceDefault(at, binder.sequence(own.sequence_id)) for at in defaults if (own := chosen[at].identity) is not None]
    action = Action(
        command=UPDATE if values else DELETE, positions=tuple(values), values=tuple(range(len(values))), numbered=tuple(numbered)
    )
    triggers = bind_triggers(child, binder, (action.command,), reference.child_positions)
    given = [ResultColumn(name, each.type) for name, each in zip(names, child.columns)]
    return ImpliedWrite(_write(target, binder, names, action, values, triggers), list(values.values()), given + new_key)


def bind_row_change(target: WriteTarget, binder: TableBinder, positions: Sequence[int] | None) -> ImpliedWrite:
    """Bind an UPDATE of the columns at some positions, or with None a DELETE.  Raises SqlErrors.

    A row of its source is one of the table, followed by the new values in their own types.
    """
    columns, names, assigned_at = target.table.columns, list(target.columns), tuple(positions or ())
    news = [ResultColumn(f"new_{at}", columns[at].type) for at in assigned_at]
    action = Action(command=DELETE if positions is None else UPDATE, positions=assigned_at, values=tuple(range(len(news))))
    triggers = bind_triggers(target.table, binder, (action.command,), assigned_at)
    given = [ResultColumn(name, each.type) for name, each in zip(names, columns)]
    return ImpliedWrite(_write(target, binder, names, action, assigned_at, triggers), list(map(_value_of, news)), given + news)


def _value_of(given: ResultColumn) -> Scalar:
    return column(given.name, given.type, nullable=True)


def _write(
    target: WriteTarget,
    binder: TableBinder,
    names: Sequence[str],
    action: Action,
    changed: Collection[int] | None,
    triggers: BoundTriggers | None,
) -> Write:
    return Write(
        command=action.command,
        target=target,
        writer=bind_writer(target, binder),
        rules=RowConstraints(target, binder, changed),
        names=tuple(names),
        actions=(action,),
        is_returning=False,
        is_statement=True,
        triggers=triggers,
        partitions=bind_partitions(target, binder),
        bounds=None if action.command == DELETE else bind_bounds(target, binder),
    )


# ---- COPY … (UPSERT) ----


def upsert_statement(name: TableName, target: WriteTarget, positions: Sequence[int]) -> ParsedStatement:
    """Return an INSERT of the columns at some positions, with two rows in place of the client's.  Raises InvalidColumnReferenceError.

        COPY t (id, a) FROM STDIN (UPSERT)  ─▶  INSERT INTO t (id, a) VALUES … ON CONFLICT (id) DO UPDATE SET a = excluded.a

    Rights, policies and triggers apply as for that statement.  But only inserted rows must satisfy the table's constraints as given, so
    the data may omit a NOT NULL column if all rows exist.
    """
    _check_key(target, positions)
    names, key = [quoted_name(column.name) for column in target.table.columns], _key_positions(target)
    changes = ", ".join([f"{names[at]} = excluded.{names[at]}" for at in positions if at not in key])
    row = ", ".join(["NULL"] * len(positions))
    text = (
        f"INSERT INTO {'.'.join(map(quoted_name, name))} AS existing ({', '.join([names[at] for at in positions])}) "
        f"OVERRIDING SYSTEM VALUE VALUES ({row}), ({row}) ON CONFLICT ({', '.join([names[at] for at in key])}) "
        + (f"DO UPDATE SET {changes}" if changes else "DO NOTHING")
    )
    tree = parse_general(text)[0].tree
    assert isinstance(tree, exp.Insert), tree
    CHECKS_INSERTED_ONLY.put(tree.args["conflict"])
    return ParsedStatement(text=text, tree=tree)


def _key_positions(target: WriteTarget) -> Sequence[int]:
    table = target.table
    index = table.primary if table.partition_key is None else table.declared_key or table.primary
    return [table.columns.index(table.column_by_id(part.column_id)) for part in index.columns]


def _check_key(target: WriteTarget, positions: Sequence[int]) -> None:
    table, key = target.table, [target.table.columns[at] for at in _key_positions(target)]
    if not key or any(column.hidden for column in key):
        message = f'cannot upsert into "{table.name}": it has no primary key'
        raise InvalidColumnReferenceError(message, hint="Add one with ALTER TABLE, or use INSERT ... ON CONFLICT with a unique index.")
    for position, part in zip(_key_positions(target), key):
        if position not in positions:
            message = f'cannot upsert into "{table.name}": the data lacks column "{part.name}" of the primary key'
            raise InvalidColumnReferenceError(message, hint="Rows are matched by all columns of the primary key.")
