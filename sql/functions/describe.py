"""Prints the registered functions as Markdown: the page for users, docs/sql/functions.md, or a complete list.

python -m dsdb.sql.functions.describe > docs/sql/functions.md
"""

from collections import defaultdict
from collections.abc import Sequence

import msgspec

from dsdb.sql.functions import BY_NAME, FunctionKind, Overload
from dsdb.sql.functions.registry import TYPE_CODES, type_of_code

_INTRODUCTION = """\
# Functions and operators

These functions and operators give PostgreSQL's results; others are [absent](absent.md).
`T` in a call stands for one type throughout; the last column lists the types that
it may be, and is empty for all types. Numbers are `smallint`, `integer`, `bigint`, `numeric`, `real` and `double` (`double precision`).
`timestamptz` is `timestamp with time zone`. `subtype` is the type of a range's bounds. Arguments in brackets are optional.

Some have their own syntax:

| | |
|---|---|
| logic | `AND`, `OR`, `NOT`, `CASE`, `COALESCE` |
| comparison | `=`, `<>`, `<`, `<=`, `>`, `>=`, also of rows; `BETWEEN [SYMMETRIC]`, `IN`, `= ANY`, `= ALL` |
| arrays | `ARRAY[…]`, `ARRAY(SELECT …)`, `a[1]`, `a[1][2]`, `a[1:2]`; `VARIADIC` (in `json_build_…`, `num_nulls` of a fixed length) |
| rows (`SELECT`, `FROM`) | `generate_series`, `unnest`, `regexp_matches`, `regexp_split_to_table`, `string_to_table`, `jsonb_each` … |
| tests | `IS [NOT] NULL`, `TRUE`, `FALSE`, `UNKNOWN`; `IS [NOT] DISTINCT FROM` |
| patterns | `LIKE` (`~~`), `ILIKE` (`~~*`), with `ESCAPE` or `ANY` |
| types | `CAST(… AS …)`, `::`, a type's name as a function (`date(x)`, `int8(x)`), `INTERVAL '…'` |
| [ranges](ranges.md) | `int4range(lower, upper [, '[)'])`, `int4multirange(range …)` and so on for each type; `unnest(multirange)` |
| JSON of any values | `to_json`, `row_to_json`, `array_to_json`, `json_build_object`, `json_build_array`, `json_extract_path`; `jsonb…` |
| [SQL/JSON](json.md) | `JSON_VALUE`, `JSON_QUERY`, `JSON_EXISTS`, `JSON_TABLE`, `JSON_OBJECT`, `JSON_ARRAYAGG`, `IS JSON`, … |
| chance | `random(min, max)`, `random_normal([mean [, stddev]])`, `array_sample(T[], n)`, `array_shuffle(T[])` |
| input | `pg_input_is_valid(text, type)`, `pg_input_error_info(text, type)`; a user's type must be a constant, outside definitions |
| text | `SUBSTRING(… FROM … FOR …)`, `TRIM(…)`, `POSITION(… IN …)`, `OVERLAY(…)` |
| | `quote_literal` and `quote_nullable` cast a value of any type to text |
| | `show_limit()` and `set_limit(real)` read and change the setting `pg_trgm.similarity_threshold` |
| time | `EXTRACT(… FROM …)`, `AT TIME ZONE '…'`, `AT LOCAL`, `(…, …) OVERLAPS (…, …)` |
| clock | `'now'`, `'today'`, `'tomorrow'`, `'yesterday'`, `now()`, `CURRENT_DATE`, `CURRENT_TIME[STAMP]`, `LOCALTIME[STAMP]` |
| | `age(x)`, `timeofday()`, `pg_postmaster_start_time()`, which is the start of the connected node |
| | `now()` is the start of the transaction, `statement_timestamp()` that of the statement; `clock_timestamp()` advances within one |
| Unicode | `normalize(…, NFC)`, `… IS [NOT] [NFC] NORMALIZED`, and the other forms |
| transactions | `txid_current()`, `pg_current_xact_id()`, `…_if_assigned()`: a `bigint` that is unique, but not in the order of commits |
| sizes | `pg_column_size`: as in PostgreSQL without compression; `numeric`, `jsonb`, bits and arrays count as their text |
| session | `CURRENT_USER`, `current_database()`, `version()`, `pg_backend_pid()`, `current_setting`, `system_timestamp()` |
| | `current_query()`: the text that the client has sent, also within a routine or trigger |
| | `system_user`: `scram-sha-256:name`, `cert:name`, or NULL after a log-in without proof |
| sequences | `nextval`, `setval`, `currval`, `lastval`, `pg_sequence_last_value` |
| [advisory locks](README.md#advisory-locks) | `pg_advisory_[xact_]lock`, `pg_try_advisory_[xact_]lock`, `pg_advisory_unlock`; `…_shared` |
| [notifications](README.md#notifications) | `pg_notify`, `pg_listening_channels`, `pg_notification_queue_usage` |
| [large objects](large-objects.md) | `lo_create`, `lo_open`, `loread`, `lowrite`, `lo_get`, `lo_put`, `lo_unlink` and the others |
| other effects | `set_config`, `pg_sleep[_for]`, `pg_cancel_backend`, `pg_terminate_backend`, `setseed` (which no `DEFAULT` follows) |
| catalogue | PostgreSQL's functions for clients: `format_type`, `pg_get_…def`, `obj_description`, `to_regclass`, `has_…_privilege`, … |
| | `pg_describe_object`, `pg_identify_object`, `pg_index_has_property`, `information_schema._pg_…`, `pg_get_keywords`, … |

Without a [locale or a collation](collations.md), text is ordered by code points, and `upper`, `lower`, `initcap` and `ILIKE` change letters
of every script one by one, as PostgreSQL does in a database with a UTF-8 locale:
`upper('ß')` is `ß`, `lower('İ')` is `i`.
"""
_SECTIONS = (
    (FunctionKind.SCALAR, "Functions and operators of values", "They can be used in every expression, also in `CHECK` and `DEFAULT`."),
    (
        FunctionKind.AGGREGATE,
        "Aggregates",
        "They can be used in queries. `mode`, `percentile_cont` and `percentile_disc` take their last argument as `WITHIN GROUP\n"
        "(ORDER BY …)`, and the latter two one fraction or an array. With values and `WITHIN GROUP`, `rank`, `dense_rank`,\n"
        "`percent_rank` and `cume_dist` give the place of a further row.",
    ),
    (FunctionKind.WINDOW, "Window functions", "They can be used in queries, with `OVER`, as aggregates can."),
)
_PLACES = {(True, True): "rows and queries", (True, False): "rows; queries only over constants", (False, True): "queries"}
_SHORT = {
    "float8": "double",
    "time": "time",
    "timestamp": "timestamp",
    "timestamptz": "timestamptz",
    "any": "T",
    "each": "any",
    "anyarray": "T[]",
}
"""Names of types on the page, if they differ from SQL's."""
_SIGNS = {"neg": "-", "pos": "+"}
_NUMBERS = ("int2", "int4", "int8", "numeric", "float4", "float8")
_VARIABLE = "any"
"""The type code for arguments that all have the same type, whatever it is."""
_CONVERTED = {
    **{name: (("each",) * (1 + ("object" in name)), False) for name in BY_NAME if name.startswith("json") and "_agg" in name},
    **dict.fromkeys(("concat_ws", "format"), (("text", "each"), True)),
    "concat": (("each",), True),
}
"""The arguments of functions whose overloads get texts that the binder makes of them, and whether the last one can be repeated."""


