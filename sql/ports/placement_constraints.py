"""Placement constraints: on which nodes the replicas of an object may be, and which nodes should hold its leases.

    'region=eu,-machine=m3'                        nodes in region eu, except machine m3; '' allows all nodes
    '{region=eu: 2, region=us: 1, -machine=m3}'    at least two replicas in eu and one in us, and none on m3

Invariants:
- Accepted constraints do not contradict each other.  Those with numbers have the same key, so a replica counts for at most one.
- `constraints_text` gives text that `read_constraints` reads back as the same constraints.

Not here: matching constraints with nodes (`dsdb.coordinator.placement`).
"""

import enum
import re
from collections.abc import Mapping, Sequence
from typing import NamedTuple

import msgspec

from dsdb.sql.errors import InvalidParameterError
from dsdb.sql.text.names import quoted_text

PLACEMENT_RULES = ("replicas", "constraints", "lease_preference")
CONSTRAINTS_MAX = 16
REPLICAS_MAX = 9
"""Nine replicas survive the loss of four nodes.  Each further replica adds a message to each write."""
_PUBLIC_SCHEMAS = 1 << 40
"""Above all ids of descriptors."""
_COUNTED = re.compile(r'\s*("?)([^"{}]*?)\1\s*(?::\s*([^:"]*?)\s*)?')
_NUMBER_AT_END = re.compile(r":(\s+\d+|\d)$")
_COUNTED_HINT = "Write '{region=eu: 2, region=us: 1}' for: two replicas in region eu, and one in region us."
_CONSTRAINT = re.compile(r"\s*([+-]?)\s*([^\s=,+-][^=,]*?)\s*=\s*([^=,]*?)\s*")
_HINT = "Write 'region=eu,-machine=m3' for: in region eu, and not on machine m3."


class Constraint(msgspec.Struct, frozen=True, array_like=True):
    """A locality tier that a node must have, or must not have.  replicas: it holds for at least so many; 0 for all."""

    tier: tuple[str, str]
    is_wanted: bool = True
    replicas: int = 0

    @property
    def lacks_braces(self) -> bool:
        """Whether its value seems to end in a number of replicas, as in `region=eu: 2`.  A port, as in `machine=m:7432`, is none."""
        return not self.replicas and _NUMBER_AT_END.search(self.tier[1]) is not None


Constraints = tuple[Constraint, ...]
Rules = Mapping[str, int | Constraints | None]
"""Settings of ranges by name; None for DEFAULT."""


class PlacedKind(enum.StrEnum):
    """The kinds of objects that can have a placement.  The values are stored."""

    CLUSTER = "cluster"
    DATABASE = "database"
    SCHEMA = "schema"
    PARTITIONED_TABLE = "partitioned table"
    TABLE = "table"

    @property
    def word(self) -> str:
        """The keyword after ALTER."""
        return self.split()[-1].upper()


class PlacedObject(NamedTuple):
    """An object that can have a placement.  name: in SQL; parents: ids of those that it inherits from, from its database down."""

    kind: PlacedKind
    database_id: int
    object_id: int
    name: str = ""
    parents: tuple[int, ...] = ()

    def statement(self, rules: Rules) -> str:
        """Return the statement that gives it some rules."""
        return f"ALTER {f'{self.kind.word} {self.name}'.rstrip()} CONFIGURE PLACEMENT ({rules_text(rules)})"


CLUSTER = PlacedObject(PlacedKind.CLUSTER, 0, 0)


def public_schema_id(database_id: int) -> int:
    """Return the id under which the rules of schema `public` are stored.  Elsewhere it shares the id of its database."""
    return _PUBLIC_SCHEMAS + database_id


def read_constraints(name: str, text: str) -> Constraints:
    """Read the text of a setting.  Raises InvalidParameterError."""
    text = text.strip()
    if not text:
        return ()
    if text[0] == "[" or (text[0] == "{" and name == "lease_preference"):
        raise InvalidParameterError(f"{name} takes no {'list' if text[0] == '[' else 'numbers of replicas'}: {text!r}", hint=_HINT)
    if text[0] != "{":
        found = tuple(dict.fromkeys([_constraint(name, part) for part in text.split(",")]))
    elif text[-1] == "}":
        found = tuple([_counted_constraint(name, part) for part in text[1:-1].split(",")])
        _check_numbers(name, found)
    else:
        raise InvalidParameterError(f"{name} lacks the closing brace at its end: {text!r}", hint=_COUNTED_HINT)
    if len(found) > CONSTRAINTS_MAX:
        raise InvalidParameterError(f"{name} has {len(found)} constraints, more than {CONSTRAINTS_MAX}")
    _check(name, tuple([each for each in found if not each.replicas]))
    return found


