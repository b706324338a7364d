"""The size and load of one range, the key at which to split it, and the limits above which it is split.

Not here: the task that measures all ranges (`dsdb.store.reports.range_load`).
"""
