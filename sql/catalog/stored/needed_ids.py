"""Finds the ids of the objects that a table or a member needs: in its types, its stored texts, its references and its triggers."""

from dsdb.sql.catalog.catalog import Catalog
from dsdb.sql.catalog.code.collations import collation_ids_of
from dsdb.sql.catalog.code.member import Member
from dsdb.sql.catalog.code.named_types import id_of_type, type_ids_of
from dsdb.sql.catalog.descriptors import TableDescriptor
from dsdb.sql.catalog.stored.texts import ids_in, texts_of


def needed_ids(held: TableDescriptor | Member) -> list[int]:
    """Return the ids in ascending order, without that of its schema, and those of the tables that a table's queries and keys name."""
    if isinstance(held, TableDescriptor):
        types = [column.type for column in held.columns]
        found = {*map(id_of_type, types), *[trigger.routine_id for trigger in held.triggers]}
        if held.rules:
            found.update([rule.target.table_id for rule in held.rules if rule.target is not None])
        found.update(collation_ids_of(tuple(filter(None, [type_.item_collation for type_ in types]))))
        return sorted(found.union(*[ids_in(stored.text) for stored in texts_of(held)]) - {0, held.table_id})
    found = {*type_ids_of(held), *collation_ids_of(held), *held.code_ids, *[reference.table_id for reference in held.table_references]}

    def note(text: str) -> str:
        found.update(ids_in(text))
        return text

    held.with_texts(note)
    return sorted(found - {held.object_id})


def place_and_name(number: int, catalog: Catalog) -> tuple[int, str] | None:
    """Return the `schema_id` and the name of the object with an id, of any kind; None if there is none.  A schema is in itself."""
    held = catalog.table_by_id(number) or catalog.member(number) or catalog.sequence_by_id(number) or catalog.schema_by_id(number)
    found = held or next((labels for database in catalog.databases() for labels in database.types if labels.type_id == number), None)
    return None if found is None else (found.schema_id, found.name)
