"""SQL's types, with their forms in storage, Arrow and DuckDB.

    SQL                      kind (storage)   Arrow                      engine (DuckDB)
    BOOL                     BOOL             bool                       BOOLEAN
    SMALLINT INT BIGINT      INT              int16 int32 int64          SMALLINT INTEGER BIGINT
    REAL DOUBLE PRECISION    FLOAT            float32 float64            FLOAT DOUBLE
    DECIMAL(p,s)             DECIMAL          decimal128(p, s)           DECIMAL(p,s)
    DECIMAL                  DECIMAL          string (digits)            VARCHAR, see `functions.decimals`
    TEXT VARCHAR(n) CHAR(n)  TEXT             string                     VARCHAR
    BIT(n) VARBIT(n)         TEXT             string (0 and 1)           VARCHAR
    BYTEA                    BYTES            binary                     BLOB
    DATE TIME                DATE TIME        date32 time64[us]          DATE TIME
    TIMESTAMP TIMESTAMPTZ    TIMESTAMP        timestamp[us] (UTC)        TIMESTAMP TIMESTAMPTZ
    INTERVAL                 INTERVAL         month_day_nano_interval    INTERVAL
    UUID                     UUID             fixed_size_binary(16)      UUID
    JSON JSONB               TEXT             string                     VARCHAR, see `json_text`
    OID REGCLASS and alike   INT              int64                      BIGINT
    NAME "char"              TEXT             string                     VARCHAR
    INT[], TEXT[], …         ARRAY            list of the item's type    INTEGER[], VARCHAR[], …
    a row                    ROW              binary                     BLOB, see `composite_codec`
    an enum                  INT              dictionary                 BIGINT, see `enum_labels`

Invariants:
- The binder determines the type of each expression, and the engine's output is cast to it.
"""

import enum
from collections.abc import Iterable

import msgspec

from dsdb.sql.names import quoted_name
from dsdb.sql.types.enum_labels import EnumLabels
from dsdb.storage.datum import Kind


class TypeName(enum.IntEnum):
    """A SQL type without its length or precision.  Stored descriptors and messages contain the numbers, so they never change."""

    BOOL = 1
    SMALLINT = 2
    INT = 3
    BIGINT = 4
    REAL = 5
    DOUBLE = 6
    DECIMAL = 7
    TEXT = 8
    VARCHAR = 9
    CHAR = 10
    BYTEA = 11
    DATE = 12
    TIME = 13
    TIMESTAMP = 14
    TIMESTAMPTZ = 15
    INTERVAL = 16
    UUID = 17
    UNKNOWN = 18
    """The type of a NULL or a quoted literal whose context has not determined it yet.  Never the type of a column."""
    BIT = 19
    VARBIT = 20
    RECORD = 21
    """A row as a value.  `SqlType.fields` describes it."""
    ARRAY = 22
    """An array of one dimension.  `SqlType.element` is the type of its items."""
    JSON = 23
    JSONB = 24
    ENUM = 25
    OID = 26
    NAME = 27
    REGCLASS = 28
    REGTYPE = 29
    REGPROC = 30
    REGNAMESPACE = 31
    REGROLE = 32
    INTERNAL_CHAR = 33
    """PostgreSQL's "char": one character."""
    INT2VECTOR = 34
    """An array of SMALLINT in pg_catalog, which is written as `1 2` and begins at subscript 0."""
    OIDVECTOR = 35
    """The same of OID."""
    VOID = 36
    """The result of a function that has none.  Its value is the empty text."""
    TRIGGER = 37
    REFCURSOR = 38
    REGPROCEDURE = 39
    ANYELEMENT = 40
    """Like the following ones, it stands in the signature of a function for a type that each call decides."""
    ANYARRAY = 41
    ANYNONARRAY = 42
    ANYENUM = 43
    ANYCOMPATIBLE = 44
    ANYCOMPATIBLEARRAY = 45
    ANYCOMPATIBLENONARRAY = 46


