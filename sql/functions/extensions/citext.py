"""The operators and functions of the extension citext, which ignore case.  All others take a CITEXT as a TEXT."""

import re
from collections.abc import Callable
from typing import Any

import msgspec

from dsdb.sql.functions.arrays.texts import matches_text
from dsdb.sql.functions.registry import BY_NAME, OVERLOADS, define
from dsdb.sql.functions.texts.regex import regexp_match, regexp_replace, regexp_split
from dsdb.sql.text.unicode import lower, split_ignoring_case, upper

IGNORING_CASE = {"~~": "~~*", "~": "~*"}
"""The operator of texts that an operator of CITEXT equals."""


def _define_operator(name: str, key: str) -> None:
    """Give an operator of CITEXT the implementations of one of texts."""
    same = OVERLOADS[key]
    for pattern in ("citext", "text"):
        overload = msgspec.structs.replace(same, name=name, arguments=("citext", pattern, *same.arguments[2:]))
        OVERLOADS[overload.key] = overload
        BY_NAME[name].append(overload)


def _with_option(function: Callable[..., Any], required: int) -> Callable[..., Any]:
    """Return a function of regular expressions that ignores case, unless its options say otherwise."""
    return lambda *values: function(*values[:required], "i" + "".join(values[required:]))


def _replace(text: str, old: str, new: str) -> str:
    # The extension calls regexp_replace() too, so `new` may have escapes.
    return regexp_replace(text, re.sub(r"([^a-zA-Z_0-9\x80-\U0010ffff])", r"\\\1", old), new, "gi")


def _split_part(text: str, delimiter: str, field: int) -> str | None:
    parts = split_ignoring_case(text, delimiter) if delimiter else list(text) or [""]
    return parts[field - 1] if 1 <= field <= len(parts) else None


def _translate(text: str, source: str, target: str) -> str:
    translate = OVERLOADS["translate(text,text,text)"].evaluate
    assert translate is not None, "it has a Python function"
    return str(translate(translate(text, lower(source), target), upper(source), target))


def _define_all() -> None:
    for name, same in IGNORING_CASE.items():
        _define_operator(name, f"{same}(text,text)")
    _define_operator("~~", "~~*(text,text,text)")
    for name, result, function in (
        ("regexp_match", "text[]", regexp_match),
        ("regexp_split_to_array", "text[]", regexp_split),
        ("ALL_MATCHES", "text", matches_text),
    ):
        for options in ("", ", text"):
            define(f"{name}(citext, citext{options}) -> {result}", duckdb="{udf}", evaluate=_with_option(function, 2))
    for options in ("", ", text"):
        define(f"regexp_replace(citext, citext, text{options}) -> text", duckdb="{udf}", evaluate=_with_option(regexp_replace, 3))
    define(
        "strpos(citext, citext) -> int4",
        duckdb="CAST(strpos(lower({0}), lower({1})) AS INTEGER)",
        evaluate=lambda text, part: lower(text).find(lower(part)) + 1,
    )
    define("replace(citext, citext, citext) -> text", duckdb="{udf}", evaluate=_replace)
    define("split_part(citext, citext, int4) -> text", duckdb="{udf}", evaluate=_split_part)
    define("translate(citext, citext, text) -> text", duckdb="{udf}", evaluate=_translate)


_define_all()
