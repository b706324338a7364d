"""Simulations: the production code on a simulated clock, network and disk.  A seed repeats its run.

    raft       one Raft group
    protocol   stores, the oracle and transactions, without RPC and SQL
    nodes      whole nodes with SQL clients, under random faults
    features   searches that add the clients and invariants of one feature to whole nodes
    explorer   each fault at each step of each long operation
    scenarios  tests that arrange one situation on whole nodes
    loads      how whole nodes spread a load, and what it costs them
    mutants    planted faults, which the simulators must find

The modules beside these folders serve several simulators, and tests in other folders:

    simulated_time   runs trio on a heap of events
    links            the partitions, delays and losses of every simulated network
    network          TCP streams between whole nodes
    disks            disk threads with fixed or random delays
    slow_cluster     whole nodes with a fixed round-trip time
    cold_reads       a disk whose reads miss the cache
    rotting_engine   a disk that damages data
    random_switches  turns shortcuts on and off
    rare_events      counts rare events in the product
    node_search      runs one seed, or searches seeds and shrinks a failure

Not here: starting and killing whole nodes (`tests.node.hosts`).
"""
