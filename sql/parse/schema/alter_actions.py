"""The actions of ALTER TABLE and its relatives, as `alter_table` parses them."""

from typing import TypeAlias

import msgspec

from dsdb.sql.catalog.code.triggers import Firing
from dsdb.sql.parse.cursor import TableName
from dsdb.sql.parse.schema.constraints import Constraint, Timing
from dsdb.sql.parse.schema.sequences import SequenceOptions
from dsdb.sql.parse.schema.storage import StorageParameter
from dsdb.sql.parse.schema.tables import ColumnDefinition
from dsdb.sqlglot_copy import exp


class AddColumn(msgspec.Struct, frozen=True, kw_only=True):
    """ADD [COLUMN] [IF NOT EXISTS] definition."""

    definition: ColumnDefinition
    if_not_exists: bool


class AddConstraint(msgspec.Struct, frozen=True):
    """ADD constraint."""

    constraint: Constraint


class AddIndexConstraint(msgspec.Struct, frozen=True, kw_only=True):
    """ADD [CONSTRAINT name] UNIQUE | PRIMARY KEY USING INDEX index [DEFERRABLE …]."""

    name: str | None
    index: str
    is_primary: bool
    timing: Timing


class DropColumn(msgspec.Struct, frozen=True, kw_only=True):
    """DROP [COLUMN] [IF EXISTS] name [CASCADE]."""

    name: str
    if_exists: bool = False
    cascade: bool = False


class DropConstraint(msgspec.Struct, frozen=True, kw_only=True):
    """DROP CONSTRAINT [IF EXISTS] name [CASCADE]."""

    name: str
    if_exists: bool = False
    cascade: bool = False


class ValidateConstraint(msgspec.Struct, frozen=True, kw_only=True):
    """VALIDATE CONSTRAINT name."""

    name: str


class Rename(msgspec.Struct, frozen=True, kw_only=True):
    """RENAME [COLUMN | CONSTRAINT name] TO new_name.  kind: "column", "constraint", or "relation" for the table itself."""

    kind: str
    name: str = ""
    new_name: str


class SetDefault(msgspec.Struct, frozen=True, kw_only=True):
    """ALTER COLUMN column SET DEFAULT expression, or DROP DEFAULT if it is None."""

    column: str
    expression: exp.Expr | None


class SetNotNull(msgspec.Struct, frozen=True, kw_only=True):
    """ALTER COLUMN column SET | DROP NOT NULL, or if is_constraint ADD [CONSTRAINT name] NOT NULL column [NO INHERIT] [NOT VALID]."""

    column: str
    is_required: bool
    is_constraint: bool = False
    name: str = ""
    is_no_inherit: bool = False
    is_valid: bool = True


class SetType(msgspec.Struct, frozen=True, kw_only=True):
    """ALTER COLUMN column [SET DATA] TYPE type [COLLATE collation] [USING using]."""

    column: str
    type: exp.DataType
    using: exp.Expr | None = None
    collation: tuple[str, ...] | None = None


class AddIdentity(msgspec.Struct, frozen=True, kw_only=True):
    """ALTER COLUMN column ADD GENERATED ALWAYS | BY DEFAULT AS IDENTITY [(options)]."""

    column: str
    is_always: bool
    options: SequenceOptions


class SetIdentity(msgspec.Struct, frozen=True, kw_only=True):
    """ALTER COLUMN column {SET GENERATED ALWAYS | BY DEFAULT, SET option, RESTART [WITH n]} ….  is_always: None if it stays."""

    column: str
    is_always: bool | None
    options: SequenceOptions


class AllowNan(msgspec.Struct, frozen=True, kw_only=True):
    """ALTER COLUMN column ALLOW NAN.  is_implied: a write of a NaN has caused it."""

    column: str
    is_implied: bool = False


class SetExpression(msgspec.Struct, frozen=True, kw_only=True):
    """ALTER COLUMN column SET EXPRESSION AS (expression)."""

    column: str
    expression: exp.Expr


class DropGenerated(msgspec.Struct, frozen=True, kw_only=True):
    """ALTER COLUMN column DROP IDENTITY | EXPRESSION [IF EXISTS].  kind: "identity" or "expression"."""

    column: str
    kind: str
    if_exists: bool = False


