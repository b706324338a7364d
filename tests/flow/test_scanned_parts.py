"""The parts of a scan become one table, whatever their types."""

import pyarrow as pa

from dsdb.flow.scanning import input_table
from dsdb.sql.ports.stages import TableScan


def test_parts_of_different_types_may_all_be_empty() -> None:
    parts = [pa.Table.from_batches([], pa.schema([("x", type_)])) for type_ in (pa.dictionary(pa.int8(), pa.string()), pa.string())]
    scan = TableScan(**{**dict.fromkeys(TableScan.__struct_fields__, ()), "names": ("x",)})
    assert input_table(parts, scan) == pa.table({"x": pa.array([], pa.string())})
