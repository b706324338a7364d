"""The statement CHECKPOINT, which has no further words."""

import msgspec


class CheckpointStatement(msgspec.Struct, frozen=True):
    """CHECKPOINT."""
