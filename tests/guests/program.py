"""A program that uses libraries, changes settings of its process, and uses dsdb in between.  It prints what it has seen, as JSON.

    python -P program.py '{"steps": [["sqlglot"], ["dsdb_embedded", "pandas"]], "modules": [], "url": "dsdb://…"}'

The steps of one list run in threads of their own.  A step of dsdb asserts its results; any other returns them.  At the end the program
imports `modules`, so that two processes have the same libraries.  It imports nothing from `tests`, so it runs with any release of dsdb.
"""

import builtins
import contextlib
import csv
import datetime as dt
import decimal
import gc
import importlib
import json
import locale
import logging
import os
import random
import resource
import signal
import socket
import sys
import threading
import time
import warnings
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from decimal import Decimal
from pathlib import Path
from types import FunctionType, ModuleType, SimpleNamespace
from typing import Any

WATCHED = ("sqlglot", "pandas", "polars", "dask", "duckdb", "pyarrow", "numpy", "trio", "openpyxl", "adbc_driver_manager")
"""Libraries whose modules are compared."""
DEPTH = 3
"""So far below the names of a module are objects searched for dsdb's code."""
STEPS: dict[str, Callable[[], Any]] = {}
LOGGED: list[str] = []


def step(function: Callable[[], Any]) -> Callable[[], Any]:
    STEPS[function.__name__] = function
    return function


# Libraries


@step
def sqlglot() -> Any:
    import sqlglot
    from sqlglot.optimizer import optimize

    query = "SELECT a, b::int + 1 AS c FROM t WHERE a > 1 AND true"
    tree = optimize(sqlglot.parse_one(query, read="postgres"), schema={"t": {"a": "int", "b": "text"}})
    bases = (sqlglot.exp.Expression, sqlglot.exp.Anonymous, sqlglot.Dialect, sqlglot.Parser, sqlglot.Generator)
    texts = [tree.sql(dialect) for dialect in ("duckdb", "postgres", "mysql")]
    return texts, sqlglot.parser.__file__, [sorted(each.__name__ for each in base.__subclasses__()) for base in bases]


@step
def pandas() -> Any:
    import sqlite3

    import pandas as pd

    with contextlib.closing(sqlite3.connect(":memory:")) as other:
        pd.DataFrame({"a": [1, 2, 2], "b": ["x", None, "z"]}).to_sql("t", other, index=False)
        frame = pd.read_sql("SELECT * FROM t WHERE a > ?", other, params=[0])
    return str(frame.dtypes), str(frame.groupby("a").count())


@step
def polars() -> Any:
    import polars as pl

    return str(pl.LazyFrame({"a": [1, 2], "b": [Decimal("1.5"), None]}).filter(pl.col.a > 0.5).collect())


@step
def dask() -> Any:
    import dask.dataframe as dd
    import pandas as pd

    frame = dd.from_pandas(pd.DataFrame({"a": [1.0, None, 3, 4], "b": pd.Series(list("wxyz"), dtype=object)}), npartitions=2)
    return repr(frame.b.dtype), frame.a.describe().compute().to_json()


@step
def duckdb() -> Any:
    import duckdb

    settings = duckdb.sql("SELECT name, value FROM duckdb_settings() ORDER BY 1").fetchall()
    return settings, duckdb.sql("SELECT 7 / 2, (SELECT count(*) FROM duckdb_functions() WHERE NOT internal)").fetchall()


@step
def pyarrow() -> Any:
    import pyarrow as pa
    import pyarrow.compute as pc

    return pa.cpu_count(), pa.io_thread_count(), pa.default_memory_pool().backend_name, pc.list_functions(), str(pa.array([1, None]))


@step
def trio() -> Any:
    import trio

    async def main() -> Any:
        await trio.lowlevel.checkpoint()
        return await trio.to_thread.run_sync(sum, [1, 2]), trio.to_thread.current_default_thread_limiter().total_tokens

    return trio.run(main)


# Settings of the program


