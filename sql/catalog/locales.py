"""Reads the options of CREATE DATABASE about its locale.

    provider    order                                   upper() and its like
    libc        ICU's for the language of LC_COLLATE    by LC_CTYPE: ASCII for "C", ICU's rules for Turkic languages, else Unicode
    icu         that of ICU_LOCALE                      by ICU_LOCALE
    builtin     by code point                           by BUILTIN_LOCALE, as for libc

PostgreSQL 15 has no provider `builtin`, so the catalogue shows such a database with the equal locale of libc.

Invariants:
- The locale of a database never changes.  So its keys, constraints and stored values stay right.
"""

import re
from collections.abc import Mapping

import msgspec

from dsdb.sql.catalog.descriptors import DatabaseDescriptor
from dsdb.sql.errors import FeatureNotSupportedError, InvalidObjectDefinitionError, InvalidParameterError, WrongObjectTypeError
from dsdb.sql.text.names import quoted_text
from dsdb.sql.types.collation import CODE_POINTS, ROOT_LOCALE, Locale, locale_of_libc, sort_key_of

_PROVIDERS = ("libc", "icu", "builtin")
_replace = msgspec.structs.replace


def with_locale(database: DatabaseDescriptor, options: Mapping[str, str]) -> DatabaseDescriptor:
    """Return a database with the locale that some options give, and its own where they give none.  Raises SqlErrors."""
    if not options:
        return database
    provider = options.get("locale_provider", "libc" if database.icu_locale is None else "icu").lower()
    if provider not in _PROVIDERS:
        raise InvalidObjectDefinitionError(f"unrecognized locale provider: {provider}")
    for other in [each for each in _PROVIDERS if each != provider and f"{each}_locale" in options]:
        raise InvalidObjectDefinitionError(f"{other.upper()}_LOCALE needs LOCALE_PROVIDER {other}")
    general = options.get("locale")
    if provider == "icu" and general is not None and "icu_locale" not in options and locale_of_libc(general) is None:
        options, general = {**options, "icu_locale": general}, None
    collate, ctype = options.get("lc_collate", general or database.lc_collate), options.get("lc_ctype", general or database.lc_ctype)
    if provider == "builtin":
        collate = ctype = _builtin_locale(options.get("builtin_locale", general))
    locale, icu_locale = Locale(_of_libc(collate, "LC_COLLATE"), _cases(ctype)), None
    if provider == "icu":
        icu_locale = options.get("icu_locale", database.icu_locale if general is None else general)
        locale = _of_icu(icu_locale)
    is_usual = locale == Locale(CODE_POINTS)
    return _replace(database, lc_collate=collate, lc_ctype=ctype, icu_locale=icu_locale, locale=None if is_usual else locale)


def _of_libc(name: str, option: str) -> str:
    if (found := locale_of_libc(name)) is None:
        hint = "Name a locale such as 'C', 'C.UTF-8' or 'en_US.UTF-8', or use LOCALE_PROVIDER icu with ICU_LOCALE."
        raise WrongObjectTypeError(f'invalid locale name for {option}: "{name}"', hint=hint)
    return found


def _cases(ctype: str) -> str:
    if ctype.upper() in ("C", "POSIX"):
        return CODE_POINTS
    if ctype.startswith(("tr_", "az_")):
        return _of_libc(ctype, "LC_CTYPE")
    if not re.fullmatch(r".*\.utf-?8", ctype, re.IGNORECASE):
        _of_libc(ctype, "LC_CTYPE")
    return ""


def _builtin_locale(name: str | None) -> str:
    if name is None:
        raise InvalidParameterError("LOCALE_PROVIDER builtin needs LOCALE or BUILTIN_LOCALE")
    if name == "PG_UNICODE_FAST":
        raise FeatureNotSupportedError(f'the locale "{name}" is not supported', hint="'C.UTF-8' has the same order.")
    if not re.fullmatch(r"C(\.UTF-?8)?", name, re.IGNORECASE):
        raise WrongObjectTypeError(f'invalid locale name for provider builtin: "{name}"', hint="It has 'C' and 'C.UTF-8'.")
    return name


def _of_icu(name: str | None) -> Locale:
    if name is None:
        raise InvalidParameterError("LOCALE_PROVIDER icu needs LOCALE or ICU_LOCALE")
    tag = locale_of_libc(name) or name or ROOT_LOCALE
    if tag == CODE_POINTS:
        raise InvalidParameterError(f'"{name}" is no locale of ICU', hint="Use LOCALE_PROVIDER libc.")
    sort_key_of(tag)
    return Locale(tag, tag)


def locale_clause(database: DatabaseDescriptor) -> str:
    """Return the options of CREATE DATABASE that give the locale of a database."""
    if database.icu_locale is not None:
        return f"LOCALE_PROVIDER icu ICU_LOCALE {quoted_text(database.icu_locale)}"
    return f"LC_COLLATE {quoted_text(database.lc_collate)} LC_CTYPE {quoted_text(database.lc_ctype)}"


def check_template(template: DatabaseDescriptor, options: Mapping[str, str]) -> None:
    """Refuse options that give the copy of a database another locale, for which its indexes would be wrong.  Raises SqlErrors."""
    if (wanted := with_locale(template, options)).locale != template.locale:
        raise InvalidParameterError(
            f'the new locale ({locale_clause(wanted)}) differs from that of template "{template.name}" ({locale_clause(template)})',
            hint="Leave out the locale, or use TEMPLATE template0 and load a dump.",
        )


def locale_notices(database: DatabaseDescriptor) -> list[str]:
    """Tell where a new database may differ from one of PostgreSQL with the same options."""
    locale, found = database.locale, []
    if locale is not None and database.icu_locale is None and locale.order != CODE_POINTS:
        order = f'locale "{database.lc_collate}" orders text as "{locale.order}" of ICU does'
        found.append(f"{order}, which may differ from the C library, above all for blanks and punctuation")
    if locale is not None and locale.cases == CODE_POINTS:
        found.append("ILIKE, regular expressions and text search know all letters of Unicode, whatever LC_CTYPE is")
    return found
