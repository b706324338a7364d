"""Finds the partitions of rows, and those that may have the rows within some limits.

tree      all levels below a partitioned table
levels    one partitioned table: from the values of its key to its direct partitions
hashing   the hash of a key
"""
