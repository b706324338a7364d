"""`create_function` sends a function's source with all that it uses, and gives it the values that its type hints promise."""

import datetime
import functools
import re
import threading
import uuid
import xml.sax.saxutils
from collections.abc import Callable, Iterator
from decimal import Decimal
from math import sqrt
from typing import TYPE_CHECKING, Annotated, Any

import numpy as np
import pandas as pd
import pyarrow as pa
import pyarrow.compute as pc
import pytest
import trio
from numpy.typing import NDArray

import dsdb
from dsdb.driver.connection import Connection
from dsdb.driver.functions.definition import create_function_text

if TYPE_CHECKING:
    from fractions import Fraction

type Cents = int
type Maybe[T] = T | None
type Same[T = str] = T
type Second[A, B] = list[B]
type Real = np.float64
type Nothing = None
type Tree = list[Tree]
type Share = Fraction

WORDS = re.compile(r"\w+")
WEIGHTS = {"a": (1, Decimal("0.5")), "$python$": None}
LOCK = threading.Lock()


@pytest.fixture(scope="module")
def connection() -> Iterator[Connection]:
    with dsdb.connect(autocommit=True) as opened:
        opened.execute("CREATE TABLE t (id INT PRIMARY KEY, s TEXT); INSERT INTO t VALUES (1, 'a <b'), (4, NULL)")
        yield opened


def shouting(function: Callable[..., str]) -> Callable[..., str]:
    @functools.wraps(function)
    def wrapper(*values: Any) -> str:
        return function(*values).upper()

    return wrapper


def depth(count: int) -> int:
    return count and 1 + depth(count - 1)


def test_a_function_takes_along_what_it_uses(connection: Connection) -> None:
    suffix = """?
    !"""

    @shouting
    def described(text: str | None, number: int, mark: str = "'") -> str:
        words = len(WORDS.findall(text or ""))
        return f"{xml.sax.saxutils.escape(text or '')}{mark} {words} {sqrt(depth(number))} {WEIGHTS['a'][1]}" + suffix

    assert connection.create_function(described) is described
    found = connection.execute("SELECT described(s, id), described(s, NULL) FROM t ORDER BY id").fetchall()
    assert found == [(described("a <b", 1), None), (described(None, 4), None)]


@pytest.mark.parametrize("side_effects", [False, True])
def test_values_have_the_types_of_the_hints(connection: Connection, side_effects: bool) -> None:
    def mixed(day: datetime.date, key: uuid.UUID, price: Decimal, data: dict, items: list[int], at: datetime.datetime | None) -> dict:
        return {"all": [day.year, key.int, str(price * 2), data["k"], sum(items), at and at.hour]}

    connection.create_function(mixed, replace=True, side_effects=side_effects)
    call = "SELECT mixed('2024-01-02', '00000000-0000-0000-0000-000000000007', 1.50, '{\"k\": null}', '{1,2}', ?)::text"
    assert connection.execute(call, ["2024-01-02 03:00"]).fetchone() == ('{"all": [2024, 7, "3.00", null, 3, 3]}',)


@pytest.mark.long
def test_a_vectorised_function_takes_series(connection: Connection) -> None:
    def following(numbers: Annotated[pd.Series, "bigint"], texts: Annotated[pd.Series, "text"]) -> Annotated[pd.Series, "bigint"]:
        return (numbers + 1).where(texts.str.startswith("a"))

    connection.create_function(following)
    rows = "(VALUES (1, 9007199254740993, 'a'), (2, NULL, 'a'), (3, 5, 'b')) AS v(id, n, s)"
    assert connection.execute(f"SELECT following(n, s) FROM {rows} ORDER BY id").fetchall() == [(9007199254740994,), (None,), (None,)]

    def positive(number: int) -> int:
        return number if number > 0 else pd.NA

    connection.create_function(positive)
    assert connection.execute("SELECT positive(1), positive(0)").fetchone() == (1, None)


