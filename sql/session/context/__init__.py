"""One attempt at a statement: the node's services, its catalogue, locks and time.  Start with `services`."""
