import pytest

from dsdb.sql.functions import OVERLOADS, FunctionKind, choose
from dsdb.sql.functions.casts import cast_context, cast_function
from dsdb.sql.functions.sessions.routines import VECTOR_KEY
from dsdb.sql.statements.effects import EFFECTS
from dsdb.sql.types.sql_type import (
    BIGINT,
    BOOL,
    DATE,
    DOUBLE,
    INT,
    INT2VECTOR,
    NUMERIC,
    REAL,
    SMALLINT,
    TEXT,
    TIMESTAMP,
    UNKNOWN,
    SqlType,
    TypeName,
    array_of,
)
from dsdb.storage.datum import Kind


def test_every_overload_has_an_implementation() -> None:
    for overload in OVERLOADS.values():
        if overload.key == VECTOR_KEY:
            continue  # the user gives it
        if overload.has_effect:
            assert overload.name in EFFECTS or overload.name.endswith(("_ROUTINE", "_ROWS"))
            continue
        assert overload.duckdb is not None or overload.evaluate is not None, overload.key
        if overload.kind is not FunctionKind.SCALAR:
            assert overload.evaluate is None, overload.key
        else:
            assert overload.evaluate is not None, f"{overload.key} cannot be used in CHECK and DEFAULT, as the page says"


@pytest.mark.parametrize(
    ("name", "types", "arguments"),
    [
        ("+", [SMALLINT, INT], ("int4", "int4")),
        ("+", [INT, NUMERIC], ("numeric", "numeric")),
        ("+", [REAL, INT], ("float4", "float8")),
        ("+", [INT, UNKNOWN], ("int4", "int4")),
        ("+", [TIMESTAMP, UNKNOWN], ("timestamp", "interval")),
        ("sqrt", [INT], ("float8",)),
        ("round", [INT], ("float8",)),
        ("round", [NUMERIC], ("numeric",)),
        ("length", [UNKNOWN], ("text",)),
        ("length", [SqlType(TypeName.VARCHAR, length=3)], ("text",)),
        ("date_trunc", [UNKNOWN, DATE], ("text", "timestamptz")),
        ("date_trunc", [TEXT, TIMESTAMP], ("text", "timestamp")),
        ("sum", [BIGINT], ("int8",)),
        ("avg", [DOUBLE], ("float8",)),
    ],
)
def test_overloads_are_chosen_as_in_postgres(name: str, types: list[SqlType], arguments: tuple[str, ...]) -> None:
    overload = choose(name, tuple(types))
    assert overload is not None
    assert overload.arguments == arguments


def test_unsuitable_argument_types_match_no_overload() -> None:
    assert choose("+", (BOOL, INT)) is None
    assert choose("lower", (INT,)) is None


def test_every_possible_cast_has_a_function() -> None:
    types = [SqlType(name) for name in TypeName if name is not TypeName.UNKNOWN and not SqlType(name).definition.is_generic]
    types = [type_ for type_ in types if type_.kind is not Kind.ARRAY]
    types += [*map(array_of, types), INT2VECTOR]
    for source in types:
        for target in types:
            context = cast_context(source, target)
            if context is not None:
                function = cast_function(source, target)
                assert function is None or callable(function)


def test_like_is_fast_for_patterns_with_many_wildcards() -> None:
    from dsdb.sql.functions.texts.strings import like_pattern

    assert like_pattern("%a" * 50 + "b", "\\", False).fullmatch("a" * 3_000) is None
    for text, pattern, matches in (
        ("abcab", "%ab", True),
        ("aab", "a%ab", True),
        ("ab", "%a%ab", False),
        ("", "%%", True),
        ("a%b", "a\\%b", True),
    ):
        assert (like_pattern(pattern, "\\", False).fullmatch(text) is not None) == matches, (text, pattern)
