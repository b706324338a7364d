"""Collations: the orders of texts other than that of their code points, as the library ICU gives them.

    "C", "POSIX", "ucs_basic", "C.utf8"       by code point, as without a collation
    "pg_c_utf8", "pg_unicode_fast"            by code point too; the second changes cases as ICU does
    "de-x-icu", "sv-SE-x-icu", "und-x-icu"    ICU's locale of that name
    "en_US", "en_US.utf8"                     ICU's locale too, which PostgreSQL takes from the C library

A collation is part of the type of a column or an expression (`SqlType.collation`).  The default one is None there, and a database's
`Locale` may give it an order.  Types name that order only where it decides something, so that equality never pays for it:

    Locale.of_keys       in the columns of tables, for their keys.  Expressions lack it (`SqlType.evaluated`)
    Locale.of_values     in the expressions that are sorted or compared by size (`dsdb.sql.bind.scalars.database_order`)

Invariants:
- Under a deterministic collation only identical texts are equal, so its key ends with the text.
- Another version of ICU may give other keys.  So indexes record it (`dsdb.sql.catalog.stored.collation_versions`).
- ICU is loaded only when one of its collations is used or listed.

Not here: which collation an expression has (`dsdb.sql.bind.scalars.collations`); CREATE COLLATION (`dsdb.sql.catalog.code.collations`).
"""

import functools
import re
import zlib
from collections.abc import Callable, Iterable, Mapping
from typing import Any

import msgspec

from dsdb.sql.errors import FeatureNotSupportedError, InvalidParameterError, SqlError

CODE_POINTS = "C"
"""The locale of collations that order by code point."""
ROOT_LOCALE = "und"
DEFAULT_NAME, DEFAULT_OID = "default", 100
_ICU_SUFFIX = "-x-icu"
_CODE_POINT_OIDS = {"C": 950, "POSIX": 951, "ucs_basic": 962, "C.utf8": 963, "pg_c_utf8": 811, "pg_unicode_fast": 6411}
BUILTIN_LOCALES = {"pg_c_utf8": "C.UTF-8", "pg_unicode_fast": "PG_UNICODE_FAST"}
"""The collations of the provider `builtin` of PostgreSQL 18, with their locales."""
_LIBC_NAME = re.compile(r"([a-z]{2,3}_[A-Z]{2}|C)(\.(?i:utf-?8))?")
_HASHED_OIDS_FROM = 1 << 30
"""Above the oids of users' collations.  Those of ICU's come from their names, so that they stay when a version adds locales."""
_COLLATORS_MAX = 256


class IndeterminateCollationError(SqlError):
    """A value comes from columns with different collations, and is compared or stored."""

    sqlstate = "42P22"


class Collation(msgspec.Struct, frozen=True, array_like=True):
    """locale: one of ICU, or CODE_POINTS; name: of a built-in one; collation_id: of a user's, whose name may change."""

    locale: str
    is_deterministic: bool = True
    name: str = ""
    collation_id: int = 0

    def __str__(self) -> str:
        return self.name or self.locale

    @property
    def is_of_keys(self) -> bool:
        """Whether it is `Locale.of_keys`."""
        return self.is_deterministic and not self.name and not self.collation_id

    @property
    def is_default(self) -> bool:
        """Whether it is the default collation, in either form that names its order."""
        return self.name == DEFAULT_NAME or self.is_of_keys


class Locale(msgspec.Struct, frozen=True, array_like=True):
    """What the default collation of a database does.

    order: a locale of ICU, or CODE_POINTS.  cases: a locale of ICU for upper() and its like; CODE_POINTS if these only know the letters of
    ASCII; empty if they change each letter of Unicode by itself.
    """

    order: str
    cases: str = ""

    @property
    def of_keys(self) -> Collation | None:
        """The collation of a table's column that has the default one."""
        return None if self.order == CODE_POINTS else Collation(self.order)

    @property
    def of_values(self) -> Collation | None:
        """The collation of an expression that has the default one, and whose order matters."""
        return None if self.order == CODE_POINTS else Collation(self.order, name=DEFAULT_NAME)


INDETERMINATE = Collation("", is_deterministic=False)
"""That of an expression whose operands have different ones."""
C_COLLATION = Collation(CODE_POINTS, name="C")


def named(collation: Collation | None) -> Collation | None:
    """Return a collation as users know it: None for all forms of the default."""
    return None if collation is None or collation.is_default else collation


def order_of(collation: Collation | None) -> tuple[str, bool] | None:
    """Return all that decides how a collation compares; None for the order of code points."""
    return None if collation is None or collation.locale == CODE_POINTS else (collation.locale, collation.is_deterministic)


