"""Cluster settings: their names, types, bounds and defaults.

    SET CLUSTER SETTING dead_after = '5min' ─▶ parsed and checked ─▶ stored in the system range ─▶ applied by every node within seconds

Invariants:
- A setting takes effect on running nodes.  Anything that needs a restart is an option of `dsdb start` instead.
- A value is one number: seconds, bytes, a count, or the position of a word in a list.

Not here: applying settings (`dsdb.node.cluster`), and session settings (`session.settings`).
"""

import difflib
import re
from collections.abc import Iterable, Mapping
from enum import Enum

import msgspec

from dsdb.sql.catalog.postgres_versions import POSTGRES_15, POSTGRES_VERSIONS
from dsdb.sql.errors import InvalidParameterError, UndefinedObjectError
from dsdb.sql.types.builtin.boolean import on_or_off
from dsdb.storage import formats
from dsdb.storage.keys import system_key

ISOLATION_MODES = ("strict", "postgres")
"""Values of isolation_mode.  Their positions are stored."""
SETTINGS_KEY = system_key("settings")
"""Holds the values that were set, by name."""
NEW_CLUSTER_VALUES = {"merge_after": 3600.0}
"""What a new cluster sets.  Released defaults never change, so that an upgrade does not change how a cluster behaves."""
SHORTCUTS = {
    "borrowed_timestamps": "Under READ COMMITTED, a transaction block may lock rows without asking for a new timestamp.",
    "follower_commits": "A distant node may learn of its commits from its own replicas. Needs enable_speculative_reads.",
    "index_copies": "A node without a replica may keep a copy of a small, rarely written index. Needs enable_read_leases.",
    "latched_reads": "A small query may leave read latches instead of asking for a timestamp.",
    "lookup_prefetch": "A leaseholder may add to its reply the rows that a join will look up next.",
    "read_leases": "A follower may read a rarely written index without asking the leaseholder.",
    "speculative_reads": "A write outside a transaction block may read its node's replicas, and validate the rows at its commit.",
}
"""The descriptions of the settings enable_NAME, which switch the shortcuts of transactions."""

_DURATION_UNITS = {"ms": 0.001, "s": 1.0, "min": 60.0, "h": 3600.0, "d": 86_400.0}
_BYTE_UNITS = {"b": 1.0, "kib": 2.0**10, "mib": 2.0**20, "gib": 2.0**30, "kb": 1e3, "mb": 1e6, "gb": 1e9}
_NUMBER = re.compile(r"\s*([0-9]+(?:\.[0-9]*)?)\s*([A-Za-z]*)\s*")


class SettingKind(Enum):
    """The unit of a setting's value."""

    DURATION = "duration"
    BYTES = "bytes"
    COUNT = "count"
    WORD = "word"


_HINTS = {
    SettingKind.DURATION: "Give seconds, or a number with ms, s, min, h or d, as in '5min'.",
    SettingKind.BYTES: "Give bytes, or a number with KiB, MiB or GiB, as in '32MiB'.",
    SettingKind.COUNT: "Give a whole number.",
}


class ClusterSetting(msgspec.Struct, frozen=True, kw_only=True):
    """A setting.  default, least, most: in seconds, bytes or units; is_off_at_zero: 0 is allowed, too, and switches it off.

    words: the values of a WORD.  since: the version of the cluster that another value than the default needs.
    """

    name: str
    kind: SettingKind
    default: float
    least: float
    most: float
    description: str
    is_off_at_zero: bool = False
    words: tuple[str, ...] = ()
    since: int = 1

    def read(self, text: str) -> float:
        """Parse a value and check its bounds.  Raises InvalidParameterError."""
        if self.kind is SettingKind.WORD:
            word = on_or_off(text) or text.lower()
            if word not in self.words:
                hint = f"Available values: {', '.join(self.words)}."
                raise InvalidParameterError(f'invalid value for cluster setting "{self.name}": "{text}"', hint=hint)
            return self.words.index(word)
        match = _NUMBER.fullmatch(text)
        units = {SettingKind.DURATION: _DURATION_UNITS, SettingKind.BYTES: _BYTE_UNITS, SettingKind.COUNT: {}}[self.kind]
        unit = 1.0 if match is None or not match[2] else units.get(match[2].lower())
        if match is None or unit is None:
            raise InvalidParameterError(f'invalid value for cluster setting "{self.name}": "{text}"', hint=_HINTS[self.kind])
        value = max(-1e30, min(float(match[1]) * unit, 1e30))  # int() refuses infinity
        if self.kind is not SettingKind.DURATION and value != int(value):
            raise InvalidParameterError(f'cluster setting "{self.name}" takes no fractions: "{text}"', hint=_HINTS[self.kind])
        if not self.least <= value <= self.most and not (self.is_off_at_zero and not value):
            bounds = f"{self.spelled(self.least)} .. {self.spelled(self.most)}{', or 0' if self.is_off_at_zero else ''}"
            raise InvalidParameterError(f'{self.spelled(value)} is outside the valid range for cluster setting "{self.name}" ({bounds})')
        return value

    def spelled(self, value: float) -> str:
        """Return a value as text that `read` accepts."""
        if self.kind is SettingKind.WORD:
            return self.words[int(value)]
        if self.kind is SettingKind.COUNT:
            return str(int(value))
        if self.kind is SettingKind.DURATION:
            return f"{value:.10g}s"
        for unit, size in (("GiB", 2**30), ("MiB", 2**20), ("KiB", 2**10)):
            if value >= size and not value % size:
                return f"{int(value) // size}{unit}"
        return f"{int(value)}B"


