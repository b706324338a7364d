"""Prints the operators of JSONB so that DuckDB's parser answers for most values, and Python only for the rest.

    doc -> 'user' ->> 'name'      one parse of doc, for the path $."user"."name"
    doc @> '{"tags": ["a"]}'      a search in doc for texts of the constant; if they are all there, a test of each path

DuckDB writes a part anew.  That gives the text of JSONB for integers, booleans, null, and strings without escapes.  It would lose
digits of other numbers, and the blanks in arrays and objects, so these are cut out of the text: a number by a search for its key, all
else in Python (`dsdb.sql.functions.json.columns`).

The fast paths for operators take the operands of a call.  They return None unless the second is a constant without escapes.
"""

from collections.abc import Callable, Iterator, Mapping, Sequence
from functools import partial
from typing import Any, NamedTuple, TypeAlias

from dsdb.sql.functions.json import access, columns
from dsdb.sql.functions.json.operators import AS_TEXT_UDF, MEMBER_UDF
from dsdb.sql.functions.sort_keys import duckdb_canonical_json
from dsdb.sql.text.characters import is_digits
from dsdb.sql.text.names import quoted_text
from dsdb.sql.types.duckdb_operands import Operand, literal_of, once
from dsdb.sql.types.json_text import canonical_numbers, jsonb_text, value_of
from dsdb.sql.types.sql_type import JSONB, TEXT

CONTAINED_CHARS_MAX = 300
"""Longest constant of @> that is printed as tests.  Each test parses the document."""
KEYS_MAX = 16
"""Most steps of a path, and keys of ?| and ?&."""
_ELEMENT, _STEP, _CONTAINS = '"py ->(jsonb,int4)"', '"py JSON_SUBSCRIPT(jsonb,text)"', '"py @>(jsonb,jsonb)"'
_TYPE_OF = """invoke(lambda t: CASE t[1] WHEN '{{' THEN 'object' WHEN '[' THEN 'array' WHEN '"' THEN 'string' WHEN 'n' THEN 'null'
    WHEN 't' THEN 'boolean' WHEN 'f' THEN 'boolean' ELSE CASE WHEN t IS NOT NULL THEN 'number' END END, {0})"""
_NO, _MAYBE, _YES = "0", "1", "2"
"""The results of a test for containment.  `least` is their AND, and `greatest` their OR."""

JSON_MACROS = (
    # Whether a text may be DuckDB's spelling of an array, an object, or a number with a fraction, which is shorter than a UUID.
    """json_is_rewritten(a) AS invoke(lambda t, first: CASE WHEN first > ascii('9') THEN first IN (ascii('['), ascii('{'))
        ELSE strlen(t) < 32 AND (contains(t, '.') OR contains(t, 'e')) END, a, ascii(a))""",
    # The number that follows a key which occurs once in a document.
    """json_after_key(a, key) AS invoke(lambda number: CASE WHEN strlen(number) BETWEEN 1 AND 100 THEN number END,
        invoke(lambda pieces: CASE WHEN len(pieces) = 2 THEN regexp_extract(pieces[2], '^[-.0-9]*') END, string_split(a, key)))""",
    # The key of `json_text.sort_key`: the sign, the exponent plus 5000, and the digits without zeros at their ends.
    """jsonb_magnitude(a) AS invoke(lambda t: CASE WHEN starts_with(t, '0')
        THEN invoke(lambda n, d: concat(5001 - n + strlen(d), rtrim(d, '0')), strlen(t), ltrim(t, '0.'))
        WHEN ends_with(t, '0') OR contains(t, '.') THEN concat(4998 + strpos(t || '.', '.'), rtrim(replace(t, '.', ''), '0'))
        ELSE concat(4999 + strlen(t), t) END, a)""",
    """jsonb_number_key(a) AS invoke(lambda minus, m: CASE WHEN minus THEN concat('30', translate(m, '0123456789', '9876543210'), ':')
        WHEN strlen(m) = 4 THEN '31' ELSE concat('32', m, ' ') END,
        starts_with(a, '-'), jsonb_magnitude(CASE WHEN starts_with(a, '-') THEN a[2:] ELSE a END))""",
)
"""Macros for JSONB, which each DuckDB database defines."""


class Step(NamedTuple):
    """A step into a document.

    path: in DuckDB's syntax; function, argument: the call that takes the step exactly; may_miss: the path can find nothing where
    the call finds something, namely a scalar as its own element 0, or a member whose key is a number; key: of a member.
    """

    path: str
    function: str
    argument: str
    may_miss: bool = False
    key: str | None = None