CLOCK_TYPES = frozenset({TypeName.TIME, TypeName.TIMESTAMP, TypeName.TIMESTAMPTZ, TypeName.INTERVAL})
"""Types with seconds."""
OBJECT_NAMES = frozenset({TypeName.REGCLASS, TypeName.REGTYPE, TypeName.REGPROC, TypeName.REGNAMESPACE, TypeName.REGROLE})
"""Types of oids that are written as the name of their object."""
_INTEGERS = frozenset({TypeName.SMALLINT, TypeName.INT, TypeName.BIGINT, TypeName.OID, *OBJECT_NAMES})
_TEXTS = frozenset({TypeName.TEXT, TypeName.VARCHAR, TypeName.CHAR, TypeName.NAME, TypeName.INTERNAL_CHAR})


class RowFields(msgspec.Struct, frozen=True, array_like=True):
    """The fields of a row.  type_id, name, schema_id: of its composite type or its table; 0 and "" for a row without a named type."""

    names: tuple[str, ...]
    types: "tuple[SqlType, ...]"
    type_id: int = 0
    name: str = ""
    schema_id: int = 0


class DomainName(msgspec.Struct, frozen=True, array_like=True):
    """A domain.  Its constraints and its default are in the catalogue."""

    type_id: int
    name: str
    schema_id: int = 0


class SqlType(msgspec.Struct, frozen=True, array_like=True):
    """A SQL type.

    precision, scale: DECIMAL(p,s); scale is also the n of TIME(n), TIMESTAMP(n), TIMESTAMPTZ(n) and INTERVAL(n), the digits of a second.
    length: VARCHAR(n) and CHAR(n), in characters; BIT(n) and VARBIT(n), in bits.
    element: the type of an ARRAY's items, which is no ARRAY; None for other types.
    labels: of an ENUM, which also name it.
    fields: of a RECORD, if they are known.  Its value is a tuple with an item for each.
    domain: if the type is a domain.  The other fields then describe its base type.
    """

    name: TypeName
    precision: int | None = None
    scale: int | None = None
    length: int | None = None
    element: "SqlType | None" = None
    labels: EnumLabels | None = None
    fields: RowFields | None = None
    domain: DomainName | None = None

    def __str__(self) -> str:
        """Return the type's name in Postgres."""
        if self.name is TypeName.ARRAY and self.element is not None:
            return f"{self.element}[]"
        if self.labels is not None:
            return str(self.labels)
        if self.fields is not None and self.fields.type_id:
            return quoted_name(self.fields.name)
        base = _POSTGRES_NAMES[self.name]
        if self.precision is not None:
            return f"{base}({self.precision},{self.scale or 0})"
        if self.length is not None:
            return f"{base}({self.length})"
        if self.has_second_digits:
            first, *others = base.split(" ", 1)
            return " ".join((f"{first}({self.scale})", *others))
        return base

    @property
    def has_second_digits(self) -> bool:
        """Return whether the type limits the digits of a second, as TIMESTAMP(3) does."""
        return self.scale is not None and self.name in CLOCK_TYPES

    @property
    def kind(self) -> Kind:
        """Return the type's form in storage.  UNKNOWN is stored as TEXT."""
        return _KINDS[self.name]

    @property
    def is_integer(self) -> bool:
        """Return whether the type is SMALLINT, INT, BIGINT, or one of oids."""
        return self.name in _INTEGERS

    @property
    def is_float(self) -> bool:
        """Return whether the type is REAL or DOUBLE PRECISION."""
        return self.name in (TypeName.REAL, TypeName.DOUBLE)

    @property
    def is_numeric(self) -> bool:
        """Return whether the type is an integer, a float or DECIMAL."""
        return self.is_integer or self.is_float or self.name is TypeName.DECIMAL

    @property
    def is_text(self) -> bool:
        """Return whether the type is TEXT, VARCHAR, CHAR, NAME or "char"."""
        return self.name in _TEXTS

    @property
    def shown(self) -> "SqlType":
        """The type that clients receive: names of objects as TEXT, others as they are."""
        if self.element is not None:
            return array_of(TEXT) if self.element.name in OBJECT_NAMES else self
        return TEXT if self.name in OBJECT_NAMES else self

    @property
    def has_spellings(self) -> bool:
        """Return whether equal values can be different texts in the engine: 1.5 and 1.50 as plain DECIMALs, in JSONB or in rows."""
        if self.element is not None:
            return self.element.has_spellings
        return self.name in (TypeName.JSONB, TypeName.RECORD) or (
            self.name is TypeName.DECIMAL and self.precision is None and self.scale is None
        )

    def is_other_enum(self, other: "SqlType") -> bool:
        """Return whether both types are enums, but not the same."""
        return self.labels is not None and other.labels is not None and self.labels.type_id != other.labels.type_id

    @property
    def plain(self) -> "SqlType":
        """Return the type without its length or precision."""
        if self.name is TypeName.ARRAY and self.element is not None:
            return array_of(self.element.plain)
        return self if self.labels is not None or self.element is not None or self.fields is not None else SqlType(self.name)

    @property
    def is_json(self) -> bool:
        """Return whether the type is JSON or JSONB."""
        return self.name in (TypeName.JSON, TypeName.JSONB)

    @property
    def is_array(self) -> bool:
        """Return whether the type is an array, or one of pg_catalog's vectors."""
        return self.element is not None

    @property
    def is_row(self) -> bool:
        """Return whether the type is RECORD, a composite type or the row type of a table."""
        return self.name is TypeName.RECORD

    @property
    def row_type_id(self) -> int:
        """The id of a composite type, or of the table whose row type this is; 0 for other types."""
        return 0 if self.fields is None else self.fields.type_id

    @property
    def is_bits(self) -> bool:
        """Return whether the type is BIT or VARBIT."""
        return self.name in (TypeName.BIT, TypeName.VARBIT)


