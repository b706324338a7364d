"""SQL types that remember the types of a data frame, for `adbc_ingest(…, keep_types=True)`.

    categories of texts     CREATE TYPE "frame category 5d1c…" AS ENUM (…)
    struct                  CREATE TYPE "frame struct 90be…" AS (…)
    uint8                   CREATE DOMAIN "frame uint8 e3a7…" AS smallint CHECK (VALUE BETWEEN 0 AND 255)
    pandas' Int64           CREATE DOMAIN "frame nullable 41f0…" AS bigint

The name says what the frame had, and ends in a hash of the definition and the owner.  So a user's tables share equal types, but do not
depend on those of other users.  Databases store these names, so their words must keep their meanings.

Not here: the conversion of results back to these types (`natural_types`, `natural_frames`).
"""

import hashlib
import re
from typing import Any, NamedTuple

import numpy as np
import pyarrow as pa

from dsdb.errors import NotSupportedError
from dsdb.sql.rows.arrow_encodings import decoded
from dsdb.sql.rows.arrow_input import is_list, type_of_arrow
from dsdb.sql.rows.nested_values import JSON_TEXTS
from dsdb.sql.text.names import quoted_name, quoted_text
from dsdb.sql.types.enum_labels import LABEL_BYTES_MAX
from dsdb.sql.types.sql_type import JSONB, SqlType

LABELS_MAX = 1_000
"""More unordered categories are stored as text, because each result has all labels of its enums."""
_NAME_LETTERS_MAX = 63
_HASH_DIGITS, _TEMPORARY_HASH_DIGITS = 12, 10
"""Other sessions cannot see that a temporary table uses a type, so the name of that type must not match DROPPABLE_TYPES."""
DROPPABLE_TYPES = f"""
SELECT n.nspname, t.typname FROM pg_catalog.pg_type t JOIN pg_catalog.pg_namespace n ON n.oid = t.typnamespace
WHERE t.typname ~ '^frame .+ [0-9a-f]{{{_HASH_DIGITS}}}$' AND pg_get_userbyid(t.typowner) = current_user"""
_USED = "SELECT refobjid FROM pg_catalog.pg_depend WHERE deptype = 'n'"
UNUSED_TYPES = f"{DROPPABLE_TYPES} AND t.oid NOT IN ({_USED}) AND t.typarray NOT IN ({_USED})"
_NAME = re.compile(r"frame (?:(nullable|object|pyarrow) )?(.*?) ?\b[0-9a-f]+")
_JSON_ITEMS = re.compile(r"u?int[0-9]+|float|double|bool|string")


class Kept(NamedTuple):
    """What the name of a type says.  dtype: the family of pandas' type, unless it is the default.  words: the Arrow type."""

    dtype: str = ""
    words: tuple[str, ...] = ()


def kept_of(type_: SqlType) -> Kept | None:
    """Return what a type remembers of a frame; None for ordinary types."""
    named = type_.domain or type_.labels or type_.fields
    found = None if named is None else _NAME.fullmatch(named.name)
    return None if found is None else Kept(found[1] or "", tuple(found[2].split()))


class _Part(NamedTuple):
    """A column, or its items or fields at any depth.  dtype: in its frame, if that tells; chunks: its values, unless they stream."""

    column: str
    kind: pa.DataType
    dtype: Any
    chunks: list[pa.Array] | None

    def field(self, place: int) -> "_Part":
        """Return a field of a struct."""
        dtype = self.dtype.fields[place].dtype if type(self.dtype).__name__ == "Struct" else None
        return _Part(self.column, self.kind[place].type, dtype, self.chunks and [chunk.field(place) for chunk in self.chunks])

    def items(self) -> "_Part":
        """Return the items of a list."""
        chunks = self.chunks and [chunk.values for chunk in self.chunks]
        return _Part(self.column, self.kind.value_type, getattr(self.dtype, "inner", None), chunks)


