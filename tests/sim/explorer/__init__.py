"""The explorer of steps: injects each fault at each step of each long operation, on whole nodes in simulated time.

    run the operation once ─▶ its steps ─▶ for each step and fault: a new cluster ─▶ the same steps ─▶ the fault, and a rival ─▶ the checks

    subjects    the operations                      steps       finds and names the messages, syncs and outside effects
    faults      what happens at a step              cases       runs one case, and checks what must hold for all subjects
    cluster     the nodes and their clients         leftovers   finds what an operation has left behind

A case is named by its operation, step and fault, and the name repeats its run.  docs/internals/testing.md shows how to use it.
"""
