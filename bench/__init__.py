"""Benchmarks.  Each module's docstring gives its method.

figures ─▶ its STEPS ─▶ table, plots          `make figures`: docs/benchmarks.md and the README's figures
limits, links, ranges, large_table           the sizes of clusters and tables in docs/limits.md, and slow links

__main__ ─▶ run ─▶ sides/*                   `make bench`: start dsdb and other databases, load the tables
             ├──▶ workloads ▸ turns ▸ clients     slices by turns: A B C, A B C, …
             ├──▶ starting                        start to first answer, import, idle servers
             └──▶ results ▸ report                medians and ratios

background ◀─ disturbances                   small statements beside long work
ledger, stalls, scans                        what statements cost, and how long they hold the event loop
shortcuts, optimisations                     what each shortcut of transactions and each low-level optimisation gains
join, vectors                                what a new node costs others; the recall of the vector index
"""
