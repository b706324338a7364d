"""The replicated state of a range, and the commands that change it.  Nothing here knows a lease, a clock or another store.

Start with `commands` and `state_machine` (what a log entry does), then `stored_state` (the keys that a replica has in the engine).
"""
