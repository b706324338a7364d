# Before the first object nothing is stored, and a rollback leaves it so.
SELECT count(*), obj_description(1, 'pg_largeobject') FROM pg_largeobject_metadata;
---
count | obj_description
0 | NULL
SELECT 1

SELECT lo_get(1);
---
42704 large object 1 does not exist

BEGIN;
SELECT lo_create(1);
ROLLBACK;
---
BEGIN
lo_create
1
SELECT 1
ROLLBACK

SELECT lo_from_bytea(1, 'Hello, world'), lo_create(2), lo_unlink(lo_creat(-1));
---
lo_from_bytea | lo_create | lo_unlink
1 | 2 | 1
SELECT 1

SELECT lo_create(1);
---
23505 duplicate key value violates unique constraint "pg_largeobject_metadata_oid_index"
detail: Key (oid)=(1) already exists.

SELECT lo_put(1, 7, 'large object') IS NULL AS is_null;
SELECT encode(lo_get(1), 'escape') AS whole, encode(lo_get(1, 13, 99), 'escape') AS rest, lo_get(1, 99, 1)
    AS beyond, lo_get(2) AS empty, lo_get(NULL) AS of_null;
---
is_null
f
SELECT 1
whole | rest | beyond | empty | of_null
Hello, large object | object | \x | \x | NULL
SELECT 1

SELECT lo_get(1, 0, -1);
---
22023 requested length cannot be negative

SELECT lo_put(1, -1, 'x');
---
22023 invalid large object seek offset: -1

# Pages have 2,048 bytes.  What was never written reads as zeros, and takes no room.
SELECT lo_put(2, 2046, 'abcd'), lo_put(2, 8191, 'ef'), lo_put(2, 2047, 'X');
SELECT lo_get(2, 2045, 7) AS across, lo_get(2, 5000, 2) AS hole, length(lo_get(2));
---
lo_put | lo_put | lo_put
 |  | 
SELECT 1
across | hole | length
\x00615863640000 | \x0000 | 8193
SELECT 1

SELECT loid, pageno, length(data) FROM pg_largeobject ORDER BY 1, 2;
---
loid | pageno | length
1 | 0 | 19
2 | 0 | 2048
2 | 1 | 2
2 | 3 | 2048
2 | 4 | 1
SELECT 5

# A descriptor has a position, and ends with its transaction.
BEGIN;
SELECT lo_open(1, x'60000'::int) AS one, lo_open(1, x'40000'::int) AS other;
---
BEGIN
one | other
0 | 1
SELECT 1

SELECT encode(loread(1, 99), 'escape'), loread(1, -1) AS nothing, loread(0, 5), lo_tell(0), lowrite(0, '!'), lo_lseek(0, -6, 2),
    lo_lseek(0, 1, 1) AS further, lo_tell64(1);
---
encode | nothing | loread | lo_tell | lowrite | lo_lseek | further | lo_tell64
Hello, large object | \x | \x48656c6c6f | 5 | 1 | 13 | 14 | 19
SELECT 1

SELECT lo_truncate(0, 3), lo_truncate64(0, 5), lo_lseek(0, 0, 0), loread(0, 9), lo_lseek64(0, 5000000000, 0), lowrite(0, 'z'),
    lo_lseek64(0, 0, 2) AS size, lo_truncate(0, 5) AS back;
---
lo_truncate | lo_truncate64 | lo_lseek | loread | lo_lseek64 | lowrite | size | back
0 | 0 | 0 | \x48656c0000 | 5000000000 | 1 | 5000000001 | 0
SELECT 1

SAVEPOINT s;
SELECT lo_tell(0);
---
22003 position 5000000001 of large-object descriptor 0 needs the function for 64 bits

ROLLBACK TO s;
SELECT lowrite(1, 'x');
---
55000 large object descriptor 1 was not opened for writing

ROLLBACK TO s;
SELECT lo_lseek(0, -1, 0);
---
22023 invalid large object seek offset: -1

ROLLBACK TO s;
SELECT lo_lseek(0, 0, 3);
---
22023 invalid whence setting: 3

ROLLBACK TO s;
SELECT lo_open(1, 0);
---
22023 invalid flags for opening a large object: 0

ROLLBACK TO s;
SELECT lo_close(0), lo_open(2, x'20000'::int), lowrite(0, 'undone');
ROLLBACK TO s;
COMMIT;
---
ROLLBACK
lo_close | lo_open | lowrite
0 | 0 | 6
SELECT 1
ROLLBACK
COMMIT

SELECT loread(0, 1);
---
42704 invalid large-object descriptor: 0
hint: A descriptor ends with its transaction.

SELECT lo_get(2, 0, 2), loread(lo_open(1, x'40000'::int), 9);
---
lo_get | loread
\x0000 | \x48656c0000
SELECT 1

# A statement does not see the objects that it creates.
SELECT lo_from_bytea((oid::int8 + 10)::oid, lo_get(oid)) FROM pg_largeobject_metadata ORDER BY 1;
---
lo_from_bytea
11
12
SELECT 2

