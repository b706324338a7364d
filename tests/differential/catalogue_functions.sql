-- Statements that both servers run after catalogue_schema.sql.  Each gives the same rows in some order, or the same SQLSTATE.
CREATE DOMAIN "Shop".positive AS int CONSTRAINT "Above" CHECK (VALUE > 0);
CREATE DOMAIN short AS varchar(7);
CREATE TYPE pair AS (a int, b text);
CREATE TABLE keyed (a int, b short, c numeric(8, 2), d int GENERATED ALWAYS AS (a * 2) STORED, e int[], PRIMARY KEY (c, a));
CREATE INDEX mixed ON keyed (a DESC, c NULLS FIRST) INCLUDE (b);
CREATE INDEX hashed ON keyed USING hash (a);
CREATE INDEX inverted ON keyed USING gin (e);
CREATE FUNCTION same() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NEW; END';
CREATE TRIGGER early BEFORE INSERT ON keyed FOR EACH ROW EXECUTE FUNCTION same();
CREATE VIEW doubled AS SELECT a, a + 1 AS b FROM keyed;
CREATE VIEW computed AS SELECT a + 1 AS b FROM keyed;
CREATE TRIGGER instead INSTEAD OF INSERT ON owed FOR EACH ROW EXECUTE FUNCTION same();
CREATE VIEW addresses (c, o, s) AS
    SELECT tableoid, oid, 0 FROM pg_class WHERE relnamespace::regnamespace::text IN ('public', '"Shop"')
    UNION ALL SELECT 1259::oid, attrelid, attnum FROM pg_attribute WHERE attrelid::regclass::text IN ('keyed', 'pair', 'owed') AND attnum > 0
    UNION ALL SELECT tableoid, oid, 0 FROM pg_type WHERE typname IN ('mood', '_mood', 'positive', 'pair', 'keyed', 'int4', 'text', '_varchar')
    UNION ALL SELECT tableoid, oid, 0 FROM pg_proc WHERE proname IN ('of_mood', 'tidy', 'same', 'initcap')
    UNION ALL SELECT tableoid, oid, 0 FROM pg_constraint WHERE connamespace::regnamespace::text IN ('public', '"Shop"')
    UNION ALL SELECT tableoid, oid, 0 FROM pg_namespace WHERE nspname IN ('public', 'Shop', 'pg_catalog')
    UNION ALL SELECT tableoid, oid, 0 FROM pg_attrdef
    UNION ALL SELECT tableoid, oid, 0 FROM pg_policy
    UNION ALL SELECT tableoid, oid, 0 FROM pg_default_acl
    UNION ALL SELECT tableoid, oid, 0 FROM pg_trigger WHERE NOT tgisinternal
    UNION ALL SELECT tableoid, oid, 0 FROM pg_rewrite WHERE ev_class::regclass::text = 'owed'
    UNION ALL SELECT tableoid, oid, 0 FROM pg_authid WHERE rolname = 'clerk'
    UNION ALL SELECT tableoid, oid, 0 FROM pg_database WHERE datname = current_database()
    UNION ALL SELECT tableoid, oid, 0 FROM pg_extension WHERE extname = 'plpgsql'
    UNION ALL SELECT tableoid, oid, 0 FROM pg_language WHERE lanname = 'sql'
    UNION ALL SELECT tableoid, oid, 0 FROM pg_collation WHERE collname = 'C'
    UNION ALL SELECT tableoid, oid, 0 FROM pg_ts_config WHERE cfgname = 'english'
    UNION ALL SELECT tableoid, oid, 0 FROM pg_opclass WHERE opcname = 'bool_ops' AND opcmethod = 403
    UNION ALL SELECT tableoid, oid, 0 FROM pg_operator WHERE oprname = '-' AND oprright = 23 AND oprleft IN (0, 23)
    UNION ALL SELECT tableoid, oid, 0 FROM pg_cast WHERE castsource = 23 AND casttarget = 20
    UNION ALL SELECT 1259::oid, 999::oid, 0;
SELECT pg_describe_object(c, o, s) FROM addresses;
SELECT i.* FROM addresses, pg_identify_object(c, o, s) i;
SELECT (pg_identify_object_as_address(c, o, s)).* FROM addresses;
SELECT a.*, (found.classid, found.objid, found.objsubid) = (c, o, s) AS is_same FROM addresses, pg_identify_object_as_address(c, o, s) a,
    pg_get_object_address(a.type, a.object_names, a.object_args) found WHERE o <> 999 AND c <> 2617 AND a.type !~ 'composite|view column';
