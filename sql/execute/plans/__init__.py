"""Compiles and runs the plans of queries, writes, COPY and cursors.  Start with `query_plan`."""
