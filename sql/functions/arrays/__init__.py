"""Functions and operators of arrays.

Signatures use `anyarray` for an array whose items have the type of the `any` arguments.  The Python functions take arrays of any shape.
The SQL for the engine is written for flat ones, and `engine` gives the others to Python.  Much of that SQL is lambdas, because the engine's
own functions treat NULL and negative subscripts differently.
"""
