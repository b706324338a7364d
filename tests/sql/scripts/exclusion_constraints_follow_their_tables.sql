# Definitions read back as PostgreSQL prints them.
CREATE EXTENSION btree_gist; CREATE TABLE t (id int PRIMARY KEY, a int, s varchar(5), r int4range, c cidr, m int4multirange, j jsonb, ar int[], x text);
---
CREATE EXTENSION
CREATE TABLE

ALTER TABLE t ADD EXCLUDE USING gist (a WITH =, (a + 1) WITH <>, lower(s) WITH =, s COLLATE "C" gist_text_ops WITH =, r WITH OPERATOR(pg_catalog.&&)) INCLUDE (x) WITH (fillfactor = 70) WHERE (a > 0 AND x IS NULL) DEFERRABLE INITIALLY DEFERRED, ADD EXCLUDE (a DESC NULLS LAST WITH =, s text_pattern_ops WITH =), ADD EXCLUDE USING gist (c inet_ops WITH &&, m WITH -|-, c WITH =, s WITH !=), ADD EXCLUDE USING spgist (x WITH =), ADD EXCLUDE USING hash (ar WITH =);
---
ALTER TABLE

SELECT conname, contype, conkey, conexclop::regoperator[]::text, pg_get_constraintdef(oid), pg_get_constraintdef(oid, true), pg_get_indexdef(conindid) FROM pg_constraint WHERE conrelid = 't'::regclass ORDER BY 1;
---
conname | contype | conkey | conexclop | pg_get_constraintdef | pg_get_constraintdef | pg_get_indexdef
t_a_expr_lower_s_r_x_excl | x | {2,0,0,3,4} | {"=(integer,integer)","<>(integer,integer)","=(text,text)","=(text,text)","&&(anyrange,anyrange)"} | EXCLUDE USING gist (a WITH =, ((a + 1)) WITH <>, lower((s)::text) WITH =, s COLLATE "C" WITH =, r WITH &&) INCLUDE (x) WITH (fillfactor='70') WHERE (((a > 0) AND (x IS NULL))) DEFERRABLE INITIALLY DEFERRED | EXCLUDE USING gist (a WITH =, (a + 1) WITH <>, lower(s::text) WITH =, s COLLATE "C" WITH =, r WITH &&) INCLUDE (x) WITH (fillfactor='70') WHERE (a > 0 AND x IS NULL) DEFERRABLE INITIALLY DEFERRED | CREATE INDEX t_a_expr_lower_s_r_x_excl ON public.t USING gist (a, ((a + 1)), lower((s)::text), s COLLATE "C", r) INCLUDE (x) WITH (fillfactor='70') WHERE ((a > 0) AND (x IS NULL))
t_a_s_excl | x | {2,3} | {"=(integer,integer)","=(text,text)"} | EXCLUDE USING btree (a DESC NULLS LAST WITH =, s text_pattern_ops WITH =) | EXCLUDE USING btree (a DESC NULLS LAST WITH =, s text_pattern_ops WITH =) | CREATE INDEX t_a_s_excl ON public.t USING btree (a DESC NULLS LAST, s text_pattern_ops)
t_ar_excl | x | {8} | {"=(anyarray,anyarray)"} | EXCLUDE USING hash (ar WITH =) | EXCLUDE USING hash (ar WITH =) | CREATE INDEX t_ar_excl ON public.t USING hash (ar)
t_c_m_c1_s_excl | x | {5,6,5,3} | {"&&(inet,inet)","-|-(anymultirange,anymultirange)","=(inet,inet)","<>(text,text)"} | EXCLUDE USING gist (c inet_ops WITH &&, m WITH -|-, c WITH =, s WITH <>) | EXCLUDE USING gist (c inet_ops WITH &&, m WITH -|-, c WITH =, s WITH <>) | CREATE INDEX t_c_m_c1_s_excl ON public.t USING gist (c inet_ops, m, c, s)
t_pkey | p | {1} | NULL | PRIMARY KEY (id) | PRIMARY KEY (id) | CREATE UNIQUE INDEX t_pkey ON public.t USING btree (id)
t_x_excl | x | {9} | {"=(text,text)"} | EXCLUDE USING spgist (x WITH =) | EXCLUDE USING spgist (x WITH =) | CREATE INDEX t_x_excl ON public.t USING spgist (x)
SELECT 6

