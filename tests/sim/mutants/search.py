"""`make mutants`: plant each fault in its simulator, search for it, and print a table of what found it.

A fault is found if a seed fails with it and passes without it.  Time limits count CPU time, so a busy machine finds the same faults.
A name begins with its simulator: `raft`, `protocol` or `nodes`.  A part of a name is enough, as in "nodes: syncs".

    python -m tests.sim.mutants [name …] [--minutes 5] [--first 1] [--table FILE]
"""

import argparse
import logging
import re
import sys
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from pathlib import Path

from tests.sim.mutants import (
    advisory_mutants,
    catalog_mutants,
    change_mutants,
    dead_span_mutants,
    doomed_mutants,
    elastic_mutants,
    exchange_mutants,
    exclusion_mutants,
    fold_mutants,
    ingest_mutants,
    level_mutants,
    link_mutants,
    lock_mutants,
    merge_mutants,
    node_commit_mutants,
    node_mutants,
    notify_mutants,
    protocol_mutants,
    raft_mutants,
    read_mutants,
    replay_mutants,
    row_cache_mutants,
    schema_mutants,
    sequence_mutants,
)
from tests.sim.raft.raft_checker import Violation
from tests.sim.raft.raft_sim import simulate

HEAD = "| planted fault | what it does | found by | s |\n|---|---|---|--:|\n"
WORDS_MAX = 72
NAMES_MAX = 3

Found = tuple[int, BaseException]
"""The seed that finds a fault, and the error."""
RAFT_SEEDS = 200
"""The search for a fault in Raft gives up after so many seeds."""


@dataclass(frozen=True)
class Planted:
    """A planted fault of any simulator."""

    name: str
    does: str
    find: Callable[[float], Found | None]
    """Search for at most the given seconds of CPU time."""
    run: Callable[[int], object]
    """Run a seed without the fault.  Raises if an invariant breaks."""


def planted(first: int = 1) -> Iterator[Planted]:
    """List the faults of all simulators.  first: the seed at which searches begin, except those in Raft, which have their own."""
    for rules in raft_mutants.MUTANTS:
        yield Planted(f"raft: {rules.name}", rules.does, lambda limit_s, rules=rules: _find(rules, limit_s), _run_raft)  # type: ignore[misc]
    for mutant in (
        *protocol_mutants.MUTANTS,
        *dead_span_mutants.MUTANTS,
        *row_cache_mutants.MUTANTS,
        *elastic_mutants.MUTANTS,
        *fold_mutants.MUTANTS,
        *ingest_mutants.MUTANTS,
        *change_mutants.MUTANTS,
        *level_mutants.MUTANTS,
        *lock_mutants.MUTANTS,
        *merge_mutants.MUTANTS,
        *node_commit_mutants.MUTANTS,
    ):
        find = lambda limit_s, mutant=mutant: protocol_mutants.find(mutant, limit_s, first)  # noqa: E731
        yield Planted(f"protocol: {_name(mutant.plant)}", mutant.plant.__doc__ or "", find, mutant.run)
    modules = (node_mutants, advisory_mutants, exclusion_mutants, notify_mutants, replay_mutants, schema_mutants, sequence_mutants)
    others = (catalog_mutants, doomed_mutants, exchange_mutants, link_mutants, read_mutants)
    for whole in [mutant for module in (*modules, *others) for mutant in module.MUTANTS]:
        search = lambda limit_s, whole=whole: node_mutants.find(whole, limit_s, first)  # noqa: E731
        yield Planted(f"nodes: {_name(whole.plant)}", whole.plant.__doc__ or "", search, whole.run)


def _name(plant: Callable[..., None]) -> str:
    return plant.__name__.replace("_", " ")


def _run_raft(seed: int) -> None:
    simulate(seed, raft_mutants.SECONDS)


def _find(mutant: raft_mutants.Mutant, limit_s: float) -> Found | None:
    end = time.process_time() + limit_s
    for seed in range(mutant.seed, mutant.seed + RAFT_SEEDS):
        if time.process_time() > end:
            break
        try:
            simulate(seed, raft_mutants.SECONDS, mutant.rules)
        except Violation as error:
            return seed, error
    return None


def in_short(error: BaseException) -> str:
    """Shorten an error to the names of its anomalies or to the broken claim, without seeds, keys and lists."""
    first, _, _ = str(error).partition("\n")
    if (claim := re.match(r"seed \d+ at [\d.]+ ms: Violation\(.(.*?): ", first)) is not None:
        return claim[1]
    if re.fullmatch(r"\d+ [\w-]+(, \d+ [\w-]+)*", first):
        names = re.findall(r"\d+ ([\w-]+)", first)
        return ", ".join(names[:NAMES_MAX]) + (", …" if len(names) > NAMES_MAX else "")
    words = re.split(r": [\[{]|: [0-9a-f]{12}|: \w+\(| \(", first)[0]
    words = re.sub(r"\b[0-9a-f]{12,}\b", "…", words)
    words = words if len(words) <= WORDS_MAX else words[:WORDS_MAX].rpartition(" ")[0] + " …"
    return words if isinstance(error, AssertionError) and words else f"{type(error).__name__}: {words}"


def row(fault: Planted, limit_s: float) -> tuple[str, bool]:
    """Search for a fault.  Return its row of the table, and whether it was found."""
    began = time.process_time()
    found = fault.find(limit_s)
    took_s = time.process_time() - began
    words = "**not found**"
    if found is not None:
        seed, error = found
        print(f"{fault.name}: seed {seed}: {type(error).__name__}: {' '.join(str(error).split())[:400]}", file=sys.stderr, flush=True)
        words = in_short(error)
        try:
            fault.run(seed)
        except Exception as without:  # any error counts: the planted fault did not cause it
            found = None
            words = f"**seed {seed} fails without it, too**"
            print(f"  without it: {type(without).__name__}: {' '.join(str(without).split())[:2000]}", file=sys.stderr, flush=True)
    does = " ".join(fault.does.split()).removesuffix(".")
    return f"| {fault.name} | {does} | {words.replace('|', '/')} | {took_s:.1f} |", found is not None


def main() -> None:
    """Run the command."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("names", nargs="*", help="parts of names (default: all faults)")
    parser.add_argument("--minutes", type=float, default=5.0, help="CPU time limit for each fault")
    parser.add_argument("--first", type=int, default=1, metavar="SEED", help="first seed of the simulators of nodes and of the protocol")
    parser.add_argument("--table", type=Path, metavar="FILE", help="also append the rows to this file; skip faults that it has")
    options = parser.parse_args()
    names = [fault.name for fault in planted(options.first)]
    if unknown := [part for part in options.names if not any(part in name for name in names)]:
        parser.error(f"no planted fault has {unknown[0]!r} in its name")
    logging.disable(logging.CRITICAL)
    table: Path | None = options.table
    done = table.read_text() if table is not None and table.exists() else ""
    missed = 0
    print(HEAD, end="", flush=True)
    for fault in planted(options.first):
        if (options.names and not any(part in fault.name for part in options.names)) or f"| {fault.name} |" in done:
            continue
        text, is_found = row(fault, options.minutes * 60)
        missed += not is_found
        print(text, flush=True)
        if table is not None:
            with table.open("a") as file:
                file.write(("" if file.tell() else HEAD) + text + "\n")
    raise SystemExit(1 if missed else 0)