_POSTGRES_NAMES = {
    TypeName.BOOL: "boolean",
    TypeName.SMALLINT: "smallint",
    TypeName.INT: "integer",
    TypeName.BIGINT: "bigint",
    TypeName.REAL: "real",
    TypeName.DOUBLE: "double precision",
    TypeName.DECIMAL: "numeric",
    TypeName.TEXT: "text",
    TypeName.VARCHAR: "character varying",
    TypeName.CHAR: "character",
    TypeName.BYTEA: "bytea",
    TypeName.DATE: "date",
    TypeName.TIME: "time without time zone",
    TypeName.TIMESTAMP: "timestamp without time zone",
    TypeName.TIMESTAMPTZ: "timestamp with time zone",
    TypeName.INTERVAL: "interval",
    TypeName.UUID: "uuid",
    TypeName.UNKNOWN: "unknown",
    TypeName.BIT: "bit",
    TypeName.VARBIT: "bit varying",
    TypeName.RECORD: "record",
    TypeName.JSON: "json",
    TypeName.JSONB: "jsonb",
    TypeName.ENUM: "anyenum",
    TypeName.OID: "oid",
    TypeName.NAME: "name",
    TypeName.REGCLASS: "regclass",
    TypeName.REGTYPE: "regtype",
    TypeName.REGPROC: "regproc",
    TypeName.REGNAMESPACE: "regnamespace",
    TypeName.REGROLE: "regrole",
    TypeName.INTERNAL_CHAR: '"char"',
    TypeName.INT2VECTOR: "int2vector",
    TypeName.OIDVECTOR: "oidvector",
    TypeName.ARRAY: "anyarray",
    **{name: name.name.lower() for name in TypeName if name >= TypeName.VOID},
}

_KINDS = {
    TypeName.BOOL: Kind.BOOL,
    TypeName.SMALLINT: Kind.INT,
    TypeName.INT: Kind.INT,
    TypeName.BIGINT: Kind.INT,
    TypeName.REAL: Kind.FLOAT,
    TypeName.DOUBLE: Kind.FLOAT,
    TypeName.DECIMAL: Kind.DECIMAL,
    TypeName.TEXT: Kind.TEXT,
    TypeName.VARCHAR: Kind.TEXT,
    TypeName.CHAR: Kind.TEXT,
    TypeName.BYTEA: Kind.BYTES,
    TypeName.DATE: Kind.DATE,
    TypeName.TIME: Kind.TIME,
    TypeName.TIMESTAMP: Kind.TIMESTAMP,
    TypeName.TIMESTAMPTZ: Kind.TIMESTAMP,
    TypeName.INTERVAL: Kind.INTERVAL,
    TypeName.UUID: Kind.UUID,
    TypeName.UNKNOWN: Kind.TEXT,
    TypeName.BIT: Kind.TEXT,
    TypeName.VARBIT: Kind.TEXT,
    TypeName.RECORD: Kind.ROW,
    TypeName.JSON: Kind.TEXT,
    TypeName.JSONB: Kind.TEXT,
    TypeName.ENUM: Kind.INT,
    TypeName.OID: Kind.INT,
    TypeName.NAME: Kind.TEXT,
    **dict.fromkeys(OBJECT_NAMES, Kind.INT),
    TypeName.INTERNAL_CHAR: Kind.TEXT,
    TypeName.ARRAY: Kind.ARRAY,
    TypeName.INT2VECTOR: Kind.ARRAY,
    TypeName.OIDVECTOR: Kind.ARRAY,
    **{name: Kind.TEXT for name in TypeName if name >= TypeName.VOID},
}