def page() -> str:
    """Return the page as Markdown.  Overloads that differ only in a type or in optional arguments share a row."""
    parts = [_INTRODUCTION]
    for kind, title, places in _SECTIONS:
        parts.append(f"## {title}\n\n{places}\n\n| call | result | T |\n|---|---|---|")
        for name in sorted(name for name in BY_NAME if not name.isupper()):
            overloads = [each for each in BY_NAME[name] if each.kind is kind and not each.reads_catalog and not each.has_effect]
            parts += _rows(name, _as_called(overloads))
        parts.append("")
    return "\n".join(parts).rstrip()


def _as_called(overloads: Sequence[Overload]) -> Sequence[Overload]:
    """Return the overloads of a function with the arguments that users write."""
    if not overloads or overloads[0].name not in _CONVERTED:
        return overloads
    arguments, variadic = _CONVERTED[overloads[0].name]
    return [msgspec.structs.replace(overloads[0], arguments=arguments, variadic=variadic)]


class _Form(msgspec.Struct, frozen=True):
    """A call on the page.  required: number of arguments that are not optional.  types: the types that `any` stands for, () for all."""

    arguments: tuple[str, ...]
    result: str
    required: int
    variadic: bool = False
    types: tuple[str, ...] = ()


def _rows(name: str, overloads: Sequence[Overload]) -> list[str]:
    """Return the rows for a function.  Calls with the same result and types share a row."""
    calls: dict[str, list[str]] = defaultdict(list)
    for form in _merge_types(_merge_optional(overloads)):
        types = ["numbers", *form.types[len(_NUMBERS) :]] if form.types[: len(_NUMBERS)] == _NUMBERS else form.types
        shown = _call(name, [_short(code) for code in form.arguments], form).replace("|", "\\|")
        calls[f"{_short(form.result)} | {', '.join(map(_short, types))}"].append(f"`{shown}`")
    return [f"| {', '.join(shown)} | {result} |".replace("|  |", "| |") for result, shown in calls.items()]


