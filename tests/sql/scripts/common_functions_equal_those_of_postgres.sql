# Functions of bytes, encodings, scales and matches, on constants and on columns.

CREATE TABLE t (id INT PRIMARY KEY, s TEXT, b BYTEA, n NUMERIC, d NUMERIC(6, 3));
---
CREATE TABLE

INSERT INTO t VALUES (1, 'äb abc ab', '\x00c3a400', 1.500, 1.5), (2, '', '\xff', 'NaN', 100), (3, NULL, NULL, NULL, NULL);
---
INSERT 0 3

SELECT num_nulls(id, s, NULL), num_nonnulls(b, n), scale(n), scale(d), min_scale(n), min_scale(d), trim_scale(n), trim_scale(d), num_nulls(VARIADIC ARRAY[1, NULL]) FROM t ORDER BY id;
---
num_nulls | num_nonnulls | scale | scale | min_scale | min_scale | trim_scale | trim_scale | num_nulls
1 | 2 | 3 | 3 | 1 | 1 | 1.5 | 1.5 | 1
1 | 2 | NULL | 3 | NULL | 0 | NaN | 100 | 1
2 | 0 | NULL | NULL | NULL | NULL | NULL | NULL | 1
SELECT 3

SELECT get_byte(b, 0), set_byte(b, 0, 257), get_bit(b, 7), set_bit(b, 1, 1), bit_count(b), btrim(b, '\x00'), position('\xa4' IN b), overlay(b PLACING '\x01' FROM 1), left(encode(sha512(b), 'hex'), 9), length(sha384(b)), length(sha224(b)) FROM t ORDER BY id;
---
get_byte | set_byte | get_bit | set_bit | bit_count | btrim | position | overlay | left | length | length
0 | \x01c3a400 | 0 | \x02c3a400 | 7 | \xc3a4 | 3 | \x01c3a400 | 99abc54d4 | 48 | 28
255 | \x01 | 1 | \xff | 8 | \xff | 0 | \x01 | 6700df660 | 48 | 28
NULL | NULL | NULL | NULL | NULL | NULL | NULL | NULL | NULL | NULL | NULL
SELECT 3

SELECT get_byte(b, 1) FROM t WHERE id = 2;
---
2202E index 1 out of valid range, 0..0

SELECT convert_to(s, 'LATIN1'), convert_from(convert_to(s, 'utf-8'), 'UTF8'), convert('\xe4', 'latin1', 'UTF8'), length('\xc3a4', 'UTF8') FROM t ORDER BY id;
---
convert_to | convert_from | convert | length
\xe46220616263206162 | äb abc ab | \xc3a4 | 1
\x |  | \xc3a4 | 1
NULL | NULL | \xc3a4 | 1
SELECT 3

SELECT convert_from(b, 'UTF8') FROM t WHERE id = 2;
---
22021 invalid byte sequence for encoding "UTF8": 0xff

SELECT convert_to('€', 'LATIN1');
---
22P05 character with byte sequence 0xe2 0x82 0xac in encoding "UTF8" has no equivalent in encoding "LATIN1"

SELECT convert_to('a', 'morse');
---
22023 invalid destination encoding name "morse"

SELECT regexp_count(s, 'ab'), regexp_count(s, 'B', 3, 'i'), regexp_count(s, 'x*'), regexp_instr(s, 'a(b)(c)?', 1, 2, 1), regexp_instr(s, 'a(b)(c)?', 1, 1, 0, '', 2), regexp_instr(s, '^b', 2), regexp_substr(s, '\w+', 2, 2), regexp_substr(s, 'a(b)(c)?', 1, 2, '', 2), regexp_substr(s, 'b', 1, 1, '', 1), regexp_count(s, '', 11) FROM t ORDER BY id;
---
regexp_count | regexp_count | regexp_count | regexp_instr | regexp_instr | regexp_instr | regexp_substr | regexp_substr | regexp_substr | regexp_count
2 | 2 | 10 | 10 | 6 | 0 | abc | NULL | b | 0
0 | 0 | 1 | 0 | 0 | 0 | NULL | NULL | NULL | 0
NULL | NULL | NULL | NULL | NULL | NULL | NULL | NULL | NULL | NULL
SELECT 3

