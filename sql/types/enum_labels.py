"""The labels of an enum type.

    CREATE TYPE mood AS ENUM ('sad', 'happy')      ((2^48, 'sad'), (2^49, 'happy'))
    ALTER TYPE mood ADD VALUE 'ok' AFTER 'sad'     ((2^48, 'sad'), (3 · 2^47 + 1, 'ok'), (2^49, 'happy'))

A value is stored, indexed and compared as its number.  So values are in the order of their labels, and renaming a label changes no row.

Invariants:
- A number never changes its label's place, and is never given to another label.
"""

from collections.abc import Sequence
from itertools import takewhile
from typing import Literal

import msgspec

from dsdb.sql.errors import DuplicateObjectError, InvalidParameterError, InvalidTextError, ProgramLimitError, SerializationError
from dsdb.sql.text.names import quoted_name

_GAP = 1 << 48
"""Distance between the numbers of labels that are declared together, or added at an end."""
_GAP_MIN = 1 << 32
"""That distance in types of older versions, and in types with thousands of labels.  Only such labels have multiples of it as numbers."""
_WIDE_MAX = 1 << 61
"""Beyond this number, labels have the smaller distance."""
LABEL_BYTES_MAX = 63
"""Longest label, as in PostgreSQL."""


class EnumLabels(msgspec.Struct, frozen=True, array_like=True):
    """An enum type.

    schema_id: 0 for `public`; values: number and label, in order; adding: number of a label that is being added: nodes can show it
    already, but statements cannot use it yet.
    """

    type_id: int
    name: str
    values: tuple[tuple[int, str], ...]
    schema_id: int = 0
    adding: int | None = None

    def __str__(self) -> str:
        """Return the name as SQL text."""
        return quoted_name(self.name)

    def number(self, label: str) -> int:
        """Return the number of a label.  Raises InvalidTextError."""
        found = next((number for number, known in self.values if known == label and number != self.adding), None)
        if found is None:
            raise InvalidTextError(f'invalid input value for enum {self}: "{label}"')
        return found

    def label(self, number: int) -> str:
        """Return the label of a number.  Raises SerializationError if the label is newer than this version of the type."""
        for known, label in self.values:
            if known == number:
                return label
        raise SerializationError(f"enum {self} has got a new label meanwhile", hint="Run the transaction again.")

    @property
    def labels(self) -> tuple[str, ...]:
        """All labels that statements can use, in order."""
        return tuple([label for number, label in self.values if number != self.adding])

    def renamed(self, old: str, new: str) -> "EnumLabels":
        """Rename a label.  Raises InvalidParameterError, DuplicateObjectError."""
        if old not in self.labels:
            raise InvalidParameterError(f'"{old}" is not an existing enum label')
        _check_label(new, self.labels)
        return msgspec.structs.replace(self, values=tuple([(number, new if label == old else label) for number, label in self.values]))

    def with_label(self, new: str, side: Literal["BEFORE", "AFTER"] | None, neighbour: str | None) -> "EnumLabels":
        """Add a label, at the end unless it is placed beside another.

        Raises: InvalidParameterError, DuplicateObjectError, ProgramLimitError.
        """
        known = [label for _, label in self.values]
        _check_label(new, known)
        if neighbour is not None and neighbour not in known:
            raise InvalidParameterError(f'"{neighbour}" is not an existing enum label')
        place = len(known) if neighbour is None else known.index(neighbour) + (side == "AFTER")
        numbers = [number for number, _ in self.values]
        if not numbers:
            number = _GAP
        elif place in (0, len(numbers)):
            end = numbers[-1] if place else numbers[0]
            number = end + (_GAP if abs(end) < _WIDE_MAX else _GAP_MIN) * (1 if place else -1)
        elif numbers[place] - numbers[place - 1] > 1:
            number = _between(numbers[:place], numbers[place:])
        else:
            raise ProgramLimitError(
                f'too many labels have been added between "{known[place - 1]}" and "{known[place]}"',
                hint="Create a new type with all labels, and convert the columns by ALTER COLUMN ... TYPE ... USING.",
            )
        return msgspec.structs.replace(self, values=(*self.values[:place], (number, new), *self.values[place:]))


def _between(lower: Sequence[int], upper: Sequence[int]) -> int:
    """Return a number between two lists of numbers, with more room on the side where further labels are likely to come.

    Labels that were added just below the gap suggest that the next ones come above the new one, and the reverse (Laplace's rule of
    succession).  So a run of n labels in one direction uses about n² numbers, where halving the gap would use 2^n.
    """
    below, above = (len(list(takewhile(lambda number: number % _GAP_MIN, side))) for side in (reversed(lower), upper))
    number = lower[-1] + (upper[0] - lower[-1]) * (above + 1) // (below + above + 2)
    return min(max(number | 1, lower[-1] + 1), upper[0] - 1)


def _check_label(label: str, known: tuple[str, ...] | list[str]) -> None:
    if len(label.encode()) > LABEL_BYTES_MAX:
        raise InvalidParameterError(f'invalid enum label "{label}"', detail=f"Labels must be {LABEL_BYTES_MAX} bytes or less.")
    if label in known:
        raise DuplicateObjectError(f'enum label "{label}" already exists')


def numbered(labels: tuple[str, ...]) -> tuple[tuple[int, str], ...]:
    """Return the values of a new type.  Raises DuplicateObjectError."""
    for place, label in enumerate(labels):
        _check_label(label, labels[:place])
    gap = _GAP if len(labels) * _GAP < _WIDE_MAX else _GAP_MIN
    return tuple([(place * gap, label) for place, label in enumerate(labels, start=1)])
