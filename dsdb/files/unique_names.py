"""Names of columns for formats that find a column by its name: JSON, Parquet and Polars."""

from collections.abc import Sequence


def unique_names(names: Sequence[str]) -> list[str]:
    """Number the repetitions of a name: sum, sum_1, sum_2.  A name that occurs once never changes."""
    given, unique = set(names), list[str]()
    numbers: dict[str, int] = {}
    for name in names:
        chosen = name
        while name in numbers and chosen in given:
            numbers[name] += 1
            chosen = f"{name}_{numbers[name]}"
        numbers.setdefault(name, 0)
        unique.append(chosen)
    return unique
