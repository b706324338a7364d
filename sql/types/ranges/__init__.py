"""Ranges and multiranges over any ordered type, their subtype.

    spans        a value as sorted spans, and the operations on them; start here
    forms        their texts, binary forms and keys
    values       what users' Python gets and gives

Not here: the types (`dsdb.sql.types.builtin.ranges`), and their functions (`dsdb.sql.functions.ranges`).
"""