SELECT relname, amname, indisunique, indisexclusion, indimmediate FROM pg_index JOIN pg_class c ON c.oid = indexrelid JOIN pg_am a ON a.oid = relam WHERE indrelid = 't'::regclass ORDER BY 1;
---
relname | amname | indisunique | indisexclusion | indimmediate
t_a_expr_lower_s_r_x_excl | gist | f | t | f
t_a_s_excl | btree | f | t | t
t_ar_excl | hash | f | t | t
t_c_m_c1_s_excl | gist | f | t | t
t_pkey | btree | t | f | t
t_x_excl | spgist | f | t | t
SELECT 6

SELECT constraint_name FROM information_schema.table_constraints WHERE table_name = 't' AND constraint_type <> 'CHECK';
---
constraint_name
t_pkey
SELECT 1

SHOW CREATE TABLE t;
---
table_name | create_statement
t | CREATE TABLE t (
    id integer NOT NULL,
    a integer,
    s character varying(5),
    r int4range,
    c cidr,
    m int4multirange,
    j jsonb,
    ar integer[],
    x text,
    CONSTRAINT t_pkey PRIMARY KEY (id),
    CONSTRAINT t_a_expr_lower_s_r_x_excl EXCLUDE USING gist (a WITH =, (a + 1) WITH <>, (lower(s)) WITH =, s COLLATE "C" WITH =, r WITH &&) INCLUDE (x) WITH (fillfactor='70') WHERE (a > 0 AND x IS NULL) DEFERRABLE INITIALLY DEFERRED,
    CONSTRAINT t_a_s_excl EXCLUDE USING btree (a DESC NULLS LAST WITH =, s text_pattern_ops WITH =),
    CONSTRAINT t_c_m_c1_s_excl EXCLUDE USING gist (c inet_ops WITH &&, m WITH -|-, c WITH =, s WITH <>),
    CONSTRAINT t_x_excl EXCLUDE USING spgist (x WITH =),
    CONSTRAINT t_ar_excl EXCLUDE USING hash (ar WITH =)
)
SHOW

INSERT INTO t (id, a, s, r) VALUES (1, 1, 'a', '[1,2)'), (2, 1, 'b', '[1,2)'); SELECT id FROM t WHERE a = 1 AND s = 'b';
---
INSERT 0 2
id
2
SELECT 1

DROP EXTENSION btree_gist;
---
2BP01 cannot drop extension btree_gist because other objects depend on it
detail: index t_a_expr_lower_s_r_x_excl depends on extension btree_gist
index t_c_m_c1_s_excl depends on extension btree_gist
hint: Use DROP ... CASCADE to drop the dependent objects too.

# Methods and operators that do not fit.
ALTER TABLE t ADD EXCLUDE USING gin (ar WITH &&);
---
0A000 access method "gin" does not support exclusion constraints

ALTER TABLE t ADD EXCLUDE USING nope (a WITH =);
---
42704 access method "nope" does not exist

ALTER TABLE t ADD EXCLUDE USING hash (a WITH =, s WITH =);
---
0A000 access method "hash" does not support multicolumn indexes

ALTER TABLE t ADD EXCLUDE (a WITH <);
---
42809 operator <(integer,integer) is not commutative
detail: The order of two rows must not decide whether they conflict.

ALTER TABLE t ADD EXCLUDE (r WITH &&);
---
42809 operator &&(int4range,int4range) is not a member of operator class "range_ops"
hint: Say USING gist for &&, -|- and <>, and inet_ops for networks.

ALTER TABLE t ADD EXCLUDE (a WITH &&);
---
42883 operator does not exist: integer && integer
hint: cast the operands to types that the operator takes

ALTER TABLE t ADD EXCLUDE USING gist (c WITH &&);
---
42809 operator &&(cidr,cidr) is not a member of operator class "gist_cidr_ops"
hint: Say USING gist for &&, -|- and <>, and inet_ops for networks.

ALTER TABLE t ADD EXCLUDE USING gist (j WITH =);
---
42704 data type jsonb has no default operator class for access method "gist"
hint: You must specify an operator class for the index or define a default operator class for the data type.

ALTER TABLE t ADD EXCLUDE USING gist (x gist_trgm_ops WITH %);
---
0A000 operator % is not supported in exclusion constraints
hint: They take =, <>, && and -|-.

ALTER TABLE t ADD EXCLUDE USING gist (nope WITH =);
---
42703 column "nope" named in key does not exist

ALTER TABLE t ADD CONSTRAINT t_pkey EXCLUDE (a WITH =);
---
42P07 relation "t_pkey" already exists

# Stored rows are validated, also in a transaction, and again after a change of their type.
CREATE TABLE u (id int PRIMARY KEY, room numeric, lo int, hi int); INSERT INTO u VALUES (1, 1.1, 1, 5), (2, 1.2, 4, 9);
---
CREATE TABLE
INSERT 0 2

