"""Parses ALTER of tables and the other relations: indexes, views and sequences.

ALTER TABLE t ADD COLUMN a int DEFAULT 1, DROP b        ─▶ AlterStatement(actions=(AddColumn, DropColumn))
"""

import msgspec

from dsdb.sql.catalog.code.triggers import FIRING_WORDS, Firing
from dsdb.sql.errors import FeatureNotSupportedError, SqlError
from dsdb.sql.parse.admin.ranges import RangeStatement, take_range_action
from dsdb.sql.parse.cursor import NO_NAME, TableName
from dsdb.sql.parse.dialect.grammar import Parser
from dsdb.sql.parse.phrases import NO_ROLE, take_cascade, take_collation, take_relation, take_signed
from dsdb.sql.parse.schema.alter_actions import (
    AddColumn,
    AddConstraint,
    AddIdentity,
    AddIndexConstraint,
    AllowNan,
    AlterAction,
    AlterConstraint,
    ClusterOn,
    DropColumn,
    DropConstraint,
    DropGenerated,
    KeepAsItIs,
    Rename,
    SetColumnStorage,
    SetDefault,
    SetExpression,
    SetFiring,
    SetIdentity,
    SetIndexStatistics,
    SetLogged,
    SetNotNull,
    SetOwner,
    SetParameters,
    SetParent,
    SetReplicaIdentity,
    SetRowSecurity,
    SetRuleFiring,
    SetSchema,
    SetStatistics,
    SetTablespace,
    SetType,
    ValidateConstraint,
)
from dsdb.sql.parse.schema.constraints import (
    DEFERRABLE,
    ENFORCED,
    NOT_ENFORCED,
    is_constraint,
    take_constraint,
    take_constraint_name,
    take_marks,
    timing_of,
)
from dsdb.sql.parse.schema.objects import Definition
from dsdb.sql.parse.schema.partitions import BoundClause, take_bound
from dsdb.sql.parse.schema.sequences import AlterSequenceStatement, take_always, take_identity, take_identity_changes, take_sequence_options
from dsdb.sql.parse.schema.storage import take_access_method, take_parameters, take_tablespace
from dsdb.sql.parse.schema.tables import take_column_definition, take_not_null

_MISSING_ACTIONS = (
    "OF",
    "NOT OF",
    "DEPENDS ON EXTENSION",
    "NO DEPENDS ON EXTENSION",
)


class AlterStatement(msgspec.Struct, frozen=True, kw_only=True):
    """ALTER TABLE | INDEX | VIEW | … name action [, …].  kind: these words."""

    kind: str
    name: TableName
    actions: tuple[AlterAction, ...]
    if_exists: bool = False


class AlterPartitions(Definition, frozen=True, kw_only=True):
    """ALTER TABLE | INDEX name ATTACH | DETACH PARTITION partition.  bound: None unless it attaches a table."""

    name: TableName
    partition: TableName
    is_index: bool
    if_exists: bool
    bound: BoundClause | None = None
    detaching: str = ""
    """CONCURRENTLY or FINALIZE, if DETACH says so."""

    @property
    def tag(self) -> str:
        """Its command tag."""
        return "ALTER INDEX" if self.is_index else "ALTER TABLE"


def parse_alter(parser: Parser, kind: str) -> AlterStatement | AlterSequenceStatement | AlterPartitions | RangeStatement:
    """Parse ALTER of a kind of relation."""
    if_exists = parser.take("IF", "EXISTS")
    name = take_relation(parser) if kind == "TABLE" else parser.name()
    if not if_exists and (of_ranges := take_range_action(parser, kind, name)) is not None:
        return of_ranges
    is_attached = kind in ("TABLE", "INDEX") and parser.take("ATTACH", "PARTITION")
    if is_attached or (kind == "TABLE" and parser.take("DETACH", "PARTITION")):
        return AlterPartitions(
            name=name,
            is_index=kind == "INDEX",
            if_exists=if_exists,
            partition=parser.name(),
            bound=take_bound(parser) if is_attached and kind == "TABLE" else None,
            detaching="" if is_attached else parser.take_one("CONCURRENTLY", "FINALIZE") or "",
        )
    actions: list[AlterAction]
    if parser.take("RENAME"):
        actions = [_rename(parser, kind)]
    elif parser.take("SET", "SCHEMA"):
        actions = [SetSchema(name=parser.word(NO_NAME))]
    elif kind == "SEQUENCE" and not (parser.is_at("OWNER") or parser.is_at("SET", "LOGGED") or parser.is_at("SET", "UNLOGGED")):
        return AlterSequenceStatement(name=name, options=take_sequence_options(parser), if_exists=if_exists)
    else:
        actions = [_action(parser, kind)] if kind == "SEQUENCE" else parser.listed(lambda: _action(parser, kind))
    return AlterStatement(kind=kind, name=name, actions=tuple(actions), if_exists=if_exists)


