"""SQL's types, with their forms in storage, Arrow and DuckDB.

    SQL                      kind (storage)   Arrow                      DuckDB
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
    TIMETZ                   TEXT             string                     VARCHAR
    INTERVAL                 INTERVAL         month_day_nano_interval    INTERVAL
    UUID                     UUID             fixed_size_binary(16)      UUID
    JSON JSONB               TEXT             string                     VARCHAR, see `json_text`
    OID REGCLASS and alike   INT              int64                      BIGINT
    INET CIDR, ranges        TEXT             string                     VARCHAR, see `ranges`
    NAME "char"              TEXT             string                     VARCHAR
    INT[], TEXT[], …         ARRAY            list of the item's type    INTEGER[], VARCHAR[], …
    a row                    ROW              binary                     BLOB, see `composite_codec`
    VECTOR(n) HALFVEC(n)     BYTES            binary                     BLOB, see `builtin.vectors`
    TSVECTOR TSQUERY         TEXT             string                     VARCHAR, see `search`
    HSTORE LTREE LQUERY …    TEXT             string                     VARCHAR
    XML MONEY POINT BOX …    TEXT             string                     VARCHAR
    an enum                  INT              dictionary                 BIGINT, see `enum_labels`

Invariants:
- The binder determines the type of each expression, and DuckDB's output is cast to it.
"""

import enum
from collections.abc import Callable, Iterable, Sequence
from typing import Any, Literal, NamedTuple, TypeAlias

import msgspec

from dsdb.sql.errors import FeatureNotSupportedError, InvalidTextError
from dsdb.sql.text.names import quoted_name, quoted_text
from dsdb.sql.types.collation import Collation, named
from dsdb.sql.types.encodings import decode_value
from dsdb.sql.types.enum_labels import EnumLabels
from dsdb.sql.types.styles.formats import Formats
from dsdb.sql.types.times.time_zone import TimeZone
from dsdb.sql.types.type_entry import TypeSizes, read_entry
from dsdb.sql.types.type_name import TypeName as TypeName
from dsdb.storage.datum import Datum, Kind

CLOCK_TYPES = frozenset({TypeName.TIME, TypeName.TIMESTAMP, TypeName.TIMESTAMPTZ, TypeName.INTERVAL})
"""Types with seconds."""
OBJECT_NAMES = frozenset(
    {TypeName.REGCLASS, TypeName.REGTYPE, TypeName.REGPROC, TypeName.REGPROCEDURE, TypeName.REGNAMESPACE, TypeName.REGROLE}
) | {TypeName.REGDICTIONARY, TypeName.REGOPER, TypeName.REGOPERATOR, TypeName.REGCOLLATION}
"""Types of oids that are written as the name of their object."""


class RowFields(msgspec.Struct, frozen=True, array_like=True):
    """The fields of a row.  type_id, name, schema_id: of its composite type or its table; 0 and "" for a row without a named type."""

    names: tuple[str, ...]
    types: "tuple[SqlType, ...]"
    type_id: int = 0
    name: str = ""
    schema_id: int = 0


class DomainName(msgspec.Struct, frozen=True, array_like=True):
    """A domain.  Its constraints and its default are in the catalogue.

    validations: how often ALTER DOMAIN has checked all stored values.  So a table whose column has the domain changes each time.
    """

    type_id: int
    name: str
    schema_id: int = 0
    validations: int = 0


class RangeName(msgspec.Struct, frozen=True, array_like=True):
    """A user's range or multirange type."""

    type_id: int
    name: str
    schema_id: int = 0


class RangeNames(msgspec.Struct, frozen=True, array_like=True):
    """A user's range type and its multirange.  own: the one that has this; subtype: of their bounds."""

    own: RangeName
    other: RangeName
    subtype: "SqlType"


