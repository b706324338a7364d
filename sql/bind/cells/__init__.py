"""Binds a long VALUES as one row of expressions over a table of parameters.

`dsdb.sql.parse.values_cells` has cut the rows into cells.  `shapes` binds one cell of each shape and fills the table.
`query` finds the types of the columns, where no INSERT gives them.
`parameter_table` is the bound form, which the row executor scans, and which is evaluated to an Arrow table for the engine.
"""
