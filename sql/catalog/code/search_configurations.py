"""The descriptors of the text search configurations and dictionaries that users have created."""

from collections.abc import Callable
from typing import ClassVar, Self

import msgspec

from dsdb.sql.catalog.code.member import Member
from dsdb.sql.text.names import quoted_text


class ConfigurationDescriptor(Member, frozen=True, kw_only=True):
    """A text search configuration.  mapping: each type of token that it does not ignore, with its dictionaries in order."""

    KIND: ClassVar[str] = "configuration"
    ID_FIELD: ClassVar[str] = "configuration_id"
    NAME_SPACE: ClassVar[str] = "text search configuration"

    configuration_id: int
    mapping: tuple[tuple[str, tuple[str, ...]], ...] = ()

    def with_texts(self, changed: Callable[[str], str]) -> Self:
        """Return it with other values of dictionaries (`dsdb.sql.types.search.dictionaries`)."""
        return msgspec.structs.replace(self, mapping=tuple([(kind, tuple(map(changed, values))) for kind, values in self.mapping]))


class DictionaryDescriptor(Member, frozen=True, kw_only=True):
    """A text search dictionary.  options: each name with its value as it was written."""

    KIND: ClassVar[str] = "dictionary"
    ID_FIELD: ClassVar[str] = "dictionary_id"
    NAME_SPACE: ClassVar[str] = "text search dictionary"

    dictionary_id: int
    template: str
    options: tuple[tuple[str, str], ...] = ()

    @property
    def option_texts(self) -> list[str]:
        """Its options as SQL."""
        return [f"{name} = {value if value.isdecimal() else quoted_text(value)}" for name, value in self.options]