def _rename(parser: Parser, kind: str) -> Rename:
    if parser.take("TO"):
        return Rename(kind="relation", new_name=parser.word(NO_NAME))
    if kind in ("INDEX", "SEQUENCE"):
        raise parser.error()
    part, name = parser.take_one("CONSTRAINT", "COLUMN") or "COLUMN", parser.word()
    parser.expect("TO")
    return Rename(kind=part.lower(), name=name, new_name=parser.word())


def _action(parser: Parser, kind: str) -> AlterAction:
    if parser.take("OWNER", "TO"):
        return SetOwner(name=parser.word(NO_ROLE))
    if kind == "TABLE":
        if parser.take("ADD"):
            return _add(parser)
        if parser.take("DROP"):
            action = DropConstraint if parser.take_one("CONSTRAINT", "COLUMN") == "CONSTRAINT" else DropColumn
            return action(if_exists=parser.take("IF", "EXISTS"), name=parser.word(), cascade=take_cascade(parser))
        if parser.take("VALIDATE", "CONSTRAINT"):
            return ValidateConstraint(name=parser.word())
        if parser.take("ALTER", "CONSTRAINT"):
            return _alter_constraint(parser)
        if parser.take("NO", "INHERIT"):
            return SetParent(parent=parser.name(), is_added=False)
        if parser.take("INHERIT"):
            return SetParent(parent=parser.name(), is_added=True, parts=_inherited_parts(parser) if parser.peek() == "(" else None)
        if (switch := _switch(parser)) is not None:
            return switch
    if kind in ("TABLE", "MATERIALIZED VIEW") and parser.take("ALTER"):
        parser.take("COLUMN")
        return _alter_column(parser, parser.word())
    if kind == "INDEX" and parser.take("ALTER"):
        parser.take("COLUMN")
        number = take_signed(parser)
        parser.expect("SET", "STATISTICS")
        return SetIndexStatistics(number=number, target=-1 if parser.take("DEFAULT") else take_signed(parser))
    if (storage := _parameters(parser, None) if kind == "VIEW" else _storage(parser)) is not None:
        return storage
    raise _unknown_action(parser, kind)


def _alter_constraint(parser: Parser) -> AlterConstraint:
    name = parser.word()
    if (is_inheritable := parser.take("INHERIT")) or parser.take("NO", "INHERIT"):
        return AlterConstraint(name=name, is_inheritable=is_inheritable)
    marks = take_marks(parser, "FOREIGN KEY", DEFERRABLE, ENFORCED, NOT_ENFORCED)
    if marks.isdisjoint((ENFORCED, NOT_ENFORCED)):
        return AlterConstraint(name=name, timing=timing_of(marks))
    return AlterConstraint(name=name, timing=timing_of(marks) if len(marks) > 1 else None, is_enforced=ENFORCED in marks)


def _inherited_parts(parser: Parser) -> tuple[tuple[str, str], ...]:
    if parser.take("(", ")"):
        return ()
    return tuple(parser.wrapped_list(lambda: (parser.take_one("COLUMN", "CONSTRAINT") or "COLUMN", parser.word())))


def _unknown_action(parser: Parser, kind: str) -> SqlError:
    """Return the error for an unsupported or unknown action."""
    action = "ALTER COLUMN" if parser.is_at("ALTER") else next((each for each in _MISSING_ACTIONS if parser.is_at(*each.split())), None)
    if action is None:
        return parser.error()
    return FeatureNotSupportedError(f"ALTER {kind} ... {action} is not supported", position=parser.position())


def _add(parser: Parser) -> AddColumn | AddConstraint | AddIndexConstraint | SetNotNull:
    if parser.take("COLUMN") or not is_constraint(parser):
        return AddColumn(if_not_exists=parser.take("IF", "NOT", "EXISTS"), definition=take_column_definition(parser))
    name, is_primary = take_constraint_name(parser), parser.take("PRIMARY", "KEY", "USING", "INDEX")
    if not is_primary and not parser.take("UNIQUE", "USING", "INDEX"):
        if new := take_not_null(parser, name):
            return SetNotNull(
                column=new.column.name,
                is_required=True,
                is_constraint=True,
                name=new.name,
                is_no_inherit=new.is_no_inherit,
                is_valid=new.is_valid,
            )
        return AddConstraint(take_constraint(parser, name))
    index = parser.word(NO_NAME)
    timing = timing_of(take_marks(parser, "PRIMARY KEY" if is_primary else "UNIQUE", DEFERRABLE))
    return AddIndexConstraint(name=name, index=index, is_primary=is_primary, timing=timing)


