"""dsdb as a client of PostgreSQL, through psycopg and its libpq.  They come with the extra `postgres`, and are imported when needed."""