SELECT objid = 'keyed'::regclass, objsubid FROM pg_get_object_address('table column', '{keyed,c}', '{}');
SELECT pg_get_object_address('role', '{nobody}', '{}');
SELECT pg_get_object_address('none', '{keyed}', '{}');
SELECT pg_stat_get_live_tuples('keyed'::regclass), pg_stat_get_numscans('hashed'::regclass), pg_stat_get_last_vacuum_time('keyed'::regclass),
    pg_stat_get_db_deadlocks(oid) FROM pg_database WHERE datname = current_database();
SELECT count(*) FROM addresses WHERE (pg_identify_object(c, o, s)).type = 'trigger';
SELECT pg_describe_object(0, 0, 0), pg_describe_object(1259, NULL, 0);
SELECT pg_identify_object(1259);
SELECT amname, p, pg_indexam_has_property(oid, p) FROM pg_am, unnest('{can_order,can_unique,can_multi_col,can_include,other}'::text[]) p
    WHERE amname IN ('btree', 'hash', 'gin', 'gist', 'spgist', 'heap');
SELECT i, p, pg_index_has_property(i::regclass, p) FROM unnest('{mixed,hashed,keyed}'::text[]) i, unnest('{clusterable,index_scan,asc}'::text[]) p;
SELECT i, n, p, pg_index_column_has_property(i::regclass, n, p) FROM unnest('{mixed,hashed,inverted}'::text[]) i, generate_series(0, 4) n,
    unnest('{asc,DESC,nulls_first,nulls_last,orderable,distance_orderable,returnable,search_array,search_nulls,other}'::text[]) p;
SELECT r, t, pg_relation_is_updatable(r::regclass, t), pg_column_is_updatable(r::regclass, 1::smallint, t), pg_column_is_updatable(r::regclass, 2::smallint, t)
    FROM unnest('{keyed,doubled,computed,owed,counted,tickets}'::text[]) r, unnest('{t,f}'::bool[]) t;
SELECT pg_get_replica_identity_index('keyed')::text, pg_get_replica_identity_index('owed')::text, gin_clean_pending_list('inverted');
SELECT gin_clean_pending_list('mixed');
SELECT pg_filenode_relation(0, pg_relation_filenode('keyed'))::text, pg_relation_filenode('owed'), pg_partition_root('keyed')::text;
SELECT * FROM pg_partition_tree('keyed');
SELECT * FROM pg_extension_update_paths('plpgsql');
SELECT row_security_active('customers'), row_security_active('keyed'::regclass), has_parameter_privilege('clerk', 'work_mem', 'set');
SELECT has_parameter_privilege('work_mem', 'read');
SET ROLE clerk;
SELECT row_security_active('customers'), pg_describe_object(1260, 'clerk'::regrole, 0);
RESET ROLE;
SELECT pg_sequence_last_value('tickets'), p.* FROM pg_sequence_parameters('tickets'::regclass) p;
SELECT nextval('tickets');
SELECT relname, pg_sequence_last_value(oid) FROM pg_class WHERE relkind = 'S';
SELECT pg_sequence_last_value('keyed');
SELECT attname, information_schema._pg_char_max_length(atttypid, atttypmod), information_schema._pg_char_octet_length(atttypid, atttypmod),
    information_schema._pg_numeric_precision(atttypid, atttypmod), information_schema._pg_numeric_precision_radix(atttypid, atttypmod),
    information_schema._pg_numeric_scale(atttypid, atttypmod), information_schema._pg_datetime_precision(atttypid, atttypmod),
    information_schema._pg_interval_type(atttypid, atttypmod) FROM pg_attribute WHERE attrelid = 'every_type'::regclass AND attnum > 0;
SELECT attname, information_schema._pg_truetypid(a.*, t.*), information_schema._pg_truetypmod(a, t),
    information_schema._pg_index_position('mixed'::regclass, attnum)
    FROM pg_attribute a JOIN pg_type t ON t.oid = atttypid WHERE attrelid = 'keyed'::regclass AND attnum > 0;
SELECT 'a'::information_schema.sql_identifier, 1::information_schema.cardinal_number, 'NO'::information_schema.yes_or_no,
    NULL::information_schema.yes_or_no, 2::information_schema.character_data, '2020-01-01 00:00:00.126+00'::information_schema.time_stamp;
