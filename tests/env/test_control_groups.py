"""A process obeys the limits of its own control group and of those above it."""

import os
from pathlib import Path

import pytest

from dsdb.env import memory_bytes
from dsdb.env.control_groups import usable_cores

UNIT = "system.slice/dsdb.service"
CORES = 16
NO_LIMIT = "9223372036854771712"
STAT = "cache 12\nhierarchical_memory_limit {}\nhierarchical_memsw_limit 7\ntotal_cache 12"


def machine(root: Path, membership: str | None, files: dict[str, str]) -> Path:
    texts = {f"sys/fs/cgroup/{name}": text for name, text in files.items()} | ({"proc/self/cgroup": membership} if membership else {})
    for name, text in texts.items():
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        (root / name).write_text(f"{text}\n")
    return root


@pytest.mark.parametrize(
    ("membership", "files", "limit"),
    [
        (f"0::/{UNIT}", {f"{UNIT}/memory.max": "4096", "system.slice/memory.max": "max"}, 4096),
        (f"0::/{UNIT}", {f"{UNIT}/memory.max": "4096", "system.slice/memory.max": "1024"}, 1024),
        (f"0::/{UNIT}", {f"{UNIT}/memory.max": "max", f"{UNIT}/memory.high": "2048"}, 2048),
        (f"0::/{UNIT}", {f"{UNIT}/memory.max": "max", "system.slice/other.service/memory.max": "1024"}, None),
        ("0::/", {"memory.max": "4096"}, 4096),
        (None, {"memory.max": "4096"}, 4096),
        (f"4:memory:/{UNIT}\n1:cpu:/a\n0::/", {f"memory/{UNIT}/memory.limit_in_bytes": "512", "memory/a/memory.limit_in_bytes": "1"}, 512),
        ("4:memory:/docker/a:b", {"memory/memory.limit_in_bytes": "4096"}, 4096),
        ("4:memory:/", {"memory/memory.limit_in_bytes": NO_LIMIT}, None),
        ("4:memory:/pods/a/b", {"memory/memory.limit_in_bytes": NO_LIMIT, "memory/memory.stat": STAT.format(4096)}, 4096),
        (f"4:memory:/{UNIT}", {f"memory/{UNIT}/memory.stat": STAT.format(4096), "memory/memory.stat": STAT.format(NO_LIMIT)}, 4096),
        ("4:memory:/", {"memory/memory.limit_in_bytes": "1024", "memory/memory.stat": STAT.format(4096)}, 1024),
        ("4:memory:/", {"memory/memory.stat": STAT.format(NO_LIMIT)}, None),
        ("0::/", {"memory.max": "max", "memory.stat": "anon 12\nfile 34"}, None),
    ],
)
def test_the_lowest_limit_of_memory_applies(tmp_path: Path, membership: str | None, files: dict[str, str], limit: int | None) -> None:
    everything = memory_bytes(tmp_path)
    assert everything > 1 << 28
    assert memory_bytes(machine(tmp_path, membership, files)) == (limit or everything)


@pytest.mark.parametrize(
    ("membership", "files", "cores"),
    [
        (f"0::/{UNIT}", {f"{UNIT}/cpu.max": "350000 100000", "system.slice/cpu.max": "max 100000"}, 3),
        (f"0::/{UNIT}", {f"{UNIT}/cpu.max": "350000 100000", "system.slice/cpu.max": "200000 100000"}, 2),
        ("0::/", {"cpu.max": "10000 100000"}, 1),
        ("0::/", {"cpu.max": "max 100000"}, CORES),
        (f"3:cpu,cpuacct:/{UNIT}", {f"cpu/{UNIT}/cpu.cfs_quota_us": "400000", f"cpu/{UNIT}/cpu.cfs_period_us": "100000"}, 4),
        ("3:cpu,cpuacct:/", {"cpu/cpu.cfs_quota_us": "-1", "cpu/cpu.cfs_period_us": "100000"}, CORES),
    ],
)
def test_the_lowest_quota_of_processors_applies(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, membership: str, files: dict[str, str], cores: int
) -> None:
    monkeypatch.setattr(os, "sched_getaffinity", lambda _: set(range(CORES)), raising=False)
    assert usable_cores(machine(tmp_path, membership, files)) == cores
