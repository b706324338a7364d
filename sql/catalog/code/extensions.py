"""The parts of dsdb that PostgreSQL has as extensions.  There are no others.

Their types, functions and operators are built in, and every database can use them.  CREATE EXTENSION stores a descriptor, which says in
which schema the catalogue shows them.  Schema `system` and its tables are shown as members of `plpgsql`, so that pg_dump and tools that
compare schemas leave them out.  An extension of their own would be written into the schema files of tools such as Rails.

pg_cron is the exception: it has stored tables and functions (`dsdb.sql.ddl.extension_scripts`).

Invariants:
- An extension that a stored object uses counts as installed, in pg_catalog if it has no descriptor.  So a dump loads into PostgreSQL.
- A user's type or function hides that of an extension with the same name.

Not here: which objects use an extension (`dsdb.sql.ddl.extensions`).
"""

from collections.abc import Sequence
from typing import ClassVar, NamedTuple, Protocol

from dsdb.sql.catalog.code.member import Member
from dsdb.sql.catalog.roles import PUBLIC_ID, Grant, Right

_OPTIONAL_FROM = (1 << 28) - 1_024
"""The least oid of an extension that is not built in.  No table reaches it: clients join pg_description by the oid alone."""


class Extension(NamedTuple):
    """An extension.  That of a language has the language's name.  Types name their extension themselves (`TypeDefinition`).

    functions, operators, operator_classes: the names that only it has.  is_trusted: the right CREATE on the database is enough for it.
    """

    oid: int
    name: str
    version: str
    comment: str
    functions: str = ""
    operators: str = ""
    operator_classes: str = ""
    is_trusted: bool = True
    is_relocatable: bool = True
    """Whether it can be in another schema than pg_catalog."""
    since: int = 1
    """The first version of the cluster that has it."""
    schema: str = ""
    """The schema of its stored objects, if it has any."""
    public_rights: tuple[tuple[str, Right], ...] = ()
    """The privileges that PUBLIC gets on its relations, by their names."""
    private_routines: tuple[str, ...] = ()
    """The names of its functions that PUBLIC may not call."""

    @property
    def is_built_in(self) -> bool:
        """Whether each new database has it, in PostgreSQL too if it exists there."""
        return self.oid < _OPTIONAL_FROM

    def first_grants(self, name: str, *, is_routine: bool) -> tuple[Grant, ...]:
        """Return the grants with which one of its stored objects is installed."""
        if is_routine:
            return () if name in self.private_routines else (Grant(PUBLIC_ID, Right.EXECUTE),)
        return tuple([Grant(PUBLIC_ID, rights) for relation, rights in self.public_rights if relation == name])


class ExtensionDescriptor(Member, frozen=True, kw_only=True):
    """An extension that CREATE EXTENSION has named.  is_in_catalog: its schema is pg_catalog, whatever `schema_id` is."""

    KIND: ClassVar[str] = "extension"
    ID_FIELD: ClassVar[str] = "extension_id"
    NAME_SPACE: ClassVar[str] = "extension"

    extension_id: int
    is_in_catalog: bool = False
    member_ids: tuple[int, ...] = ()
    """Its stored objects.  They are dropped with it, and dumps have only their rows and privileges."""
    revision: int = 0
    """Of its stored objects (`released.cron_privileges`)."""


class _Members(Protocol):
    def members_named(self, schema_id: int, name: str) -> Sequence[Member]:
        """As in `Catalog`."""


def fixed_extension(catalog: _Members, database_id: int, extension: Extension) -> ExtensionDescriptor | None:
    """Find the descriptor of an extension that is not relocatable."""
    return next((each for each in catalog.members_named(database_id, extension.name) if isinstance(each, ExtensionDescriptor)), None)


def _language(oid: int, name: str, comment: str) -> Extension:
    return Extension(oid, name, "1.0", comment, is_trusted=oid < _OPTIONAL_FROM, is_relocatable=False)


