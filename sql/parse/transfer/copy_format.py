"""The options of PostgreSQL's COPY: their defaults, and the combinations that it refuses.  `copy_command` parses them."""

from typing import TypeAlias

import msgspec

from dsdb.sql.errors import FeatureNotSupportedError, InvalidParameterError, SqlSyntaxError
from dsdb.sql.types.encodings import python_encoding

OptionValue: TypeAlias = str | bool | tuple[str, ...]
CopyOptions: TypeAlias = dict[str, OptionValue]
"""Options as they were written, by name in upper case."""
COLUMN_OPTIONS = ("FORCE_NOT_NULL", "FORCE_NULL", "FORCE_QUOTE")
ALL_COLUMNS = ("",)
"""Stands for `*` in a list of columns."""
VERBOSITIES = ("DEFAULT", "VERBOSE", "SILENT")
DEFAULT_MARK = "\x01"
"""With DEFAULT, the text that stands for a column's default.  A value that begins with this character is sent with one more."""


class ValueOptions(msgspec.Struct, frozen=True, kw_only=True):
    """PostgreSQL's options for bad and missing values.

    skips_rows: ON_ERROR ignore; rejects_max: REJECT_LIMIT, 0 for none; verbosity: LOG_VERBOSITY; has_defaults: DEFAULT_MARK may come.
    """

    skips_rows: bool = False
    rejects_max: int = 0
    verbosity: str = "default"
    has_defaults: bool = False

    def __str__(self) -> str:
        """Return the clause that a node reads, with a blank before it; nothing if no option is set."""
        words = f" SKIP {self.rejects_max} {self.verbosity}" * self.skips_rows + " DEFAULT" * self.has_defaults
        return words and f" VALUES{words}"


class CopyFormat(msgspec.Struct, frozen=True, kw_only=True):
    """How rows are written: as text, as csv, or in binary.

    null: the spelling of NULL; encoding: Python's name of it; matches_header: the header must name the columns.  Only in csv: quote,
    escape, and the columns of FORCE_QUOTE, FORCE_NULL and FORCE_NOT_NULL.  default: the spelling of a column's default.
    """

    is_binary: bool = False
    is_csv: bool = False
    delimiter: str = "\t"
    null: str = "\\N"
    has_header: bool = False
    quote: str = '"'
    escape: str = '"'
    encoding: str = "utf-8"
    names_encoding: bool = False
    """Whether the statement has ENCODING.  Otherwise that of the client counts."""
    matches_header: bool = False
    force_quote: tuple[str, ...] = ()
    force_null: tuple[str, ...] = ()
    not_null: tuple[str, ...] = ()
    default: str | None = None
    values: ValueOptions = ValueOptions()


def format_of(options: CopyOptions, *, is_from: bool) -> CopyFormat:
    """Return the format that some options describe.  Raises SqlSyntaxError, InvalidParameterError, FeatureNotSupportedError."""
    name = str(options.get("FORMAT", "text")).lower()
    if name not in ("text", "csv", "binary"):
        raise InvalidParameterError(f'COPY format "{name}" not recognized', hint="Use csv, text or binary.")
    encoding = python_encoding(str(options.get("ENCODING", "utf8")))
    if encoding is None:
        raise InvalidParameterError('argument to option "encoding" must be a valid encoding name')
    values = _value_options(options, is_from=is_from)
    if name == "binary":
        harmless = {"FORMAT", "ENCODING", "LOG_VERBOSITY", *(() if values.skips_rows else ("ON_ERROR",))}
        if others := sorted(option for option in options.keys() - harmless if options[option] is not False):
            raise SqlSyntaxError(f"cannot specify {others[0]} in BINARY mode")
        if encoding != "utf-8":
            raise FeatureNotSupportedError("the texts of a binary COPY are UTF-8")
        return CopyFormat(is_binary=True)
    is_csv = name == "csv"
    _check_use(options, is_csv=is_csv, is_from=is_from)
    quote, lists = str(options.get("QUOTE", '"')), {option: value for option, value in options.items() if isinstance(value, tuple)}
    found = CopyFormat(
        is_csv=is_csv,
        delimiter=str(options.get("DELIMITER", "," if is_csv else "\t")),
        null=str(options.get("NULL", "" if is_csv else "\\N")),
        has_header=bool(options.get("HEADER", False)),
        quote=quote,
        escape=str(options.get("ESCAPE", quote)),
        encoding=encoding,
        names_encoding="ENCODING" in options,
        matches_header=options.get("HEADER") == "MATCH",
        force_quote=lists.get("FORCE_QUOTE", ()),
        force_null=lists.get("FORCE_NULL", ()),
        not_null=lists.get("FORCE_NOT_NULL", ()),
        default=str(options["DEFAULT"]) if values.has_defaults else None,
        values=values,
    )
    _check_characters(found)
    return found


