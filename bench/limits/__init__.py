"""The benchmarks behind the size of a cluster in docs/limits.md: `nodes`, `oracle`, `coordinator`, `catalogue`."""