class SqlType(msgspec.Struct, frozen=True, array_like=True):
    """A SQL type.

    precision, scale: DECIMAL(p,s); scale is also the n of TIME(n), TIMESTAMP(n), TIMESTAMPTZ(n) and INTERVAL(n), the digits of a second.
    length: VARCHAR(n) and CHAR(n), in characters; BIT(n) and VARBIT(n), in bits.
    element: the type of an ARRAY's items, which is no ARRAY; None for other types.
    labels: of an ENUM, which also name it.
    fields: of a RECORD, if they are known.  Its value is a tuple with an item for each.
    collation: of a text, or of the strings in a JSONB; None for the default.  An array has it in its `element`.
    ranges: of a RANGE or a MULTIRANGE.
    domain: if the type is a domain.  The other fields then describe its base type.
    modifier: PostgreSQL's type modifier, if it only limits the values, as in NUMERIC(78, 0), INTERVAL DAY and TIMETZ(3), or
    not even that, as in TIMESTAMP(6).  Storage and expressions have the type without it.
    """

    name: TypeName
    precision: int | None = None
    scale: int | None = None
    length: int | None = None
    element: "SqlType | None" = None
    labels: EnumLabels | None = None
    fields: RowFields | None = None
    domain: DomainName | None = None
    collation: Collation | None = None
    modifier: int | None = None
    ranges: RangeNames | None = None

    def __str__(self) -> str:
        """Return the type's name in Postgres."""
        return DEFINITIONS[self.name].describe(self) if self.domain is None else quoted_name(self.domain.name)

    @property
    def general_name(self) -> str:
        """Its name without modifiers, as pg_typeof() shows it.  In SQL, `character` alone would mean CHAR(1)."""
        item = self.element or self
        return item.definition.sql_name + "[]" * self.is_array if item.definition.is_padded else str(self.plain)

    @property
    def definition(self) -> "TypeDefinition":
        """The forms of the type's values."""
        return DEFINITIONS[self.name]

    @property
    def base(self) -> "SqlType":
        """The type without its domain, and without that of its items."""
        if self.element is not None and (element := self.element.base) is not self.element:
            return array_of(element)
        return self if self.domain is None else msgspec.structs.replace(self, domain=None)

    @property
    def evaluated(self) -> "SqlType":
        """The type that expressions have: the base, without a `modifier`, and without the order of a table's keys."""
        if self.element is None and self.domain is None and self.collation is None and self.modifier is None:
            return self
        if (self.element or self).collation is not None:
            return self.base.unkeyed
        if self.element is not None and self.element.modifier is not None:
            return array_of(self.element.evaluated)
        return self.base if self.modifier is None else SqlType(self.name)

    @property
    def unkeyed(self) -> "SqlType":
        """The type without the order that a database's locale gives to the keys of a table."""
        collation = (self.element or self).collation
        return self.with_collation(None) if collation is not None and collation.is_of_keys else self

    @property
    def effective(self) -> "SqlType":
        """The type without a `modifier` that all values fit, as that of TIMESTAMP(6)."""
        if self.element is not None:
            return self if (element := self.element.effective) is self.element else msgspec.structs.replace(self, element=element)
        is_idle = self.modifier is not None and self.name in CLOCK_TYPES and self.definition.fitter(self, explicit=False) is None
        return msgspec.structs.replace(self, modifier=None) if is_idle else self

    @property
    def has_domain(self) -> bool:
        """Return whether the type is a domain, or has one in its items or fields."""
        if self.domain is not None or self.fields is None:
            return self.domain is not None or (self.element is not None and self.element.has_domain)
        return any(field.has_domain for field in self.fields.types)

    @property
    def is_pseudo(self) -> bool:
        """Return whether no column can have the type or its items."""
        item = self.element or self
        return DEFINITIONS[item.name].is_pseudo and not item.row_type_id

    @property
    def has_second_digits(self) -> bool:
        """Return whether the type limits the digits of a second, as TIMESTAMP(3) does."""
        return self.scale is not None and self.name in CLOCK_TYPES

    @property
    def kind(self) -> Kind:
        """Return the type's form in storage.  UNKNOWN is stored as TEXT."""
        return DEFINITIONS[self.name].kind

    @property
    def has_date(self) -> bool:
        """Return whether the type is DATE, TIMESTAMP or TIMESTAMPTZ."""
        return DEFINITIONS[self.name].kind in (Kind.DATE, Kind.TIMESTAMP)

    @property
    def is_unknown(self) -> bool:
        """Return whether it is the type of a literal or parameter that no context has determined."""
        return self.name is TypeName.UNKNOWN

    @property
    def is_integer(self) -> bool:
        """Return whether the type is SMALLINT, INT, BIGINT, or one of oids."""
        return DEFINITIONS[self.name].is_integer

    @property
    def is_float(self) -> bool:
        """Return whether the type is REAL or DOUBLE PRECISION."""
        return DEFINITIONS[self.name].is_float

    @property
    def is_numeric(self) -> bool:
        """Return whether the type is an integer, a float or DECIMAL."""
        return DEFINITIONS[self.name].is_numeric

    @property
    def is_text(self) -> bool:
        """Return whether the type is TEXT, VARCHAR, CHAR, NAME or "char"."""
        return DEFINITIONS[self.name].is_text

    @property
    def is_name(self) -> bool:
        """Return whether the type, or that of its items, is NAME, whose own collation is "C"."""
        return (self.element or self).name is TypeName.NAME

    @property
    def shown(self) -> "SqlType":
        """The type that clients receive: names of objects as TEXT, also in arrays and rows; others as they are."""
        if self.element is not None:
            return self if (element := self.element.shown) is self.element else array_of(element)
        if self.fields is not None and any(field.shown is not field for field in self.fields.types):
            return row_of(self.fields.names, [field.shown for field in self.fields.types])
        return TEXT if self.name in OBJECT_NAMES else self

    @property
    def has_spellings(self) -> bool:
        """Return whether DuckDB must compare keys instead of values: for plain DECIMALs, rows, and types with `key_bytes`."""
        if self.element is not None:
            return self.element.has_spellings
        is_plain_decimal = self.name is TypeName.DECIMAL and self.precision is None and self.scale is None
        return is_plain_decimal or self.name is TypeName.RECORD or self.has_key_bytes

    @property
    def has_plain_decimals(self) -> bool:
        """Return whether the type, or that of its items, is DECIMAL without modifiers and without a domain."""
        return self.domain is None and (self.element or self) == NUMERIC

    @property
    def fixed_decimal(self) -> "SqlType | None":
        """The type, or that of its items, if that is a DECIMAL(p,s) which Arrow and DuckDB hold as a number."""
        item = self.element or self
        return item.base if item.precision is not None and item.kind is Kind.DECIMAL else None

    @property
    def has_sort_key(self) -> bool:
        """Return whether DuckDB must order keys instead of values: if they have spellings, or padding."""
        return self.has_spellings or DEFINITIONS[(self.element or self).name].is_padded

    @property
    def has_key_bytes(self) -> bool:
        """Return whether the datums alone do not tell which values are equal, or less (`TypeDefinition.key_bytes`)."""
        return DEFINITIONS[self.name].key_bytes(self) is not None

    @property
    def has_plain_equality(self) -> bool:
        """Return whether DuckDB can test values for equality without keys, as under a deterministic collation."""
        item = self.element or self
        if item.definition.has_one_spelling:
            return True
        return not item.has_spellings or (item.collation is not None and item.collation.is_deterministic and not item.plain.has_spellings)

    @property
    def is_collatable(self) -> bool:
        """Return whether the type, or that of its items, can have a collation."""
        return bool((self.element or self).definition.entry.collation)

    @property
    def item_collation(self) -> Collation | None:
        """The collation of a text, or of the items of an array."""
        item = self.element or self
        return None if item.name is TypeName.JSONB else item.collation

    @property
    def named_collation(self) -> Collation | None:
        """The same as users know it: None for the default, whatever its order is."""
        return named(self.item_collation)

    def with_collation(self, collation: Collation | None) -> "SqlType":
        """Return the type with another collation, if it can have one."""
        if collation == self.item_collation or not self.is_collatable:
            return self
        if self.element is not None:
            return msgspec.structs.replace(self, element=self.element.with_collation(collation))
        return msgspec.structs.replace(self, collation=collation)

    def is_other_range(self, other: "SqlType") -> bool:
        """Return whether both types are users' ranges or multiranges, but not of one CREATE TYPE."""
        one, two = self.ranges, other.ranges
        return one is not None and two is not None and one.own.type_id not in (two.own.type_id, two.other.type_id)

    def is_other_enum(self, other: "SqlType") -> bool:
        """Return whether both types are enums, but not the same."""
        return self.labels is not None and other.labels is not None and self.labels.type_id != other.labels.type_id

    @property
    def plain(self) -> "SqlType":
        """Return the type without its length, precision or collation."""
        if self.name is TypeName.ARRAY and self.element is not None:
            return array_of(self.element.plain)
        return self if self.labels or self.element or self.fields or self.ranges else SqlType(self.name)

    @property
    def is_json(self) -> bool:
        """Return whether the type is JSON or JSONB."""
        return self.name in (TypeName.JSON, TypeName.JSONB)

    @property
    def is_array(self) -> bool:
        """Return whether the type is an array, or one of pg_catalog's vectors."""
        return self.element is not None

    @property
    def subtype(self) -> "SqlType | None":
        """The type of the bounds of a range or a multirange; None for other types."""
        return DEFINITIONS[self.name].subtype(self)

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


