"""EXCLUDE constraints: no two rows for which all of some operators are true (rule 56).

    intervals    finds and locks intervals of whole numbers, exactly; start here
    operators    what each operator means, and the intervals of its values
    rule         a constraint: the keys of a row in its index, and the spans in which others may conflict with it
    entries      the entries of that index
    search       reads these spans

Not here: when rows are checked, and what is locked for that (`dsdb.sql.execute.writes.exclusions`).
"""
