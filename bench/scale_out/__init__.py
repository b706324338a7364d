"""Do more nodes serve more?  Six loads, and two instruments that give each node a machine of its own.

__main__ ─▶ worker ─▶ procedure ─▶ clients ─▶ loads
                         ├─▶ virtual         nodes on virtual processors
                         └─▶ slowed ─▶ node  real processes, slowed equally

`tests/sim/loads/scale_out.py` counts the messages of the same loads without a compiler.
"""