@step
def set_sqlglot() -> None:
    import sqlglot
    from sqlglot.dialects.duckdb import DuckDB

    sqlglot.pretty = True
    DuckDB.tokenizer_class.KEYWORDS.pop("QUALIFY", None)


@step
def set_frames() -> None:
    import numpy as np
    import pandas as pd
    import polars as pl

    np.seterr(all="raise")
    pd.set_option("mode.string_storage", "python")
    pl.Config.set_tbl_rows(1)


@step
def set_duckdb() -> None:
    import duckdb

    duckdb.sql("SET GLOBAL integer_division = true; SET GLOBAL default_null_order = 'nulls_first'")


@step
def set_decimal() -> None:
    decimal.setcontext(decimal.Context(prec=3, rounding=decimal.ROUND_DOWN))


@step
def set_decimal_traps() -> None:
    decimal.getcontext().traps.update({decimal.Inexact: True, decimal.FloatOperation: True})


@step
def set_decimal_of_threads() -> None:
    decimal.DefaultContext.prec = 3
    decimal.DefaultContext.rounding = decimal.ROUND_DOWN
    decimal.getcontext()


@step
def set_warnings() -> None:
    warnings.simplefilter("error")


@step
def set_collector() -> None:
    gc.set_threshold(900, 11, 12)
    gc.disable()


@step
def set_frozen() -> None:
    gc.freeze()


@step
def set_import_hooks() -> None:
    plain = builtins.__import__
    builtins.__import__ = lambda *arguments, **options: plain(*arguments, **options)
    sys.meta_path.insert(0, SimpleNamespace(find_spec=lambda *_: None))


@step
def set_signals() -> None:
    for number in (signal.SIGINT, signal.SIGTERM, signal.SIGUSR1):
        signal.signal(number, lambda *_: None)


@step
def set_limits() -> None:
    socket.setdefaulttimeout(200)
    csv.field_size_limit(50_000)
    sys.setrecursionlimit(1500)


@step
def set_time_zone() -> None:
    os.environ["TZ"] = "Asia/Kathmandu"
    time.tzset()


# dsdb

_TABLE = """CREATE TEMP TABLE t (id int PRIMARY KEY, price numeric(12,4), note text);
INSERT INTO t VALUES (1, 12345.6789, 'a'), (2, 0.0001, NULL), (3, 7, 'c')"""
_PRICES = [Decimal("12345.6789"), Decimal("0.0001"), Decimal("7.0000")]


def expect(found: Any, expected: Any) -> None:
    assert repr(found) == repr(expected), f"{found!r}, expected {expected!r}"


def _use(target: str | None) -> None:
    import dsdb

    with dsdb.connect(target, autocommit=True) as connection:
        connection.execute(_TABLE)
        expect(connection.execute("SELECT sum(price) * ? FROM t", [Decimal("-1.0001")]).fetchall(), [(Decimal("-12353.91426790"),)])
        expect(connection.execute("SELECT 7 / 2, note FROM t ORDER BY note").fetchall(), [(3, "a"), (3, "c"), (3, None)])
        expect(connection.execute("SELECT price FROM t ORDER BY id").arrow()["price"].to_pylist(), _PRICES)
        texts = "(-price)::text, abs(price)::text, (price / 7)::text, to_char(price, '99999.99'), price::float8, price::int, price % 10"
        expected = ("-12345.6789", "12345.6789", "1763.6684142857142857", " 12345.68", 12345.6789, 12346, Decimal("5.6789"))
        expect(connection.execute(f"SELECT {texts} FROM t WHERE id = 1").fetchone(), expected)
        connection.execute("SELECT random(), gen_random_uuid()")
        times = "SELECT extract(epoch FROM timestamptz '2020-01-01 00:00:01.5'), extract(epoch FROM ?::interval), ?::timestamp::text"
        found = connection.execute(times, [dt.timedelta(days=400, microseconds=5), dt.datetime(2020, 1, 1)]).fetchone()
        expect(found, (Decimal("1577836801.500000"), Decimal("34560000.000005"), "2020-01-01 00:00:00"))


