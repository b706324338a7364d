"""Takes a statement through planning, attempts and the commit.  Start with `executor`, then `attempt`."""
