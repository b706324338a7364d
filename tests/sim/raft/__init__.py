"""The simulation of one Raft group.  Start with `raft_sim`; `raft_world` has its hosts, and `raft_checker` its invariants."""
