"""`bench.contention` reads the tools' counts of failures, on which its goals depend."""

from collections import Counter

from bench.contention import SERIALIZABLE, Tally, describe, tally_of


def test_failures_are_counted_by_sqlstate():
    pgbench = "number of transactions actually processed: 90\nnumber of serialization failures: 10 (10.000%)\n"
    assert tally_of("pgbench", pgbench + "number of deadlock failures: 0 (0.000%)\n") == (90, {"40001": 10})
    sysbench = "SQLSTATE 23505\nSQLSTATE 40P01\nSQLSTATE 23505\n    transactions:      17     (1.70 per sec.)\n"
    assert tally_of("sysbench", sysbench) == (17, {"23505": 2, "40P01": 1})


def test_a_figure_has_the_share_of_failures_and_the_ratio_to_peers():
    slices = {"strict mode": [Tally(30, Counter({"40001": 10}))], "postgres": [Tally(60, Counter())]}
    slices[SERIALIZABLE] = [Tally(10, Counter({"40001": 40}))]
    assert describe(slices, "strict mode", 10) == ("3/s (25.0% 40001)", "3× postgres at SERIALIZABLE (80.0% 40001)")