def merged(collations: Iterable[Collation | None]) -> Collation | None:
    """Return the collation of an expression whose operands have some: any wins over the default, and two conflict."""
    given = [each for each in dict.fromkeys(collations) if each is not None and not each.is_of_keys]
    found = [each for each in given if not each.is_default] or given[:1]
    return None if not found else found[0] if len(found) == 1 or not any(map(order_of, found)) else INDETERMINATE


def built_in_collation(name: str) -> Collation | None:
    """Find a collation of pg_catalog other than the default.  Raises FeatureNotSupportedError if ICU is missing."""
    if (match := _LIBC_NAME.fullmatch(name)) is not None:
        name = match[1] + ".utf8" * bool(match[2])
    name = name.upper() if name in ("c", "posix") else name
    if name in _CODE_POINT_OIDS:
        return Collation(CODE_POINTS, name=name)
    return _icu_collations().get(name) if match is not None or is_of_icu(name) else None


def locale_of_libc(name: str) -> str | None:
    """Return ICU's locale, or CODE_POINTS, for a name of the C library; None if there is none.  Raises FeatureNotSupportedError."""
    if re.fullmatch(r"c|posix|c\.utf-?8", name, re.IGNORECASE | re.ASCII):
        return CODE_POINTS
    match = _LIBC_NAME.fullmatch(name.partition("@")[0])
    return match[1].replace("_", "-") if match and name.partition("_")[0] + _ICU_SUFFIX in _icu_collations() else None


def built_in_collations() -> list[Collation]:
    """List those of PostgreSQL 15; without those of ICU if that is missing."""
    own = [Collation(CODE_POINTS, name=name) for name in _CODE_POINT_OIDS if name not in BUILTIN_LOCALES]
    try:
        return [*own, *_icu_collations().values()]
    except FeatureNotSupportedError:
        return own


def is_of_icu(name: str) -> bool:
    """Tell whether PostgreSQL takes the built-in collation of a name from ICU, and not from the C library."""
    return name.endswith(_ICU_SUFFIX) or name == "unicode"


def built_in_oid(name: str) -> int:
    """Return the oid of a built-in collation."""
    return _CODE_POINT_OIDS.get(name) or _HASHED_OIDS_FROM + zlib.crc32(name.encode()) % _HASHED_OIDS_FROM


@functools.cache
def _icu_collations() -> Mapping[str, Collation]:
    tags = [ROOT_LOCALE, *sorted([each.toLanguageTag() for each in _icu().Locale.getAvailableLocales().values()])]
    locales = {"unicode": ROOT_LOCALE} | {tag + _ICU_SUFFIX: tag for tag in tags}
    locales |= {name + end: tag for tag in tags if _LIBC_NAME.fullmatch(name := tag.replace("-", "_")) for end in ("", ".utf8")}
    return {name: Collation(locale, name=name) for name, locale in locales.items()}


def _icu() -> Any:
    try:
        import icu
    except ImportError:
        raise FeatureNotSupportedError("this collation needs the library ICU", hint="Install dsdb[icu] on each node.") from None
    return icu


def icu_version() -> str:
    """Return the version of this node's ICU.  Raises FeatureNotSupportedError."""
    return str(_icu().ICU_VERSION)


@functools.lru_cache(_COLLATORS_MAX)
def sort_key_of(locale: str) -> Callable[[str], bytes]:
    """Return ICU's function from a text to its key, which ends with its only zero byte.  Raises SqlErrors."""
    if locale == INDETERMINATE.locale:
        message = "could not determine which collation to use for string comparison"
        raise IndeterminateCollationError(message, hint="Use the COLLATE clause to set the collation explicitly.")
    icu = _icu()
    try:
        key: Callable[[str], bytes] = icu.Collator.createInstance(icu.Locale(locale)).getSortKey
    except icu.ICUError as error:
        raise InvalidParameterError(f'could not open collator for locale "{locale}": {error}') from None
    return key


def collation_key(locale: str, is_deterministic: bool, text: str) -> bytes:
    """Return bytes that compare as a text does in a collation.  Raises SqlErrors."""
    return sort_key_of(locale)(text) + text.encode() if is_deterministic else sort_key_of(locale)(text)


def is_turkic(locale: str) -> bool:
    """Tell whether the lower case of I has no dot in a locale."""
    return re.match(r"(tr|az)($|[-_@])", locale) is not None


def in_case(method: str, text: str, locale: str) -> str:
    """Change the case of a text by the rules of a locale.  method: toLower, toUpper or toTitle.  Raises SqlErrors."""
    sort_key_of(locale)
    icu = _icu()
    return str(getattr(icu.UnicodeString(text), method)(icu.Locale(locale)))
