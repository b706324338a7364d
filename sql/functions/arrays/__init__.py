"""Functions and operators of arrays.

Signatures use `anyarray` for an array whose items have the type of the `any` arguments.  The Python functions take arrays of any shape.
The SQL for DuckDB is written for flat ones, and `duckdb` gives the others to Python.  Much of that SQL is lambdas, because DuckDB's
own functions treat NULL and negative subscripts differently.
"""
