"""The simulation of whole nodes, with SQL clients and random faults.

node_sim                      runs a seed, and checks the invariants
clients                       the statements, and the models that judge their results
node_faults                   the faults, and what each seed chooses
node_members, node_merges     hosts that leave and return; merges of ranges in use
poller_sim, simulated_poller  the same simulation on the real poller and scheduler
node_runs                     short runs inside tests
"""
