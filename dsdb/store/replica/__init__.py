"""One copy of a range: its Raft core and log, its lease and its proposals.

Start with `replica`, then `leaseholder` (what it keeps in memory while it serves).
"""
