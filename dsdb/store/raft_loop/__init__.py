"""The Raft loop of a store: performs the effects of all groups, and sends to peers.

Start with `loop` (the order of write, sync, send and apply).
"""
