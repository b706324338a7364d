"""The layout and the span of a table with one column of bytes."""

from dsdb.storage.datum import Kind
from dsdb.storage.encoding.row_codec import LayoutColumn, RowLayout
from dsdb.storage.keys import index_prefix, prefix_span

LAYOUT = RowLayout(layout_id=1, columns=(LayoutColumn(column_id=1, kind=Kind.BYTES),))
SPAN = prefix_span(index_prefix(1, 2, 1))
