"""The functions diff() and changes() as inputs of a query."""

from collections.abc import AsyncIterator
from contextlib import aclosing

import pyarrow as pa

from dsdb.large_imports import deferrable_imports
from dsdb.sql.catalog.descriptors import ColumnDescriptor
from dsdb.sql.errors import InvalidParameterError, ObjectNotInStateError
from dsdb.sql.history.as_of import past_timestamp
from dsdb.sql.ir.evaluate import compile_scalar
from dsdb.sql.plan.duckdb_plans.select import ChangesInput
from dsdb.sql.session.context.execution import Execution
from dsdb.sql.types.text_format import format_text
from dsdb.storage.timestamp import Timestamp

with deferrable_imports():
    from dsdb.sql.history.table_changes import TableChanges
    from dsdb.sql.history.table_versions import lacking_columns, lacking_error, table_versions, was_filled


class ChangeInputs:
    """Reads these functions for one statement."""

    def __init__(self, execution: Execution) -> None:
        self._execution = execution

    async def batches(self, use: ChangesInput) -> AsyncIterator[pa.RecordBatch]:
        """Yield the rows of a function, in key order.  Raises SqlErrors about its moments, PortError."""
        services = self._execution.services
        moments = [await self._moment(use, place) for place in range(len(use.moments))]
        after, until = moments[0], moments[1] if len(moments) > 1 else await self._execution.txn.read_timestamp()
        if len(moments) == 1 and after is not None and until is not None and (self._text(use, 0) or "").startswith("-"):
            after = min(after, until)  # the clock has gone on since the statement took its timestamp
        if until is None or (after is not None and after > until):
            raise InvalidParameterError("the second moment must not come before the first")
        required = await self._check_readable(use, until if after is None else after, until)
        changes = TableChanges(use.table, with_virtual=True)
        if after is None:
            found = changes.all_rows(services.begin, services.runner, until)
        else:
            found = changes.between(services.begin, after, until, is_net=use.is_net)
        async with aclosing(found) as batches:  # type: ignore[type-var]
            async for batch, _, _ in batches:
                for position, column in required:
                    if batch.column(position).null_count:
                        raise lacking_error(use.table, column)
                yield batch

    async def table(self, use: ChangesInput) -> pa.Table:
        """Return the columns that a query uses, by DuckDB name.  Rows beyond the memory limit are in a file."""
        names = [name for name, _ in use.columns]
        schema = TableChanges(use.table, with_virtual=True).schema
        own = pa.schema([schema.field(position).with_name(name) for name, position in use.columns])
        with self._execution.services.duckdb.spool().part(own) as part:
            async with aclosing(self.batches(use)) as batches:  # type: ignore[type-var]
                async for batch in batches:
                    await part.add(pa.record_batch([batch.column(position) for _, position in use.columns], names=names))
            return await part.finish()

    async def _check_readable(self, use: ChangesInput, after: Timestamp, until: Timestamp) -> list[tuple[int, ColumnDescriptor]]:
        """Check that the present version of a table can read its rows between two moments.  Raises ObjectNotInStateError.

        Return the columns that are NOT NULL although some of these rows may lack them, with their positions.
        """
        execution, present = self._execution, use.table
        # The present version may be older than `until`: another node may already write to the next one.
        found = await table_versions(execution.services.begin, present.table_id, after, max(until, execution.catalog.known_from))
        versions = [*(table for _, table in found if table is not None), present]
        if any(table.primary.index_id != present.primary.index_id for ts, table in found if table is not None and ts <= until):
            raise ObjectNotInStateError(
                f'table "{present.name}" was emptied by TRUNCATE or written anew since then, so its earlier changes are not known',
                hint="Read the whole table again.",
            )
        visible = [column.column_id for column in present.columns if not column.hidden]
        lacking = lacking_columns(versions[0], present, [visible[position] for _, position in use.columns if position < len(visible)])
        for column in lacking:
            if was_filled(column, versions):
                raise lacking_error(present, column)
        return [(visible.index(column.column_id), column) for column in lacking if not column.nullable]

    async def _moment(self, use: ChangesInput, place: int) -> Timestamp | None:
        """Return the timestamp that an argument means, as AS OF SYSTEM TIME takes it; None for NULL."""
        text = self._text(use, place)
        return None if text is None else await past_timestamp(text, self._execution.services)

    def _text(self, use: ChangesInput, place: int) -> str | None:
        node = use.moments[place]
        value = compile_scalar(node, {})((), self._execution.parameters)
        return None if value is None else format_text(value, node.type)