class SetSchema(msgspec.Struct, frozen=True, kw_only=True):
    """SET SCHEMA name."""

    name: str


class SetOwner(msgspec.Struct, frozen=True, kw_only=True):
    """OWNER TO name."""

    name: str


class AlterConstraint(msgspec.Struct, frozen=True, kw_only=True):
    """ALTER CONSTRAINT name [[NOT] DEFERRABLE] [INITIALLY DEFERRED | IMMEDIATE] [[NOT] ENFORCED] [[NO] INHERIT].  None: it stays."""

    name: str
    timing: Timing | None = None
    is_enforced: bool | None = None
    is_inheritable: bool | None = None


class SetParent(msgspec.Struct, frozen=True, kw_only=True):
    """[NO] INHERIT parent [([COLUMN | CONSTRAINT] name, …)].

    parts: the list, which is dsdb's own.  A dump names in it what the table has only by inheritance.
    """

    parent: TableName
    is_added: bool
    parts: tuple[tuple[str, str], ...] | None = None


class SetRowSecurity(msgspec.Struct, frozen=True, kw_only=True):
    """ENABLE | DISABLE ROW LEVEL SECURITY, or [NO] FORCE ROW LEVEL SECURITY if is_forcing."""

    is_on: bool
    is_forcing: bool


class SetFiring(msgspec.Struct, frozen=True, kw_only=True):
    """ENABLE [REPLICA | ALWAYS] or DISABLE TRIGGER.  name: None for USER and ALL; includes_keys: ALL, which also means foreign keys."""

    firing: Firing
    name: str | None
    includes_keys: bool


class SetRuleFiring(msgspec.Struct, frozen=True, kw_only=True):
    """ENABLE [REPLICA | ALWAYS] or DISABLE RULE name."""

    firing: Firing
    name: str


class SetParameters(msgspec.Struct, frozen=True, kw_only=True):
    """[ALTER COLUMN column] SET | RESET (parameter, …)."""

    parameters: tuple[StorageParameter, ...]
    is_reset: bool = False
    column: str | None = None


class SetIndexStatistics(msgspec.Struct, frozen=True, kw_only=True):
    """ALTER COLUMN number SET STATISTICS target, of an index."""

    number: int
    target: int


class SetStatistics(msgspec.Struct, frozen=True, kw_only=True):
    """ALTER COLUMN column SET STATISTICS target."""

    column: str
    target: int


class SetColumnStorage(msgspec.Struct, frozen=True, kw_only=True):
    """ALTER COLUMN column SET STORAGE | COMPRESSION name."""

    column: str
    name: str
    is_compression: bool


class SetLogged(msgspec.Struct, frozen=True, kw_only=True):
    """SET LOGGED | UNLOGGED."""

    is_logged: bool


class ClusterOn(msgspec.Struct, frozen=True, kw_only=True):
    """CLUSTER ON index, or SET WITHOUT CLUSTER if it is None."""

    index: str | None


class SetReplicaIdentity(msgspec.Struct, frozen=True, kw_only=True):
    """REPLICA IDENTITY DEFAULT | FULL | NOTHING | USING INDEX index.  kind: as in pg_class.relreplident."""

    kind: str
    index: str | None = None


class SetTablespace(msgspec.Struct, frozen=True, kw_only=True):
    """SET TABLESPACE name."""

    name: str


class KeepAsItIs(msgspec.Struct, frozen=True, kw_only=True):
    """An action without an effect, such as SET WITHOUT OIDS."""


StorageAction: TypeAlias = SetParameters | SetStatistics | SetColumnStorage | ClusterOn | SetTablespace | KeepAsItIs
"""Actions that materialised views have, too."""
AlterAction: TypeAlias = (
    AddColumn
    | AddConstraint
    | AddIndexConstraint
    | DropColumn
    | DropConstraint
    | ValidateConstraint
    | Rename
    | SetDefault
    | SetNotNull
    | SetType
    | AddIdentity
    | SetIdentity
    | AllowNan
    | SetExpression
    | DropGenerated
    | SetSchema
    | SetOwner
    | SetParent
    | AlterConstraint
    | SetRowSecurity
    | SetFiring
    | SetRuleFiring
    | SetIndexStatistics
    | SetLogged
    | SetReplicaIdentity
    | StorageAction
)