ALTER TABLE u ADD CONSTRAINT once EXCLUDE USING gist (int4range(lo, hi) WITH &&);
---
23P01 could not create exclusion constraint "once"
detail: Key (int4range(lo, hi))=([1,5)) conflicts with key (int4range(lo, hi))=([4,9)).

BEGIN; ALTER TABLE u ADD CONSTRAINT once EXCLUDE USING gist (room WITH =, int4range(lo, hi) WITH &&); INSERT INTO u VALUES (3, 1.10, 0, 2);
---
23P01 conflicting key value violates exclusion constraint "once"
detail: Key (room, int4range(lo, hi))=(1.10, [0,2)) conflicts with existing key (room, int4range(lo, hi))=(1.1, [1,5)).

ROLLBACK; ALTER TABLE u ADD CONSTRAINT once EXCLUDE USING gist (room WITH =, int4range(lo, hi) WITH &&) DEFERRABLE INITIALLY DEFERRED;
---
ROLLBACK
ALTER TABLE

ALTER TABLE u ALTER room TYPE int;
---
23P01 could not create exclusion constraint "once"
detail: Key (room, int4range(lo, hi))=(1, [4,9)) conflicts with key (room, int4range(lo, hi))=(1, [1,5)).

ALTER TABLE u ALTER room TYPE jsonb USING to_jsonb(room);
---
42704 data type jsonb has no default operator class for access method "gist"
hint: You must specify an operator class for the index or define a default operator class for the data type.

ALTER TABLE u ALTER room TYPE text; ALTER TABLE u RENAME lo TO low; ALTER TABLE u RENAME CONSTRAINT once TO apart; REINDEX TABLE u; COMMENT ON CONSTRAINT apart ON u IS 'no double bookings';
---
ALTER TABLE
ALTER TABLE
ALTER TABLE
REINDEX
COMMENT

INSERT INTO u VALUES (3, '1.1', 0, 2);
---
23P01 conflicting key value violates exclusion constraint "apart"
detail: Key (room, int4range(low, hi))=(1.1, [0,2)) conflicts with existing key (room, int4range(low, hi))=(1.1, [1,5)).

CREATE TABLE v (note text, LIKE u INCLUDING ALL); SELECT conname, pg_get_constraintdef(oid), obj_description(oid, 'pg_constraint') FROM pg_constraint WHERE conrelid IN ('u'::regclass, 'v'::regclass) AND contype = 'x' ORDER BY 1;
---
CREATE TABLE
conname | pg_get_constraintdef | obj_description
apart | EXCLUDE USING gist (room WITH =, int4range(low, hi) WITH &&) DEFERRABLE INITIALLY DEFERRED | no double bookings
v_room_int4range_excl | EXCLUDE USING gist (room WITH =, int4range(low, hi) WITH &&) DEFERRABLE INITIALLY DEFERRED | NULL
SELECT 2

INSERT INTO v VALUES ('', 1, 'a', 1, 3), ('', 2, 'a', 2, 3);
---
23P01 conflicting key value violates exclusion constraint "v_room_int4range_excl"
detail: Key (room, int4range(low, hi))=(a, [2,3)) conflicts with existing key (room, int4range(low, hi))=(a, [1,3)).

DROP INDEX apart;
---
2BP01 cannot drop index apart because constraint apart on table u requires it
hint: You can drop constraint apart on table u instead.

TRUNCATE u; INSERT INTO u VALUES (1, 'a', 1, 3); ALTER TABLE u DROP CONSTRAINT apart; INSERT INTO u VALUES (2, 'a', 1, 3);
---
TRUNCATE TABLE
INSERT 0 1
ALTER TABLE
INSERT 0 1

ALTER TABLE v DROP hi;
---
2BP01 cannot drop column hi of table v because other objects depend on it
detail: constraint v_room_int4range_excl on table v depends on column hi of table v
hint: Use DROP ... CASCADE to drop the dependent objects too.

ALTER TABLE v DROP hi CASCADE; SELECT count(*) FROM pg_constraint WHERE conrelid = 'v'::regclass AND contype = 'x';
---
notice: 00000 drop cascades to constraint v_room_int4range_excl on table v
ALTER TABLE
count
0
SELECT 1

# With btree_gist, any index can have plain columns.
CREATE INDEX ON v USING gist (low, room); INSERT INTO v VALUES ('', 1, 'a', 1); SELECT id FROM v WHERE low = 1 AND room = 'a';
---
CREATE INDEX
INSERT 0 1
id
1
SELECT 1
