"""Background work on the replicas of a store: folding, comparison, repair, and recovery without a quorum.

Each module has one task that `Store` starts.
"""
