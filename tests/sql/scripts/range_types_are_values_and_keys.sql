# Ranges of integers and dates become [).  Others keep their brackets and digits.
SELECT '(1,5]'::int4range AS i, int8range(1, 2, '()') AS b, ' [1.50, 2] '::numrange AS n, daterange('2020-02-28', '2020-02-29', '[]') AS d, '[2020-01-01,infinity]'::daterange AS e, tsrange(NULL, '2020-01-01 10:00', '[]') AS t;
---
i | b | n | d | e | t
[2,6) | empty | [1.50,2] | [2020-02-28,2020-03-01) | [2020-01-01,infinity] | (,"2020-01-01 10:00:00"]
SELECT 1

SELECT '[5,1)'::int4range;
---
22000 range lower bound must be less than or equal to range upper bound

SELECT '[1,2147483647]'::int4range;
---
22003 integer out of range

SELECT '[1,2,3)'::int4range;
---
22P02 malformed range literal: "[1,2,3)"
detail: Too many commas.

SELECT '[1,"2)'::int4range;
---
22P02 malformed range literal: "[1,"2)"
detail: Unexpected end of input.

SELECT int4range(1, 2, '[[');
---
42601 invalid range bound flags
hint: Valid values are "[]", "[)", "(]", and "()".

SELECT int4range(1.5, 2);
---
42883 function int4range(numeric(2,1), integer) does not exist

# They are keys, in which 1.0 equals 1.00.
CREATE TABLE spans (r numrange PRIMARY KEY, more int4range[]);
---
CREATE TABLE

INSERT INTO spans VALUES ('[1.0,2)', '{"[1,2]",empty,NULL}'), ('(1,2]', NULL), ('empty', '{}'), ('(,1)', NULL), ('[2,)', NULL), ('[-10,9]', NULL), ('[1,NaN)', NULL);
---
INSERT 0 7

INSERT INTO spans VALUES ('[1.00,2.0)');
---
23505 duplicate key value violates unique constraint "spans_pkey"
detail: Key (r)=([1.00,2.0)) already exists.

SELECT r, more, lower(r), upper(r), isempty(r), lower_inc(r), upper_inc(r), lower_inf(r), upper_inf(r) FROM spans ORDER BY r;
---
r | more | lower | upper | isempty | lower_inc | upper_inc | lower_inf | upper_inf
empty | {} | NULL | NULL | t | f | f | f | f
(,1) | NULL | NULL | 1 | f | f | f | t | f
[-10,9] | NULL | -10 | 9 | f | t | t | f | f
[1.0,2) | {"[1,3)",empty,NULL} | 1.0 | 2 | f | t | f | f | f
[1,NaN) | NULL | 1 | NaN | f | t | f | f | f
(1,2] | NULL | 1 | 2 | f | f | t | f | f
[2,) | NULL | 2 | NULL | f | t | f | f | t
SELECT 7

SELECT r, r @> 2.0 AS holds, r @> o AS contains, r <@ o AS within, r && o AS meets, r << o AS before, r >> o AS after, r &< o AS not_right, r &> o AS not_left, r -|- o AS touches, r * o AS common, range_merge(r, o) FROM spans, numrange(1, 2) AS o ORDER BY r;
---
r | holds | contains | within | meets | before | after | not_right | not_left | touches | common | range_merge
empty | f | f | t | f | f | f | f | f | f | empty | [1,2)
(,1) | f | f | f | f | t | f | t | f | t | empty | (,2)
[-10,9] | t | t | f | t | f | f | f | f | f | [1,2) | [-10,9]
[1.0,2) | f | t | t | t | f | f | t | t | f | [1.0,2) | [1,2)
[1,NaN) | t | t | f | t | f | f | f | t | f | [1,2) | [1,NaN)
(1,2] | t | f | f | t | f | f | f | t | f | (1,2) | [1,2]
[2,) | t | f | f | f | f | t | f | t | t | empty | [1,)
SELECT 7

SELECT numrange(1, 2) + '[2,3]' AS joined, numrange(1, 3, '[]') - '(2,4)' AS rest;
---
joined | rest
[1,3] | [1,2]
SELECT 1

SELECT numrange(1, 2) + '(2,3]';
---
22000 result of range union would not be contiguous

SELECT numrange(1, 4) - '[2,3]';
---
22000 result of range difference would not be contiguous

SELECT int4range(1, 2) && int8range(1, 2);
---
42883 operator does not exist: int4range && int8range
hint: cast the operands to types that the operator takes

SELECT r FROM spans WHERE r > '[1,2)' AND r <= '(1.0,2]' ORDER BY r;
---
r
[1,NaN)
(1,2]
SELECT 2

# A multirange merges its ranges.
SELECT '{[5,7), [1,2], (2,4), empty}'::int4multirange AS m, int4multirange() AS none, int4multirange('[1,2)', '[4,5)') AS two, int4multirange(VARIADIC ARRAY[int4range(1, 3)]) AS one, int4range(1, 2)::int4multirange AS converted;
---
m | none | two | one | converted
{[1,4),[5,7)} | {} | {[1,2),[4,5)} | {[1,3)} | {[1,2)}
SELECT 1

