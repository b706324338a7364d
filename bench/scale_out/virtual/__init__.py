"""Whole nodes in one process, each on a virtual processor whose clock advances by the work that it does.

cluster ─▶ machine ─▶ meter       the events of all machines in the order of time; one node with its sockets and disk; its clock
   └─────▶ wire                   clients of PostgreSQL's protocol

The poller, the scheduler, the protocols, RocksDB and the coordinator are the real ones.  Two runs agree to the last digit.
"""
