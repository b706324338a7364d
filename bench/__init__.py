"""Benchmarks.  Each module's docstring gives its method.

figures ─▶ its STEPS ─▶ table, plots          `make figures`: docs/benchmarks.md and the README's figures
limits, links, ranges, large_table           docs/internals/scale.md

__main__ ─▶ run ─▶ sides/*                   `make bench`: start dsdb and other databases, load the tables
             ├──▶ workloads ▸ turns ▸ clients     slices by turns: A B C, A B C, …
             ├──▶ starting                        start to first answer, import, idle servers
             └──▶ results ▸ report                medians and ratios

ledger, heavy, lag, scans, search            what statements cost, and how long they hold the event loop
folding, join, vectors                       what folding and a new node cost others; the recall of the vector index
tpcds                                        whether the queries of TPC-DS give DuckDB's answers
"""
