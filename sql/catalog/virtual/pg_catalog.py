"""The virtual tables of schema `pg_catalog`: PostgreSQL's names, columns, types and oids.

Invariants:
- They show the session's database at the statement's version of the catalogue.
- A table about something that dsdb lacks, such as pg_foreign_server, exists and is empty.
- A user's table of the same name comes first, unless the schema is named.

Not here: their rows (`pg_catalog.postgres`), the oids of what users create (`object_ids`).
"""

from collections.abc import Iterator, Mapping, Set

from msgspec.structs import replace

from dsdb.sql.catalog.descriptors import ColumnDescriptor, SequenceDescriptor, TableDescriptor
from dsdb.sql.catalog.postgres_versions import PostgresVersion
from dsdb.sql.catalog.virtual.information_schema import described, virtual_table_of
from dsdb.sql.catalog.virtual.statistics_views import STATISTICS_VIEWS
from dsdb.sql.types.builtin.pg_lsn import PG_LSN
from dsdb.sql.types.sql_type import (
    BIGINT,
    BOOL,
    BYTEA,
    DOUBLE,
    INT,
    INT2VECTOR,
    INTERNAL_CHAR,
    INTERVAL,
    NAME,
    NUMERIC,
    OID,
    OIDVECTOR,
    REAL,
    REGPROC,
    REGTYPE,
    SMALLINT,
    TEXT,
    TIMESTAMPTZ,
    array_of,
)

PG_CATALOG = "pg_catalog"
TABLE_OID = "tableoid"
"""A column of all these tables that is not in `*`: the table's own oid."""

_TYPES = {
    "bool": BOOL,
    "bool[]": array_of(BOOL),
    "bytea": BYTEA,
    "char": INTERNAL_CHAR,
    "float4": REAL,
    "float8": DOUBLE,
    "float4[]": array_of(REAL),
    "float8[]": array_of(DOUBLE),
    "int2": SMALLINT,
    "int2[]": array_of(SMALLINT),
    "int2vector": INT2VECTOR,
    "int4": INT,
    "int4[]": array_of(INT),
    "int8": BIGINT,
    "interval": INTERVAL,
    "name": NAME,
    "numeric": NUMERIC,
    "oid": OID,
    "oid[]": array_of(OID),
    "oidvector": OIDVECTOR,
    "pg_lsn": PG_LSN,
    "regproc": REGPROC,
    "regtype": REGTYPE,
    "regtype[]": array_of(REGTYPE),
    "text[]": array_of(TEXT),
    "timestamptz": TIMESTAMPTZ,
}

