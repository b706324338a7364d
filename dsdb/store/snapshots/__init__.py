"""Raft snapshots: how a range is copied to another store.

Start with `receiver`, which describes the protocol.  `dsdb.store.state.chunks` has the encoding.
"""