@pytest.mark.long
def test_hints_of_arrays_make_a_vectorised_function(connection: Connection) -> None:
    def lengths(texts: pa.StringArray) -> Annotated[pa.Array, "smallint"]:
        return pc.utf8_length(texts)

    def roots(numbers: NDArray[np.float64]) -> NDArray[np.float64]:
        return np.sqrt(numbers)

    connection.create_function(lengths)
    connection.create_function(roots, "public.root")
    assert connection.execute("SELECT lengths(s), root(lengths(s)) FROM t ORDER BY id").fetchall() == [(4, 2.0), (None, None)]


@pytest.mark.long
def test_an_asynchronous_connection_creates_functions() -> None:
    def answer() -> int:
        return plpy.execute("SELECT 42 AS n")[0]["n"]  # noqa: F821 (the database defines it)

    async def main() -> object:
        async with await dsdb.connect_async() as connection:
            await connection.create_function(answer)
            return await (await connection.execute("SELECT answer()")).fetchone()

    assert trio.run(main) == (42,)


def without_hint(x) -> int: ...
def with_other_hint(x: complex) -> int: ...
def half_vectorised(x: pa.Int64Array) -> int: ...
def with_keyword(*, x: int) -> int: ...


def with_lock(x: int) -> bool:
    return LOCK.locked()


def with_global(x: int) -> None:
    global WORDS
    WORDS = x


@pytest.mark.parametrize(
    ("function", "message"),
    [
        (lambda: 1, "defined with def"),
        (len, "defined with def"),
        (without_hint, "needs a type hint for x"),
        (with_other_hint, "no SQL type"),
        (half_vectorised, "must take and return only arrays"),
        (with_keyword, "one value for each position"),
        (with_lock, "LOCK, which with_lock uses, is or contains a lock"),
        (with_global, "assigns to a variable outside"),
    ],
)
def test_what_cannot_be_sent_is_refused(function: Callable[..., Any], message: str) -> None:
    with pytest.raises(dsdb.ProgrammingError, match=message):
        create_function_text(function, None, replace=False, side_effects=False)


def test_callproc_raises_the_error_of_its_function() -> None:
    with dsdb.connect(autocommit=True) as own:
        own.execute("CREATE FUNCTION outer_one() RETURNS int LANGUAGE plpgsql AS 'BEGIN RETURN inner_one(); END'")
        with pytest.raises(dsdb.ProgrammingError, match="inner_one") as caught:
            own.cursor().callproc("outer_one")
        assert caught.value.sqlstate == "42883"


def test_type_aliases_stand_for_their_values(connection: Connection) -> None:
    def priced(cents: Cents, tip: Maybe[Cents], unit: Same, more: Second[str, Cents]) -> Maybe[Same[str]]:
        return f"{cents + (tip or 0) + sum(more)} {unit}"

    def halved(values: NDArray[Real]) -> Same[NDArray[np.float64]]:
        return values / 2

    def ignored(cents: Cents | None) -> Nothing:
        pass

    connection.create_function(priced)
    assert connection.execute("SELECT priced(5, NULL, 'ct', '{1,2}')").fetchone() == ("8 ct",)
    assert "float8) RETURNS float8" in create_function_text(halved, None, replace=False, side_effects=False)
    assert "(cents bigint) RETURNS void" in create_function_text(ignored, None, replace=False, side_effects=False)


def test_a_hint_that_cannot_be_evaluated_is_named(connection: Connection) -> None:
    def direct(share: Fraction) -> int:
        return 1

    def aliased(share: Maybe[Share]) -> int:
        return 1

    def endless(tree: Tree) -> int:
        return 1

    for function in (direct, aliased):
        with pytest.raises(dsdb.ProgrammingError, match=f"hints of {function.__name__} .*'Fraction'"):
            connection.create_function(function)
    with pytest.raises(dsdb.ProgrammingError, match="endless contains itself"):
        connection.create_function(endless)