_COLUMNS = {
    "pg_aggregate 2600": """
        aggfnoid:regproc aggkind:char aggnumdirectargs:int2 aggtransfn:regproc aggfinalfn:regproc aggcombinefn:regproc
        aggserialfn:regproc aggdeserialfn:regproc aggmtransfn:regproc aggminvtransfn:regproc aggmfinalfn:regproc aggfinalextra:bool
        aggmfinalextra:bool aggfinalmodify:char aggmfinalmodify:char aggsortop:oid aggtranstype:oid aggtransspace:int4
        aggmtranstype:oid aggmtransspace:int4 agginitval aggminitval""",
    "+pg_aios 12355": """
        pid:int4 io_id:int4 io_generation:int8 state operation off:int8 length:int8 target handle_data_len:int2 raw_result:int4 result
        target_desc f_sync:bool f_localmem:bool f_buffered:bool""",
    "pg_am 2601": "oid:oid amname:name amhandler:regproc amtype:char",
    "pg_amop 2602": """
        oid:oid amopfamily:oid amoplefttype:oid amoprighttype:oid amopstrategy:int2 amoppurpose:char amopopr:oid amopmethod:oid
        amopsortfamily:oid""",
    "pg_amproc 2603": "oid:oid amprocfamily:oid amproclefttype:oid amprocrighttype:oid amprocnum:int2 amproc:regproc",
    "pg_attrdef 2604": "oid:oid adrelid:oid adnum:int2 adbin",
    "pg_attribute 1249": """
        attrelid:oid attname:name atttypid:oid -attstattarget:int4 attlen:int2 attnum:int2 -attndims:int4 -attcacheoff:int4
        atttypmod:int4 +attndims:int2 attbyval:bool attalign:char attstorage:char attcompression:char attnotnull:bool atthasdef:bool
        atthasmissing:bool attidentity:char attgenerated:char attisdropped:bool attislocal:bool -attinhcount:int4 +attinhcount:int2
        attcollation:oid +attstattarget:int2 attacl:text[] attoptions:text[] attfdwoptions:text[] attmissingval""",
    "pg_auth_members 1261": "+oid:oid roleid:oid member:oid grantor:oid admin_option:bool inherit_option:bool set_option:bool",
    "pg_authid 1260": """
        oid:oid rolname:name rolsuper:bool rolinherit:bool rolcreaterole:bool rolcreatedb:bool rolcanlogin:bool
        rolreplication:bool rolbypassrls:bool rolconnlimit:int4 rolpassword rolvaliduntil:timestamptz""",
    "pg_available_extension_versions 12085": """
        name:name version installed:bool superuser:bool trusted:bool relocatable:bool schema:name requires:text[] comment""",
    "pg_available_extensions 12081": "name:name default_version installed_version comment",
    "pg_backend_memory_contexts 12138": """
        name ident -parent +type level:int4 +path:int4[] total_bytes:int8 total_nblocks:int8 free_bytes:int8 free_chunks:int8
        used_bytes:int8""",
    "pg_cast 2605": "oid:oid castsource:oid casttarget:oid castfunc:oid castcontext:char castmethod:char",
    "pg_class 1259": """
        oid:oid relname:name relnamespace:oid reltype:oid reloftype:oid relowner:oid relam:oid relfilenode:oid reltablespace:oid
        relpages:int4 reltuples:float4 relallvisible:int4 +relallfrozen:int4 reltoastrelid:oid relhasindex:bool relisshared:bool
        relpersistence:char relkind:char relnatts:int2 relchecks:int2 relhasrules:bool relhastriggers:bool relhassubclass:bool
        relrowsecurity:bool relforcerowsecurity:bool relispopulated:bool relreplident:char relispartition:bool relrewrite:oid
        relfrozenxid:int8 relminmxid:int8 relacl:text[] reloptions:text[] relpartbound""",
    "pg_collation 3456": """
        oid:oid collname:name collnamespace:oid collowner:oid collprovider:char collisdeterministic:bool collencoding:int4 collcollate
        collctype -colliculocale +colllocale +collicurules collversion""",
    "pg_config 12130": "name setting",
    "pg_constraint 2606": """
        oid:oid conname:name connamespace:oid contype:char condeferrable:bool condeferred:bool +conenforced:bool convalidated:bool
        conrelid:oid contypid:oid conindid:oid conparentid:oid confrelid:oid confupdtype:char confdeltype:char confmatchtype:char
        conislocal:bool -coninhcount:int4 +coninhcount:int2 connoinherit:bool +conperiod:bool conkey:int2[] confkey:int2[]
        conpfeqop:oid[] conppeqop:oid[] conffeqop:oid[] confdelsetcols:int2[] conexclop:oid[] conbin""",
    "pg_conversion 2607": """
        oid:oid conname:name connamespace:oid conowner:oid conforencoding:int4 contoencoding:int4 conproc:regproc condefault:bool""",
    "pg_cursors 12077": "name statement is_holdable:bool is_binary:bool is_scrollable:bool creation_time:timestamptz",
    "pg_database 1262": """
        oid:oid datname:name datdba:oid encoding:int4 datlocprovider:char datistemplate:bool datallowconn:bool +dathasloginevt:bool
        datconnlimit:int4 datfrozenxid:int8 datminmxid:int8 dattablespace:oid datcollate datctype -daticulocale +datlocale +daticurules
        datcollversion datacl:text[]""",
    "pg_db_role_setting 2964": "setdatabase:oid setrole:oid setconfig:text[]",
    "pg_default_acl 826": "oid:oid defaclrole:oid defaclnamespace:oid defaclobjtype:char defaclacl:text[]",
    "pg_depend 2608": "classid:oid objid:oid objsubid:int4 refclassid:oid refobjid:oid refobjsubid:int4 deptype:char",
    "pg_description 2609": "objoid:oid classoid:oid objsubid:int4 description",
    "pg_enum 3501": "oid:oid enumtypid:oid enumsortorder:float4 enumlabel:name",
    "pg_event_trigger 3466": "oid:oid evtname:name evtevent:name evtowner:oid evtfoid:oid evtenabled:char evttags:text[]",
    "pg_extension 3079": """
        oid:oid extname:name extowner:oid extnamespace:oid extrelocatable:bool extversion extconfig:oid[] extcondition:text[]""",
    "pg_file_settings 12110": "sourcefile sourceline:int4 seqno:int4 name setting applied:bool error",
    "pg_foreign_data_wrapper 2328": "oid:oid fdwname:name fdwowner:oid fdwhandler:oid fdwvalidator:oid fdwacl:text[] fdwoptions:text[]",
    "pg_foreign_server 1417": "oid:oid srvname:name srvowner:oid srvfdw:oid srvtype srvversion srvacl:text[] srvoptions:text[]",
    "pg_foreign_table 3118": "ftrelid:oid ftserver:oid ftoptions:text[]",
    "pg_group 12010": "groname:name grosysid:oid grolist:oid[]",
    "pg_get_keywords 1686": "word catcode:char barelabel:bool catdesc baredesc",
    "pg_hba_file_rules 12114": """
        +rule_number:int4 +file_name line_number:int4 type database:text[] user_name:text[] address netmask auth_method options:text[]
        error""",
    "pg_ident_file_mappings 12118": "+map_number:int4 +file_name line_number:int4 map_name sys_name pg_username error",
    "pg_index 2610": """
        indexrelid:oid indrelid:oid indnatts:int2 indnkeyatts:int2 indisunique:bool indnullsnotdistinct:bool indisprimary:bool
        indisexclusion:bool indimmediate:bool indisclustered:bool indisvalid:bool indcheckxmin:bool indisready:bool indislive:bool
        indisreplident:bool indkey:int2vector indcollation:oidvector indclass:oidvector indoption:int2vector indexprs indpred""",
    "pg_indexes 12043": "schemaname:name tablename:name indexname:name tablespace:name indexdef",
    "pg_inherits 2611": "inhrelid:oid inhparent:oid inhseqno:int4 inhdetachpending:bool",
    "pg_init_privs 3394": "objoid:oid classoid:oid objsubid:int4 privtype:char initprivs:text[]",
    "pg_language 2612": """
        oid:oid lanname:name lanowner:oid lanispl:bool lanpltrusted:bool lanplcallfoid:oid laninline:oid lanvalidator:oid
        lanacl:text[]""",
    "pg_largeobject 2613": "loid:oid pageno:int4 data:bytea",
    "pg_largeobject_metadata 2995": "oid:oid lomowner:oid lomacl:text[]",
    "pg_locks 12073": """
        locktype database:oid relation:oid page:int4 tuple:int2 virtualxid transactionid:int8 classid:oid objid:oid objsubid:int2
        virtualtransaction pid:int4 mode granted:bool fastpath:bool waitstart:timestamptz""",
    "pg_matviews 12038": """
        schemaname:name matviewname:name matviewowner:name tablespace:name hasindexes:bool ispopulated:bool definition""",
    "pg_namespace 2615": "oid:oid nspname:name nspowner:oid nspacl:text[]",
    "pg_opclass 2616": """
        oid:oid opcmethod:oid opcname:name opcnamespace:oid opcowner:oid opcfamily:oid opcintype:oid opcdefault:bool
        opckeytype:oid""",
    "pg_operator 2617": """
        oid:oid oprname:name oprnamespace:oid oprowner:oid oprkind:char oprcanmerge:bool oprcanhash:bool oprleft:oid oprright:oid
        oprresult:oid oprcom:oid oprnegate:oid oprcode:regproc oprrest:regproc oprjoin:regproc""",
    "pg_opfamily 2753": "oid:oid opfmethod:oid opfname:name opfnamespace:oid opfowner:oid",
    "pg_parameter_acl 6243": "oid:oid parname paracl:text[]",
    "pg_partitioned_table 3350": """
        partrelid:oid partstrat:char partnatts:int2 partdefid:oid partattrs:int2vector partclass:oidvector partcollation:oidvector
        partexprs""",
    "pg_policies 12018": "schemaname:name tablename:name policyname:name permissive roles:text[] cmd qual with_check",
    "pg_policy 3256": """
        oid:oid polname:name polrelid:oid polcmd:char polpermissive:bool polroles:oid[] polqual polwithcheck""",
    "pg_prepared_statements 12095": """
        name statement prepare_time:timestamptz parameter_types:regtype[] +result_types:regtype[] from_sql:bool generic_plans:int8
        custom_plans:int8""",
    "pg_prepared_xacts 12090": "transaction:int8 gid prepared:timestamptz owner:name database:name",
    "pg_proc 1255": """
        oid:oid proname:name pronamespace:oid proowner:oid prolang:oid procost:float4 prorows:float4 provariadic:oid
        prosupport:regproc prokind:char prosecdef:bool proleakproof:bool proisstrict:bool proretset:bool provolatile:char
        proparallel:char pronargs:int2 pronargdefaults:int2 prorettype:oid proargtypes:oidvector proallargtypes:oid[]
        proargmodes:text[] proargnames:text[] proargdefaults protrftypes:oid[] prosrc probin prosqlbody proconfig:text[]
        proacl:text[]""",
    "pg_publication 6104": """
        oid:oid pubname:name pubowner:oid puballtables:bool pubinsert:bool pubupdate:bool pubdelete:bool pubtruncate:bool
        pubviaroot:bool +pubgencols:char""",
    "pg_publication_namespace 6237": "oid:oid pnpubid:oid pnnspid:oid",
    "pg_publication_rel 6106": "oid:oid prpubid:oid prrelid:oid prqual prattrs:int2vector",
    "pg_publication_tables 12068": "pubname:name schemaname:name tablename:name attnames:text[] rowfilter",
    "pg_range 3541": """
        rngtypid:oid rngsubtype:oid rngmultitypid:oid rngcollation:oid rngsubopc:oid rngcanonical:regproc rngsubdiff:regproc""",
    "pg_replication_origin 6000": "roident:oid roname",
    "pg_replication_origin_status 12332": "local_id:oid external_id remote_lsn:pg_lsn local_lsn:pg_lsn",
    "pg_replication_slots 12257": """
        slot_name:name plugin:name slot_type datoid:oid database:name temporary:bool active:bool active_pid:int4 xmin:int8
        catalog_xmin:int8 restart_lsn:pg_lsn confirmed_flush_lsn:pg_lsn wal_status safe_wal_size:int8 two_phase:bool
        +two_phase_at:pg_lsn +inactive_since:timestamptz +conflicting:bool +invalidation_reason +failover:bool +synced:bool""",
    "pg_rewrite 2618": "oid:oid rulename:name ev_class:oid ev_type:char ev_enabled:char is_instead:bool ev_qual ev_action",
    "pg_roles 12000": """
        rolname:name rolsuper:bool rolinherit:bool rolcreaterole:bool rolcreatedb:bool rolcanlogin:bool rolreplication:bool
        rolconnlimit:int4 rolpassword rolvaliduntil:timestamptz rolbypassrls:bool rolconfig:text[] oid:oid""",
    "pg_rules 12023": "schemaname:name tablename:name rulename:name definition",
    "pg_seclabel 3596": "objoid:oid classoid:oid objsubid:int4 provider label",
    "pg_seclabels 12099": "objoid:oid classoid:oid objsubid:int4 objtype objnamespace:oid objname provider label",
    "pg_sequence 2224": """
        seqrelid:oid seqtypid:oid seqstart:int8 seqincrement:int8 seqmax:int8 seqmin:int8 seqcache:int8 seqcycle:bool""",
    "pg_sequences 12048": """
        schemaname:name sequencename:name sequenceowner:name data_type:regtype start_value:int8 min_value:int8 max_value:int8
        increment_by:int8 cycle:bool cache_size:int8 last_value:int8""",
    "pg_settings 12104": """
        name setting unit category short_desc extra_desc context vartype source min_val max_val enumvals:text[] boot_val reset_val
        sourcefile sourceline:int4 pending_restart:bool""",
    "pg_shadow 12005": """
        usename:name usesysid:oid usecreatedb:bool usesuper:bool userepl:bool usebypassrls:bool passwd valuntil:timestamptz
        useconfig:text[]""",
    "pg_shdepend 1214": "dbid:oid classid:oid objid:oid objsubid:int4 refclassid:oid refobjid:oid deptype:char",
    "pg_shdescription 2396": "objoid:oid classoid:oid description",
    "pg_shmem_allocations 12134": "name off:int8 size:int8 allocated_size:int8",
    "+pg_shmem_allocations_numa 12359": "name numa_node:int4 size:int8",
    "pg_shseclabel 3592": "objoid:oid classoid:oid provider label",
    **STATISTICS_VIEWS,
    "pg_statistic 2619": """
        starelid:oid staattnum:int2 stainherit:bool stanullfrac:float4 stawidth:int4 stadistinct:float4 stakind1:int2 stakind2:int2
        stakind3:int2 stakind4:int2 stakind5:int2 staop1:oid staop2:oid staop3:oid staop4:oid staop5:oid stacoll1:oid stacoll2:oid
        stacoll3:oid stacoll4:oid stacoll5:oid stanumbers1:float4[] stanumbers2:float4[] stanumbers3:float4[] stanumbers4:float4[]
        stanumbers5:float4[] stavalues1 stavalues2 stavalues3 stavalues4 stavalues5""",
    "pg_statistic_ext 3381": """
        oid:oid stxrelid:oid stxname:name stxnamespace:oid stxowner:oid -stxstattarget:int4 stxkeys:int2vector +stxstattarget:int2
        stxkind:text[] stxexprs""",
    "pg_statistic_ext_data 3429": "stxoid:oid stxdinherit:bool stxdndistinct stxddependencies stxdmcv stxdexpr:text[]",
    "pg_stats 12053": """
        schemaname:name tablename:name attname:name inherited:bool null_frac:float4 avg_width:int4 n_distinct:float4 most_common_vals
        most_common_freqs:float4[] histogram_bounds correlation:float4 most_common_elems most_common_elem_freqs:float4[]
        elem_count_histogram:float4[] +range_length_histogram +range_empty_frac:float4 +range_bounds_histogram""",
    "pg_stats_ext 12058": """
        schemaname:name tablename:name statistics_schemaname:name statistics_name:name statistics_owner:name attnames:text[]
        exprs:text[] kinds:text[] inherited:bool n_distinct dependencies most_common_vals:text[] most_common_val_nulls:bool[]
        most_common_freqs:float8[] most_common_base_freqs:float8[]""",
    "pg_stats_ext_exprs 12063": """
        schemaname:name tablename:name statistics_schemaname:name statistics_name:name statistics_owner:name expr inherited:bool
        null_frac:float4 avg_width:int4 n_distinct:float4 most_common_vals most_common_freqs:float4[] histogram_bounds
        correlation:float4 most_common_elems most_common_elem_freqs:float4[] elem_count_histogram:float4[]""",
    "pg_subscription 6100": """
        oid:oid subdbid:oid subskiplsn:pg_lsn subname:name subowner:oid subenabled:bool subbinary:bool -substream:bool +substream:char
        subtwophasestate:char subdisableonerr:bool +subpasswordrequired:bool +subrunasowner:bool +subfailover:bool subconninfo
        subslotname:name subsynccommit subpublications:text[] +suborigin""",
    "pg_subscription_rel 6102": "srsubid:oid srrelid:oid srsubstate:char srsublsn:pg_lsn",
    "pg_tables 12033": """
        schemaname:name tablename:name tableowner:name tablespace:name hasindexes:bool hasrules:bool hastriggers:bool
        rowsecurity:bool""",
    "pg_tablespace 1213": "oid:oid spcname:name spcowner:oid spcacl:text[] spcoptions:text[]",
    "pg_timezone_abbrevs 12122": "abbrev utc_offset:interval is_dst:bool",
    "pg_timezone_names 12126": "name abbrev utc_offset:interval is_dst:bool",
    "pg_transform 3576": "oid:oid trftype:oid trflang:oid trffromsql:regproc trftosql:regproc",
    "pg_trigger 2620": """
        oid:oid tgrelid:oid tgparentid:oid tgname:name tgfoid:oid tgtype:int2 tgenabled:char tgisinternal:bool tgconstrrelid:oid
        tgconstrindid:oid tgconstraint:oid tgdeferrable:bool tginitdeferred:bool tgnargs:int2 tgattr:int2vector tgargs:bytea
        tgqual tgoldtable:name tgnewtable:name""",
    "pg_ts_config 3602": "oid:oid cfgname:name cfgnamespace:oid cfgowner:oid cfgparser:oid",
    "pg_ts_config_map 3603": "mapcfg:oid maptokentype:int4 mapseqno:int4 mapdict:oid",
    "pg_ts_dict 3600": "oid:oid dictname:name dictnamespace:oid dictowner:oid dicttemplate:oid dictinitoption",
    "pg_ts_parser 3601": """
        oid:oid prsname:name prsnamespace:oid prsstart:regproc prstoken:regproc prsend:regproc prsheadline:regproc
        prslextype:regproc""",
    "pg_ts_template 3764": "oid:oid tmplname:name tmplnamespace:oid tmplinit:regproc tmpllexize:regproc",
    "pg_type 1247": """
        oid:oid typname:name typnamespace:oid typowner:oid typlen:int2 typbyval:bool typtype:char typcategory:char
        typispreferred:bool typisdefined:bool typdelim:char typrelid:oid typsubscript:regproc typelem:oid typarray:oid
        typinput:regproc typoutput:regproc typreceive:regproc typsend:regproc typmodin:regproc typmodout:regproc
        typanalyze:regproc typalign:char typstorage:char typnotnull:bool typbasetype:oid typtypmod:int4 typndims:int4
        typcollation:oid typdefaultbin typdefault typacl:text[]""",
    "pg_user 12014": """
        usename:name usesysid:oid usecreatedb:bool usesuper:bool userepl:bool usebypassrls:bool passwd valuntil:timestamptz
        useconfig:text[]""",
    "pg_user_mapping 1418": "oid:oid umuser:oid umserver:oid umoptions:text[]",
    "pg_user_mappings 12327": "umid:oid srvid:oid srvname:name umuser:oid usename:name umoptions:text[]",
    "pg_views 12028": "schemaname:name viewname:name viewowner:name definition",
    "+pg_wait_events 12351": "type name description",
}
"""Columns by the table's name and oid.  A column without a type is text.

PostgreSQL 18 adds the tables and columns with `+`, and lacks those with `-`.
"""


