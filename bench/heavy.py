"""Does one heavy statement delay the others?  `python -m bench.heavy [FORM…]`, one node in this process.

For each of the heaviest statements that the limits allow, the bench prints its time, the event loop's longest step in processor time, and
the slowest of many reads by key beside it.  Other load on the machine changes the reads, but hardly the steps, so
`tests/bench/test_heavy.py` limits the steps.

Goal: no read takes more than 0.3 s.
"""

import gc
import sys
import time
from collections.abc import Callable, Mapping, Sequence

import click
import trio

from dsdb.cli.start import SWITCH_INTERVAL_S
from dsdb.env import Address
from dsdb.node.node import Node
from dsdb.node.node_config import NodeConfig
from dsdb.sql.errors import SqlError
from dsdb.sql.session.state.result import Parameter
from dsdb.sql.session.state.session_state import SessionState
from dsdb.sql.statements.executor import StatementExecutor
from dsdb.sql.types.sql_type import BIGINT, BYTEA, UNKNOWN

READ_GOAL_S = 0.3
PAUSE_S = 0.002
"""Between two reads."""
STEP_TOLD_S = 0.05
"""Print where a step ended if it took longer."""
TABLE = "CREATE TABLE t (id INT PRIMARY KEY, n INT, x TEXT, b BYTEA)"
ROWS = "INSERT INTO t SELECT i, i, 'x' || i::text, NULL FROM generate_series(1, 500) AS g(i)"
Form = tuple[str, tuple[Parameter, ...]]


def _numbers(count: int) -> tuple[Parameter, ...]:
    return tuple([Parameter(BIGINT, number) for number in range(count)])


def _listed(text: str, count: int, separator: str = ", ") -> str:
    return separator.join([text.replace("#", str(number)) for number in range(count)])


