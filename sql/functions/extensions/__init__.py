"""The functions of the small extensions: citext, hstore, ltree, pgcrypto, unaccent and uuid-ossp."""
