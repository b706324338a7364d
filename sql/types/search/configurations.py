"""REGCONFIG.  A value is the name of a built-in configuration, so it means the same on every node.

Not here: the configurations of users (`dsdb.sql.bind.scalars.routines.search_configurations`).
"""

import struct
from collections.abc import Callable, Sequence
from typing import Any

from dsdb.sql.errors import UndefinedObjectError
from dsdb.sql.text.names import checked_name_parts
from dsdb.sql.types.sql_type import Cast, CastContext, SqlType, TypeDefinition, TypeName, define_casts, define_types
from dsdb.storage.datum import Datum

SIMPLE = "simple"
_LANGUAGES = """
    arabic armenian basque catalan danish dutch english finnish french german greek hindi hungarian indonesian irish italian lithuanian
    nepali norwegian portuguese romanian russian serbian spanish swedish tamil turkish yiddish
"""
CONFIGURATIONS = {SIMPLE: 3_748} | {name: 13_402 + 2 * place for place, name in enumerate(_LANGUAGES.split())}
"""Their oids by name.  That of a language's dictionary is one less."""
_NAMES = {oid: name for name, oid in CONFIGURATIONS.items()}
DEFAULT_CONFIGURATION = "default_text_search_config"
"""The setting that functions read if a call names no configuration."""
_OID = struct.Struct(">I")


def configuration_named(text: str) -> str:
    """Return the value for a name, which may have quotes and the schema pg_catalog, or for an oid.  Raises UndefinedObjectError."""
    if text in CONFIGURATIONS:
        return text
    if text.isascii() and text.isdecimal() and len(text) <= 10:
        return _with_oid(int(text))
    if (name := built_in_configuration(parts := checked_name_parts(text))) is None:
        raise _missing(".".join(parts))
    return name


def built_in_configuration(parts: Sequence[str]) -> str | None:
    """Return the value for a dotted name; None if it is not that of a built-in configuration."""
    return parts[-1] if parts[-1] in CONFIGURATIONS and list(parts[:-1]) in ([], ["pg_catalog"]) else None


def _with_oid(oid: int) -> str:
    if oid not in _NAMES:
        raise _missing(str(oid))
    return _NAMES[oid]


def _missing(name: str) -> UndefinedObjectError:
    return UndefinedObjectError(f'text search configuration "{name}" does not exist', hint="The table pg_ts_config lists them.")


class _Configuration(TypeDefinition):
    def parse(self, text: str, type_: SqlType) -> str:
        return configuration_named(text)

    def sender(self, type_: SqlType) -> Callable[[Any], bytes]:
        return lambda name: _OID.pack(CONFIGURATIONS[name])

    def receiver(self, type_: SqlType) -> Callable[[bytes], Datum]:
        return lambda data: _with_oid(_OID.unpack(data)[0])

    def key_bytes(self, type_: SqlType) -> Callable[[Any], bytes]:
        return self.sender(type_)


define_types(_Configuration(TypeName.REGCONFIG, "regconfig", "regconfig 3734 3735 4 N f i p 0 3736 3737 3738 3739"))
for _name in (TypeName.OID, TypeName.INT, TypeName.BIGINT):
    # PostgreSQL converts in both directions implicitly.  Here that would make the comparison of the two types ambiguous.
    define_casts(
        Cast(_name, TypeName.REGCONFIG, CastContext.IMPLICIT, lambda _, __: _with_oid, "{udf}"),
        Cast(TypeName.REGCONFIG, _name, CastContext.ASSIGNMENT, lambda _, __: CONFIGURATIONS.__getitem__, "{udf}"),
    )
REGCONFIG = SqlType(TypeName.REGCONFIG)
