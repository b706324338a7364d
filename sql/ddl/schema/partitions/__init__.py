"""Changes of partitioned tables.  Each is one transaction, whose commit fences the tables that it changes (rule 57).

membership    CREATE TABLE … PARTITION OF, ATTACH and DETACH
following     other changes of a partitioned table, which its partitions follow
"""
