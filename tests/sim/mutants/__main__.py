"""`python -m tests.sim.mutants`: see `search`."""

from tests.sim.mutants.search import main

if __name__ == "__main__":
    main()