BOOL = SqlType(TypeName.BOOL)
SMALLINT = SqlType(TypeName.SMALLINT)
INT = SqlType(TypeName.INT)
BIGINT = SqlType(TypeName.BIGINT)
REAL = SqlType(TypeName.REAL)
DOUBLE = SqlType(TypeName.DOUBLE)
NUMERIC = SqlType(TypeName.DECIMAL)
COMPUTED_NUMERIC = SqlType(TypeName.DECIMAL, None, 16)
"""NUMERIC of a computed result column.  The driver's Arrow results contain it as decimal128, but a stored NUMERIC as its digits in text."""
TEXT = SqlType(TypeName.TEXT)
BYTEA = SqlType(TypeName.BYTEA)
DATE = SqlType(TypeName.DATE)
TIME = SqlType(TypeName.TIME)
TIMESTAMP = SqlType(TypeName.TIMESTAMP)
TIMESTAMPTZ = SqlType(TypeName.TIMESTAMPTZ)
INTERVAL = SqlType(TypeName.INTERVAL)
UUID = SqlType(TypeName.UUID)
UNKNOWN = SqlType(TypeName.UNKNOWN)
BIT = SqlType(TypeName.BIT)
VARBIT = SqlType(TypeName.VARBIT)
RECORD = SqlType(TypeName.RECORD)
JSON = SqlType(TypeName.JSON)
JSONB = SqlType(TypeName.JSONB)
OID = SqlType(TypeName.OID)
NAME = SqlType(TypeName.NAME)
REGCLASS = SqlType(TypeName.REGCLASS)
REGTYPE = SqlType(TypeName.REGTYPE)
REGPROC = SqlType(TypeName.REGPROC)
REGNAMESPACE = SqlType(TypeName.REGNAMESPACE)
REGROLE = SqlType(TypeName.REGROLE)
INTERNAL_CHAR = SqlType(TypeName.INTERNAL_CHAR)
INT2VECTOR = SqlType(TypeName.INT2VECTOR, element=SMALLINT)
OIDVECTOR = SqlType(TypeName.OIDVECTOR, element=OID)
VOID = SqlType(TypeName.VOID)
TRIGGER = SqlType(TypeName.TRIGGER)
REFCURSOR = SqlType(TypeName.REFCURSOR)
VECTORS = frozenset({TypeName.INT2VECTOR, TypeName.OIDVECTOR})


def array_of(element: SqlType) -> SqlType:
    """Return the type of arrays of a type."""
    return SqlType(TypeName.ARRAY, element=element)


def row_of(names: Iterable[str], types: Iterable[SqlType]) -> SqlType:
    """Return the type of rows with some fields."""
    return SqlType(TypeName.RECORD, fields=RowFields(tuple(names), tuple(types)))


def stored_type(type_: SqlType) -> SqlType:
    """Return the type of a table column that stores a result column's values."""
    if type_.element is not None:
        return array_of(stored_type(type_.element))
    return NUMERIC if type_ == COMPUTED_NUMERIC else plain_type(type_)


def plain_type(type_: SqlType) -> SqlType:
    """Return the type that stands for one of PostgreSQL's catalogue in tables and in dsdb's own protocol; other types as they are."""
    if type_.element is not None:
        return array_of(plain_type(type_.element))
    if type_.name in (TypeName.OID, *OBJECT_NAMES):
        return BIGINT
    return TEXT if type_.name in (TypeName.NAME, TypeName.INTERNAL_CHAR) else type_
