"""`python -m bench.dialect`: how many of 100 queries give DuckDB's answer.  They were written before the dialect."""

import sys
from collections import Counter

from bench.dialect.comparison import QUERIES, Verdict, pair
from bench.table import keep

SAME_MIN = 90


def main() -> None:
    counts = Counter[Verdict]()
    with pair() as both:
        for query in QUERIES:
            verdict, reason = both.compare(query)
            counts[verdict] += 1
            if verdict is not Verdict.SAME:
                print(f"{query}\n    {verdict.value}: {reason.splitlines()[0]}")
    figure = f"{counts[Verdict.SAME]} give DuckDB's answer, {counts[Verdict.REFUSED]} are refused, {counts[Verdict.OTHER]} give another"
    print(figure)
    keep("100 queries in DuckDB's dialect", figure)
    sys.exit(counts[Verdict.SAME] < SAME_MIN or counts[Verdict.OTHER] > 0)


if __name__ == "__main__":
    main()
