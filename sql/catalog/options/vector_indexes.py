"""The rules for pgvector's indexes, `hnsw` and `ivfflat`.  Both stand for the same search (`dsdb.storage.columnar.nearest`)."""

from dsdb.sql.catalog.descriptors import IndexDescriptor, TableDescriptor
from dsdb.sql.catalog.options.access_methods import ACCESS_METHODS
from dsdb.sql.catalog.options.operator_classes import key_types
from dsdb.sql.catalog.options.storage_parameters import number_of
from dsdb.sql.errors import InvalidParameterError, ProgramLimitError
from dsdb.sql.types.builtin.vectors import vector_type
from dsdb.sql.types.sql_type import BIT, DOUBLE, REAL, SqlType
from dsdb.storage.columnar.nearest.request import Metric

VECTOR_BYTES_MAX = 8_000
"""As in pgvector."""
M_DEFAULT, EF_CONSTRUCTION_DEFAULT = 16, 64
_METRICS = {"l2": Metric.L2, "ip": Metric.INNER_PRODUCT, "cosine": Metric.COSINE, "l1": Metric.L1, "hamming": Metric.HAMMING}


def finds_nearest(index: IndexDescriptor) -> bool:
    """Tell whether an index is a vector index."""
    return bool(index.method) and ACCESS_METHODS[index.method].finds_nearest


def metric_of(index: IndexDescriptor) -> Metric:
    """Return the distance by which a vector index orders.  Its class has a name like `vector_cosine_ops`."""
    return _METRICS[index.operator_classes[0].split("_")[1]]


def holds_vectors(type_: SqlType) -> bool:
    """Tell whether a search can read a column of a type as it is stored."""
    return vector_type(type_) is not None or type_.element in (REAL, DOUBLE)


def check_vector_index(table: TableDescriptor, index: IndexDescriptor) -> None:
    """Check the dimensions and parameters of a vector index.  Raises InvalidParameterError, ProgramLimitError."""
    [type_] = key_types(table, index)
    definition = vector_type(type_)
    if (definition is None and type_.name is not BIT.name) or type_.length is None:
        raise InvalidParameterError("column does not have dimensions", hint="Index a cast, as in ((embedding::vector(384)) vector_l2_ops).")
    if type_.length > (most := VECTOR_BYTES_MAX // definition.item_bytes if definition else 8 * VECTOR_BYTES_MAX):
        raise ProgramLimitError(f"column cannot have more than {most} dimensions for {index.method} index")
    if number_of(index.parameters, "ef_construction", EF_CONSTRUCTION_DEFAULT) < 2 * number_of(index.parameters, "m", M_DEFAULT):
        raise InvalidParameterError("ef_construction must be greater than or equal to 2 * m")
