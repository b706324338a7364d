"""Encodes a user's text search dictionary as the value that mappings and functions use (`dsdb.sql.types.search.dictionaries`)."""

from dsdb.sql.catalog.code.member import Member
from dsdb.sql.catalog.code.search_configurations import ConfigurationDescriptor, DictionaryDescriptor
from dsdb.sql.catalog.object_ids import object_oid
from dsdb.sql.types.search.dictionaries import NO_LANGUAGE, DictionaryRules


def value_of_dictionary(desc: DictionaryDescriptor) -> str:
    """Return the value of a dictionary."""
    options = {name: value.lower() for name, value in desc.options}
    language, stop_words = options.get("language", NO_LANGUAGE), options.get("stopwords", NO_LANGUAGE)
    accepts = options.get("accept") not in ("false", "off", "0")
    return str(DictionaryRules(object_oid(desc.dictionary_id), desc.name, desc.template, language, stop_words, accepts))


def has_same_lexemes(one: Member | None, other: Member | None) -> bool:
    """Tell whether two versions of a configuration or a dictionary work alike.  True for any other members."""
    if isinstance(one, ConfigurationDescriptor) and isinstance(other, ConfigurationDescriptor):
        return one.mapping == other.mapping
    return not (isinstance(one, DictionaryDescriptor) and isinstance(other, DictionaryDescriptor)) or value_of_dictionary(
        one
    ) == value_of_dictionary(other)
