"""Raises KeyboardInterrupt at a chosen one of the points at which Python runs signal handlers: a call, or the return from C code."""

import inspect
import sys
from collections.abc import Callable

import pyarrow as pa

_INSERT = "INSERT INTO public.sink SELECT n FROM ? AS given WHERE n < 0"
WORK = {
    "query": lambda connection: connection.execute("SELECT 1; SELECT 2").fetchall(),
    "large text": lambda connection: connection.execute("SELECT ?::text", ["x" * 300_000]).fetchall(),
    "stream": lambda connection: connection.execute("SELECT n, repeat('x', 200) FROM generate_series(1, 600) n").fetchall(),
    "pipeline": lambda connection: connection.cursor().executemany("DELETE FROM public.sink WHERE n = ?", [(1,), (None,), (3,)]),
    "table": lambda connection: connection.execute(_INSERT, [pa.table({"n": [1, 2]})]),
    "ping": lambda connection: connection.ping(),
}


def interrupt_at(point: int, work: Callable[[], object]) -> int:
    """Interrupt some work at a point in the driver, counted from 1.  Return the number of points that it has reached."""
    reached = 0

    def count(frame, event: str, _: object) -> None:
        nonlocal reached
        # Python ignores exceptions of finalizers, which also close generators.
        is_ignored = frame.f_code.co_name == "__del__" or (event == "call" and frame.f_code.co_flags & inspect.CO_GENERATOR)
        is_ours = frame.f_globals.get("__name__", "").startswith(("dsdb.driver", "dsdb.protocol"))
        if event in ("call", "c_return") and is_ours and not is_ignored and (reached := reached + 1) == point:
            raise KeyboardInterrupt

    sys.setprofile(count)
    try:
        work()
    except KeyboardInterrupt:
        if reached != point:
            raise
    finally:
        sys.setprofile(None)
    return reached