@step
def dsdb_import() -> None:
    importlib.import_module("dsdb")


@step
def dsdb_embedded() -> None:
    _use(None)


@step
def dsdb_driver() -> None:
    _use(ORDER["url"])


@step
def dsdb_dialect() -> None:
    import dsdb

    with dsdb.connect(autocommit=True, dialect="duckdb") as connection:
        connection.execute("CREATE TABLE t AS SELECT 7 AS a UNION ALL SELECT 8")
        expect(connection.execute("FROM t SELECT a / 2 QUALIFY row_number() OVER (ORDER BY a) = 1").fetchall(), [(3.5,)])


@step
def dsdb_files() -> None:
    import dsdb

    Path("prices.csv").write_text("id,price\n1,12345.6789\n2,0.12345678901234567890123\n")
    with dsdb.connect(ORDER["url"], autocommit=True) as connection:
        expect(connection.execute("SELECT max(price)::float8 FROM 'prices.csv' WHERE price > 12345.678").fetchall(), [(12345.6789,)])
        connection.execute("SET dialect = 'duckdb'")
        expect(connection.execute("FROM 'prices.csv' SELECT max(id)").fetchall(), [(2,)])
        with contextlib.suppress(dsdb.Error):
            connection.execute("CALL nothing('prices.csv')")  # sqlglot logs a warning about such a statement


@step
def dsdb_frames() -> None:
    import pandas as pd

    import dsdb

    with dsdb.connect(autocommit=True) as connection:
        connection.execute(_TABLE)
        expect(connection.execute("SELECT price FROM t ORDER BY id").df().price.tolist(), [12345.6789, 0.0001, 7.0])
        expect(connection.execute("SELECT price FROM t ORDER BY id").fetch_polars()["price"].to_list(), _PRICES)
        nested = pd.DataFrame({"v": [{"d": dt.timedelta(seconds=12345.5)}, {"e": float("inf")}]})
        found = connection.execute("SELECT v::text FROM ?", [nested]).fetchall()
        expect(found, [('{"d": "0 days 12345.500000 seconds"}',), ('{"e": "Infinity"}',)])
        pd.DataFrame({"price": _PRICES}).to_sql("u", connection.adbc, index=False)
        expect(pd.read_sql("SELECT max(price) AS p FROM u WHERE price > ?", connection.adbc, params=[1]).p.tolist(), _PRICES[:1])


@step
def dsdb_scans() -> None:
    import dsdb

    with dsdb.connect(autocommit=True) as connection:
        connection.execute(_TABLE.replace("TEMP ", "") + "; ALTER TABLE t SPLIT AT VALUES (2)")
        expect(connection.scan_polars("TABLE t").select("id").sum().collect().item(), 6)
        frame = connection.scan_dask("TABLE t")
        expect(float(frame.id.quantile(1.0).compute()), 3.0)


# What the program sees


def name_of(value: Any) -> str:
    """Name a function by its code, which `functools.wraps` does not copy, and any other object by its class."""
    if isinstance(value, FunctionType):
        return f"{value.__code__.co_filename}:{value.__code__.co_qualname}"
    kind = value if isinstance(value, type) else type(value)
    return f"{kind.__module__}.{kind.__qualname__}"


