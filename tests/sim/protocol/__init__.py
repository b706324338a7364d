"""The simulation of stores, leases, the oracle and transactions.  It leaves out RPC and SQL, and so tries many more seeds than `nodes`.

Start with `protocol_sim`.  It runs `protocol_node`s on a `protocol_network`, with `protocol_clients` and `protocol_faults`, while
`protocol_watch` checks invariants.  The other modules add the clients, faults or events of one mechanism.
"""
