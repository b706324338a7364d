"""Picks the rows that a scan sees from all versions and intents of its keys."""

from msgspec.structs import astuple

from dsdb.storage.versions import (
    EMPTY_FLAG,
    INTENT,
    INTENT_FLAG,
    NO_USER_KEY,
    SUFFIX_BYTES,
    TOMBSTONE,
    TOMBSTONE_FLAG,
    VALUE_FLAG,
    Intent,
    IntentsFoundError,
    View,
    decode_intent,
    decode_version,
    is_conflicting,
    is_visible,
    not_a_version,
    own_write,
    payload_of,
    suffix_of,
    user_key_of,
    version_suffix,
)


class VisibleRows:
    """Picks the visible rows from the entries of a scan, one chunk at a time.

    In a forward scan the first visible entry of a key is its row; in a reverse scan the last one.  If a chunk has one entry for each key,
    and all of them are values at or below the timestamp, the whole chunk is taken at once, which is five times as fast as row by row.
    """

    def __init__(self, view: View, *, reverse: bool) -> None:
        self._ts, self._own, self._passable, self._committed, self._sequence = astuple(view)
        self._oldest_visible = version_suffix(view.ts)
        """The least suffix of the visible versions.  Newer versions have lower suffixes."""
        self._reverse = reverse
        self._key = NO_USER_KEY
        """Forward: the last key that had a visible entry.  Reverse: the key of the candidate."""
        self._candidate: bytes | None = None
        """Reverse: the value of the newest visible entry of `_key` so far; None for a tombstone."""

    def take(self, engine_keys: list[bytes], stored: list[bytes]) -> tuple[list[bytes], list[bytes]]:
        """Return the keys and values of the rows that the next chunk of entries decides."""
        keys = list(map(user_key_of, engine_keys))
        if (
            # The first condition is the one most often false.  Each is one pass in C.
            len(set(keys)) == len(keys)
            and min(map(suffix_of, engine_keys)) >= self._oldest_visible
            and max(stored) < TOMBSTONE
            and keys[0] != self._key
        ):
            values = list(map(payload_of, stored))
            return self._take_backwards_whole(keys, values) if self._reverse else self._take_whole(keys, values)
        if self._reverse:
            return self._take_backwards(keys, engine_keys, stored)
        return self._take_forwards(keys, engine_keys, stored)

    def rest(self) -> tuple[list[bytes], list[bytes]]:
        """Return the last row, if the end of the scan decides it."""
        if self._reverse and self._candidate is not None:
            return [self._key], [self._candidate]
        return [], []

    def _take_whole(self, keys: list[bytes], values: list[bytes]) -> tuple[list[bytes], list[bytes]]:
        self._key = keys[-1]
        return keys, values

    def _take_backwards_whole(self, keys: list[bytes], values: list[bytes]) -> tuple[list[bytes], list[bytes]]:
        """Return all rows of a chunk but the last one, whose newer versions may be in the next chunk."""
        last_key, last_value = keys.pop(), values.pop()
        if self._candidate is not None:
            keys.insert(0, self._key)
            values.insert(0, self._candidate)
        self._key, self._candidate = last_key, last_value
        return keys, values

    def _take_forwards(self, keys: list[bytes], engine_keys: list[bytes], stored: list[bytes]) -> tuple[list[bytes], list[bytes]]:
        oldest_visible, settled = self._oldest_visible, self._key
        rows: list[bytes] = []
        values: list[bytes] = []
        conflicting: list[tuple[bytes, Intent]] = []
        for key, engine_key, entry in zip(keys, engine_keys, stored):
            if key == settled:
                continue
            flag = entry[0] if entry else EMPTY_FLAG
            if flag == INTENT_FLAG:
                intent = self._visible_intent(key, entry, conflicting)
                if intent is not None:
                    settled = key
                    if intent.value is not None:
                        rows.append(key)
                        values.append(intent.value)
            elif engine_key[-SUFFIX_BYTES:] >= oldest_visible:
                settled = key
                if flag == VALUE_FLAG:
                    rows.append(key)
                    values.append(entry[1:])
                elif flag != TOMBSTONE_FLAG:
                    raise not_a_version(engine_key, entry)
        self._key = settled
        if conflicting:
            raise IntentsFoundError(conflicting)
        return rows, values

    def _take_backwards(self, keys: list[bytes], engine_keys: list[bytes], stored: list[bytes]) -> tuple[list[bytes], list[bytes]]:
        oldest_visible, candidate_key, candidate = self._oldest_visible, self._key, self._candidate
        rows: list[bytes] = []
        values: list[bytes] = []
        conflicting: list[tuple[bytes, Intent]] = []
        for key, engine_key, entry in zip(keys, engine_keys, stored):
            if key != candidate_key:
                if candidate is not None:
                    rows.append(candidate_key)
                    values.append(candidate)
                candidate_key, candidate = key, None
            if entry[:1] == INTENT:
                intent = self._visible_intent(key, entry, conflicting)
                if intent is not None:
                    candidate = intent.value
            elif engine_key[-SUFFIX_BYTES:] >= oldest_visible:
                candidate = decode_version(engine_key, entry).value
        self._key, self._candidate = candidate_key, candidate
        if conflicting:
            raise IntentsFoundError(conflicting)
        return rows, values

    def _visible_intent(self, key: bytes, entry: bytes, conflicting: list[tuple[bytes, Intent]]) -> Intent | None:
        """Return an intent if the reader sees its value.  Add it to `conflicting` if the read must stop at it."""
        intent = decode_intent(entry)
        if intent.attempt_id == self._own:
            return own_write(intent, self._sequence)
        if (sees := is_visible(intent, self._ts, self._committed)) is not None:
            return intent if sees else None
        if is_conflicting(intent, self._ts, self._passable):
            conflicting.append((key, intent))
        return None
