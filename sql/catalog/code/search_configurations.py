"""The descriptor of a text search configuration that a user has created."""

from typing import ClassVar

from dsdb.sql.catalog.code.member import Member


class ConfigurationDescriptor(Member, frozen=True, kw_only=True):
    """A text search configuration.  mapping: each type of token that it does not ignore, with its dictionaries in order."""

    KIND: ClassVar[str] = "configuration"
    ID_FIELD: ClassVar[str] = "configuration_id"
    NAME_SPACE: ClassVar[str] = "text search configuration"

    configuration_id: int
    mapping: tuple[tuple[str, tuple[str, ...]], ...] = ()
