"""Functions in Python, on the node's side.  Their code runs in worker processes, never in the node.

plpython3u   language ─▶ conversation ─ values ─┐
                                                ├─▶ pool ─▶ the port `Workers` ─▶ `dsdb.worker`
plpyarrow    DuckDB, or a batch ─▶ vectors ─────┘
"""
