"""Runs the plans of queries and writes: `plans` compiles them from `operators` and the steps in `writes`."""