Conversion: TypeAlias = Callable[[Any], Any]
"""A function of a value that is not NULL."""
LENGTH_BYTES = 4
"""PostgreSQL adds them to lengths and precisions in modifiers."""


class TypeDefinition:
    """All that generic code knows of a built-in type.  The defaults describe a type whose value is its canonical text.

    Methods get the SqlType for its length, labels, items or fields.  The functions that they return never get NULL.
    sql_name: as format_type() prints it; entry: the fields of its TypeEntry.
    """

    kind = Kind.TEXT
    """Its datum, and so its form in rows, keys and Arrow.  Values are ordered by their datums, unless there are `key_bytes`."""
    width = 8
    """Bytes of an integer or a float in Arrow."""
    is_utc = False
    """Whether a timestamp has the time zone UTC in Arrow."""
    duckdb = "VARCHAR"
    """Its name in DuckDB."""
    duckdb_pattern: str | None = None
    """Matches texts that DuckDB parses as `parse` does.  All others go to the slower Python function."""
    bulk_form: tuple[str, int] | None = None
    """If a binary value is one number: its format for `struct`, and what to add to it for the datum."""
    column_type: SqlType | None = None
    """The type that stands for it in dsdb's own protocol and in released tables, if that is another.  Both have the same datums."""
    part_type: SqlType | None = None
    """The type of the parts that subscripts from 0 on give, if its values have a fixed number of them."""
    delimiter = ","
    """Stands between its values in the text of an array."""
    is_padded = False
    """Whether trailing blanks mean nothing, so that keys lack them."""
    is_key_order = True
    """Whether DuckDB orders and compares datums exactly as their keys do."""
    has_equality = True
    """Whether values can be compared, grouped and sorted."""
    has_order_operators = True
    """Whether `<` and its like take values that can be sorted."""
    key_hint: str | None = None
    """What to index instead, if keys cannot have the type."""
    takes_any_text = False
    """Whether each text without NUL is a datum."""
    is_pseudo = False
    """Whether it is a type of signatures and expressions only."""
    is_generic = False
    """Whether its name alone does not determine a type of values, as for arrays, enums and polymorphic types."""
    extension: str | None = None
    """The extension that has it in PostgreSQL."""
    has_one_spelling = False
    """Whether equal values have equal datums, so that only their order needs `key_bytes`."""
    has_longer_cast = False
    """Whether the cast to TEXT adds to the text that clients get, which the function AS_SHOWN returns."""
    is_integer = is_float = is_numeric = is_text = is_multirange = False

    def __init__(self, name: TypeName, sql_name: str, entry: str) -> None:
        self.name = name
        self.sql_name = sql_name
        self.entry = read_entry(entry)

    def describe(self, type_: SqlType) -> str:
        """Return the name with its modifiers."""
        return self.sql_name if type_.length is None else f"{self.sql_name}({type_.length})"

    def subtype(self, type_: SqlType) -> SqlType | None:
        """Return the type of its bounds, if it is a range or a multirange."""
        return None

    def with_arguments(self, arguments: Sequence[int]) -> SqlType:
        """Return the type for the numbers in parentheses after its name.  Raises InvalidParameterError, FeatureNotSupportedError."""
        if arguments:
            raise FeatureNotSupportedError(f"the type {self.sql_name}({', '.join(map(str, arguments))}) is not supported")
        return SqlType(self.name)

    def modifier(self, type_: SqlType) -> int:
        """Return the length, precision or digits as PostgreSQL encodes them, -1 for none."""
        return -1

    def with_modifier(self, modifier: int) -> SqlType:
        """Return the type that has a `modifier` other than -1."""
        return SqlType(self.name)

    def fitter(self, type_: SqlType, *, explicit: bool) -> Conversion | None:
        """Return the function that fits a value to the modifiers, or None if all fit.  explicit: for CAST, which may truncate."""
        return None

    def sizes(self, type_: SqlType) -> TypeSizes:
        """Return the modifiers as information_schema shows them."""
        return TypeSizes()

    def parse(self, text: str, type_: SqlType) -> Datum:
        """Read the text form, and fit the value to the modifiers.  Raises SqlErrors of class 22."""
        raise NotImplementedError

    def writer(self, type_: SqlType) -> Callable[[Any], str]:
        """Return the function that writes the text form."""
        return str

    def reader_in(self, type_: SqlType, formats: Formats) -> Callable[[str], Datum] | None:
        """Return the function that reads the text form in a session's formats; None if `parse` does."""
        return None

    def writer_in(self, type_: SqlType, formats: Formats) -> Callable[[Any], str] | None:
        """Return the function that writes the text form in a session's formats; None if that of `writer` does."""
        return None

    def text_cast(self, type_: SqlType) -> Callable[[Any], str]:
        """Return the cast to TEXT."""
        return self.writer(type_)

    def sender(self, type_: SqlType) -> Callable[[Any], bytes]:
        """Return the function that writes PostgreSQL's binary form."""
        write = self.writer(type_)
        return str.encode if write is str else lambda value: write(value).encode()

    def receiver(self, type_: SqlType) -> Callable[[bytes], Datum]:
        """Return the function that reads the binary form.  For a wrong form it raises ValueError, IndexError or struct.error."""
        return lambda data: self.parse(decode_value(data), type_)

    def key_bytes(self, type_: SqlType) -> Callable[[Any], bytes] | None:
        """Return the function from a value to bytes that are equal, and sort, as values do; None if the datums do.

        Keys (`key_forms`), Python (`sort_key`) and DuckDB (`functions.sort_keys`) all use them.  They are stored, so they never change.
        """
        return None

    def sort_key(self, type_: SqlType) -> Conversion | None:
        """Return the key by which Python compares and hashes values, or None if they compare directly."""
        return self.key_bytes(type_)

    def loader(self, type_: SqlType) -> Conversion | None:
        """Return the conversion of a datum, or its form in dsdb's protocol, to the value that users' Python gets; None if it is that."""
        return None

    def duckdb_type(self, type_: SqlType) -> str:
        """Return DuckDB's name with its modifiers."""
        return self.duckdb

    def duckdb_key(self, text: str, type_: SqlType) -> str | None:
        """Print the `key_bytes` of a value; None if DuckDB is to call that function."""
        return None

    def duckdb_constant(self, value: Any, type_: SqlType) -> str:
        """Print a value for DuckDB."""
        text, name = quoted_text(self.writer(type_)(value)), self.duckdb_type(type_)
        return text if name == "VARCHAR" else f"CAST({text} AS {name})"

    def duckdb_fitted(self, text: str, type_: SqlType) -> str:
        """Print the cast of a value to the same type with other modifiers."""
        return f"CAST({text} AS {self.duckdb_type(type_)})"

    def duckdb_from_text(self, text: str, type_: SqlType, udf: str) -> str:
        """Print the cast of a text.  udf: the call of `parse` for it."""
        if self.duckdb_pattern is None:
            return udf
        cast = f"TRY_CAST({text} AS {self.duckdb_type(type_)})"
        usual = f"CASE WHEN regexp_full_match({text}, '{self.duckdb_pattern}') THEN {cast} END"
        return f"coalesce({usual}, CASE WHEN {text} IS NOT NULL THEN {udf} END)"

    def duckdb_to_text(self, text: str, type_: SqlType, udf: str) -> str:
        """Print the cast of a value to TEXT.  udf: the call of `text_cast` for it."""
        return f"CAST({text} AS VARCHAR)"


