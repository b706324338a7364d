"""Binds scalar expressions, and evaluates them on single rows.

Start with `scalar`, whose `bind_scalar` binds an expression.  `binder` dispatches each syntax node to its rule; `leaves`, `conditions`,
`operators`, `special_syntax` and `calls` have the rules.  `evaluate` compiles a bound expression to a Python function.
"""
