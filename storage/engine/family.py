"""The key families of an engine."""

import enum


class Family(enum.Enum):
    """A key family.  The values are its names on disk."""

    META = "meta"
    """State of the store and its replicas: identity, hard state, applied state, descriptors."""
    RAFT = "raft"
    """Raft logs: range id | index → entry."""
    DELTA = "delta"
    """Versions and intents of rows: key | inverted timestamp → value (`mvcc`)."""
    BLOCK = "block"
    """Columnar blocks."""
    INDEX = "index"
    """Directory of columnar blocks."""

    # Each member is one object, so its identity is a valid hash.  `Enum.__hash__` is Python code, and took a tenth of each point read.
    __hash__ = object.__hash__