CLUSTER_SETTINGS = {
    setting.name: setting
    for setting in (
        ClusterSetting(
            name="admission",
            kind=SettingKind.WORD,
            words=("off", "on"),
            default=1,
            least=0,
            most=1,
            description="In an overload, transactions may wait before their first statement, and may be refused.",
        ),
        ClusterSetting(
            name="admission_slots",
            kind=SettingKind.COUNT,
            default=0,
            least=1,
            most=100_000,
            is_off_at_zero=True,
            description="Transactions that each node runs at a time, while further ones wait; 0: the node adapts the number.",
        ),
        ClusterSetting(
            name="audit_bytes",
            kind=SettingKind.BYTES,
            default=0,
            least=1 << 20,
            most=1 << 40,
            is_off_at_zero=True,
            description="Size of the audit log that each node keeps, at most; 0: no audit.",
        ),
        ClusterSetting(
            name="check_bytes_per_s",
            kind=SettingKind.BYTES,
            default=8 << 20,
            least=64 << 10,
            most=4 << 30,
            description="Most bytes a second that a store reads to compare its replicas with others.",
        ),
        ClusterSetting(
            name="check_interval",
            kind=SettingKind.DURATION,
            default=86_400.0,
            least=10.0,
            most=365 * 86_400.0,
            description="How often the replicas of each changed range are compared.",
        ),
        ClusterSetting(
            name="closed_lag",
            kind=SettingKind.DURATION,
            default=3.0,
            least=0.5,
            most=600.0,
            description="A timestamp is closed so long after it was issued; follower_read_timestamp() reads two seconds further back.",
        ),
        ClusterSetting(
            name="dead_after",
            kind=SettingKind.DURATION,
            default=300.0,
            least=2.0,
            most=30 * 86_400.0,
            description="A store that does not answer for so long is dead: its replicas are replaced.",
        ),
        *(
            ClusterSetting(name=f"enable_{name}", kind=SettingKind.WORD, words=("off", "on"), default=1, least=0, most=1, description=text)
            for name, text in SHORTCUTS.items()
        ),
        ClusterSetting(
            name="fold_percent",
            kind=SettingKind.COUNT,
            default=10,
            least=1,
            most=100,
            is_off_at_zero=True,
            description="Part of the time for which a busy store folds old rows into columnar blocks, at most; 0: never.",
        ),
        ClusterSetting(
            name="row_pages",
            kind=SettingKind.WORD,
            words=("off", "on_demand", "ahead"),
            default=2,
            least=0,
            most=2,
            description="Which blocks get a copy by row: none, those whose reads by key miss the cache, or all wide ones too.",
        ),
        ClusterSetting(
            name="idle_in_transaction_session_timeout",
            kind=SettingKind.DURATION,
            default=0.0,
            least=0.001,
            most=24 * 86_400.0,
            is_off_at_zero=True,
            description="Default of the session setting of this name, for sessions that begin later; 0: no limit.",
        ),
        ClusterSetting(
            name="isolation_mode",
            kind=SettingKind.WORD,
            default=0,
            least=0,
            most=len(ISOLATION_MODES) - 1,
            words=ISOLATION_MODES,
            description="Default of the session setting of this name, for sessions that begin later: strict or postgres.",
        ),
        ClusterSetting(
            name="merge_after",
            kind=SettingKind.DURATION,
            default=0.0,
            least=10.0,
            most=365 * 86_400.0,
            is_off_at_zero=True,
            description="Small ranges that have been idle for so long are merged with their neighbours; 0: never.",
        ),
        ClusterSetting(
            name="password_chars_min",
            kind=SettingKind.COUNT,
            default=8,
            least=1,
            most=1000,
            description="Characters that a new password has at least.",
        ),
        ClusterSetting(
            name="postgres_version",
            kind=SettingKind.WORD,
            default=0,
            least=0,
            most=len(POSTGRES_VERSIONS) - 1,
            words=tuple(POSTGRES_VERSIONS),
            since=6,
            description="Default of the session setting of this name, for sessions that begin later. dsdb start --postgres sets it.",
        ),
        ClusterSetting(
            name="rebalance_moves_max",
            kind=SettingKind.COUNT,
            default=64,
            least=1,
            most=1000,
            description="Most ranges whose replicas move at the same time.",
        ),
        ClusterSetting(
            name="snapshot_bytes_per_s",
            kind=SettingKind.BYTES,
            default=32 << 20,
            least=64 << 10,
            most=16 << 30,
            description="Most bytes a second of replicas that a store sends, and receives. Unless it is set, repairs get 8 times that.",
        ),
        ClusterSetting(
            name="statement_timeout",
            kind=SettingKind.DURATION,
            default=0.0,
            least=0.001,
            most=24 * 86_400.0,
            is_off_at_zero=True,
            description="Default of the session setting of this name, for sessions that begin later; 0: no limit.",
        ),
        ClusterSetting(
            name="statistics_percent",
            kind=SettingKind.COUNT,
            default=20,
            least=1,
            most=1000,
            is_off_at_zero=True,
            description="When about so many percent of a table's rows have changed, its statistics are made anew; 0: only by ANALYZE.",
        ),
        ClusterSetting(
            name="version_age",
            kind=SettingKind.DURATION,
            default=600.0,
            least=10.0,
            most=30 * 86_400.0,
            description="How long old versions of rows are kept at least, and AS OF SYSTEM TIME reads back.",
        ),
        ClusterSetting(
            name="version_hold",
            kind=SettingKind.DURATION,
            default=25 * 3600.0,
            least=10.0,
            most=30 * 86_400.0,
            is_off_at_zero=True,
            description="How long changefeeds, replication slots and schedules of backups keep old versions that they need; 0: not at all.",
        ),
        ClusterSetting(
            name="version",
            kind=SettingKind.COUNT,
            default=formats.CLUSTER,
            least=1,
            most=formats.CLUSTER,
            description="The version that all nodes must know. It can only rise, as it does with the first statement that needs it.",
        ),
    )
}
"""By name."""
BEHAVIOUR_SETTINGS = ("postgres_version", "isolation_mode")
"""Defaults of sessions on which the correctness of an application can depend."""


