"""Every scalar function, operator and cast, as expressions over the columns of two tables of edge values.

    edges   k │ int4_0 int4_1 int4_2 text_0 … few_0 …      the edge values of each type three times, in different orders
    texts   k │ x                                          texts that may be values of some type

The expressions come from the function registry, so that new functions are compared at once.
"""

from __future__ import annotations

import random
from collections.abc import Iterator, Sequence

import msgspec

from dsdb.sql.catalog.code.extensions import EXTENSION_OF_FUNCTION
from dsdb.sql.functions import OVERLOADS, FunctionKind, Overload, Volatility
from dsdb.sql.functions.casts import cast_context
from dsdb.sql.functions.registry import TYPE_CODES
from dsdb.sql.types.sql_type import SqlType, TypeName
from tests.differential.edge_values import TEXTS, VALUES

ROWS = 56
COPIES = 3
_FEW = ("0", "1", "2", "3", "-1", "-2", "5", "40")
SQL_TYPES = {code: SqlType(name).general_name for code, name in TYPE_CODES.items() if code in (*VALUES, "bpchar", "name")}
COLUMN_TYPES = {
    "few": "integer",
    **SQL_TYPES,
    "bpchar": "character(4)",
    "bit": "bit(4)",
    "varchar": "character varying(5)",
    "dec": "numeric(12,3)",
}
"""SQL types by the first part of a column's name.  `few` has small integers, for counts and lengths."""
COLUMN_VALUES = {
    "few": _FEW,
    **VALUES,
    "bpchar": ("ab", "abcd", "", "ß ", "日本"),
    "varchar": ("ab", "abcde", "", "ß ", "日本"),
    "dec": ("0", "1.5", "-1.5", "999999999.999", "0.001"),
    "name": ("ab", "Ab", "", "ß ", "日本", "n" * 63),
}
_FIELDS = (
    *(
        "year",
        "month",
        "day",
        "hour",
        "minute",
        "second",
        "milliseconds",
        "microseconds",
        "quarter",
        "week",
        "dow",
        "isodow",
        "doy",
        "epoch",
    ),
    *("decade", "century", "millennium", "isoyear", "Years", "nonsense"),
)
_LITERALS: dict[tuple[str, int], Sequence[str]] = {
    ("extract", 0): _FIELDS,
    ("date_part", 0): _FIELDS,
    ("date_trunc", 0): (
        "microseconds",
        "milliseconds",
        "second",
        "minute",
        "hour",
        "day",
        "week",
        "month",
        "quarter",
        "year",
        "decade",
        "century",
    ),
    ("to_char", 1): ("YYYY-MM-DD HH24:MI:SS.US", "FMDay, FMMonth DDD IW Q J", "yy Y hh12 am"),
    ("timezone", 0): ("UTC", "Europe/Berlin"),
    ("make_timestamptz", 6): ("UTC", "Europe/Berlin"),
    ("date_trunc", 2): ("UTC", "Europe/Berlin"),
    **{(name, 1): ("NFC", "nfkd", "x") for name in ("normalize", "is_normalized")},
    **{(name, 1): (r"\w", "(a)(b)?", "", "ß") for name in ("regexp_count", "regexp_instr", "regexp_substr")},
    **dict.fromkeys((("regexp_count", 3), ("regexp_instr", 5), ("regexp_substr", 4), ("regexp_replace", 5)), ("i", "")),
    **dict.fromkeys((("convert_from", 1), ("convert_to", 1), ("convert", 1), ("convert", 2), ("length", 1)), ("UTF8", "LATIN1")),
    ("encode", 1): ("hex", "base64", "escape"),
    ("decode", 1): ("hex", "base64", "escape"),
    ("regexp_replace", 1): (r"\w+", "(a)(b)?", "$", "^", "", "ß", "[[:alpha:]]", "a|ab", ".", r"\s", "(", "[^a]*"),
    ("regexp_replace", 2): (r"<\1\&>", "!"),
    ("regexp_replace", 3): ("g", "gi", "n", "gn", "w", ""),
    ("~", 1): (r"^\w+$", "a", "(", r"\d", "Ä", "a.c", r"\mabc\M", "[[:upper:]]", "^$"),
    ("~*", 1): ("A", "STRASSE", "straße", "σ", "İ", "ǅ"),
    ("~~", 1): ("%a%", "_", "%\\", "a\\%b%", "", "___"),
    ("~~*", 1): ("%A%", "_", "STRA%", "%ß%", "%ος", "i%", "привет%"),
    ("~~", 2): ("!", "", "ab"),
    ("~~*", 2): ("!", ""),
    ("substring", 1): ("a(.)", r"\w+"),
    ("split_part", 1): (",", "", "a"),
}
"""Arguments that must be literals, by function and position.  Each literal is tried."""
_LITERALS[("regexp_like", 1)] = _LITERALS[("~", 1)]
_COUNTS = {
    ("repeat", 1),
    ("lpad", 1),
    ("rpad", 1),
    ("left", 1),
    ("right", 1),
    ("split_part", 2),
    ("round", 1),
    ("trunc", 1),
    ("get_bit", 1),
    ("set_bit", 1),
    ("set_bit", 2),
    ("overlay", 2),
    ("overlay", 3),
}
_COUNTS |= {(name, place) for name in ("substring", "substr") for place in (1, 2)}
_COUNTS |= {(name, place) for name in ("get_byte", "set_byte", "regexp_count", "regexp_instr", "regexp_substr") for place in range(1, 7)}
_COUNTS |= {("regexp_replace", 3), ("regexp_replace", 4)}
"""Arguments that must be small integers, by function and position."""