class CastContext(enum.IntEnum):
    """The contexts of a cast.  Each also allows the casts of the ones above it."""

    IMPLICIT = 1
    ASSIGNMENT = 2
    EXPLICIT = 3


class Cast(NamedTuple):
    """A cast between two types.  Those from and to text, and between arrays, follow from the types' forms (`functions.casts`).

    conversion: returns the function for a source and a target, None if values stay the same.  The target's `fitter` runs after it.
    duckdb: its SQL if that is not CAST, where {0} is the value and {udf} the call of that function.
    items: if the source or the target is ARRAY, the types of items for which the cast exists.
    keeps_keys: each value has the `key_bytes` of its result, and both types' functions for them take both.
    in_zone: converts a value in a session whose time zone is not UTC, if that matters.
    """

    source: TypeName
    target: TypeName
    context: CastContext
    conversion: Callable[[SqlType, SqlType], Conversion | None] = lambda _, __: None
    duckdb: str | None = None
    items: frozenset[TypeName] = frozenset()
    keeps_keys: bool = False
    in_zone: Callable[[TimeZone, Any], Any] | None = None


DEFINITIONS: dict[TypeName, TypeDefinition] = {}
"""All built-in types.  Importing this package fills it."""
CASTS: dict[tuple[TypeName, TypeName], Cast] = {}
"""By source and target."""


