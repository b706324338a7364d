"""Finds the ids of the objects that a member needs: in its types, its stored texts and its references."""

from dsdb.sql.catalog.kinds.member import Member
from dsdb.sql.catalog.kinds.named_types import type_ids_of
from dsdb.sql.catalog.stored.texts import ids_in


def needed_ids(member: Member) -> list[int]:
    """Return the ids, without that of its schema, in ascending order."""
    found = {*type_ids_of(member), *member.used_ids, *[reference.table_id for reference in member.table_references]}

    def note(text: str) -> str:
        found.update(ids_in(text))
        return text

    member.with_texts(note)
    return sorted(found - {member.object_id})
