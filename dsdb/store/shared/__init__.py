"""What all replicas of a store share.

Start with `context`, which holds the rest.  All leases rest on `liveness`; `closed_timestamps` lets any replica serve reads of the past.
"""
