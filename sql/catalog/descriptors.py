"""Descriptors: the frozen description of databases, schemas, tables, indexes, constraints and sequences, as stored in the catalogue.

Invariants:
- The default of a field never changes: stored descriptors leave it out.
- Ids of databases, tables, columns and indexes are never reused; a new primary index (TRUNCATE) takes a new index id.
- A table's descriptor determines how its rows and index entries are stored: key prefixes, key codecs, row layouts.
- Stored descriptors grow only by optional fields at the end.

Not here: which changes may happen while statements use the table (`compatibility`).
"""

import enum
import itertools
import re
from collections.abc import Sequence

import msgspec

from dsdb.sql.catalog.code.rules import RuleDescriptor
from dsdb.sql.catalog.code.triggers import Firing, TriggerDescriptor
from dsdb.sql.catalog.partitioning import PartitionKey, PartitionOf
from dsdb.sql.catalog.policies import PolicyDescriptor
from dsdb.sql.catalog.references import ViewReference
from dsdb.sql.catalog.roles import PUBLIC_ID, ROOT_ID, TYPE_GRANTS, DefaultGrant, Grant, Right
from dsdb.sql.text.names import quoted_name
from dsdb.sql.types.collation import Locale, built_in_collation
from dsdb.sql.types.default_order import with_default_order
from dsdb.sql.types.enum_labels import EnumLabels
from dsdb.sql.types.sql_type import SqlType
from dsdb.storage.encoding.row_codec import RowLayout

DEFAULT_DATABASE = "defaultdb"
FIRST_DATABASE_ID = 1
TEMPORARY_PREFIX = "pg_temp_"
"""Begin of the names of schemas for temporary objects."""
TTL_CRON = "@hourly"
TTL_BATCH_ROWS = 10_000
"""Defaults of a row TTL.  The rows are enough for a DELETE by blocks, whose transaction is still short."""


class IdentityKind(msgspec.Struct, frozen=True, array_like=True):
    """The sequence whose numbers a column gets.

    always: GENERATED ALWAYS; False for BY DEFAULT and SERIAL.  is_default: shown as DEFAULT nextval(…), not as an identity column.
    """

    sequence_id: int
    always: bool = False
    is_default: bool = False


class NotNullDescriptor(msgspec.Struct, frozen=True, kw_only=True):
    """The NOT NULL of a column or domain, where it differs from a plain one (`not_nulls`).  name: "" for the generated one."""

    name: str = ""
    comment: str | None = None
    is_valid: bool = True
    """False lets writes refuse NULL although the column is `nullable`."""
    is_no_inherit: bool = False
    is_local: bool | None = None
    """Whether the table has declared it, if a parent has it too; None: as for its column."""


