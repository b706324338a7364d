"""Decides, for one version of the catalogue, which changes of which tables some publications send together."""

from collections.abc import Iterable, Mapping, Sequence
from typing import NamedTuple

from dsdb.sql.bind.definitions.publications import row_filter
from dsdb.sql.catalog.catalog import Catalog
from dsdb.sql.catalog.code.publications import COMMANDS, PublicationDescriptor
from dsdb.sql.catalog.descriptors import TableDescriptor
from dsdb.sql.catalog.published_tables import FULL_IDENTITY, Published, identity_columns, published_by
from dsdb.sql.catalog.search_path import schema_name
from dsdb.sql.errors import FeatureNotSupportedError


class Source(NamedTuple):
    """A published table.  If two are equal, the same stored rows give the same messages."""

    table: TableDescriptor
    """Has the rows."""
    shown: TableDescriptor
    """Gives them their name, columns and replica identity."""
    schema: str
    columns: tuple[str, ...]
    filters: Mapping[str, tuple[str, ...]]
    """For each published command, stored texts of which a row must satisfy one; none if all rows are published."""
    is_local_only: bool
    """Whether transactions that a subscription has applied are left out."""
    deletes_truncated: bool
    """Whether a TRUNCATE that has not named `shown` is sent as deletes."""

    @property
    def is_whole(self) -> bool:
        """Whether all old values identify a row."""
        identity = {column.name for column in identity_columns(self.shown)}
        return self.shown.replica_identity == FULL_IDENTITY or not identity or not identity <= set(self.columns)


def sources_of(publications: Sequence[PublicationDescriptor], catalog: Catalog, tables: Iterable[TableDescriptor]) -> dict[int, Source]:
    """Return those of some tables that are published and store rows, by id.  Raises FeatureNotSupportedError if column lists differ."""
    sources: dict[int, Source] = {}
    for table in tables if publications else ():
        found = [(each, published) for each in publications if (published := published_by(each, table, catalog)) is not None]
        if found and table.partition_key is None:
            sources[table.table_id] = _source(table, found, catalog)
    return sources


def _source(table: TableDescriptor, found: Sequence[tuple[PublicationDescriptor, Published]], catalog: Catalog) -> Source:
    """The publications that show a partition as its highest ancestor decide its columns and rows.  All decide its commands."""
    shown = min([published.shown for _, published in found], key=lambda each: len(catalog.ancestors(each.table_id)))
    deciding = [(each, published) for each, published in found if published.shown.table_id == shown.table_id]
    lists = {tuple([column.name for column in published.columns]) for _, published in deciding}
    if len(lists) > 1:
        raise FeatureNotSupportedError(f'cannot use different column lists for table "{shown.name}" in different publications')
    filters: dict[str, tuple[str, ...]] = {}
    for command in COMMANDS:
        if any(command in each.commands for each, _ in found):
            texts = [row_filter(published.listed, shown) for each, published in deciding if command in each.commands]
            filters[command] = () if None in texts else tuple(filter(None, texts))
    is_local_only, deletes_truncated = all(each.is_local_only for each, _ in found), any(each.deletes_truncated for each, _ in found)
    return Source(table, shown, schema_name(catalog, shown), lists.pop(), filters, is_local_only, deletes_truncated)