def _value_options(options: CopyOptions, *, is_from: bool) -> ValueOptions:
    action, verbosity = str(options.get("ON_ERROR", "stop")).lower(), str(options.get("LOG_VERBOSITY", "default")).lower()
    most = int(str(options.get("REJECT_LIMIT", 0)))
    if not is_from and "ON_ERROR" in options:
        raise InvalidParameterError("COPY ON_ERROR cannot be used with COPY TO")
    if not is_from and "DEFAULT" in options:
        raise FeatureNotSupportedError("COPY DEFAULT cannot be used with COPY TO")
    if action not in ("stop", "ignore"):
        raise InvalidParameterError(f'COPY ON_ERROR "{action}" not recognized', hint="Use stop or ignore.")
    if verbosity.upper() not in VERBOSITIES:
        raise InvalidParameterError(f'COPY LOG_VERBOSITY "{verbosity}" not recognized', hint="Use default, verbose or silent.")
    if "REJECT_LIMIT" in options and most <= 0:
        raise InvalidParameterError(f"REJECT_LIMIT ({most}) must be greater than zero")
    if most and action != "ignore":
        raise InvalidParameterError("COPY REJECT_LIMIT requires ON_ERROR to be set to IGNORE")
    return ValueOptions(skips_rows=action == "ignore", rejects_max=most, verbosity=verbosity, has_defaults="DEFAULT" in options)


def _check_use(options: CopyOptions, *, is_csv: bool, is_from: bool) -> None:
    for option in sorted(options.keys() & {"QUOTE", "ESCAPE", *COLUMN_OPTIONS}):
        words = option.lower().replace("_", " ")
        if not is_csv:
            raise FeatureNotSupportedError(f"COPY {words} available only in CSV mode")
        if option in COLUMN_OPTIONS and is_from == (option == "FORCE_QUOTE"):
            raise FeatureNotSupportedError(f"COPY {words} only available using COPY {'TO' if is_from else 'FROM'}")
    if options.get("HEADER") == "MATCH" and not is_from:
        raise FeatureNotSupportedError('cannot use "match" with HEADER in COPY TO')


def _check_characters(form: CopyFormat) -> None:
    for what, character in (("delimiter", form.delimiter), ("quote", form.quote), ("escape", form.escape)):
        if len(character.encode()) != 1:
            raise FeatureNotSupportedError(f"COPY {what} must be a single one-byte character")
        if character in "\r\n":
            raise InvalidParameterError(f"COPY {what} cannot be newline or carriage return")
    if "\r" in form.null or "\n" in form.null:
        raise InvalidParameterError("COPY null representation cannot use newline or carriage return")
    if not form.is_csv and form.delimiter in "\\.abcdefghijklmnopqrstuvwxyz0123456789":
        raise InvalidParameterError(f'COPY delimiter cannot be "{form.delimiter}"')
    if form.is_csv and form.delimiter == form.quote:
        raise InvalidParameterError("COPY delimiter and quote must be different")
    if form.delimiter in form.null or (form.is_csv and form.quote in form.null):
        raise FeatureNotSupportedError("COPY delimiter and quote must not appear in the NULL specification")
    if form.default is None:
        return
    if "\r" in form.default or "\n" in form.default:
        raise InvalidParameterError("COPY default representation cannot use newline or carriage return")
    if form.default == form.null or form.delimiter in form.default or (form.is_csv and form.quote in form.default):
        raise FeatureNotSupportedError("the DEFAULT specification must differ from that of NULL, and have neither delimiter nor quote")
