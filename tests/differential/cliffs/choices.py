"""The random choices that make one statement, in a form that can be simplified.

Each choice has a path, such as `/join 1/condition/value`, and depends only on the seed and that path.  So one choice can be replaced by
its simplest option while the others stay, and the grammar still gives a valid statement with a determined answer.  The choices that a
cliff cannot do without are its kind.
"""

import hashlib
from collections.abc import Mapping, Sequence


class Choices:
    """The choices below a path.  simplified: the paths that take their simplest option."""

    def __init__(self, seed: int, simplified: frozenset[str] = frozenset(), path: str = "", made: dict[str, str] | None = None) -> None:
        self._seed, self._simplified, self.path = seed, simplified, path
        self.made = {} if made is None else made
        """The name of each option that was taken in place of the simplest, by its path, outer ones first."""

    def below(self, name: str) -> "Choices":
        """Return the choices of a part."""
        return Choices(self._seed, self._simplified, f"{self.path}/{name}", self.made)

    def form(self, name: str, weights: Mapping[str, float]) -> str:
        """Choose among options, of which the first is the simplest."""
        path, simplest = f"{self.path}/{name}", next(iter(weights))
        chosen = simplest if path in self._simplified else self.weighted(name, weights)
        if chosen != simplest:
            self.made[path] = chosen
        return chosen

    def has(self, name: str, chance: float) -> bool:
        """Choose whether there is an optional part."""
        return bool(self.form(name, {"": 1 - chance, name: chance}))

    def weighted(self, name: str, weights: Mapping[str, float]) -> str:
        """Choose among equally simple options.  Removing another option does not change the choice (rendezvous hashing)."""
        return max([key for key in weights if weights[key]], key=lambda key: self.share(f"{name}={key}") ** (1 / weights[key]))

    def one_of[T](self, name: str, options: Sequence[T]) -> T:
        """Choose among equally simple and equally likely options."""
        return max(options, key=lambda option: self.share(f"{name}={option}"))

    def number(self, name: str, first: int, last: int) -> int:
        """Choose a number, with both bounds included."""
        return first + int(self.share(name) * (last - first + 1))

    def share(self, name: str) -> float:
        """Choose a number from 0 to below 1."""
        digest = hashlib.blake2b(f"{self._seed}{self.path}/{name}".encode(), digest_size=6).digest()
        return int.from_bytes(digest) / 2**48
