"""`python -m bench.calls`: the bytecodes of standard statements, in sum and call by call, compared with their budgets."""