def _merge_optional(overloads: Sequence[Overload]) -> list[_Form]:
    """Merge overloads that differ only in additional arguments at the end."""
    forms: list[_Form] = []
    for each in overloads:
        last = forms[-1] if forms else None
        if last and (last.arguments, last.result) == (each.arguments[:-1], each.result) and last.arguments:
            forms[-1] = msgspec.structs.replace(last, arguments=each.arguments)
        else:
            forms.append(_Form(each.arguments, each.result, len(each.arguments), each.variadic))
    return forms


def _merge_types(forms: Sequence[_Form]) -> list[_Form]:
    """Merge forms that differ in one type only, the largest groups first."""
    groups: dict[_Form, dict[str, _Form]] = defaultdict(dict)
    for form in forms:
        for code in dict.fromkeys(form.arguments):
            for count in (len(form.arguments), 1):
                groups[_generalize(form, code, count)][code] = form
    merged: dict[_Form, _Form] = {}
    for general, members in sorted(groups.items(), key=lambda group: -len(group[1])):
        left = {code: form for code, form in members.items() if form not in merged}
        if len(left) > 1:
            merged |= dict.fromkeys(left.values(), msgspec.structs.replace(general, types=tuple(left)))
    return list(dict.fromkeys(merged.get(form, form) for form in forms))


def _generalize(form: _Form, code: str, count: int) -> _Form:
    """Replace a type by `any`: its first `count` occurrences among the arguments, and the result."""
    arguments = list(form.arguments)
    for place in [place for place, each in enumerate(arguments) if each == code][:count]:
        arguments[place] = _VARIABLE
    return msgspec.structs.replace(form, arguments=tuple(arguments), result=_VARIABLE if form.result == code else form.result)


def _short(code: str) -> str:
    if code.endswith("[]"):
        return f"{_short(code.removesuffix('[]'))}[]"
    return _SHORT.get(code) or (type_of_code(code).general_name if code.removesuffix("[]") in TYPE_CODES else code)


def _call(name: str, arguments: Sequence[str], form: _Form) -> str:
    if name in _SIGNS:
        return f"{_SIGNS[name]} {arguments[0]}"
    if not name[0].isalpha():
        return f" {name} ".join(arguments[:2]) if len(arguments) > 1 else f"{name} {arguments[0]}"
    required = ", ".join(arguments[: form.required]) or ("*" if name == "count" else "")
    required += " …" if form.variadic else ""
    optional = "".join(f" [, {argument}" for argument in arguments[form.required :])
    return f"{name}({required}{optional}{']' * (len(arguments) - form.required)})"


def describe() -> str:
    """Return a complete list of overloads as Markdown, in a fixed order, to compare versions."""
    parts = []
    for kind, title, _ in _SECTIONS:
        parts.append(f"## {title}\n\n| call | result | runs in |\n|---|---|---|")
        for name in sorted(name for name in BY_NAME if not name.isupper()):
            parts += [_row(overload) for overload in BY_NAME[name] if overload.kind is kind]
        parts.append("")
    return "\n".join(parts)


def _shown(code: str) -> str:
    return type_of_code(code).general_name if code.removesuffix("[]") in TYPE_CODES else "any"


def _row(overload: Overload) -> str:
    arguments = [_shown(code) for code in overload.arguments]
    if overload.variadic:
        arguments[-1] += " …"
    name = overload.name
    if name[0].isalpha() or not arguments:
        call = f"{name}({', '.join(arguments)})"
    else:
        call = f" {name} ".join(arguments) if len(arguments) == 2 else f"{name} {arguments[0]}"
    if name in _SIGNS:
        call = f"{_SIGNS[name]} {arguments[0]}"
    in_rows = overload.evaluate is not None or overload.has_effect
    in_engine = overload.engine is not None or overload.plain_function is not None or not in_rows
    place = _PLACES[in_rows, in_engine]
    return f"| `{call}` | {_shown(overload.result)} | {place} |".replace("||", "\\|\\|")


if __name__ == "__main__":
    print(page())
