"""Plane geometry for the geometric types, their operators and their indexes: `shapes`, their `relations` and their `distances`."""