Texts = list[dict[str, str | None]]
"""Rows without their key: values as text, by column name."""


class Case(msgspec.Struct, frozen=True):
    """An expression over the columns of a table.  columns: the ones it uses, with their types."""

    name: str
    table: str
    sql: str
    columns: tuple[str, ...]


def edge_rows(seed: int) -> Texts:
    """Return the rows of `edges`."""
    rng = random.Random(seed)
    rows: Texts = [{} for _ in range(ROWS)]
    for code, values in COLUMN_VALUES.items():
        for copy in range(COPIES):
            chosen: list[str | None] = [None, *values] * (ROWS // (len(values) + 1) + 1)
            chosen = chosen[:ROWS]
            rng.shuffle(chosen)
            for row, value in zip(rows, chosen):
                row[f"{code}_{copy}"] = value
    return rows


def text_rows() -> Texts:
    """Return the rows of `texts`."""
    return [{"x": text} for text in (*TEXTS, None)]


def calls() -> Iterator[Case]:
    """Yield calls of each scalar overload, one for each literal to try."""
    for overload in OVERLOADS.values():
        if overload.kind is FunctionKind.SCALAR and overload.volatility is Volatility.IMMUTABLE:
            yield from _calls_of(overload)


def _calls_of(overload: Overload) -> Iterator[Case]:
    codes = [*overload.arguments] + ([overload.arguments[-1]] * 2 if overload.variadic else [])
    has_other_types = any(code not in (*SQL_TYPES, "any", "each") for code in codes)
    if (
        has_other_types
        or overload.name.startswith(("enum_", "jsonb_path_", "ROW", "DOMAIN_", "DUCKDB_"))
        or overload.name in ("array", "ARRAY")
    ):
        return  # scripts compare functions of arrays, enums, paths and the catalogue with PostgreSQL
    if overload.name.startswith(("pg_lsn", "pg_wal_lsn")):
        return  # they have text where PostgreSQL has pg_lsn
    if (
        EXTENSION_OF_FUNCTION.get(overload.name) in ("fuzzystrmatch", "hstore", "ltree")
        or overload.own_extension
        or overload.name == "crypt"
    ):
        return  # `test_fuzzy_strings` and `test_hstore_and_ltree` have values for them
    if codes and {"any", "each"} & set(codes):
        for code in COLUMN_TYPES:
            if code != "few":
                yield _case(overload, [code if given in ("any", "each") else given for given in codes], 0)
        return
    literals = [_LITERALS.get((overload.name, place), ()) for place in range(len(codes))]
    for turn in range(max([1, *map(len, literals)])):
        yield _case(overload, codes, turn)


def _case(overload: Overload, codes: Sequence[str], turn: int) -> Case:
    arguments, columns = [], []
    for place, code in enumerate(codes):
        literals = _LITERALS.get((overload.name, place)) if (overload.name, code) != ("regexp_replace", "int4") else None
        if literals:
            arguments.append("'" + literals[turn % len(literals)].replace("'", "''") + "'")
            continue
        code = "few" if code in ("int4", "int8") and (overload.name, place) in _COUNTS else code
        columns.append(f"{code}_{place % COPIES}")
        arguments.append(columns[-1])
    return Case(overload.key, "edges", _written(overload.name, arguments), tuple(columns))


def _written(name: str, arguments: Sequence[str]) -> str:
    if name == "extract":
        return f"extract({arguments[0].strip(chr(39))} FROM {arguments[1]})"
    if name == "normalize":
        return f'"normalize"({", ".join(arguments)})'  # without quotes, its form is a keyword
    if name == "position":
        return f"position({arguments[1]} IN {arguments[0]})"
    if name in ("neg", "pos", "~") and len(arguments) == 1:
        return f"({ {'neg': '-', 'pos': '+', '~': '~'}[name] } {arguments[0]})"
    if name in ("~~", "~~*"):
        like = "LIKE" if name == "~~" else "ILIKE"
        return f"({arguments[0]} {like} {arguments[1]}{f' ESCAPE {arguments[2]}' if len(arguments) > 2 else ''})"
    if name[0].isidentifier():
        return f"{name}({', '.join(arguments)})"
    return f"({arguments[0]} {name} {arguments[1]})"


def comparisons() -> Iterator[Case]:
    """Yield the operators that have special syntax, with two or three values of one type."""
    for code in COLUMN_TYPES:
        a, b, c = (f"{code}_{copy}" for copy in range(COPIES))
        for sql in (
            *(f"({a} {symbol} {b})" for symbol in ("=", "<>", "<", "<=", ">", ">=", "IS NOT DISTINCT FROM")),
            f"({a} IN ({b}, {c}))",
            f"({a} NOT BETWEEN {b} AND {c})",
            f"CASE WHEN {a} < {b} THEN {c} ELSE coalesce({b}, {a}) END",
        ):
            yield Case(f"comparison of {code}", "edges", sql, tuple(name for name in (a, b, c) if name in sql))


def casts() -> Iterator[Case]:
    """Yield each existing cast: from each column type to each type, and from many texts to each type."""
    targets = [*(name for code, name in SQL_TYPES.items() if code != "bpchar"), "character(3)", "character varying(3)", "numeric(6,2)"]
    for code, column_type in COLUMN_TYPES.items():
        source = _type_of(code)
        for target in targets:
            if code != "few" and cast_context(source, _named(target)) is not None:
                yield Case(f"cast {column_type} to {target}", "edges", f"CAST({code}_0 AS {target})", (f"{code}_0",))
    for target in targets:
        yield Case(f"text input of {target}", "texts", f"CAST(x AS {target})", ("x",))


def _type_of(code: str) -> SqlType:
    return SqlType({"few": TypeName.INT, "varchar": TypeName.VARCHAR, "dec": TypeName.DECIMAL}.get(code) or TYPE_CODES[code])


def _named(name: str) -> SqlType:
    return next(SqlType(type_) for type_ in TypeName if SqlType(type_).general_name == name.partition("(")[0])


def column_type(column: str) -> SqlType:
    """Return the type of a column of either table."""
    code = column.rpartition("_")[0]
    if code == "bpchar":
        return SqlType(TypeName.CHAR, length=4)
    if code == "bit":
        return SqlType(TypeName.BIT, length=4)
    if code == "varchar":
        return SqlType(TypeName.VARCHAR, length=5)
    if code == "dec":
        return SqlType(TypeName.DECIMAL, 12, 3)
    return SqlType(TypeName.TEXT) if not code else _type_of(code)
