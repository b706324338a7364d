"""Places groups by their use: near their clients, and within that for the lowest load of the busiest node, with few ranges.

balancer.py     when to plan, and carrying out a plan; start here
usage.py        what the nodes report: their processor time, and samples of their transactions
layout.py       ranges in their groups, as they are or as they would be after splits
families.py     which indexes have the same tenants, and the splits that keep their groups whole
cuts.py         the ways to cut a load into pieces
cost_model.py   what the sampled transactions cost each node in a layout
homes.py        the stores from which a lease lets its clients wait least
following.py    the cuts and moves that bring leases to their homes
routed.py       which clients follow the leases instead
spreading.py    the choice among cuts, and of a site for each group
"""