def process_state() -> dict[str, Any]:
    loggers = (logging.getLogger(), logging.getLogger("sqlglot"))
    return {
        "builtins": {name: name_of(value) for name, value in vars(builtins).items()},
        "import hooks": [sorted(map(name_of, hooks)) for hooks in (sys.meta_path, sys.path_hooks)],
        "collector": (gc.isenabled(), gc.get_threshold(), gc.get_freeze_count() > 1000, list(map(name_of, gc.callbacks))),
        "warnings": (sorted(map(str, warnings.filters)), name_of(warnings.showwarning)),
        "decimal": [(each.prec, each.rounding, str(each.traps)) for each in (decimal.getcontext(), decimal.DefaultContext)],
        "environment": dict(os.environ),
        "signals": [name_of(each) if callable(each) else each for each in map(signal.getsignal, sorted(signal.valid_signals()))],
        "signal mask": (sorted(signal.pthread_sigmask(signal.SIG_BLOCK, ())), signal.set_wakeup_fd(-1)),
        "hooks": list(map(name_of, (sys.excepthook, sys.unraisablehook, threading.excepthook, sys.gettrace(), sys.getprofile()))),
        "interpreter": (sys.getrecursionlimit(), sys.getswitchinterval(), sys.get_int_max_str_digits(), threading.stack_size(), sys.path),
        "limits": (socket.getdefaulttimeout(), csv.field_size_limit(), os.umask(0o22), locale.setlocale(locale.LC_ALL), os.getcwd()),
        "resources": {name: resource.getrlimit(getattr(resource, name)) for name in dir(resource) if name.startswith("RLIMIT_")},
        "logging": ([(each.level, len(each.handlers), len(each.filters)) for each in loggers], LOGGED),
        "random": random.random(),
    }


def guests_in(value: Any, path: str, depth: int, folder: str) -> Iterator[str]:
    """Yield the paths at which dsdb's functions, classes or objects lie in a value."""
    if isinstance(value, ModuleType | str | int | float):
        return
    if name_of(value).startswith(("dsdb", folder)):
        yield path
    elif depth:
        for key, member in members_of(value):
            yield from guests_in(member, f"{path}.{key if isinstance(key, str) else name_of(key)}", depth - 1, folder)


def members_of(value: Any) -> list[tuple[Any, Any]]:
    if isinstance(value, dict):
        return list(dict.items(value))
    if isinstance(value, list | tuple | set):
        return [(each, each) for each in value]
    with contextlib.suppress(AttributeError):
        return list(object.__getattribute__(value, "__dict__").items())
    return []


def library_state() -> dict[str, Any]:
    """Return the file of each module, its functions, classes and constants, and the places that hold something of dsdb."""
    folder = os.path.dirname(sys.modules["dsdb"].__file__) + os.sep if "dsdb" in sys.modules else "dsdb"
    state, seen = dict[str, Any](), set[int]()
    for name, module in sorted(sys.modules.items()):
        for key, value in sorted(vars(module).items()) if name.partition(".")[0] in WATCHED else ():
            if isinstance(value, FunctionType | type):
                state[f"{name}.{key}"] = name_of(value)
            elif isinstance(value, bool | int | str) and (key == "__file__" or not key.startswith("_")):
                state[f"{name}.{key}"] = value
            if id(value) not in seen and key != "__builtins__":
                seen.add(id(value))
                state |= dict.fromkeys(guests_in(value, f"{name}.{key}", DEPTH, folder), "of dsdb")
    return state


class Recorder(logging.Handler):
    def emit(self, record: logging.LogRecord) -> None:
        if not record.name.startswith("dsdb"):
            LOGGED.append(f"{record.name}: {record.getMessage()}")


def main() -> None:
    random.seed(1)
    logging.getLogger().addHandler(Recorder())
    results = []
    for names in ORDER["steps"]:
        if len(names) == 1:
            returned = [STEPS[names[0]]()]
        else:
            with ThreadPoolExecutor(len(names)) as threads:
                returned = list(threads.map(lambda name: STEPS[name](), names))
        results += [(name, each) for name, each in zip(names, returned) if not name.startswith("dsdb")]
    modules = [name for name in sys.modules if name.partition(".")[0] in WATCHED]
    # Public modules come first, as in a program: pyarrow turns a feature off if a private one begins a cycle of imports.
    for name in sorted(ORDER["modules"], key=lambda name: "._" in name):
        with contextlib.suppress(ImportError):  # another module has made it
            importlib.import_module(name)
    state = {f"result {at} of {name}": each for at, (name, each) in enumerate(results)} | process_state() | library_state()
    print(json.dumps({"modules": modules, "state": state}, default=str))


if __name__ == "__main__":
    ORDER = json.loads(sys.argv[1])
    main()