def forms(scale: float = 1.0) -> Mapping[str, Callable[[], Form]]:
    """Return statements by name.  With scale 1 they are about as large as the limits allow."""

    def of(count: int) -> int:
        return max(1, int(count * scale))

    large = of(15 << 20)
    return {
        "key IN (?, …)": lambda: (f"SELECT n FROM t WHERE id IN ({_listed('?', of(16_000))})", _numbers(of(16_000))),
        "column IN (?, …)": lambda: (f"SELECT n FROM t WHERE n IN ({_listed('?', of(16_000))})", _numbers(of(16_000))),
        "IN of literals": lambda: (f"SELECT n FROM t WHERE n IN ({_listed('#', of(24_000))})", ()),
        "= ANY (VALUES)": lambda: (f"SELECT n FROM t WHERE n = ANY (VALUES {_listed('(#)', of(8_000))})", ()),
        "OR": lambda: (f"SELECT n FROM t WHERE {_listed('n = #', of(2_000), ' OR ')}", ()),
        "CASE": lambda: (f"SELECT CASE n {_listed('WHEN # THEN #', of(8_000), ' ')} END FROM t", ()),
        "SELECT list": lambda: (f"SELECT {_listed('n + #', of(1_600))} FROM t", ()),
        "UNION ALL": lambda: (f"{_listed('SELECT n + # FROM t', of(100), ' UNION ALL ')}", ()),
        "WITH": lambda: (f"WITH {_listed('c# AS (SELECT # AS x)', of(400))} SELECT x FROM c0", ()),
        "INSERT of parameters": lambda: (f"INSERT INTO t (id, n) VALUES {_listed('(? + 100000, ?)', of(6_000))}", _pairs(of(6_000))),
        "UPDATE by parameters": lambda: (f"UPDATE t SET n = 0 WHERE n IN ({_listed('?', of(8_000))})", _numbers(of(8_000))),
        "many statements": lambda: (_listed("SELECT n FROM t WHERE id = #", of(1_000), "; "), ()),
        "length of bytes": lambda: ("SELECT length(?)", (Parameter(BYTEA, b"\\x00" * (large // 4)),)),
        "length of text": lambda: ("SELECT length(?)", (Parameter(UNKNOWN, "a'" * (large // 2)),)),
        "LIKE": lambda: ("SELECT ? LIKE '%b%'", (Parameter(UNKNOWN, "a" * large),)),
        "regular expression": lambda: ("SELECT length(regexp_replace(?, 'a', 'b', 'g'))", (Parameter(UNKNOWN, "ac" * (large // 40)),)),
        "hash": lambda: ("SELECT md5(?)", (Parameter(UNKNOWN, "a" * large),)),
        "bytes beside a table": lambda: ("SELECT count(*) FROM t WHERE b = ?", (Parameter(BYTEA, b"a" * large),)),
    }


def _pairs(count: int) -> tuple[Parameter, ...]:
    return tuple([Parameter(BIGINT, number // 2) for number in range(2 * count)])


class StepWatch(trio.abc.Instrument):
    """Measures the processor time of the event loop's longest step."""

    def __init__(self) -> None:
        self._began = 0.0
        self.longest_s = 0.0
        self.where = ""
        """The functions in which its task waited after that step."""

    def before_task_step(self, task: trio.lowlevel.Task) -> None:
        """Begin a step."""
        self._began = time.thread_time()

    def after_task_step(self, task: trio.lowlevel.Task) -> None:
        """End it."""
        took_s = time.thread_time() - self._began
        if took_s > self.longest_s:
            self.longest_s = took_s
            self.where = " ".join([frame.f_code.co_qualname for frame, _ in task.iter_await_frames()][-3:])


async def run(executor: StatementExecutor, text: str, parameters: Sequence[Parameter] = ()) -> str:
    """Run statements and discard their rows; return the error, or an empty text."""
    try:
        async for result in executor.execute(SessionState(), text, parameters):
            if result.batches is not None:
                async for _ in result.batches:
                    pass
    except SqlError as error:
        return f"{error.sqlstate} {error.message[:100]}"
    return ""


class Reader:
    """Reads one row by key, again and again."""

    def __init__(self, executor: StatementExecutor) -> None:
        self._executor = executor
        self.longest_s = 0.0
        self.longest_busy_s = 0.0
        """The most processor time of this process during one read, which other load hardly changes."""

    async def run(self) -> None:
        """Read until cancelled.  Time counts from when a read was due, also if a busy loop delays its start."""
        due, used_s = time.perf_counter(), time.process_time()
        while True:
            await run(self._executor, "SELECT n FROM t WHERE id = 1")
            self.longest_s = max(self.longest_s, time.perf_counter() - due)
            self.longest_busy_s = max(self.longest_busy_s, time.process_time() - used_s)
            due, used_s = time.perf_counter() + PAUSE_S, time.process_time()
            await trio.sleep(PAUSE_S)


class Result:
    """Times of one form: its own, the longest step's, the slowest read's; and its error."""

    def __init__(self, took_s: float, step_s: float, reader: Reader, error: str) -> None:
        self.took_s = took_s
        self.step_s = step_s
        self.read_s = reader.longest_s
        self.busy_s = reader.longest_busy_s
        self.error = error


async def measure(chosen: Mapping[str, Callable[[], Form]], report: Callable[[str, Result], None], watch: StepWatch) -> None:
    """Start a node, run the forms one after another beside a reader, and report each."""
    node = Node(NodeConfig(store=None, listen=Address("127.0.0.1", 0)))
    async with trio.open_nursery() as nursery:
        await nursery.start(node.run)
        assert node.parts is not None
        executor = node.parts.executor
        for text in (TABLE, ROWS):
            error = await run(executor, text)
            assert not error, error
        # `dsdb start` also controls when the garbage collector runs.
        gc.collect()
        gc.freeze()
        gc.disable()
        reader = Reader(executor)
        nursery.start_soon(reader.run)
        for name, make in chosen.items():
            text, parameters = make()
            await trio.sleep(0.02)
            watch.longest_s = reader.longest_s = reader.longest_busy_s = 0.0
            began = time.perf_counter()
            error = await run(executor, text, parameters)
            took_s = time.perf_counter() - began
            await trio.sleep(0.02)
            report(name, Result(took_s, watch.longest_s, reader, error))
        gc.enable()
        nursery.cancel_scope.cancel()


@click.command()
@click.argument("names", nargs=-1)
@click.option("--scale", default=1.0, show_default=True, help="Share of what the limits allow.")
def main(names: tuple[str, ...], scale: float) -> None:
    """Measure, and print a line per form."""
    sys.setswitchinterval(SWITCH_INTERVAL_S)
    missed, watch = [], StepWatch()

    def tell(name: str, result: Result) -> None:
        figures = f"{result.took_s * 1e3:7.0f} ms, longest step {result.step_s * 1e3:5.0f} ms, slowest read {result.read_s * 1e3:5.0f} ms"
        click.echo(
            f"{name:24} {figures}, processor time meanwhile {result.busy_s * 1e3:5.0f} ms"
            + (f" ({watch.where})" if result.step_s > STEP_TOLD_S else "")
            + (f"  {result.error}" if result.error else "")
        )
        missed.extend([name] if result.read_s > READ_GOAL_S else [])

    chosen = {name: make for name, make in forms(scale).items() if not names or any(part in name for part in names)}
    trio.run(measure, chosen, tell, watch, instruments=[watch])
    for name in missed:
        click.echo(f"missed: a read took more than {READ_GOAL_S} s beside {name}")
    sys.exit(1 if missed else 0)


if __name__ == "__main__":
    main()