def _tables(absent: str) -> Iterator[TableDescriptor]:
    """Yield the tables of one version.  absent: the sign of the names that it lacks."""
    for key, text in _COLUMNS.items():
        name, oid = key.split()
        words = [word.lstrip("+-").partition(":") for word in text.split() if word[0] != absent]
        columns = [ColumnDescriptor(column_id=at, name=word, type=_TYPES.get(type_, TEXT)) for at, (word, _, type_) in enumerate(words, 1)]
        columns.append(ColumnDescriptor(column_id=len(columns) + 1, name=TABLE_OID, type=OID, hidden=True))
        if name[0] != absent:
            yield virtual_table_of(int(oid), name.lstrip("+"), columns)


FUNCTION_TABLES = frozenset({"pg_get_keywords"})
"""The tables that are written as calls of a function without arguments."""
CALLABLE_TABLES = {
    **{name: name for name in sorted(FUNCTION_TABLES)},
    **{name: name for name in ("pg_available_extension_versions", "pg_available_extensions", "pg_config", "pg_hba_file_rules")},
    **{name: name for name in ("pg_ident_file_mappings", "pg_timezone_abbrevs", "pg_timezone_names")},
    "pg_cursor": "pg_cursors",
    "pg_get_backend_memory_contexts": "pg_backend_memory_contexts",
    "pg_get_shmem_allocations": "pg_shmem_allocations",
    "pg_lock_status": "pg_locks",
    "pg_prepared_statement": "pg_prepared_statements",
    "pg_show_all_file_settings": "pg_file_settings",
    "pg_show_all_settings": "pg_settings",
    "pg_show_replication_origin_status": "pg_replication_origin_status",
    **{f"pg_stat_get_{name}": f"pg_stat_{name}" for name in ("archiver", "recovery_prefetch", "slru", "wal", "wal_receiver")},
}
"""These, and the tables that can also be written so, by the name of the function."""
CATALOG_TABLES = {table.name: table for table in _tables("+")}
"""Those of PostgreSQL 15, by name."""
NEWER_TABLES = {
    table.name: CATALOG_TABLES[table.name] if table == CATALOG_TABLES.get(table.name) else replace(table, version=2)
    for table in _tables("-")
}
"""Those of PostgreSQL 18.  A table with other columns has the same oid, and another `version`."""


def catalog_tables(postgres: PostgresVersion) -> Mapping[str, TableDescriptor]:
    """Return the tables that a session sees, by name."""
    return NEWER_TABLES if postgres.has_newer_catalog else CATALOG_TABLES


def table_with_columns(name: str, columns: Set[str], postgres: PostgresVersion) -> TableDescriptor | None:
    """Find a table for a stored query, which a session of either version may have written.  Prefer the reader's version."""
    found = [tables[name] for tables in (catalog_tables(postgres), CATALOG_TABLES, NEWER_TABLES) if name in tables]
    return max(found, key=lambda table: sum(column.name in columns for column in table.columns), default=None)


def sequence_table(sequence: SequenceDescriptor) -> TableDescriptor:
    """Return a sequence as a table with one row."""
    return described(-sequence.sequence_id, sequence.name, "last_value% log_cnt% is_called?")
