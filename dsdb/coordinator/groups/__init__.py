"""Groups: ranges that hold the same tenants, and therefore keep their replicas and leases on the same stores.

key_shapes.py   what the catalogue says about a key: its schema, index and tenant
grouping.py     derives the groups from the bounds of the ranges; start here
alignment.py    plans the moves that bring a group together
"""