def _switch(parser: Parser) -> AlterAction | None:
    """Parse an action on row security, rules or triggers; None if it is another one."""
    for switch in (("ENABLE",), ("DISABLE",), ("FORCE",), ("NO", "FORCE")):
        if parser.take(*switch, "ROW"):
            parser.expect("LEVEL", "SECURITY")
            return SetRowSecurity(is_on=switch[0] in ("ENABLE", "FORCE"), is_forcing="FORCE" in switch)
    for firing, said in FIRING_WORDS.items():
        if parser.take(*said.split(), "RULE"):
            return SetRuleFiring(firing=firing, name=parser.word(NO_NAME))
        if parser.take(*said.split(), "TRIGGER"):
            group = parser.peek() if firing in (Firing.ORIGIN, Firing.DISABLED) and parser.peek() in ("ALL", "USER") else None
            name = parser.word()
            return SetFiring(firing=firing, name=None if group else name, includes_keys=group == "ALL")
    return None


def _storage(parser: Parser) -> AlterAction | None:
    """Parse an action on how PostgreSQL stores a table or index; None if it is another one."""
    if (parameters := _parameters(parser, None)) is not None:
        return parameters
    if parser.take("SET", "LOGGED"):
        return SetLogged(is_logged=True)
    if parser.take("SET", "UNLOGGED"):
        return SetLogged(is_logged=False)
    if parser.take("CLUSTER", "ON"):
        return ClusterOn(index=parser.word())
    if parser.take("SET", "WITHOUT", "CLUSTER"):
        return ClusterOn(index=None)
    if parser.take("REPLICA", "IDENTITY"):
        for kind in ("DEFAULT", "FULL", "NOTHING"):
            if parser.take(kind):
                return SetReplicaIdentity(kind=kind[0].lower())
        parser.expect("USING", "INDEX")
        return SetReplicaIdentity(kind="i", index=parser.word())
    if tablespace := take_tablespace(parser, "SET"):
        return SetTablespace(name=tablespace)
    is_default = parser.take("SET", "ACCESS", "METHOD", "DEFAULT")
    if is_default or take_access_method(parser, "SET", "ACCESS", "METHOD") or parser.take("SET", "WITHOUT", "OIDS"):
        return KeepAsItIs()
    return None


def _parameters(parser: Parser, column: str | None) -> SetParameters | None:
    verb = parser.peek()
    if verb not in ("SET", "RESET") or parser.after(1) != "(":
        return None
    parser.index += 1
    return SetParameters(parameters=take_parameters(parser), is_reset=verb == "RESET", column=column)


def _alter_column(parser: Parser, column: str) -> AlterAction:
    if parser.take("SET", "DEFAULT"):
        return SetDefault(column=column, expression=parser.scalar())
    if parser.take("DROP", "DEFAULT"):
        return SetDefault(column=column, expression=None)
    if (is_required := parser.take("SET", "NOT", "NULL")) or parser.take("DROP", "NOT", "NULL"):
        return SetNotNull(column=column, is_required=is_required)
    if parser.take("ALLOW", "NAN"):
        return AllowNan(column=column)
    if parser.take("SET", "EXPRESSION", "AS"):
        return SetExpression(column=column, expression=parser.wrapped(parser.scalar))
    if parser.take("DROP"):
        return DropGenerated(column=column, kind=parser.expect_one("IDENTITY", "EXPRESSION").lower(), if_exists=parser.take("IF", "EXISTS"))
    if parser.take("SET", "STATISTICS"):
        return SetStatistics(column=column, target=-1 if parser.take("DEFAULT") else take_signed(parser))
    if (is_compression := parser.take("SET", "COMPRESSION")) or parser.take("SET", "STORAGE"):
        return SetColumnStorage(column=column, name=parser.word(), is_compression=is_compression)
    if (parameters := _parameters(parser, column)) is not None:
        return parameters
    if parser.take("TYPE") or parser.take("SET", "DATA", "TYPE"):
        type_, collation = parser.type_name(), take_collation(parser)
        return SetType(column=column, type=type_, collation=collation, using=parser.scalar() if parser.take("USING") else None)
    if parser.peek() in ("RESTART", "SET"):
        is_always, options = take_identity_changes(parser)
        return SetIdentity(column=column, is_always=is_always, options=options)
    parser.expect("ADD", "GENERATED")
    return AddIdentity(column=column, is_always=take_always(parser), options=take_identity(parser))
