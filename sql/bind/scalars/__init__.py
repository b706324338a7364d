"""Binds scalar expressions.

Start with `scalar`, whose `bind_scalar` binds an expression.  `binder` dispatches each syntax node to its rule; `leaves`, `conditions`,
`operators`, `special_syntax`, `calls` and `aggregates` have the rules.  `coerce` converts types, and `overloads` chooses functions.
"""
