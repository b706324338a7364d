"""The numbers of the built-in types.

Not here: what the types are (`sql_type`).
"""

import enum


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
    """An array of any shape.  `SqlType.element` is the type of its items."""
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
    MACADDR = 47
    INET = 48
    CIDR = 49
    TIMETZ = 50
    CITEXT = 51
    TSVECTOR = 52
    TSQUERY = 53
    REGCONFIG = 54
    VECTOR = 55
    HALFVEC = 56
    REGDICTIONARY = 59
    MACADDR8 = 60
    INT4RANGE = 61
    INT8RANGE = 62
    NUMRANGE = 63
    TSRANGE = 64
    TSTZRANGE = 65
    DATERANGE = 66
    INT4MULTIRANGE = 67
    INT8MULTIRANGE = 68
    NUMMULTIRANGE = 69
    TSMULTIRANGE = 70
    TSTZMULTIRANGE = 71
    DATEMULTIRANGE = 72
    RANGE = 73
    """A user's range type.  `SqlType.ranges` describes it, and its multirange."""
    MULTIRANGE = 74
    ANYRANGE = 75
    ANYMULTIRANGE = 76
    ANYCOMPATIBLERANGE = 77
    ANYCOMPATIBLEMULTIRANGE = 78
    HSTORE = 79
    LTREE = 80
    LQUERY = 81
    LTXTQUERY = 82
    TID = 83
    REGOPER = 84
    REGOPERATOR = 85
    REGCOLLATION = 86
    PG_LSN = 87
    XID8 = 88
    PG_SNAPSHOT = 89
    TXID_SNAPSHOT = 90
    XML = 91
    MONEY = 92
    POINT = 93
    LSEG = 94
    BOX = 95
    LINE = 96
    PATH = 97
    POLYGON = 98
    CIRCLE = 99
    XID = 100
    QUERY_INT = 101
    CSTRING = 102
    """The argument of input functions, such as uuid_in."""

    @property
    def since(self) -> int:
        """The first version of the cluster whose nodes have the type."""
        return 1 + sum([self > last for last in LAST_TYPES])


LAST_TYPES = (TypeName.UNKNOWN, TypeName.OIDVECTOR, TypeName.LTXTQUERY, TypeName.PG_LSN, TypeName.XID, TypeName.QUERY_INT)
"""The last type of each released version.  A new type takes the next number, and so belongs to the next version."""