def founding_rows(postgres_version: str | None) -> list[tuple[bytes, bytes]]:
    """Return the rows with which the first store of a cluster is created, so that no crash leaves a cluster of another version."""
    if postgres_version is None:
        return []
    return [(SETTINGS_KEY, msgspec.msgpack.encode({"postgres_version": CLUSTER_SETTINGS["postgres_version"].read(postgres_version)}))]


def session_behaviour(of_cluster: Mapping[str, float], of_database: Iterable[tuple[str, str]] = ()) -> dict[str, str]:
    """Return the values of BEHAVIOUR_SETTINGS with which sessions begin, unless their roles or clients choose others."""
    values = {name: CLUSTER_SETTINGS[name].spelled(of_cluster[name]) for name in BEHAVIOUR_SETTINGS if name in of_cluster}
    values |= dict(of_database)
    version = POSTGRES_VERSIONS.get(values.get("postgres_version", ""), POSTGRES_15)
    values = {**version.defaults, **values}
    return {name: values.get(name, CLUSTER_SETTINGS[name].spelled(CLUSTER_SETTINGS[name].default)) for name in BEHAVIOUR_SETTINGS}


def settings_since(names: Iterable[str]) -> int:
    """Return the version of the cluster that stored settings need, also those of sessions."""
    return max([CLUSTER_SETTINGS[name].since for name in names if name in CLUSTER_SETTINGS], default=1)


def decode_settings(stored: bytes | None) -> dict[str, float]:
    """Return the values in the row of SETTINGS_KEY, by name."""
    return {} if stored is None else msgspec.msgpack.decode(stored, type=dict[str, float])


def cluster_setting(name: str) -> ClusterSetting:
    """Find a setting by name, ignoring case.  Raises UndefinedObjectError."""
    found = CLUSTER_SETTINGS.get(name.lower())
    if found is None:
        close = difflib.get_close_matches(name.lower(), CLUSTER_SETTINGS, 1)
        hint = f'did you mean "{close[0]}"?' if close else f"There are {', '.join(sorted(CLUSTER_SETTINGS))}."
        if "." in name:
            hint = f"Use ALTER DATABASE ... SET {name}."
        raise UndefinedObjectError(f'there is no cluster setting "{name}"', hint=hint)
    return found
