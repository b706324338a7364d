"""The memory limit of a process."""

from pathlib import Path

from dsdb.env import memory_bytes


def test_the_limit_of_a_control_group_applies(tmp_path: Path) -> None:
    everything = memory_bytes([tmp_path / "none"])
    assert everything > 1 << 28
    limit, no_limit = tmp_path / "limit", tmp_path / "no_limit"
    limit.write_text("134217728\n")
    no_limit.write_text("max\n")
    assert memory_bytes([no_limit]) == everything
    assert memory_bytes([no_limit, limit]) == 128 << 20
