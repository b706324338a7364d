"""Arithmetic over quotients and averages, without computing their digits where no result shows them.

A quotient has 16 digits or more.  It is a text in DuckDB, and takes about a microsecond to make (`dsdb.sql.functions.decimals`).  But its
operands are numbers that DuckDB has, and doubles tell almost always how it compares, rounds and sorts.

    parts            what a formula is; separates its leaves from its operations
    estimates        a double near its value, and a bound of the error
    decisions        comparisons, tests for NULL and rounding by estimates; the exact form takes the rows that they leave open
    doubles          the exact cast to double precision
    divided_sums     a sum of quotients by a constant such as 100 divides no row
    offers           inner queries give the leaves of their outputs to outer ones
    join_keys        the comparisons that stay exact, because DuckDB joins by them
    split_quotients  groups divide once for the rows that join with them
    candidates       LIMIT, min and max compute digits only for the rows that may win

All of this happens while one query is printed for DuckDB, so plans have only ordinary values.  Offers are also made before a query is cut
into stages.
"""
