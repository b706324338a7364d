"""Leaves out the garbage among all versions of a span (`all_versions`), so that the rest is the same on every replica."""

from collections.abc import Sequence

from dsdb.storage.timestamp import MAX_TIMESTAMP, Timestamp
from dsdb.storage.versions import INTENT_SUFFIX, SUFFIX_BYTES, TOMBSTONE


class VersionFilter:
    """Leaves out versions that no read at or above a threshold sees.  Some replicas may have collected them already."""

    def __init__(self, threshold: Timestamp) -> None:
        self._oldest = (MAX_TIMESTAMP - threshold).to_bytes(SUFFIX_BYTES, "big")
        """Key suffix of a version at the threshold.  Older versions have greater suffixes."""
        self._settled = b""
        """The user key whose newest version at or below the threshold was passed."""

    def visible(self, keys: Sequence[bytes], values: Sequence[bytes]) -> tuple[list[bytes], list[bytes]]:
        """Return the visible ones of the next rows of a scan."""
        user_keys = [key[:-SUFFIX_BYTES] for key in keys]
        has_tombstone = TOMBSTONE in {value[:1] for value in values}
        if user_keys[0] != self._settled and len(set(user_keys)) == len(keys) and not has_tombstone:
            # Usually each key has one version, and all are visible.
            if self._is_old(keys[-1]):
                self._settled = user_keys[-1]
            return list(keys), list(values)
        kept_keys: list[bytes] = []
        kept_values: list[bytes] = []
        for user_key, key, value in zip(user_keys, keys, values):
            if self._is_old(key):
                is_hidden = user_key == self._settled
                self._settled = user_key
                if is_hidden or value[:1] == TOMBSTONE:
                    continue
            kept_keys.append(key)
            kept_values.append(value)
        return kept_keys, kept_values

    def _is_old(self, key: bytes) -> bool:
        """Tell whether an engine key is that of a version at or below the threshold."""
        suffix = key[-SUFFIX_BYTES:]
        return suffix >= self._oldest and suffix != INTENT_SUFFIX
