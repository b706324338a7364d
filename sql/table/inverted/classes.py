"""Finds the operator classes of inverted indexes by name.  Importing this module registers them all."""

from dsdb.sql.table.inverted import hstore, jsonb, ltree, ranges, scalars, shapes, trigrams, tsvector
from dsdb.sql.table.inverted.operator_class import INVERTED_CLASSES, InvertedClass
from dsdb.sql.types.sql_type import SqlType

CLASS_MODULES = (jsonb, hstore, ltree, ranges, scalars, shapes, trigrams, tsvector)


def is_scalar_class(name: str) -> bool:
    """Tell whether a class has a whole value as its only entry, as those of btree_gin do."""
    return name not in INVERTED_CLASSES


def class_for(name: str, type_: SqlType) -> InvertedClass:
    """Return the class of a name for a type."""
    return INVERTED_CLASSES.get(name, scalars.scalar_class)(type_)
