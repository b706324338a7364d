"""The list of all kinds of members."""

import functools
import operator
from collections.abc import Mapping
from typing import TYPE_CHECKING, TypeAlias

from dsdb.sql.catalog.code.casts import CastDescriptor
from dsdb.sql.catalog.code.collations import CollationDescriptor
from dsdb.sql.catalog.code.composite_types import CompositeDescriptor
from dsdb.sql.catalog.code.domains import DomainDescriptor
from dsdb.sql.catalog.code.extensions import ExtensionDescriptor
from dsdb.sql.catalog.code.member import Member
from dsdb.sql.catalog.code.operators import OperatorDescriptor
from dsdb.sql.catalog.code.publications import PublicationDescriptor
from dsdb.sql.catalog.code.range_types import RangeTypeDescriptor
from dsdb.sql.catalog.code.routines import RoutineDescriptor
from dsdb.sql.catalog.code.search_configurations import ConfigurationDescriptor, DictionaryDescriptor
from dsdb.sql.catalog.code.statistics_objects import StatisticsDescriptor
from dsdb.sql.catalog.code.tablespaces import TablespaceDescriptor

_DESCRIPTORS: tuple[type[Member], ...] = (
    CastDescriptor,
    CollationDescriptor,
    CompositeDescriptor,
    ConfigurationDescriptor,
    DictionaryDescriptor,
    DomainDescriptor,
    ExtensionDescriptor,
    PublicationDescriptor,
    OperatorDescriptor,
    RangeTypeDescriptor,
    RoutineDescriptor,
    StatisticsDescriptor,
    TablespaceDescriptor,
)  # fmt: skip
MEMBER_KINDS: Mapping[str, type[Member]] = {descriptor.KIND: descriptor for descriptor in _DESCRIPTORS}
if TYPE_CHECKING:
    AnyMember: TypeAlias = Member
else:
    AnyMember = functools.reduce(operator.or_, _DESCRIPTORS)
    """The union of all kinds, for fields that are decoded."""
