"""The numbers of enum labels: long runs of labels fit into one gap."""

import random

import pytest

from dsdb.sql.errors import ProgramLimitError
from dsdb.sql.types.enum_labels import EnumLabels, numbered

NEW = EnumLabels(1, "e", numbered(("first", "last")))
OF_86C58855 = EnumLabels(1, "e", ((1 << 32, "first"), (2 << 32, "last")))


def check_order(labels: EnumLabels) -> None:
    numbers = [number for number, _ in labels.values]
    assert numbers == sorted(set(numbers))


@pytest.mark.parametrize("labels", [NEW, OF_86C58855], ids=["new", "old"])
def test_runs_of_labels_in_both_directions_fit_into_one_gap(labels: EnumLabels) -> None:
    rising = falling = labels
    for number in range(500):
        rising = rising.with_label(str(number), "BEFORE", "last")
        falling = falling.with_label(str(number), "AFTER", "first")
    assert rising.labels == ("first", *map(str, range(500)), "last")
    assert falling.labels == ("first", *map(str, reversed(range(500))), "last")
    check_order(rising)
    check_order(falling)


def test_labels_fit_at_random_places() -> None:
    labels, chance = NEW, random.Random(1)
    for number in range(500):
        labels = labels.with_label(str(number), "AFTER", chance.choice(labels.labels[:-1]))
    check_order(labels)


def test_a_gap_that_is_halved_again_and_again_ends_with_an_error() -> None:
    labels = NEW.with_label("0", "AFTER", "first")

    def add(number: int) -> EnumLabels:
        return labels.with_label(str(number), "AFTER" if number % 2 else "BEFORE", str(number - 1))

    for number in range(1, 45):
        labels = add(number)
    with pytest.raises(ProgramLimitError):  # noqa: PT012  # one of the next few fails
        for number in range(45, 60):
            labels = add(number)
    check_order(labels)
