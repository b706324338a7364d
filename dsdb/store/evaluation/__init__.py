"""Evaluates requests at the leaseholder: each function returns a reply or a command, or raises what it must wait for.

Start with `evaluate` (reads, and commits in one range), then `intents` (prewrite, stage, push, end).
"""
