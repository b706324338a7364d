"""`python -m bench.calls`: the Python calls of standard statements, as counts and as trees.  `tests/bench/test_calls.py` has budgets."""
