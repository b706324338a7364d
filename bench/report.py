"""Results as text for the screen."""

from collections.abc import Sequence

from bench.results import IdleResult, Ratio, SliceResult, Summary, ratios, summarise
from bench.workloads import TRANSFERS


def screen_text(results: Sequence[SliceResult]) -> str:
    """Describe the results of one workload with one number of clients."""
    text = [f"    {found.contender:<26} {_rate(found):>16}{_details(found)}" for found in summarise(results)]
    text += [f"    {found.dsdb} ÷ {found.peer}: {_ratio(found)}" for found in ratios(results)]
    text += [f"    first failure of {result.contender}: {result.error}" for result in results if result.error][:1]
    text += [f"    {result.placement}" for result in results[:1] if result.placement]
    text.append(f"    meanwhile: {_meanwhile(results)}")
    return "\n".join(text)


def idle_text(result: IdleResult) -> str:
    """Describe what one side used while idle."""
    return (
        f"    {result.contender:<26} {result.cpu_percent:>6.2f} % of a core   {result.resident_mib:.0f} MiB resident, "
        f"{result.proportional_mib:.0f} MiB with shared pages counted once, in {result.processes} processes"
    )


def _details(found: Summary) -> str:
    if found.unit == "times":
        return ""
    failed = f"  {found.failures} failed" if found.failures else ""
    if found.unit == TRANSFERS:
        failed = f"  {found.attempts:.3f} attempts per commit, {found.aborts} aborted{failed}"
    return (
        f"   p50 {found.p50_ms:>9.2f} ms  p99 {found.p99_ms:>9.2f} ms   "
        f"CPU {found.cpu_us:>9.0f} µs, {found.client_cpu_us:.0f} of it in the client{failed}"
    )


def _rate(found: Summary) -> str:
    if found.unit == "times":
        return f"{1 / found.rate:.3f} s"
    digits = 0 if found.rate >= 100 else 1
    return f"{found.rate:,.{digits}f} {'rows' if found.unit == 'rows' else ''}/s".replace(" /s", "/s")


def _ratio(found: Ratio) -> str:
    return f"{found.median:.3g} ({found.lowest:.3g}–{found.highest:.3g})" + (f", CPU {found.cpu:.2f}" if found.cpu else "")


def _meanwhile(results: Sequence[SliceResult]) -> str:
    other = [result.other_load.cores for result in results]
    steal = [result.other_load.steal_cores for result in results]
    names = max(results, key=lambda result: result.other_load.cores).other_load.names
    loads = [result.other_load.load_1m for result in results]
    return (
        f"load {min(loads):.1f}–{max(loads):.1f}; others used {min(other):.2f}–{max(other):.2f} cores"
        f"{f' ({names})' if names else ''}; the host took {max(steal):.2f}"
    )