SYSTEM_EXTENSION = _language(13_002, "plpgsql", "PL/pgSQL procedural language")
FORMER_EXTENSION = Extension(13_001, "dsdb", "1.0", "schema system, which every database has without it", is_relocatable=False)
"""Released versions had it installed, so files of schemas may create it IF NOT EXISTS.  It stays available, and is never installed."""
PG_CRON = Extension(
    _OPTIONAL_FROM + 40,
    "pg_cron",
    "1.6",
    "Job scheduler for PostgreSQL",
    is_trusted=False,
    is_relocatable=False,
    since=6,
    schema="cron",
    public_rights=(
        ("job", Right.SELECT),
        ("job_run_details", Right.SELECT | Right.DELETE),
        ("jobid_seq", Right.SELECT),
        ("runid_seq", Right.SELECT),
    ),
    private_routines=("alter_job", "schedule_in_database"),
)
CRON_LAUNCHES, CRON_ZONE = "cron.launch_active_jobs", "cron.timezone"
"""Its settings.  Only databases have them."""
_ALL = (
    SYSTEM_EXTENSION,
    PG_CRON,
    _language(_OPTIONAL_FROM, "plpython3u", "PL/Python3U untrusted procedural language"),
    _language(_OPTIONAL_FROM + 1, "plpyarrow", "Python over Arrow arrays, an untrusted procedural language"),
    Extension(
        _OPTIONAL_FROM + 2,
        "pg_stat_statements",
        "1.10",
        "track planning and execution statistics of all SQL statements executed",
        functions="pg_stat_statements_reset",
        is_trusted=False,
    ),
    Extension(_OPTIONAL_FROM + 3, "pgcrypto", "1.3", "cryptographic functions", functions="digest hmac gen_random_bytes crypt gen_salt"),
    Extension(_OPTIONAL_FROM + 4, "unaccent", "1.1", "text search dictionary that removes accents", functions="unaccent"),
    Extension(
        _OPTIONAL_FROM + 5,
        "uuid-ossp",
        "1.1",
        "generate universally unique identifiers (UUIDs)",
        functions="""
            uuid_generate_v1 uuid_generate_v1mc uuid_generate_v3 uuid_generate_v4 uuid_generate_v5 uuid_nil uuid_ns_dns uuid_ns_oid
            uuid_ns_url uuid_ns_x500""",
    ),
    Extension(_OPTIONAL_FROM + 16, "bloom", "1.0", "bloom access method - signature file based index", is_trusted=False, since=5),
    Extension(_OPTIONAL_FROM + 6, "btree_gin", "1.3", "support for indexing common datatypes in GIN"),
    Extension(
        _OPTIONAL_FROM + 7,
        "citext",
        "1.6",
        "data type for case-insensitive character strings",
        operator_classes="citext_ops citext_pattern_ops",
    ),
    Extension(
        _OPTIONAL_FROM + 8,
        "pg_trgm",
        "1.6",
        "text similarity measurement and index searching based on trigrams",
        functions="""
            similarity word_similarity strict_word_similarity show_trgm show_limit set_limit similarity_op similarity_dist
            word_similarity_op word_similarity_commutator_op word_similarity_dist_op word_similarity_dist_commutator_op
            strict_word_similarity_op strict_word_similarity_commutator_op strict_word_similarity_dist_op
            strict_word_similarity_dist_commutator_op""",
        operators="<% %> <<% %>> <<-> <->> <<<-> <->>>",
        operator_classes="gin_trgm_ops gist_trgm_ops",
    ),
    Extension(
        _OPTIONAL_FROM + 9,
        "vector",
        "0.8.1",
        "vector data type and ivfflat and hnsw access methods",
        functions="""
            l2_distance inner_product cosine_distance l1_distance vector_dims vector_norm l2_norm l2_normalize subvector binary_quantize
            hamming_distance jaccard_distance vector_add vector_sub vector_mul vector_concat vector_cmp vector_l2_squared_distance
            vector_negative_inner_product halfvec_add halfvec_sub halfvec_mul halfvec_concat halfvec_cmp halfvec_l2_squared_distance
            halfvec_negative_inner_product""",
        operators="<#> <=> <+> <~> <%>",
        operator_classes="""
            vector_ops halfvec_ops bit_hamming_ops
            vector_l2_ops vector_ip_ops vector_cosine_ops vector_l1_ops halfvec_l2_ops halfvec_ip_ops halfvec_cosine_ops halfvec_l1_ops""",
    ),
    Extension(
        _OPTIONAL_FROM + 10,
        "hstore",
        "1.8",
        "data type for storing sets of (key, value) pairs",
        functions="""
            hstore tconvert fetchval slice slice_array exist isexists exists_any exists_all defined isdefined delete hs_concat hs_contains
            hs_contained akeys avals skeys svals each populate_record hstore_to_array hstore_to_matrix hstore_to_json hstore_to_jsonb
            hstore_to_json_loose hstore_to_jsonb_loose""",
        operators="%% %# #= #<# #<=# #># #>=#",
        operator_classes="btree_hstore_ops hash_hstore_ops gin_hstore_ops gist_hstore_ops",
    ),
    Extension(
        _OPTIONAL_FROM + 11,
        "ltree",
        "1.2",
        "data type for hierarchical tree-like structures",
        functions="subltree subpath nlevel index lca ltree2text text2ltree ltq_regex lt_q_regex",
        operators="@ ?@> ?<@ ?~ ?@ ^@> ^<@ ^~ ^?",
        operator_classes="ltree_ops gist_ltree_ops gist__ltree_ops",
    ),
    Extension(
        _OPTIONAL_FROM + 12,
        "btree_gist",
        "1.7",
        "support for indexing common datatypes in GiST",
        operator_classes="""
            gist_bit_ops gist_bool_ops gist_bpchar_ops gist_bytea_ops gist_cidr_ops gist_date_ops gist_enum_ops gist_float4_ops
            gist_float8_ops gist_inet_ops gist_int2_ops gist_int4_ops gist_int8_ops gist_interval_ops gist_macaddr8_ops
            gist_macaddr_ops gist_numeric_ops gist_oid_ops gist_text_ops gist_time_ops gist_timestamp_ops gist_timestamptz_ops
            gist_timetz_ops gist_uuid_ops gist_vbit_ops gist_cash_ops""",
    ),
    Extension(
        _OPTIONAL_FROM + 13,
        "fuzzystrmatch",
        "1.1",
        "determine similarities and distance between strings",
        functions="levenshtein levenshtein_less_equal soundex text_soundex difference metaphone dmetaphone dmetaphone_alt",
    ),
    Extension(
        _OPTIONAL_FROM + 30,
        "intarray",
        "1.5",
        "functions, operators, and index support for 1-D arrays of integers",
        functions="""
            icount idx sort sort_asc sort_desc uniq subarray intset intarray_push_elem intarray_push_array intarray_del_elem
            intset_subtract intset_union_elem boolop rboolop _int_union _int_inter""",
        operator_classes="gin__int_ops gist__int_ops gist__intbig_ops",
        since=6,
    ),
    Extension(
        _OPTIONAL_FROM + 20,
        "tablefunc",
        "1.0",
        "functions that manipulate whole tables, including crosstab",
        functions="crosstab crosstab2 crosstab3 crosstab4 connectby normal_rand",
        since=5,
    ),
)
EXTENSIONS = {each.name: each for each in _ALL}
"""By name."""
EXTENSION_OF_FUNCTION = {name: each.name for each in _ALL for name in each.functions.split()}
EXTENSION_OF_OPERATOR = {name: each.name for each in _ALL for name in each.operators.split()}
EXTENSION_OF_CLASS = {name: each.name for each in _ALL for name in each.operator_classes.split()}
CITEXT_FUNCTIONS = frozenset(
    {"citext", "min", "max", "strpos", "replace", "split_part", "translate"}
    | {f"regexp_{name}" for name in ("match", "matches", "replace", "split_to_array", "split_to_table")}
)
"""The names of functions of texts that the extension citext has too."""
