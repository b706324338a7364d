"""What a store tells the coordinator and the garbage collector about its ranges.

Start with `replica_reports`, then `range_load` (which ranges should be split) and `cold_ranges` (which may be merged).
"""
