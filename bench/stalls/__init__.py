"""`make stalls`: finds the places that hold a node's event loop or the interpreter's lock.

cases ─▶ nodes in this process ─▶ a watch ─▶ stalls, each with its place
                                    ├─ `timed`: processor time, for `python -m bench.stalls`
                                    └─ `counted`: lines of Python, for `tests/bench/test_stalls.py`
"""