def constraints_text(constraints: Constraints) -> str:
    """Return the text form of constraints."""
    parts = [f"{'' if constraint.is_wanted else '-'}{'='.join(constraint.tier)}" for constraint in constraints]
    if not counted_replicas(constraints):
        return ",".join(parts)
    parts = [f'"{part}"' if ":" in part else part for part in parts]
    return "{" + ", ".join([f"{part}: {each.replicas}" if each.replicas else part for part, each in zip(parts, constraints)]) + "}"


def rules_text(rules: Rules) -> str:
    """Return rules as CONFIGURE takes them."""
    values = {name: quoted_text(constraints_text(value)) if isinstance(value, tuple) else value for name, value in rules.items()}
    return ", ".join([f"{name} = {value}" for name, value in values.items()])


def is_met(constraints: Constraints, locality: Sequence[tuple[str, str]]) -> bool:
    """Whether a locality meets the constraints that hold for all replicas."""
    return all(constraint.replicas or (constraint.tier in locality) is constraint.is_wanted for constraint in constraints)


def counted_replicas(constraints: Constraints) -> int:
    """Return the sum of the numbers in constraints."""
    return sum([constraint.replicas for constraint in constraints])


def replicas_with(constraints: Constraints, replicas: int) -> int:
    """Return the replicas of a range.  Constraints may count more than `replicas` if the two rules come from different objects."""
    return max(replicas, counted_replicas(constraints) | 1)


def region_of(locality: Sequence[tuple[str, str]]) -> str | None:
    """Return the region of a node as `key=value`: its tier `region`, or else its widest."""
    return "=".join(next((tier for tier in locality if tier[0] == "region"), locality[0])) if locality else None


def _constraint(name: str, text: str) -> Constraint:
    match = _CONSTRAINT.fullmatch(text)
    if match is None or not match[3]:
        raise InvalidParameterError(f"{name} takes key=value or -key=value, with commas between, not {text.strip()!r}", hint=_HINT)
    return Constraint((match[2], match[3]), match[1] != "-")


def _counted_constraint(name: str, text: str) -> Constraint:
    if (match := _COUNTED.fullmatch(text)) is None:
        raise InvalidParameterError(f"{name} takes one key=value before each number, not {text.strip()!r}", hint=_COUNTED_HINT)
    constraint = _constraint(name, match[2])
    if match[3] is None:
        return constraint
    if not constraint.is_wanted or match[3] not in map(str, range(1, REPLICAS_MAX + 1)):
        hint = "-key=value, without a number, keeps all replicas away."
        raise InvalidParameterError(f"{name} takes key=value with 1 to {REPLICAS_MAX} replicas, not {text.strip()!r}", hint=hint)
    return Constraint(constraint.tier, replicas=int(match[3]))


def _check_numbers(name: str, constraints: Constraints) -> None:
    keys = sorted({each.tier[0] for each in constraints if each.replicas})
    if len(keys) != 1:
        what = f"numbers for both {keys[0]} and {keys[1]}, and can count by only one key" if keys else "braces, but no number of replicas"
        raise InvalidParameterError(f"{name} has {what}", hint=_COUNTED_HINT)
    for at, each in enumerate(constraints):
        if any(other.tier == each.tier for other in constraints[:at]):
            raise InvalidParameterError(f"{name} names {'='.join(each.tier)} twice")
        if each.is_wanted and not each.replicas and each.tier[0] in keys:
            raise InvalidParameterError(f"{name} lacks the number of replicas for {'='.join(each.tier)}", hint=_COUNTED_HINT)
    if (total := counted_replicas(constraints)) > REPLICAS_MAX:
        raise InvalidParameterError(f"{name} asks for {total} replicas, and a range has at most {REPLICAS_MAX}")


def _check(name: str, constraints: Constraints) -> None:
    wanted: dict[str, str] = {}
    for constraint in constraints:
        key, value = constraint.tier
        if constraint.is_wanted and wanted.setdefault(key, value) != value:
            if name == "constraints" and any(each.lacks_braces for each in constraints):
                raise InvalidParameterError(f"{name} takes numbers of replicas only in braces", hint=_COUNTED_HINT)
            raise InvalidParameterError(f"{name} can never hold: a node has one {key}, not both {wanted[key]} and {value}")
    for constraint in constraints:
        key, value = constraint.tier
        if not constraint.is_wanted and wanted.get(key) == value:
            raise InvalidParameterError(f"{name} can never hold: {key}={value} is both wanted and forbidden")