FastPath: TypeAlias = Callable[..., str | None]
"""The operands of a call → faster SQL than that of its overload, or None."""
StepsOf: TypeAlias = Callable[[Operand], Sequence[Step | None]]
"""The printed place of a part → its steps, with None for one that DuckDB cannot take."""


class _Part(Operand):
    """A printed part of a document, which also knows where it is.  An operator on it extends the path."""

    as_text: bool
    document: str
    steps: Sequence[Step]


def _key_step(key: str | None) -> Step | None:
    return Step(f'."{key}"', MEMBER_UDF, f"'{key}'", key=key) if key is not None and columns.PLAIN_KEY.fullmatch(key) else None


def key_steps(key: Operand) -> list[Step | None]:
    """Return the step of `-> text`."""
    return [_key_step(literal_of(key))]


def index_steps(index: Operand) -> list[Step | None]:
    """Return the step of `-> integer`."""
    at = index.value
    return [Step(f"[{at}]", _ELEMENT, index, may_miss=at == 0) if isinstance(at, int) and at >= 0 else None]


def path_steps(path: Operand) -> list[Step | None]:
    """Return the steps of `#>`."""
    return [_named_step(name) for name in _texts_of(path)] or [None]


def subscript_steps(name: Operand) -> list[Step | None]:
    """Return the step of `[text]`."""
    return [None if (literal := literal_of(name)) is None else _named_step(literal)]


def _named_step(name: str) -> Step | None:
    if not access.INDEX.fullmatch(name):
        return _key_step(name)
    return Step(f"[{int(name)}]", _STEP, f"'{name}'", may_miss=True) if is_digits(name) else None


def _texts_of(array: Operand) -> Sequence[str]:
    """Return the items of a short, flat constant text[] without NULLs; none for other arrays."""
    items = array.value if isinstance(array.value, tuple) and len(array.value) <= KEYS_MAX else ()
    texts = [item for item in items if isinstance(item, str)]
    return texts if len(texts) == len(items) else ()


def part(steps_of: StepsOf, document: str, place: Operand, *, as_text: bool = False, is_jsonb: bool = True) -> str | None:
    """Print a part of a document.  DuckDB would read the first of equal keys in JSON, not the last."""
    given = steps_of(place)
    if len(steps := list(filter(None, given))) < len(given):
        return None
    if not is_jsonb:
        return _exact(document, steps, as_text=as_text)
    return _extended(document, steps, as_text=as_text)


def _extended(document: str, steps: Sequence[Step], *, as_text: bool) -> _Part:
    """Print a part of a JSONB, which may be a part itself."""
    if isinstance(document, _Part):
        steps, document = [*document.steps, *steps], document.document
    text = _with_found(document, steps, as_text, partial(_corrected, steps, as_text))
    return _Part.of(text, TEXT if as_text else JSONB, document=document, steps=steps, as_text=as_text)


def _with_found(document: str, steps: Sequence[Step], as_text: bool, printed: Callable[[str, str], str]) -> str:
    """Print a function of a document and of DuckDB's text of its part, which parses the document once."""
    extract = "json_extract_string({}, '{}')".format if as_text else _extracted
    return once(lambda whole: once(printed, whole, extract(whole, _path(steps))), document)


def by_integer(text: str, duckdb_type: str, of_integer: Callable[[str], str], of_part: Callable[[str], str]) -> str | None:
    """Print a function of a part, with a fast path for the parts that are integers of a type.  None for SQL that is no part."""
    if not isinstance(text, _Part):
        return None

    def printed(whole: str, found: str) -> str:
        # DuckDB's cast also takes fractions and other spellings.
        number = once("CASE WHEN CAST({0} AS VARCHAR) = {1} THEN {0} END".format, f"TRY_CAST({found} AS {duckdb_type})", found)
        return f"coalesce({of_integer(number)}, {of_part(_corrected(text.steps, text.as_text, whole, found))})"

    return _with_found(text.document, text.steps, text.as_text, printed)


def part_as_text(text: str) -> str | None:
    """Print a part of a JSONB as text; None for SQL that is no part."""
    return _extended(text, [], as_text=True) if isinstance(text, _Part) else None


def _exact(document: str, steps: Sequence[Step], *, as_text: bool) -> str:
    for step in steps:
        document = f"{step.function}({document}, {step.argument})"
    return f"{AS_TEXT_UDF}({document})" if as_text else document