CREATE TABLE files (name text PRIMARY KEY, content oid);
INSERT INTO files VALUES ('a', lo_from_bytea(0, 'a')), ('b', lo_from_bytea(0, 'b'));
CREATE FUNCTION forget() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN PERFORM lo_unlink(OLD.content); RETURN NULL; END $$;
CREATE TRIGGER forget AFTER DELETE ON files FOR EACH ROW EXECUTE FUNCTION forget();
DELETE FROM files WHERE name = 'a';
SELECT name, lo_get(content), (SELECT count(*) FROM pg_largeobject_metadata) FROM files;
---
CREATE TABLE
INSERT 0 2
CREATE FUNCTION
CREATE TRIGGER
DELETE 1
name | lo_get | count
b | \x62 | 5
SELECT 1

# Owners, grants and comments.
CREATE ROLE ann;
CREATE ROLE bob;
ALTER LARGE OBJECT 1 OWNER TO ann;
ALTER LARGE OBJECT 2 OWNER TO ann;
COMMENT ON LARGE OBJECT 1 IS 'greeting';
SET ROLE bob;
---
warning: 00000 this is the first role: from now on, users without a role cannot connect or run statements. Create one for each
CREATE ROLE
CREATE ROLE
ALTER LARGE OBJECT
ALTER LARGE OBJECT
COMMENT
SET

SELECT lo_get(1);
---
42501 permission denied for large object 1

SELECT * FROM pg_largeobject;
---
42501 permission denied for table pg_largeobject

SET ROLE ann;
GRANT SELECT ON LARGE OBJECT 1, 2 TO bob WITH GRANT OPTION;
SET ROLE bob;
GRANT ALL ON LARGE OBJECT 1 TO PUBLIC;
SELECT lo_get(1);
---
SET
GRANT
SET
GRANT
lo_get
\x48656c0000
SELECT 1

SELECT lo_put(1, 0, 'x');
---
42501 permission denied for large object 1

SELECT lo_unlink(1);
---
42501 must be owner of large object 1

COMMENT ON LARGE OBJECT 1 IS NULL;
---
42501 must be owner of large object 1

ALTER LARGE OBJECT 1 OWNER TO bob;
---
42501 must be owner of large object 1

SELECT oid, lomowner::regrole, lomacl, obj_description(oid, 'pg_largeobject'), tableoid FROM pg_largeobject_metadata WHERE oid < 3 ORDER
    BY 1;
---
oid | lomowner | lomacl | obj_description | tableoid
1 | ann | {ann=rw/ann,bob=r*/ann,=r/bob} | greeting | 2995
2 | ann | {ann=rw/ann,bob=r*/ann} | NULL | 2995
SELECT 2

SELECT * FROM pg_description WHERE classoid = 'pg_largeobject'::regclass OR description = 'standard public schema' ORDER BY 1;
---
objoid | classoid | objsubid | description
1 | 2613 | 0 | greeting
2200 | 2615 | 0 | standard public schema
SELECT 2

RESET ROLE;
---
RESET

REVOKE SELECT ON LARGE OBJECT 1 FROM bob;
---
2BP01 dependent privileges exist
hint: Use CASCADE to revoke them too.

GRANT INSERT ON LARGE OBJECT 1 TO bob;
---
0LP01 invalid privilege type INSERT for large object

GRANT SELECT ON LARGE OBJECT 3 TO bob;
---
42704 large object 3 does not exist

DROP ROLE bob;
---
2BP01 role "bob" cannot be dropped because some objects depend on it
detail: privileges for large object 1 in database defaultdb

DROP OWNED BY bob;
DROP ROLE bob;
CREATE ROLE eve;
GRANT UPDATE ON LARGE OBJECT 2 TO PUBLIC;
REASSIGN OWNED BY ann TO eve;
SELECT lomowner::regrole, lomacl FROM pg_largeobject_metadata WHERE oid = 2;
---
DROP OWNED
DROP ROLE
CREATE ROLE
GRANT
REASSIGN OWNED
lomowner | lomacl
eve | {eve=rw/eve,=w/eve}
SELECT 1

DROP OWNED BY eve;
DROP ROLE ann, eve;
SELECT count(*), obj_description(1, 'pg_largeobject') FROM pg_largeobject WHERE loid < 3;
---
DROP OWNED
DROP ROLE
count | obj_description
0 | NULL
SELECT 1

# No list shows the tables that store them.
SELECT (SELECT count(*) FROM pg_class WHERE relname IN ('pages', 'pages_pkey', 'oids')) AS relations, (SELECT count(*) FROM pg_namespace
    WHERE nspname LIKE '%large%') AS schemas, (SELECT count(*) FROM information_schema.tables WHERE table_schema LIKE '%large%') AS
    tables;
---
relations | schemas | tables
0 | 0 | 0
SELECT 1
