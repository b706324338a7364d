"""The functions of the small extensions: citext, hstore, intarray, ltree, pgcrypto, unaccent and uuid-ossp."""