class ColumnDescriptor(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """A column of a table.  default: stored text of its DEFAULT expression (`stored.texts`), or None."""

    column_id: int
    name: str
    type: SqlType
    nullable: bool = True
    default: str | None = None
    identity: IdentityKind | None = None
    hidden: bool = False
    """`*` leaves it out, and no statement can name it: the row id of a table without a primary key, or a column that is being added."""
    initial: bytes | None = None
    """Value in rows that were stored before the column was added, encoded by `row_codec.encode_datum`; None: NULL."""
    generated: str | None = None
    """SQL text of GENERATED ALWAYS AS (…), over the table's column names."""
    is_filling: bool = False
    """Whether a job computes its values for older rows, for instance those of a sequence."""
    comment: str | None = None
    conversion: str | None = None
    """While its table changes: SQL text of its values, over the other columns.  It will replace a column of its name and another type."""
    statistics_target: int = -1
    """SET STATISTICS.  Like the next three fields, it is kept for clients, and has no effect."""
    storage: str = ""
    """SET STORAGE, in lower case; "" for the type's own."""
    compression: str = ""
    parameters: tuple[str, ...] = ()
    """As of `TableDescriptor`."""
    was_filled: bool = False
    """Whether a transaction has computed its values for older rows, so that no stored version has `is_filling`."""
    is_virtual: bool = False
    """Whether it is generated when it is read.  Stored rows have NULL in it."""
    is_local: bool = True
    """False if its table has it only by inheritance, and so loses it with its parents."""
    not_null: NotNullDescriptor | None = None
    arrow_decimal: SqlType | None = None
    """Of a plain NUMERIC that was made from an expression: the type in which clients get it (`bind.queries.arrow_decimals`)."""

    @property
    def is_required(self) -> bool:
        """Whether it has a NOT NULL, which may be NOT VALID."""
        return not self.nullable or (self.not_null is not None and not self.not_null.is_valid)

    @property
    def passes_not_null(self) -> bool:
        """Whether it has a NOT NULL that children inherit."""
        return self.is_required and not self.hidden and not (self.not_null is not None and self.not_null.is_no_inherit)

    @property
    def generation(self) -> str:
        """The word after the expression of a generated column."""
        return "VIRTUAL" if self.is_virtual else "STORED"


class IndexColumn(msgspec.Struct, frozen=True, array_like=True):
    """A column of an index key."""

    column_id: int
    descending: bool = False


class IndexExpression(msgspec.Struct, frozen=True, array_like=True):
    """An expression in an index key, as in `(lower(name))`.  text: SQL over the table's column names; column_id: names its column."""

    column_id: int
    text: str
    type: SqlType

    @property
    def word(self) -> str:
        """Word for it in the default name of an index, as in PostgreSQL: the name of the function that it calls, else `expr`."""
        call = re.fullmatch(r"(\w+)\([^()]*\)", self.text)
        return call[1].lower() if call is not None and call[1].upper() != "CAST" else "expr"


class IndexState(enum.IntEnum):
    """How statements use an index.  The numbers are stored.

    A new index passes all states upwards, a dropped one downwards, one step in each version of the catalogue (the schema change of F1
    [Rae et al., "Online, asynchronous schema change in F1", 2013]).
    """

    ABSENT = 0
    """Statements ignore it.  A bulk load may fill it."""
    DELETE_ONLY = 1
    """Statements delete entries, and add none."""
    WRITE_ONLY = 2
    """Statements also add entries.  Older rows may lack theirs, so nothing reads it, and it enforces nothing."""
    ENFORCED = 3
    """A unique index, or that of EXCLUDE, also refuses rows.  Nothing else reads it, because it is being validated."""
    PUBLIC = 4


class IndexDescriptor(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """An index; the primary one holds the rows themselves.

    columns: of the key, with the column ids of `expressions`; stored: ids of the columns in INCLUDE; predicate: SQL text of WHERE, over the
    table's column names.
    """

    index_id: int
    name: str
    columns: tuple[IndexColumn, ...]
    unique: bool = True
    stored: tuple[int, ...] = ()
    expressions: tuple[IndexExpression, ...] = ()
    predicate: str | None = None
    state: IndexState = IndexState.PUBLIC
    nulls_distinct: bool = True
    """Whether a unique index allows several rows with NULL in its key."""
    is_constraint: bool = False
    """Whether it belongs to a UNIQUE or EXCLUDE constraint of the same name."""
    buckets: int = 0
    """Number of parts, by a hash of the key, of an index with USING HASH; 0 without it."""
    null_suffix: tuple[IndexColumn, ...] = ()
    """Columns that follow in keys with a NULL, so that several rows can have one.  Only `index_table` sets it."""
    comment: str | None = None
    """On its constraint if it has one, else on itself."""
    rows_id: int = 0
    """Id of the index that holds the table's rows.  Only `index_table` sets it."""
    hashed: int = 0
    """Number of first columns that decide on the bucket; 0: all.  Only `index_table` sets it."""
    parameters: tuple[str, ...] = ()
    """As of `TableDescriptor`."""
    operator_classes: tuple[str, ...] = ()
    """Name for each column of the key, "" for its type's default; none if all have the default."""
    is_clustered: bool = False
    """Whether CLUSTER ON names it, which has no effect."""
    is_replica_identity: bool = False
    """Whether REPLICA IDENTITY USING INDEX names it."""
    has_corrected_entries: bool = False
    """Whether it calls a function whose results were corrected, and was filled since (`released.corrected_functions`)."""
    index_comment: str | None = None
    """COMMENT ON INDEX, if it belongs to a primary key or a UNIQUE constraint."""
    other_nulls: tuple[int, ...] = ()
    """Positions in the key, from 0, that were declared NULLS FIRST or DESC NULLS LAST.  The order of the entries is not affected."""
    is_deferrable: bool = False
    """Whether it belongs to a DEFERRABLE constraint.  It is not `unique` then, and its duplicates are looked for after the writes."""
    is_deferred: bool = False
    """As of `ForeignKeyDescriptor`."""
    is_key: bool = False
    """Whether that constraint is the PRIMARY KEY.  The rows are then stored by a hidden row id, because their keys may repeat."""
    method: str = ""
    """Its access method (`options.access_methods`), unless that is an ordered one."""
    collation_version: str = ""
    """The version of ICU that it was built with, if it needs that (`stored.collation_versions`)."""
    is_brin: bool = False
    """Whether it was declared USING brin.  It is an ordered index all the same.  Like the next two fields, this is kept for clients."""
    class_options: tuple[tuple[str, ...], ...] = ()
    """The parameters of the operator class for each column of the key, each as `name=value`; none if no class has any."""
    collations: tuple[str, ...] = ()
    """The built-in collation that COLLATE names for each column of the key and that orders as its own does, else ""; none if all are "".

    A column with the default collation also has "C" here, which takes the order of the database out of its keys.
    """
    locale: Locale | None = None
    """That of its database, if it has expressions or a predicate, whose values may depend on it."""
    exclusion: tuple[str, ...] = ()
    """Of an EXCLUDE constraint: the operator for each column of the key.  It is stored as an inverted index, whatever `method` names."""
    """The built-in collation that COLLATE names for each column of the key and that orders as its own does, else ""; none if all are ""."""
    parent_index: str = ""
    """Of a partition: the name of the parent's index that it belongs to."""
    is_valid: bool = True
    """Of a partitioned table: whether all partitions have it."""
    statistics_targets: tuple[int, ...] = ()
    """Of SET STATISTICS for each column of the key, -1 for the default; none if all have the default.  They have no effect."""
    filled_in_format: int = 0
    """The format of the version that filled it, if results that it needs were corrected in that (`released.corrected_functions`)."""
    tablespace_id: int = 0
    """See `options.tablespaces`."""
    has_period: bool = False
    """Whether its `exclusion` was declared as a key WITHOUT OVERLAPS.  Its last column then cannot be empty."""

    @property
    def refuses_duplicates(self) -> bool:
        """Whether committed rows have distinct keys in it."""
        return self.unique or self.has_period or (self.is_deferrable and not self.exclusion)

    @property
    def refuses_rows(self) -> bool:
        """Whether it enforces a rule between rows."""
        return self.unique or self.is_deferrable or bool(self.exclusion)


class CheckDescriptor(msgspec.Struct, frozen=True, kw_only=True):
    """A CHECK constraint.  expression: SQL text over the table's column names."""

    name: str
    expression: str
    is_valid: bool = True
    """Whether all rows satisfy it.  Otherwise it holds for rows written since it was added (NOT VALID)."""
    not_null: int | None = None
    """Id of the column that is becoming NOT NULL by this constraint, which is removed in the end."""
    comment: str | None = None
    is_no_inherit: bool = False
    """Whether the children of its table do not get it."""
    is_local: bool = True
    """As of `ColumnDescriptor`."""
    is_enforced: bool = True
    """False if writes ignore it (NOT ENFORCED).  It is not valid then."""


class ForeignKeyAction(enum.StrEnum):
    """What happens to rows whose parent row is deleted, or gets another key."""

    NO_ACTION = "NO ACTION"
    RESTRICT = "RESTRICT"
    CASCADE = "CASCADE"
    SET_NULL = "SET NULL"
    SET_DEFAULT = "SET DEFAULT"


class ForeignKeyDescriptor(msgspec.Struct, frozen=True, kw_only=True):
    """A foreign key: values of `columns`, without NULL, exist in `parent_columns` of another table, or of this one.

    columns, parent_columns: ids, in the same order.  The parent lists the tables that refer to it (`TableDescriptor.referenced_by`).
    """

    name: str
    columns: tuple[int, ...]
    parent_id: int
    parent_columns: tuple[int, ...]
    on_delete: ForeignKeyAction = ForeignKeyAction.NO_ACTION
    on_update: ForeignKeyAction = ForeignKeyAction.NO_ACTION
    is_deferrable: bool = False
    is_deferred: bool = False
    """Whether it is checked at COMMIT unless SET CONSTRAINTS says otherwise."""
    is_valid: bool = True
    """As of `CheckDescriptor`."""
    comment: str | None = None
    is_full: bool = False
    """Whether either all or none of the columns must be NULL (MATCH FULL)."""
    delete_columns: tuple[int, ...] = ()
    """Ids of the columns that ON DELETE SET NULL or SET DEFAULT names; none if it sets all."""
    parent_key: str = ""
    """Of a partition: the name of the partitioned table's foreign key that it belongs to."""
    is_enforced: bool = True
    """As of `CheckDescriptor`."""


class JobStatement(msgspec.Struct, frozen=True, kw_only=True):
    """An ALTER TABLE that a job runs in one transaction, with what any node needs of its session."""

    text: str
    user: str
    settings: tuple[tuple[str, str], ...]


class PendingChange(msgspec.Struct, frozen=True, kw_only=True):
    """An unfinished schema change of a table, which goes on as a job.  statement: its text for SHOW JOBS."""

    job_id: int
    statement: str
    target: bytes
    """The version of the table that it leads to, encoded (`transition`)."""
    is_reverting: bool = False
    """Whether it failed or was cancelled, and is being undone."""
    first: bytes = b""
    """The version of the table before it, encoded, to which undoing leads."""
    whole: JobStatement | None = None
    """The statement, if the change has no steps.  `target` is then the same as `first`."""


class RowTtl(msgspec.Struct, frozen=True, kw_only=True):
    """When the rows of a table expire, and when a job deletes them (`dsdb.jobs.row_ttl`)."""

    expression: str
    """Stored text that gives the time at which a row expires; NULL: never."""
    cron: str = TTL_CRON
    is_paused: bool = False
    batch_rows: int = TTL_BATCH_ROWS
    """Most rows, expired or not, that one transaction examines."""


class TableDescriptor(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """A table, or a view.

    version grows by one with each change; layout_id names the columns and their order in rows that are written now.
    """

    table_id: int
    database_id: int
    name: str
    version: int
    columns: tuple[ColumnDescriptor, ...]
    primary: IndexDescriptor
    checks: tuple[CheckDescriptor, ...] = ()
    layout_id: int = 1
    next_column_id: int
    next_index_id: int
    estimated_rows: int = 0
    layouts: tuple[RowLayout, ...] = ()
    """All other layouts that stored rows may have: older ones, and the next one before it is used."""
    indexes: tuple[IndexDescriptor, ...] = ()
    """Secondary indexes, in all states."""
    foreign_keys: tuple[ForeignKeyDescriptor, ...] = ()
    referenced_by: tuple[int, ...] = ()
    """Ids of the tables whose foreign keys refer to this one, or to a table that it is a partition of."""
    pending: tuple[PendingChange, ...] = ()
    schema_id: int = 0
    """The schema that it is in; 0: `public`."""
    query: str | None = None
    """SQL text of a view's query."""
    is_materialized: bool = False
    """Whether it is a view with stored rows."""
    comment: str | None = None
    references: tuple[ViewReference, ...] = ()
    """Of a view: the tables in its query, in the order of the text."""
    on_commit: str = ""
    """Of a temporary table: "delete rows" or "drop", if COMMIT does that."""
    is_populated: bool = True
    """Of a materialised view: whether it has its rows.  Otherwise it was created WITH NO DATA."""
    owner_id: int = ROOT_ID
    grants: tuple[Grant, ...] = ()
    """Rights of roles other than the owner."""
    policies: tuple[PolicyDescriptor, ...] = ()
    has_row_security: bool = False
    """Whether users see and write only rows that the policies allow."""
    forces_row_security: bool = False
    """Whether this holds for the owner, too."""
    audited: tuple[str, ...] = ()
    """`read` and `write`, if the audit log has statements that do that."""
    parameters: tuple[str, ...] = ()
    """Storage parameters, each as `name=value`.  They have no effect, except for those of views."""
    is_unlogged: bool = False
    replica_identity: str = "d"
    """As in pg_class.relreplident."""
    triggers: tuple[TriggerDescriptor, ...] = ()
    key_firing: Firing = Firing.ORIGIN
    """Whether writes to it check foreign keys and run their actions.  DISABLE TRIGGER ALL changes that."""
    ttl: RowTtl | None = None
    partition_key: PartitionKey | None = None
    partition_of: PartitionOf | None = None
    inherits_from: tuple[int, ...] = ()
    """Ids of the tables after INHERITS.  It has their visible columns, by name and type, and their CHECK constraints, by name."""
    child_generation: int = 0
    child_moves: int = 0
    """As `generation` and `moves` of `PartitionKey`, for the tables that inherit from it.  0 if none ever has."""
    rules: tuple[RuleDescriptor, ...] = ()
    tablespace_id: int = 0
    """See `options.tablespaces`."""

    @property
    def is_view(self) -> bool:
        """Whether it has no rows of its own."""
        return self.query is not None and not self.is_materialized

    @property
    def parent_ids(self) -> tuple[int, ...]:
        """The ids of the tables that it inherits from, or is a partition of."""
        return self.inherits_from if self.partition_of is None else (self.partition_of.parent_id,)

    @property
    def generation(self) -> int:
        """The number that tells the sets of its partitions or children apart."""
        return self.child_generation if self.partition_key is None else self.partition_key.generation

    @property
    def has_triggers(self) -> bool:
        """Whether it would have triggers in PostgreSQL, which checks foreign keys and deferrable unique keys by them."""
        return bool(self.triggers or self.foreign_keys or self.referenced_by) or any(index.is_deferrable for index in self.indexes)

    @property
    def declared_key(self) -> IndexDescriptor | None:
        """The index of its PRIMARY KEY, if it has one."""
        if self.query is None and not self.has_hidden_key(self.primary):
            return self.primary
        return next((index for index in self.indexes if index.is_key), None)

    @property
    def rows_id(self) -> int:
        """Id of the index that holds the rows: for an index as a table, those that its entries refer to."""
        return self.primary.rows_id or self.primary.index_id

    @property
    def row_constraints(self) -> tuple[CheckDescriptor | ForeignKeyDescriptor, ...]:
        """CHECK constraints and foreign keys."""
        return (*self.checks, *self.foreign_keys)

    def index(self, index_id: int) -> IndexDescriptor | None:
        """Find an index by id, the primary one too."""
        for index in (self.primary, *self.indexes):
            if index.index_id == index_id:
                return index
        return None

    def referenced_index(self, column_ids: Sequence[int]) -> IndexDescriptor | None:
        """Return the unique index on some columns, in any order, that a foreign key can refer to; None if there is none."""
        for index in (self.primary, *self.indexes):
            is_whole = index.unique and index.predicate is None and not index.expressions and index.state is IndexState.PUBLIC
            if is_whole and index.is_valid and sorted(part.column_id for part in index.columns) == sorted(column_ids):
                return index
        return None

    def can_enforce(self, key: ForeignKeyDescriptor) -> bool:
        """Whether a foreign key of the table has its index: one to the table itself may be added or dropped together with it."""
        return key.parent_id != self.table_id or self.referenced_index(key.parent_columns) is not None

    def period_check(self, index: IndexDescriptor) -> CheckDescriptor:
        """Return the CHECK that a key WITHOUT OVERLAPS implies: an empty range overlaps nothing, so the key could repeat."""
        column = quoted_name(self.column_by_id(index.columns[-1].column_id).name)
        return CheckDescriptor(name=index.name, expression=f"NOT pg_catalog.isempty({column})")

    def has_hidden_key(self, index: IndexDescriptor) -> bool:
        """Whether an index is the primary one of a table without a primary key."""
        return index is self.primary and any(self.column_by_id(part.column_id).hidden for part in index.columns)

    def partition_types(self) -> list[SqlType]:
        """Return the type of each part of the partition key."""
        key = self.partition_key
        computed = {each.column_id: each.type for each in key.expressions} if key else {}
        types = [computed.get(number) or self.column_by_id(number).type for number in key.columns] if key else []
        if key is None or not (key.collations or key.operator_classes):
            return types
        names = ["C" if by_pattern else name for name, by_pattern in itertools.zip_longest(key.collations, key.operator_classes)]
        return [type_.with_collation(built_in_collation(name)) if name else type_ for type_, name in zip(types, names)]

    def column(self, name: str) -> ColumnDescriptor | None:
        """Find a column by its exact name."""
        return next((column for column in self.columns if column.name == name), None)

    def column_by_id(self, column_id: int) -> ColumnDescriptor:
        """Find a column by id.  Raises KeyError."""
        for column in self.columns:
            if column.column_id == column_id:
                return column
        raise KeyError(column_id)


ROW_ID_CACHE = 256
"""Hidden row ids that a node takes at once.  Released versions gave this cache to SERIAL and IDENTITY as well."""


class SequenceDescriptor(msgspec.Struct, frozen=True, kw_only=True):
    """A sequence.  Its position has rows of its own (`sequence_rows`)."""

    sequence_id: int
    database_id: int
    name: str
    increment: int = 1
    start: int = 1
    minimum: int = 1
    maximum: int = 2**63 - 1
    cache: int = 1
    """As stored; see `asked_cache`."""
    owner_table_id: int | None = None
    schema_id: int = 0
    """As of `TableDescriptor`."""
    data_type: str = "bigint"
    is_cyclic: bool = False
    """Whether it begins again after its last value."""
    owner_column_id: int | None = None
    """The column that OWNED BY names.  A column whose default is the sequence needs no such field."""
    generation: int = 0
    """Grows by one with ALTER SEQUENCE and RESTART IDENTITY.  Values that were reserved before are not given unchecked."""
    owner_id: int = ROOT_ID
    grants: tuple[Grant, ...] = ()
    """As of `TableDescriptor`, like the next field."""
    is_unlogged: bool = False
    comment: str | None = None
    is_cache_asked: bool = False
    """Whether a user asked for a cache of ROW_ID_CACHE, which is otherwise taken for the default of released versions."""

    @property
    def is_of_column(self) -> bool:
        """Whether the definition of a column created it, and no OWNED BY has named an owner since."""
        return self.owner_table_id is not None and self.owner_column_id is None

    @property
    def asked_cache(self) -> int:
        """The CACHE that the user asked for: the number of values that a node takes at once."""
        return 1 if self.cache == ROW_ID_CACHE and self.is_of_column and not self.is_cache_asked else self.cache


class SchemaDescriptor(msgspec.Struct, frozen=True, kw_only=True):
    """A schema: a name space of tables and sequences in a database.  `public`, which each database has, has no descriptor."""

    schema_id: int
    database_id: int
    name: str
    owner_id: int = ROOT_ID
    grants: tuple[Grant, ...] = ()
    """As of `TableDescriptor`."""
    comment: str | None = None

    @property
    def is_temporary(self) -> bool:
        """Whether it is the schema of a session's temporary objects."""
        return self.name.startswith(TEMPORARY_PREFIX)


class TypeOwner(msgspec.Struct, frozen=True, array_like=True):
    """The role that owns an enum type."""

    type_id: int
    owner_id: int


class TypeComment(msgspec.Struct, frozen=True, array_like=True):
    """The comment on an enum type."""

    type_id: int
    text: str


class TypeGrants(msgspec.Struct, frozen=True, array_like=True):
    """The grants on an enum type, if they are not TYPE_GRANTS."""

    type_id: int
    grants: tuple[Grant, ...]


class LanguageEntry(msgspec.Struct, frozen=True):
    """The owner, grants and comment of a built-in language in one database."""

    name: str
    owner_id: int = ROOT_ID
    grants: tuple[Grant, ...] = (Grant(PUBLIC_ID, Right.USAGE),)
    comment: str | None = None


class DatabaseDescriptor(msgspec.Struct, frozen=True, kw_only=True):
    """A database: a set of schemas."""

    database_id: int
    name: str
    types: tuple[EnumLabels, ...] = ()
    """The enum types of all its schemas.  Columns of their types contain copies."""
    owner_id: int = ROOT_ID
    grants: tuple[Grant, ...] = (Grant(PUBLIC_ID, Right.CONNECT | Right.TEMPORARY),)
    """As of `TableDescriptor`."""
    public_grants: tuple[Grant, ...] = (Grant(PUBLIC_ID, Right.USAGE),)
    """Rights on schema `public`."""
    default_grants: tuple[DefaultGrant, ...] = ()
    """Rights on objects that will be created."""
    type_owners: tuple[TypeOwner, ...] = ()
    """Not part of the types, because columns have copies of these.  Types of released versions have no owner."""
    settings: tuple[tuple[str, str], ...] = ()
    """Settings of its new sessions, by ALTER DATABASE … SET."""
    comment: str | None = None
    public_comment: str | None = None
    """The comment on schema `public`: None for PostgreSQL's, empty for none."""
    type_comments: tuple[TypeComment, ...] = ()
    type_grants: tuple[TypeGrants, ...] = ()
    is_template: bool = False
    """Whether every role with CREATEDB may copy it.  It cannot be dropped then."""
    allows_connections: bool = True
    connections_max: int = -1
    """Sessions that it may have in the cluster before it refuses all but superusers; -1: no limit."""
    lc_collate: str = "C"
    lc_ctype: str = "C.UTF-8"
    icu_locale: str | None = None
    """As CREATE DATABASE named them.  The last is None unless the provider is ICU."""
    locale: Locale | None = None
    """The resulting locale; None for the order of code points and the letters of Unicode."""
    has_public: bool = True
    """False after DROP SCHEMA public.  No object is in that schema then."""
    public_owner_id: int | None = None
    """The role that has created schema `public` again, or was given it; None while it belongs to whoever owns the database."""
    languages: tuple[LanguageEntry, ...] = ()
    """Those that differ from a new database's."""
    tablespace_id: int = 0
    """See `options.tablespaces`."""

    @property
    def owner_of_public(self) -> int:
        """The id of the role that owns schema `public` now."""
        return self.owner_id if self.public_owner_id is None else self.public_owner_id

    def keyed(self, type_: SqlType) -> SqlType:
        """Return the type of a column or of an index's expression, whose keys have the order of the database if it names no collation."""
        if self.locale is None:
            return type_
        item = type_.element or type_
        return with_default_order(type_, self.locale.of_keys if item.is_text else None)

    def language(self, name: str) -> LanguageEntry:
        """Return the entry of a language."""
        return next((each for each in self.languages if each.name == name), LanguageEntry(name))

    def grants_of_type(self, type_id: int) -> tuple[Grant, ...]:
        """Return the grants on an enum type."""
        return next((each.grants for each in self.type_grants if each.type_id == type_id), TYPE_GRANTS)

    def owner_of_type(self, type_id: int) -> int | None:
        """Return the id of the role that owns a type; None if none does."""
        return next((each.owner_id for each in self.type_owners if each.type_id == type_id), None)


IMPLICIT_DATABASE = DatabaseDescriptor(database_id=1 << 28, name="postgres")
"""The empty database to which PostgreSQL's clients connect for maintenance.  Every catalogue has it unless a stored database has its name
or its id, which no counter reaches.  It is stored, and from then on listed, with its first change; CREATE DATABASE may replace it before.
"""
