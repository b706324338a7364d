"""Computes a scalar for all calls of a batch.

    its inputs are the same for all calls ─▶ once          some are Arrow arrays ─▶ `ColumnValues`          lists ─▶ one generated loop

A row whose fields are apart goes into the scalar as these fields, so `to_jsonb(NEW)` is planned as `to_jsonb(t)` is for a table.
"""

from collections.abc import Mapping, Sequence
from functools import cached_property

import pyarrow as pa

from dsdb.sql.bind.scalars.row_values import make_row
from dsdb.sql.execute.operators.call_values import CallValues
from dsdb.sql.execute.operators.pipeline import Compiler
from dsdb.sql.execute.operators.run import Run
from dsdb.sql.execute.operators.steps import Step, projecting
from dsdb.sql.execute.writes.column_values import ColumnValues
from dsdb.sql.functions.memory_limits import LENGTHENING
from dsdb.sql.ir.properties import is_volatile
from dsdb.sql.ir.relational import own_nodes
from dsdb.sql.ir.rewriting import columns_in, rewritten
from dsdb.sql.ir.scalars import Call, ColumnRef, Scalar, call_of, column, constant_of
from dsdb.sql.resources.memory_budget import HeldRows
from dsdb.sql.resources.slices import SLICE_VALUES, slices
from dsdb.sql.rows.result_columns import ResultColumn
from dsdb.sql.table.table_rows import Row

LENGTHENED_ROWS = 16
"""Rows for which a function such as repeat() runs before the memory of its results is counted."""
_NO_QUERY = Compiler({}, {})


class _Form:
    """A scalar, compiled for the rows among its inputs that come by their fields."""

    def __init__(self, scalar: Scalar, apart: frozenset[str]) -> None:
        self.scalar = _with_fields(scalar, apart)
        self.columns = [ResultColumn(name, node.type) for name, node in columns_in([self.scalar]).items()]

    @cached_property
    def of_rows(self) -> Step:
        return projecting([self.scalar], [each.name for each in self.columns], _NO_QUERY)

    @cached_property
    def of_arrays(self) -> ColumnValues:
        return ColumnValues([self.scalar], self.columns, _NO_QUERY)


def _field_name(row: str, at: object) -> str:
    return f"{row}_field_{at}"


def _with_fields(scalar: Scalar, apart: frozenset[str]) -> Scalar:
    def replaced(node: Scalar) -> Scalar | None:
        if isinstance(node, ColumnRef) and node.name in apart and node.type.fields is not None:
            types = node.type.fields.types
            return make_row([column(_field_name(node.name, at), type_, nullable=True) for at, type_ in enumerate(types)], node.type)
        if call_of(node) == "ROW_FIELD(each,int4)" and isinstance(row := node.operands[0], ColumnRef) and row.name in apart:
            return column(_field_name(row.name, constant_of(node.operands[1])), node.type, nullable=True)
        return None

    return rewritten(scalar, replaced)


class SetScalar:
    """A scalar without sub-queries and awaited calls.  Its columns are its inputs."""

    def __init__(self, scalar: Scalar) -> None:
        self.type = scalar.type
        self._scalar = scalar
        self._names = list(columns_in([scalar]))
        self._is_volatile = any(map(is_volatile, own_nodes(scalar)))
        self._may_lengthen = any(isinstance(node, Call) and node.name in LENGTHENING for node in own_nodes(scalar))
        self._forms: dict[frozenset[str], _Form] = {}

    def is_constant(self, inputs: Mapping[str, CallValues]) -> bool:
        """Tell whether all calls are sure to get the same value."""
        return not self._is_volatile and all(inputs[name].is_same for name in self._names)

    async def of(self, inputs: Mapping[str, CallValues], count: int, run: Run) -> CallValues:
        """Return the value for each call.  Raises the errors of the expression."""
        if isinstance(self._scalar, ColumnRef):
            return inputs[self._scalar.name]
        form, columns = self._form_for(inputs)
        if not self._is_volatile and all(each.is_same for each in columns):
            [value] = await self._of_rows(form, [tuple([each.first for each in columns])], run)
            return CallValues.same(self.type, value, count)
        if not self._may_lengthen and not self.type.is_row and any(each.is_in_arrow for each in columns):
            batch = pa.record_batch([each.array() for each in columns], names=[each.name for each in form.columns])
            return CallValues.of_array(self.type, (await form.of_arrays.of(batch, run))[0])
        rows = list(zip(*[each.items() for each in columns])) or [()] * count
        return CallValues.of_items(self.type, await self._of_rows(form, rows, run))

    def _form_for(self, inputs: Mapping[str, CallValues]) -> tuple[_Form, list[CallValues]]:
        """Return the form that takes the rows among some inputs by their fields, where they have these, and the values of its columns."""
        given = {name: inputs[name] for name in self._names}
        apart = {name: fields for name, values in given.items() if not values.is_same and (fields := values.fields())}
        given |= {_field_name(name, at): field for name, fields in apart.items() for at, field in enumerate(fields)}
        form = self._forms.get(key := frozenset(apart)) or self._forms.setdefault(key, _Form(self._scalar, key))
        return form, [given[each.name] for each in form.columns]

    async def _of_rows(self, form: _Form, rows: Sequence[Row], run: Run) -> list[object]:
        found = HeldRows[Row]("the values of a routine's calls need")
        run.meter.is_heavy |= self._may_lengthen
        for part in slices(rows, SLICE_VALUES // LENGTHENED_ROWS if self._may_lengthen else len(form.columns)):
            found.take(await form.of_rows(part, run))
            if run.meter.spend(len(part) * len(form.columns)):
                await run.pause()
        return [value for (value,) in found]
