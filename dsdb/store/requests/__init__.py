"""Serves requests to the ranges of a store: reads, scans, commits, intents and locks.

Start with `request_server`, which names the operation for each request.  The checks are in `dsdb.store.evaluation`.
`local_reads` serves the transactions of this node without a request.
"""
