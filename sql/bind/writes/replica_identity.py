"""Refuses an UPDATE or DELETE whose rows a subscriber could not find, as PostgreSQL does."""

from collections.abc import Iterable

from dsdb.large_imports import deferrable_imports
from dsdb.sql.bind.stored.reading import own_columns
from dsdb.sql.catalog.code.publications import ListedTable
from dsdb.sql.catalog.descriptors import TableDescriptor
from dsdb.sql.catalog.policies import DELETE, UPDATE
from dsdb.sql.catalog.port import CatalogSnapshot
from dsdb.sql.catalog.published_tables import FULL_IDENTITY, identity_columns, published_by
from dsdb.sql.errors import InvalidColumnReferenceError, ObjectNotInStateError
from dsdb.sql.parse.parser import parse_expression

with deferrable_imports():
    from dsdb.sql.catalog.jobs.migrations import is_way_back

_VERBS = {UPDATE: "update", DELETE: "delete from"}


def check_replica_identity(table: TableDescriptor, commands: Iterable[str], catalog: CatalogSnapshot) -> None:
    """Check a table for the commands of a write.  Raises ObjectNotInStateError, InvalidColumnReferenceError.

    A partitioned table passes: each leaf is checked when the first row comes to it.
    """
    for command in [each for each in commands if each in _VERBS and table.partition_key is None]:
        for publication in catalog.publications(table.database_id):
            if command not in publication.commands or (published := published_by(publication, table, catalog)) is None:
                continue
            refused, identity = f'cannot {_VERBS[command]} table "{table.name}"', {each.name for each in identity_columns(table)}
            if published.listed is not None:
                is_full = table.replica_identity == FULL_IDENTITY
                if not is_full and not _filtered_by(published.listed, published.shown) <= identity:
                    detail = f'The row filter of publication "{publication.name}" uses a column that is not in the replica identity.'
                    raise InvalidColumnReferenceError(refused, detail=detail)
                if published.listed.columns and (is_full or not identity <= {each.name for each in published.columns}):
                    detail = f'The column list of publication "{publication.name}" does not cover the replica identity.'
                    raise InvalidColumnReferenceError(refused, detail=detail)
            # `dsdb migrate` must make no statement fail, so its publication sends whole rows.
            if not identity and not is_way_back(publication.name, catalog.database_by_id(table.database_id)):
                message = f"{refused} because it does not have a replica identity and publishes {command}s"
                raise ObjectNotInStateError(message, hint="Give it a primary key, or run ALTER TABLE ... REPLICA IDENTITY FULL.")


def _filtered_by(listed: ListedTable, table: TableDescriptor) -> set[str]:
    """Return the current names of the columns in a row filter."""
    names = () if listed.condition is None else [column.name for column in own_columns(parse_expression(listed.condition))]
    return {table.column_by_id(number).name for number, name in listed.reference.columns if name in names}
