# needs: pgvector psycopg[binary] numpy
"""Nearest neighbours, exactly and by an HNSW index."""

# The run on PostgreSQL fails unless its extension `vector` is installed.

import sys

import numpy
import psycopg
from pgvector.psycopg import register_vector

points = numpy.random.default_rng(5).random((200, 8), dtype=numpy.float32)
with psycopg.connect(sys.argv[1], autocommit=True) as c:
    c.execute("CREATE EXTENSION IF NOT EXISTS vector")
    register_vector(c)
    c.execute("CREATE TABLE notes (id int PRIMARY KEY, place vector(8))")
    c.cursor().executemany("INSERT INTO notes VALUES (%s, %s)", list(enumerate(points)))
    nearest = numpy.argsort(((points - points[9]) ** 2).sum(axis=1))[:5].tolist()
    assert [r[0] for r in c.execute("SELECT id FROM notes ORDER BY place <-> %s LIMIT 5", [points[9]])] == nearest
    c.execute("CREATE INDEX ON notes USING hnsw (place vector_cosine_ops)")
    assert c.execute("SELECT id FROM notes ORDER BY place <=> %s LIMIT 1", [points[9]]).fetchone() == (9,)
