"""Tables and all their parts.  Start with `objects`, then `alter`.

create, truncate, indexes, comments, partitions    statements
alter                                              applies the actions of ALTER TABLE to an `alteration`:
                                                   columns, column_types, constraints, renames, storage, triggers, policies
table_change, rewrite                              take a table to its new version, in a transaction or as a job (`online`)
text, partition_text                               SQL text for SHOW and dumps
"""
