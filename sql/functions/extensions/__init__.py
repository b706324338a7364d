"""The functions of the small extensions: pgcrypto, unaccent and uuid-ossp."""