SELECT regexp_replace(s, 'b', '<\&>', 3), regexp_replace(s, 'b', 'X', 1, 3), regexp_replace(s, 'B', 'X', 3, 0, 'i'), regexp_replace(s, 'b', 'X', 'g') FROM t ORDER BY id;
---
regexp_replace | regexp_replace | regexp_replace | regexp_replace
äb a<b>c ab | äb abc aX | äb aXc aX | äX aXc aX
 |  |  | 
NULL | NULL | NULL | NULL
SELECT 3

SELECT regexp_instr('a', 'a', 0);
---
22023 invalid value for parameter "start": 0

SELECT length(normalize(s, NFD)), normalize(normalize(s, NFKD)) = s AS same, s IS NORMALIZED AS c, s || '' IS NOT NFD NORMALIZED AND TRUE AS d, unistr('d\0061t\+000061\\\uD83D\uDE00') FROM t ORDER BY id;
---
length | same | c | d | unistr
10 | t | t | t | data\😀
0 | t | t | f | data\😀
NULL | NULL | NULL | NULL | data\😀
SELECT 3

SELECT unistr('\12');
---
42601 invalid Unicode escape
hint: Unicode escapes must be \XXXX, \+XXXXXX, \uXXXX, or \UXXXXXXXX.

SELECT pg_column_size(id), pg_column_size(s), pg_column_size(s || 'x'), pg_column_size(b), pg_column_size(now()), pg_column_size(NULL::int) FROM t ORDER BY id;
---
pg_column_size | pg_column_size | pg_column_size | pg_column_size | pg_column_size | pg_column_size
4 | 11 | 15 | 5 | 8 | NULL
4 | 1 | 5 | 2 | 8 | NULL
4 | NULL | NULL | NULL | 8 | NULL
SELECT 3

SELECT age(CURRENT_DATE - 1), age(LOCALTIMESTAMP) <= '0' AS later, timeofday() ~ '^\w{3} \w{3} \d\d \d\d:\d\d:\d\d\.\d{6} \d{4} UTC$' AS fits, pg_postmaster_start_time() <= now() AS began;
---
age | later | fits | began
1 day | t | t | t
SELECT 1

# After setseed, random() gives the values of PostgreSQL.

SELECT setseed(0.5), random();
---
setseed | random
 | 0.9851677175347999
SELECT 1

SELECT id, random() FROM t ORDER BY id;
---
id | random
1 | 0.825301858027981
2 | 0.12974610012450416
3 | 0.16356291958601088
SELECT 3

SELECT setseed(-1); SELECT random(); SELECT setseed(2);
---
22023 setseed parameter 2 is out of allowed range [-1,1]

# A transaction keeps its number.

CREATE TABLE log (id INT PRIMARY KEY, txid BIGINT DEFAULT txid_current(), r FLOAT DEFAULT random());
---
CREATE TABLE

INSERT INTO log VALUES (1);
---
INSERT 0 1

INSERT INTO log VALUES (2);
---
INSERT 0 1

BEGIN; SELECT txid_current_if_assigned(); INSERT INTO log VALUES (3); INSERT INTO log VALUES (4);
---
BEGIN
txid_current_if_assigned
NULL
SELECT 1
INSERT 0 1
INSERT 0 1

SELECT id, txid = txid_current() AS is_own, txid > lag(txid) OVER (ORDER BY id) AS grows FROM log ORDER BY id;
---
id | is_own | grows
1 | f | NULL
2 | f | t
3 | t | t
4 | t | f
SELECT 4

COMMIT;
---
COMMIT
