"""LISTEN and NOTIFY at a gateway: the `statements`, their effect at the `commit`, and the `listeners` with their queue."""
