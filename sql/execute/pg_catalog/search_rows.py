"""Rows of the tables about full-text search, whose objects are all built in."""

from dsdb.sql.catalog.object_ids import ROOT_OID
from dsdb.sql.execute.pg_catalog.relation_rows import Fields, Rows
from dsdb.sql.execute.pg_catalog.shown import SCHEMA_OIDS, Shown, Wanted
from dsdb.sql.functions.search.dictionaries import DICTIONARIES, dictionaries_of, stop_words
from dsdb.sql.functions.search.tokens import TOKEN_TYPES
from dsdb.sql.types.search.configurations import CONFIGURATIONS, SIMPLE

_CATALOG_ID = SCHEMA_OIDS["pg_catalog"]
_PARSER_OID = 3_722
_TEMPLATES = {SIMPLE: 3_727, "snowball": 13_400}


def configuration_rows(_: Shown, __: Wanted) -> Rows:
    """Yield pg_ts_config."""
    for name, oid in CONFIGURATIONS.items():
        yield {"oid": oid, "cfgname": name, "cfgnamespace": _CATALOG_ID, "cfgowner": ROOT_OID, "cfgparser": _PARSER_OID}


def mapping_rows(_: Shown, __: Wanted) -> Rows:
    """Yield pg_ts_config_map."""
    for name, oid in CONFIGURATIONS.items():
        for number, kind in enumerate(TOKEN_TYPES, start=1):
            if (dictionary := dictionaries_of(name).get(kind)) is not None:
                yield {"mapcfg": oid, "maptokentype": number, "mapseqno": 1, "mapdict": DICTIONARIES[dictionary]}


def dictionary_rows(_: Shown, __: Wanted) -> Rows:
    """Yield pg_ts_dict."""
    for name, oid in DICTIONARIES.items():
        language = name.removesuffix("_stem")
        options = f"language = '{language}'" + (f", stopwords = '{language}'" if language in stop_words() else "")
        row: Fields = {"oid": oid, "dictname": name, "dictnamespace": _CATALOG_ID, "dictowner": ROOT_OID}
        yield row | {"dicttemplate": _TEMPLATES.get(name, _TEMPLATES["snowball"]), "dictinitoption": None if name == SIMPLE else options}


def parser_rows(_: Shown, __: Wanted) -> Rows:
    """Yield pg_ts_parser."""
    yield {"oid": _PARSER_OID, "prsname": "default", "prsnamespace": _CATALOG_ID}


def template_rows(_: Shown, __: Wanted) -> Rows:
    """Yield pg_ts_template."""
    for name, oid in _TEMPLATES.items():
        yield {"oid": oid, "tmplname": name, "tmplnamespace": _CATALOG_ID}
