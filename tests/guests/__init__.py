"""dsdb as a guest in another program: both work, in any order, and the program's libraries and settings are as they are without dsdb.

__main__.py     the search
comparison.py   makes the orders, and compares a process with one that leaves dsdb out
program.py      the process: its steps, and what it sees at its end
"""
