"""The benchmarks of docs/internals/scale.md.  Each command rewrites its own table there: `nodes`, `oracle`, `coordinator`, `catalogue`."""