def _corrected(steps: Sequence[Step], as_text: bool, document: str, found: str) -> str:
    """Print a part, given DuckDB's text of it."""
    exact = _exact(document, steps, as_text=as_text)
    if as_text:
        # Without its quotes, a string may look like any other value.
        other = f"CASE json_type({document}, '{_path(steps)}') WHEN 'VARCHAR' THEN {found} ELSE {exact} END"
        branches = ""
    else:
        other = exact
        branches = f"""WHEN starts_with({found}, '"') THEN CASE WHEN contains({found}, '\\') THEN {exact} ELSE {found} END """
    branches += f"WHEN json_is_rewritten({found}) THEN coalesce({_after_key(steps, document)}, {other})"
    if (missing := next((at for at, step in enumerate(steps) if step.may_miss), None)) is not None:
        branches += f" WHEN CASE WHEN {found} IS NULL THEN {_extracted(document, _path(steps[:missing]))} <> '[]' END THEN {exact}"
    return f"CASE {branches} ELSE {found} END"


def _after_key(steps: Sequence[Step], document: str) -> str:
    """Print the text of a part that exists, if it is a number that its key alone finds; else NULL."""
    # A search is slow if its first character is frequent, as a quote is.
    return f"""json_after_key({document}, '{steps[-1].key}": ')""" if steps[-1].key is not None else "NULL"


def number_of_part(text: str) -> str | None:
    """Print a part as a plain DECIMAL if its key alone finds a number, and else NULL.  None for SQL that is no part."""
    if not isinstance(text, _Part) or (steps := text.steps)[-1].key is None:
        return None
    is_number = "json_type({}, '{}') IN ('DOUBLE', 'UBIGINT', 'BIGINT')"
    return once(lambda whole: f"CASE WHEN {is_number.format(whole, _path(steps))} THEN {_after_key(steps, whole)} END", text.document)


def needed_text(constant: str, *, as_text: bool) -> str | None:
    """Return a text that is in each document of which a part equals a constant; None if there is no simple one."""
    text = constant if as_text else canonical_numbers(constant).strip('"')
    return text if columns.PLAIN_KEY.fullmatch(text) and (as_text or constant[0] not in "[{") else None


def _path(steps: Sequence[Step]) -> str:
    return "$" + "".join([step.path for step in steps])


def _extracted(document: str, path: str) -> str:
    return f"CAST(json_extract({document}, '{path}') AS VARCHAR)"


def length(array: str) -> str:
    """Print jsonb_array_length."""
    template = "CASE WHEN starts_with({0}, '[') THEN CAST(json_array_length({0}) AS INTEGER) WHEN {0} IS NOT NULL THEN {1}({0}) END"
    python = '"py jsonb_array_length(jsonb)"'
    if not isinstance(array, _Part) or array.as_text or any(step.may_miss for step in array.steps):
        return once(lambda text: template.format(text, python), array)
    steps, path = array.steps, _path(array.steps)

    def checked(whole: str, count: str) -> str:
        # DuckDB gives 0 also for a part that is no array.
        is_wrong = f"CASE WHEN {count} = 0 THEN json_type({whole}, '{path}') <> 'ARRAY' END"
        return f"CASE WHEN {is_wrong} THEN {python}({_exact(whole, steps, as_text=False)}) ELSE CAST({count} AS INTEGER) END"

    return once(lambda whole: once(checked, whole, f"json_array_length({whole}, '{path}')"), array.document)


def has_key(document: str, key: Operand) -> str | None:
    """Print `?`."""
    return _has_keys(document, [literal_of(key)], "")


def has_keys(connector: str, document: str, keys: Operand) -> str | None:
    """Print `?|` or `?&`.  connector: OR or AND."""
    return _has_keys(document, _texts_of(keys), connector)


def _has_keys(document: str, keys: Sequence[str | None], connector: str) -> str | None:
    if not keys or not all(map(_key_step, keys)):
        return None

    def test(whole: str, key: str | None) -> str:
        in_object = f"""WHEN starts_with({whole}, '{{') THEN json_exists({whole}, '$."{key}"')"""
        in_others = f"""{whole} = '"{key}"' OR list_contains({_items(whole, "$")}, '"{key}"')"""
        return f"""CASE WHEN NOT contains({whole}, '{key}"') THEN FALSE {in_object} ELSE {in_others} END"""

    return once(lambda whole: f"({f' {connector} '.join([test(whole, key) for key in keys])})", document)


def _items(document: str, path: str) -> str:
    """Print the texts of an array's elements.  Other values have none."""
    return f"CAST(json_extract({document}, '{path}[*]') AS VARCHAR[])"


