"""dsdb's own random numbers, for the code that is given no generator.

The functions of `random` belong to the program.  If it seeded them, an embedded node would make the same UUIDs in each run, all its
processes would choose the same host, and dsdb would take numbers out of its sequence.
"""

import os
from random import Random

CHANCE = Random()

if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=CHANCE.seed)