class KeptTypes:
    """The types for the columns of a new table.

    columns: their names in SQL.  statements: those that create them, in order; a type may exist already.
    """

    def __init__(self, data: Any, schema: pa.Schema, table: pa.Table | None, qualifier: str | None, owner: str) -> None:
        """data: what the user gave; table: its rows, unless it streams.

        qualifier: the quoted SQL schema with its dot, or ""; None for a temporary table, whose types cannot be temporary.
        """
        self._qualifier, self._owner = qualifier or "", owner
        self._hash_digits = _TEMPORARY_HASH_DIGITS if qualifier is None else _HASH_DIGITS
        self.statements: list[str] = []
        self.columns: list[str] = []
        libraries = {base.__module__.partition(".")[0] for base in type(data).__mro__}
        dtypes = dict(zip(map(str, data.columns), data.dtypes)) if libraries & {"pandas", "polars"} and hasattr(data, "dtypes") else {}
        for field in schema:
            dtype = dtypes.get(field.name)
            part = _Part(field.name, field.type, dtype, None if table is None else list(map(decoded, table[field.name].chunks)))
            if field.metadata == JSON_TEXTS:
                self.columns.append(self._define("DOMAIN", "object", str(JSONB)))
            else:
                self.columns.append(self._type(part, _family(dtype, field.type) if "pandas" in libraries else ""))

    def _type(self, part: _Part, family: str = "") -> str:
        if (labels := _labels(part)) is not None:
            return self._define("TYPE", "ordered" if part.kind.ordered else "category", f"ENUM ({', '.join(map(quoted_text, labels))})")
        _check_order(part)
        words, definition = self._described(part)
        return self._define("DOMAIN", f"{family} {words}".strip(), definition) if family or words else definition

    def _described(self, part: _Part) -> tuple[str, str]:
        """Return the words for an Arrow type, or none if SQL's type says all, and the definition of that type."""
        kind = part.kind
        found = type_of_arrow(kind)
        plain = "text" if found is None or found.is_unknown else str(found)
        if pa.types.is_unsigned_integer(kind) or pa.types.is_int8(kind):
            bounds = np.iinfo(str(kind))
            return str(kind), f"{plain} CHECK (VALUE BETWEEN {bounds.min} AND {bounds.max})"
        if pa.types.is_struct(kind) and kind.num_fields and all(0 < len(name.encode()) <= _NAME_LETTERS_MAX for name in kind.names):
            fields = ", ".join(f"{quoted_name(field.name)} {self._type(part.field(at))}" for at, field in enumerate(kind))
            return "", self._define("TYPE", "struct", f"({fields})")
        if not is_list(kind):
            return _scalar_words(kind), plain
        if is_list(kind.value_type):
            # SQL's arrays are rectangular, so lists of lists are JSON.
            return _nested_list_words(kind), plain
        return f"array {kind.list_size}" if pa.types.is_fixed_size_list(kind) else "", f"{self._type(part.items())}[]"

    def _define(self, what: str, words: str, definition: str) -> str:
        digest = hashlib.sha256(f"{self._owner} {definition}".encode()).hexdigest()
        name = f"frame {words} {digest[: self._hash_digits]}"[:_NAME_LETTERS_MAX]
        written = self._qualifier + quoted_name(name)
        if (statement := f"CREATE {what} {written} AS {definition}") not in self.statements:
            self.statements.append(statement)
        return written


def _scalar_words(kind: pa.DataType) -> str:
    """Return the words for an Arrow type that is no list, or none if SQL's type says all."""
    if pa.types.is_float16(kind):
        return str(kind)
    if pa.types.is_timestamp(kind) and (kind.unit != "us" or kind.tz not in (None, "UTC")):
        return f"timestamp {kind.unit} {kind.tz or ''}"
    if pa.types.is_duration(kind) and kind.unit != "us":
        return f"duration {kind.unit}"
    if pa.types.is_dictionary(kind):
        return "ordered" if kind.ordered else "category"
    return ""


def _nested_list_words(kind: pa.DataType) -> str:
    """Return the words for lists of lists, or none if JSON does not keep their items."""
    depth = 0
    while is_list(kind):
        kind, depth = kind.value_type, depth + 1
    item = "string" if _is_text(kind) else str(kind)
    return f"lists {depth} {item}" if _JSON_ITEMS.fullmatch(item) else ""


def _is_text(kind: pa.DataType) -> bool:
    return kind in (pa.string(), pa.large_string(), pa.string_view())


def _labels(part: _Part) -> list[str] | None:
    """Return the labels of an enum for a part that has a fixed list of texts as its categories; None for others."""
    kind, dtype = part.kind, part.dtype
    if part.chunks is None or not pa.types.is_dictionary(kind) or not _is_text(kind.value_type):
        return None
    if type(dtype).__name__ == "Categorical":
        return None  # that of Polars takes any text
    if hasattr(dtype, "categories"):
        labels: list[str] = dtype.categories.to_list()
    else:
        texts = (text for chunk in part.chunks for text in chunk.dictionary.to_pylist())
        labels = [text for text in dict.fromkeys(texts) if text is not None]
    # Only an enum keeps an order, so the node refuses ordered labels that are too long.
    fits = len(labels) <= LABELS_MAX and all(len(label.encode()) <= LABEL_BYTES_MAX for label in labels)
    return labels if fits or kind.ordered else None


def _check_order(part: _Part) -> None:
    """Refuse ordered categories that would come back in another order: without an enum, they are sorted by their values."""
    if not (pa.types.is_dictionary(part.kind) and part.kind.ordered):
        return
    if part.chunks is None or not all(chunk.dictionary.equals(chunk.dictionary.sort()) for chunk in part.chunks):
        hint = "Give a whole frame or table, whose ordered categories are texts or ascend."
        raise NotSupportedError(f'the order of the categories of column "{part.column}" cannot be kept', sqlstate="0A000", hint=hint)


def _family(dtype: Any, kind: pa.DataType) -> str:
    """Return the family of a type of pandas, unless `df` returns that type anyway."""
    if type(dtype).__name__ == "ArrowDtype":
        return "pyarrow"
    if type(getattr(dtype, "na_value", None)).__name__ == "NAType":
        return "nullable"
    is_converted = _is_text(kind) or pa.types.is_decimal(kind) or (pa.types.is_primitive(kind) and not pa.types.is_time(kind))
    return "object" if str(dtype) == "object" and is_converted else ""
