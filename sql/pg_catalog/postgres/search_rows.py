"""Rows of the tables about full-text search."""

from dsdb.sql.catalog.object_ids import ROOT_OID, object_oid, role_oid, schema_oid
from dsdb.sql.functions.search.dictionaries import DICTIONARIES, UNACCENT, mapping_of, stop_words
from dsdb.sql.functions.search.tokens import PARSER_OID, TOKEN_TYPES
from dsdb.sql.pg_catalog.catalog_view import PG_CATALOG_OID, CatalogView, Fields, Rows
from dsdb.sql.types.search.configurations import CONFIGURATIONS, SIMPLE

_TEMPLATES = {SIMPLE: 3_727, "snowball": 13_400, UNACCENT: 13_398}


def configuration_rows(view: CatalogView) -> Rows:
    """Yield pg_ts_config."""
    for name, oid in CONFIGURATIONS.items():
        yield {"oid": oid, "cfgname": name, "cfgnamespace": PG_CATALOG_OID, "cfgowner": ROOT_OID, "cfgparser": PARSER_OID}
    for each in view.names.configurations():
        row: Fields = {"oid": object_oid(each.configuration_id), "cfgname": each.name, "cfgparser": PARSER_OID}
        yield row | {"cfgnamespace": schema_oid(each.schema_id), "cfgowner": role_oid(each.owner_id)}


def configuration_is_visible(view: CatalogView, oid: int) -> bool:
    """Tell whether a configuration's name finds it without a schema."""
    found = view.names.configuration_in_text(str(oid))
    return found is None or view.names.configuration((found.name,)) == found


def mapping_rows(view: CatalogView) -> Rows:
    """Yield pg_ts_config_map."""
    mappings = {oid: mapping_of(name) for name, oid in CONFIGURATIONS.items()}
    for oid, mapping in (mappings | {object_oid(each.configuration_id): each.mapping for each in view.names.configurations()}).items():
        for kind, names in mapping:
            for place, name in enumerate(names, start=1):
                yield {"mapcfg": oid, "maptokentype": list(TOKEN_TYPES).index(kind) + 1, "mapseqno": place, "mapdict": DICTIONARIES[name]}


def dictionary_rows(_: CatalogView) -> Rows:
    """Yield pg_ts_dict."""
    for name, oid in DICTIONARIES.items():
        language = name.removesuffix("_stem")
        options = f"language = '{language}'" + (f", stopwords = '{language}'" if language in stop_words() else "")
        row: Fields = {"oid": oid, "dictname": name, "dictnamespace": PG_CATALOG_OID, "dictowner": ROOT_OID}
        yield row | {"dicttemplate": _TEMPLATES.get(name, _TEMPLATES["snowball"]), "dictinitoption": None if name == language else options}


def parser_rows(_: CatalogView) -> Rows:
    """Yield pg_ts_parser."""
    yield {"oid": PARSER_OID, "prsname": "default", "prsnamespace": PG_CATALOG_OID}


def template_rows(_: CatalogView) -> Rows:
    """Yield pg_ts_template."""
    for name, oid in _TEMPLATES.items():
        yield {"oid": oid, "tmplname": name, "tmplnamespace": PG_CATALOG_OID}
