"""Compiles and runs the plans of queries, writes and COPY.  Start with `query_plan`."""