SELECT '{[1,2),}'::int4multirange;
---
22P02 malformed multirange literal: "{[1,2),}"
detail: Expected range start.

SELECT m + o AS joined, m - o AS rest, m * o AS common, m @> 3 AS holds, m && o AS meets, m @> int4range(1, 6) AS contains, lower(m), upper(m), range_merge(m) FROM (VALUES ('{[1,4),[5,9)}'::int4multirange, '{[2,3),[8,)}'::int4multirange)) AS v (m, o);
---
joined | rest | common | holds | meets | contains | lower | upper | range_merge
{[1,4),[5,)} | {[1,2),[3,4),[5,8)} | {[2,3),[8,9)} | t | t | f | 1 | 9 | [1,9)
SELECT 1

SELECT range_agg(r), range_agg(r) FILTER (WHERE NOT r @> 1.0 AND lower(r) < 2) AS some, range_intersect_agg(r) FILTER (WHERE r @> 1.5) FROM spans;
---
range_agg | some | range_intersect_agg
{(,)} | {(1,2]} | (1,2)
SELECT 1

SELECT unnest('{[1,2),[4,5)}'::int4multirange);
---
unnest
[1,2)
[4,5)
SELECT 2

# The text of a TSTZRANGE is in the session's time zone.
SET TIME ZONE 'Europe/Berlin';
---
SET

CREATE TABLE bookings (room int, during tstzrange);
---
CREATE TABLE

INSERT INTO bookings VALUES (1, '[2020-01-01 10:00,2020-07-01 12:00+00)'), (2, tstzrange('2020-07-01 14:00', NULL));
---
INSERT 0 2

CREATE INDEX ON bookings USING gist (during);
---
CREATE INDEX

SELECT during, during::text AS as_text, to_json(during), ARRAY[during] AS listed, during::tstzmultirange AS multiple, upper(during) FROM bookings ORDER BY room;
---
during | as_text | to_json | listed | multiple | upper
["2020-01-01 09:00:00+00","2020-07-01 12:00:00+00") | ["2020-01-01 10:00:00+01","2020-07-01 14:00:00+02") | "[\"2020-01-01 10:00:00+01\",\"2020-07-01 14:00:00+02\")" | {"[\"2020-01-01 09:00:00+00\",\"2020-07-01 12:00:00+00\")"} | {["2020-01-01 09:00:00+00","2020-07-01 12:00:00+00")} | 2020-07-01 12:00:00+00
["2020-07-01 12:00:00+00",) | ["2020-07-01 14:00:00+02",) | "[\"2020-07-01 14:00:00+02\",)" | {"[\"2020-07-01 12:00:00+00\",)"} | {["2020-07-01 12:00:00+00",)} | NULL
SELECT 2

SELECT room FROM bookings WHERE during @> '2020-07-01 13:59'::timestamptz;
---
room
1
SELECT 1

SELECT a.room, b.room FROM bookings a JOIN bookings b ON a.during -|- b.during ORDER BY 1;
---
room | room
1 | 2
2 | 1
SELECT 2

RESET timezone;
---
RESET

SELECT during FROM bookings ORDER BY room;
---
during
["2020-01-01 09:00:00+00","2020-07-01 12:00:00+00")
["2020-07-01 12:00:00+00",)
SELECT 2

CREATE TABLE rooms (during tsrange, EXCLUDE USING gist (during WITH &&));
---
CREATE TABLE

# Functions take any range.
CREATE FUNCTION width(r anyrange) RETURNS anyelement LANGUAGE sql AS 'SELECT upper(r) - lower(r)';
---
CREATE FUNCTION

CREATE FUNCTION widened(r anycompatiblerange, x anycompatible) RETURNS anycompatiblemultirange LANGUAGE plpgsql AS 'BEGIN RETURN CASE WHEN r @> x THEN multirange(r) END; END';
---
CREATE FUNCTION

SELECT width(int4range(1, 5)), width(numrange(1, 2.5)) AS exact, widened(numrange(1, 3), 2);
---
width | exact | widened
4 | 1.5 | {[1,3)}
SELECT 1

SELECT widened(int4range(1, 3), 2.5);
---
42883 function widened(int4range, numeric) does not exist
hint: No function matches the given name and argument types. You might need to add explicit type casts.

CREATE FUNCTION around(x anyelement) RETURNS anyrange LANGUAGE sql AS 'SELECT NULL';
---
42P13 cannot determine result data type
detail: A result of type anyrange requires at least one input of type anyrange or anymultirange.

SELECT typname, typtype, typcategory, rngsubtype::regtype, rngmultitypid::regtype FROM pg_type JOIN pg_range ON rngtypid = oid ORDER BY 1;
---
typname | typtype | typcategory | rngsubtype | rngmultitypid
daterange | r | R | date | datemultirange
int4range | r | R | integer | int4multirange
int8range | r | R | bigint | int8multirange
numrange | r | R | numeric | nummultirange
tsrange | r | R | timestamp without time zone | tsmultirange
tstzrange | r | R | timestamp with time zone | tstzmultirange
SELECT 6
