"""The benchmarks of docs/limits.md.  Each is a command that rewrites its own table there: `nodes`, `oracle`, `coordinator`, `catalogue`."""
