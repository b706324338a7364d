"""Resolves the intents that transactions leave in a range.

`conflicts` does so for a blocked request, `cleanups` after a commit, and `abandoned_txns` after the death of a gateway.
"""
