"""Searches that add the clients and invariants of one feature to whole nodes.

Each module whose name ends in "sim" is a program, and so is `missed_changes`.  Its docstring says what must hold.  `feature_search` is
their command line.
"""
