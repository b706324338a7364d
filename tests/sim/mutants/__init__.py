"""Planted faults, which show that the simulators and tests can find what they look for.

Each module whose name ends in "mutants" lists the faults of one mechanism.  `search` runs the simulators on them for `make mutants`, and
`planting` lets an ordinary test show that it guards a fix.
"""
