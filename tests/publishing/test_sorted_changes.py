"""The merge of spilled changes keeps their order, and reads no wide row before it is due."""

import os
from pathlib import Path
from unittest.mock import Mock

import pytest

from dsdb.publishing import sorted_changes
from dsdb.publishing.sorted_changes import SortedChanges, row_change

WIDE = 20_000


@pytest.mark.parametrize("transactions", [1, 7, 200])
def test_a_merge_reads_no_wide_row_ahead(transactions: int, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(sorted_changes, "RUN_BYTES", 2 * WIDE)
    monkeypatch.setattr(sorted_changes, "CHUNK_BYTES", WIDE // 4)
    monkeypatch.setattr(sorted_changes, "os", Mock(pread=(pread := Mock(wraps=os.pread))))
    added = [row_change(n * 37 % transactions, 1, None, bytes([n]) * (1 if n % 5 else WIDE), 0) for n in range(200)]
    with SortedChanges(tmp_path) as changes:
        for change in added:
            changes.add(change)
        assert changes.has_spilled
        taken = 0
        for change, expected in zip(changes, sorted(added, key=lambda each: each[0]), strict=True):
            assert change == expected
            taken += len(change[5] or b"")
            ahead = sum(call.args[1] for call in pread.call_args_list) - taken
            assert ahead < WIDE