SELECT (-n)::information_schema.cardinal_number FROM generate_series(1, 2) n;
SELECT 'no'::information_schema.yes_or_no;
CREATE VIEW checked AS SELECT n::information_schema.cardinal_number AS n, 'a'::information_schema.sql_identifier AS a FROM generate_series(-1, 0) n;
SELECT * FROM checked;
SELECT string_agg(column_name, ' ') FROM information_schema.constraint_column_usage WHERE table_name = 'keyed';
SELECT * FROM information_schema.column_column_usage;
SELECT * FROM information_schema.usage_privileges WHERE object_type = 'DOMAIN' AND object_schema <> 'information_schema';
SELECT column_name, ordinal_position, data_type FROM information_schema.columns WHERE table_schema = 'pg_catalog' AND table_name = 'pg_roles';
SELECT table_schema, table_type FROM information_schema.tables WHERE table_name IN ('pg_roles', 'columns');
SELECT makeaclitem(0, 10, 'select', true)::text, nameconcatoid(repeat('ä', 40)::name, 123), pg_encoding_max_length(6), pg_column_compression(1);
SELECT 'information_schema.yes_or_no'::regtype::text, 'pg_class'::regtype::text, 'now()'::regprocedure::text, relname FROM pg_class WHERE reltype = 'pg_am'::regtype;
SELECT typname, format_type(typbasetype, typtypmod) FROM pg_type WHERE typtype = 'd' AND typnamespace = 'information_schema'::regnamespace;
SELECT amopstrategy, o.oprname, c.oprname AS commuted, n.oprname AS negated FROM pg_opclass JOIN pg_amop ON amopfamily = opcfamily
    JOIN pg_operator o ON o.oid = amopopr JOIN pg_operator c ON c.oid = o.oprcom JOIN pg_operator n ON n.oid = o.oprnegate
    WHERE opcname = 'int4_ops' AND opcmethod IN (403, 405) AND amoplefttype = opcintype AND amoprighttype = opcintype;
SELECT count(*) FROM pg_operator WHERE oprname = '=' AND oprleft IN ('json'::regtype, 'void'::regtype);
SELECT typname, proname FROM pg_type JOIN pg_proc p ON p.oid = typreceive WHERE typname IN ('int4', '_text', 'mood', 'daterange', 'short');
SELECT oidvectortypes(proargtypes) FROM pg_proc WHERE proname = 'of_mood';
SELECT pg_last_wal_replay_lsn(), pg_last_xact_replay_timestamp(), pg_current_logfile(), pg_safe_snapshot_blocking_pids(1);
SELECT pg_collation_actual_version(950), pg_tablespace_size('pg_default') >= 0, count(*) > 0 FROM pg_tablespace_databases(1663);
SELECT pg_show_all_settings.setting FROM pg_show_all_settings() WHERE name = 'bytea_output';
SELECT pg_sleep_for('1 ms'), pg_sleep_until('2000-01-01'), pg_sleep_until('-infinity');
SELECT x, sind(x), cosd(x), tand(x), cotd(x), atand(x), atan2d(x, 30) FROM generate_series(-375, 375, 15) n, CAST(n AS float8) x;
SELECT x, asind(x), acosd(x) FROM unnest('{-1,-0.7,-0.5,-0.1,-0,0,0.3,0.5,0.9,1,NaN}'::float8[]) x;
SELECT sind('NaN'), tand('NaN'), cotd('NaN'), sind('-0'), cotd('-0'), atand('Infinity');
SELECT asind(2);
SELECT cosd('Infinity');
SELECT x, pg_size_bytes(x) FROM unnest('{1," 1.5 kb ",-.5,2e3MB,"7 Bytes",1.PB}'::text[]) x;
SELECT pg_size_bytes('1 byte');
SELECT pg_size_bytes('9000 PB');
SELECT x, pg_size_pretty(x) FROM unnest('{0,10.50,10239.9,10240,-20971519.5,1e30}'::numeric[]) x;
SELECT pg_size_pretty(sum(n)) FROM generate_series(1::bigint, 1000) n;
SELECT relname, pg_relation_is_publishable(oid) FROM pg_class WHERE relnamespace = 'public'::regnamespace OR relname = 'pg_class';
