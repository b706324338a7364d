"""SQL's types: `sql_type` says what a type is, and `builtin` has a file for each.  Importing a file defines its types and casts."""

from dsdb.sql.types.builtin import (  # noqa: F401
    arrays,
    bits,
    boolean,
    bytea,
    citext,
    documents,
    enums,
    floats,
    hstore,
    integers,
    ltree,
    macaddr,
    networks,
    numeric,
    pg_lsn,
    pseudo,
    ranges,
    records,
    strings,
    tid,
    times,
    timetz,
    uuids,
    vectors,
)
from dsdb.sql.types.search import configurations, query_type  # noqa: F401
