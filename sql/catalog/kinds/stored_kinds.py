"""The list of all kinds of members."""

from collections.abc import Mapping

from dsdb.sql.catalog.code.composite_types import CompositeDescriptor
from dsdb.sql.catalog.code.routines import RoutineDescriptor
from dsdb.sql.catalog.kinds.member import Member

_DESCRIPTORS: tuple[type[Member], ...] = (
    CompositeDescriptor,
    RoutineDescriptor,
)  # fmt: skip
MEMBER_KINDS: Mapping[str, type[Member]] = {descriptor.KIND: descriptor for descriptor in _DESCRIPTORS}