def define_types(*definitions: TypeDefinition) -> None:
    """Register built-in types."""
    DEFINITIONS.update({definition.name: definition for definition in definitions})


def define_casts(*casts: Cast) -> None:
    """Register casts."""
    CASTS.update({(cast.source, cast.target): cast for cast in casts})


def invalid_text(text: str, type_: SqlType) -> InvalidTextError:
    """Return the error for a text that is no value of a type."""
    return InvalidTextError(f'invalid input syntax for type {type_.definition.sql_name}: "{text}"')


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
VARCHAR = SqlType(TypeName.VARCHAR)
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
CSTRING = SqlType(TypeName.CSTRING)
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
    if type_.element is not None and type_.domain is None:
        return array_of(stored_type(type_.element))
    return NUMERIC if type_ == COMPUTED_NUMERIC else plain_type(type_) if type_.is_pseudo else type_


def plain_type(type_: SqlType) -> SqlType:
    """Return the type that stands for one in dsdb's own protocol and in tables of released versions, as BIGINT does for OID."""
    if type_.domain is not None:
        return type_
    return (
        (type_.definition.column_type or type_.effective).with_collation(type_.collation)
        if type_.element is None
        else array_of(plain_type(type_.element))
    )


YIELDING_TYPES = frozenset([name for name in TypeName if name.since > 4]) - {TypeName.MONEY, TypeName.POINT, TypeName.XML}
"""A user's type or table hides these types, because released versions left their names to users.  The other three were keywords."""


def unambiguous_name(type_: SqlType) -> str:
    """Return a name of a built-in type that no user's type can hide, for stored texts and dumps."""
    return f"pg_catalog.{type_}" if (type_.element or type_).name in YIELDING_TYPES else str(type_)


class Shape(msgspec.Struct, frozen=True, array_like=True):
    """The types within a client's value of JSONB.

    type: of a scalar, UNKNOWN if all are NULL.  parts: the fields, the `item`, or the `key` and the `value`.
    """

    kind: Literal["scalar", "struct", "list", "map"]
    type: SqlType = JSONB
    parts: "dict[str, Shape]" = {}
