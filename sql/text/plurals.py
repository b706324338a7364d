"""Counts in messages, with the noun in the singular or the plural."""


def counted(count: int, noun: str) -> str:
    """Return a count with a noun whose plural ends in s: `1 row`, `2 rows`."""
    return f"{count} {noun}{'' if count == 1 else 's'}"