def contains(document: str, contained: Operand) -> str | None:
    """Print `@>`."""
    text = literal_of(contained)
    if text is None or len(text) > CONTAINED_CHARS_MAX or text.count("[") + text.count("{") > KEYS_MAX:
        return None
    if any(each in text for each in ("\\", "*", "'", '"":')):
        return None
    value = value_of(canonical_numbers(text))

    def decided(whole: str, result: str) -> str:
        return f"CASE WHEN {result} = {_MAYBE} THEN {_CONTAINS}({whole}, {contained}) ELSE {result} = {_YES} END"

    def printed(whole: str) -> str:
        # An array contains a scalar that is one of its elements, but only at the top.
        forms = [value] if isinstance(value, list | dict) else [value, [value]]
        tested = f"greatest({', '.join([_test(whole, '$', each, 0) for each in forms])})"
        found = " AND ".join([f"contains({whole}, {quoted_text(needed)})" for needed in dict.fromkeys(_needed_texts(value, ""))])
        return f"CASE WHEN {found} THEN {once(decided, whole, tested)} WHEN {whole} IS NOT NULL THEN FALSE END"

    return once(printed, document)


def _needed_texts(value: Any, before: str) -> Iterator[str]:
    """Yield texts that are in each JSONB that contains a value.  A number may go on with zeros."""
    if isinstance(value, dict) and value:
        for key, item in value.items():
            yield from _needed_texts(item, f'{key}": ')
    elif isinstance(value, list) and value:
        for item in value:
            yield from _needed_texts(item, "")
    else:
        # The search is slow if its first character is frequent.
        yield (before + jsonb_text(value)[: 1 if isinstance(value, list | dict) else None]).removeprefix('"')


def _test(document: str, path: str, value: Any, depth: int) -> str:
    """Print whether the part at a path contains a value: _NO, _MAYBE or _YES.  depth: the arrays around it."""
    if not isinstance(value, list | dict):
        return once(lambda found: _scalar_test(found, value), _extracted(document, path))
    if not value:
        return f"CASE json_type({document}, '{path}') WHEN '{'ARRAY' if isinstance(value, list) else 'OBJECT'}' THEN {_YES} ELSE {_NO} END"
    if isinstance(value, dict):
        return _all([_test(document, f'{path}."{key}"', item, depth) for key, item in value.items()])
    name = f"element_{depth}"
    tests = [_test(name, "$", item, depth + 1) if isinstance(item, list | dict) else _scalar_test(name, item) for item in value]
    any_item = f"coalesce(list_max(list_transform({{}}, lambda {name}: {{}})), {_NO})"
    return once(lambda items: _all([any_item.format(items, test) for test in tests]), _items(document, path))


def _all(tests: Sequence[str]) -> str:
    return f"least({', '.join(tests)})"


def _scalar_test(found: str, value: Any) -> str:
    text = jsonb_text(value)
    is_same = f"WHEN {found} = '{text}' THEN {_YES}"
    if text[0] in '"tfn':
        return f"CASE {is_same} ELSE {_NO} END"
    # DuckDB has rounded a number with a fraction to a double.
    is_equal = f"TRY_CAST({found} AS DOUBLE) = CAST('{text}' AS DOUBLE)"
    is_near = f"WHEN CASE WHEN ascii({found}) BETWEEN ascii('-') AND ascii('9') THEN {is_equal} END"
    return f"CASE {'' if '.' in text else is_same} {is_near} THEN {_MAYBE} ELSE {_NO} END"


def _paths_of_parts() -> Iterator[tuple[str, FastPath]]:
    for code in ("json", "jsonb"):
        of_code = partial(part, is_jsonb=code == "jsonb")
        yield f"JSON_STEP({code},text)", partial(of_code, subscript_steps)
        for arrow, place, steps_of in (("->", "text", key_steps), ("->", "int4", index_steps), ("#>", "text[]", path_steps)):
            if (code, place) != ("json", "int4"):
                yield f"{arrow}({code},{place})", partial(of_code, steps_of)
                yield f"{arrow}>({code},{place})", partial(of_code, steps_of, as_text=True)


JSON_FAST_PATHS: Mapping[str, FastPath] = {
    **dict(_paths_of_parts()),
    "JSON_SUBSCRIPT(jsonb,text)": partial(part, subscript_steps),
    "JSON_AS_TEXT(jsonb)": part_as_text,
    "CANONICAL(jsonb)": duckdb_canonical_json,
    "jsonb_typeof(jsonb)": _TYPE_OF.format,
    "jsonb_array_length(jsonb)": length,
    "@>(jsonb,jsonb)": contains,
    "<@(jsonb,jsonb)": lambda contained, document: contains(document, contained),
    **dict.fromkeys(("?(jsonb,text)", "jsonb_exists(jsonb,text)"), has_key),
    **dict.fromkeys(("?|(jsonb,text[])", "jsonb_exists_any(jsonb,text[])"), partial(has_keys, "OR")),
    **dict.fromkeys(("?&(jsonb,text[])", "jsonb_exists_all(jsonb,text[])"), partial(has_keys, "AND")),
}
