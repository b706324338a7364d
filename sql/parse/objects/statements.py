"""Finds the parser of a statement that is a `Definition`."""

from dsdb.sql.parse.objects.collation_statements import parse_collation
from dsdb.sql.parse.objects.composite_statements import parse_composite
from dsdb.sql.parse.objects.definition import Definition
from dsdb.sql.parse.objects.domain_statements import parse_domain
from dsdb.sql.parse.objects.extension_statements import parse_extension
from dsdb.sql.parse.objects.kind_statements import parse_common
from dsdb.sql.parse.objects.range_types import parse_range_type
from dsdb.sql.parse.objects.routine_statements import parse_routine
from dsdb.sql.parse.objects.search_statements import parse_configuration
from dsdb.sql.parse.objects.trigger_statements import parse_create_trigger
from dsdb.sql.parse.word_reader import Words


def parse_definition(words: Words, verb: str, sql: str) -> Definition | None:
    """Parse a statement of this folder; None if the statement is another one.  Raises SqlErrors."""
    found = parse_domain(words, verb, sql) or parse_extension(words, verb) or parse_collation(words, verb) or parse_common(words, verb, sql)
    found = found or parse_configuration(words, verb)
    found = found or parse_range_type(words, verb, sql)
    return found or parse_routine(words, verb, sql) or parse_composite(words, verb, sql) or parse_create_trigger(words, verb, sql)
