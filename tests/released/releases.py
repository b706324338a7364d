"""The released versions, each of which has a folder here."""

from pathlib import Path

HERE = Path(__file__).parent
RELEASES = ("25b3505", "86c58855", "b55d6884", "96ead508", "bc673a44", "75e770a5")
"""Oldest first."""


def name_of(path: Path) -> str:
    return path.relative_to(HERE).as_posix()
