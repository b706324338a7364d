"""Rows of the tables about full-text search."""

from dsdb.sql.catalog.code.search_configurations import DictionaryDescriptor
from dsdb.sql.catalog.object_ids import ROOT_OID, object_oid, role_oid, schema_oid
from dsdb.sql.functions.search.dictionaries import mapping_of, stop_words
from dsdb.sql.functions.search.tokens import PARSER_OID, TOKEN_TYPES
from dsdb.sql.pg_catalog.catalog_view import PG_CATALOG_OID, CatalogView, Fields, Rows
from dsdb.sql.types.search.configurations import CONFIGURATIONS, SIMPLE
from dsdb.sql.types.search.dictionaries import DICTIONARIES, UNACCENT, dictionary_rules

TEMPLATE_OIDS = {SIMPLE: 3_727, "snowball": 13_400, UNACCENT: 13_398}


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
                yield {
                    "mapcfg": oid,
                    "maptokentype": list(TOKEN_TYPES).index(kind) + 1,
                    "mapseqno": place,
                    "mapdict": dictionary_rules(name).oid,
                }


def dictionary_rows(view: CatalogView) -> Rows:
    """Yield pg_ts_dict."""
    for name, oid in DICTIONARIES.items():
        language = name.removesuffix("_stem")
        options = f"language = '{language}'" + (f", stopwords = '{language}'" if language in stop_words() else "")
        row: Fields = {"oid": oid, "dictname": name, "dictnamespace": PG_CATALOG_OID, "dictowner": ROOT_OID}
        yield row | {
            "dicttemplate": TEMPLATE_OIDS.get(name, TEMPLATE_OIDS["snowball"]),
            "dictinitoption": None if name == language else options,
        }
    for each in view.members(DictionaryDescriptor):
        row = {"oid": object_oid(each.dictionary_id), "dictname": each.name, "dictnamespace": schema_oid(each.schema_id)}
        row |= {"dictowner": role_oid(each.owner_id), "dicttemplate": TEMPLATE_OIDS[each.template]}
        yield row | {"dictinitoption": ", ".join(each.option_texts) or None}


def dictionary_is_visible(view: CatalogView, oid: int) -> bool:
    """Tell whether a dictionary's name finds it without a schema."""
    found = view.names.dictionary_in_text(str(oid))
    return found is None or len(view.names.dictionary_parts(found)) == 1


def parser_rows(_: CatalogView) -> Rows:
    """Yield pg_ts_parser."""
    yield {"oid": PARSER_OID, "prsname": "default", "prsnamespace": PG_CATALOG_OID}


def template_rows(view: CatalogView) -> Rows:
    """Yield pg_ts_template."""
    for name, oid in TEMPLATE_OIDS.items():
        yield {"oid": oid, "tmplname": name, "tmplnamespace": view.extension_schema_oid(name) if name == UNACCENT else PG_CATALOG_OID}
