"""The layout and the encoding of rows with one integer."""

from dsdb.storage.datum import Kind
from dsdb.storage.encoding.row_codec import LayoutColumn, RowLayout, codec_for

LAYOUT = RowLayout(layout_id=1, columns=(LayoutColumn(column_id=1, kind=Kind.INT, width=8),))
encode = codec_for(LAYOUT).encode
