# Any array column can hold any shape, whatever it was declared with.

CREATE TABLE t (id INT PRIMARY KEY, a INT[], w TEXT[][]);

INSERT INTO t VALUES (1, '{1,2}', '{a,b}'), (2, '{{1,2}}', ARRAY[['a', 'b c'], [NULL, '']]), (3, '[0:1]={1,2}', '[-1:-1][2:3]={{x,y}}'),
  (4, ARRAY[[1, 2], [3, NULL]], '{{NULL}}'), (5, '{}', NULL), (6, NULL, '{}'), (7, '{1,2,0}', '{a}'), (8, '{{1,2}}', '{{{a}},{{b}}}');

SELECT id, a, w, array_dims(a), array_ndims(w), cardinality(a), array_lower(w, 1), array_upper(w, 2), array_length(a, 2) FROM t ORDER BY id;

SELECT id, a[1], a[0], a[2][1], a[1:1], a[:][2:], a[2:2][1], (a[2:])[1], w[-1][3], trim_array(a || a, least(id - 1, cardinality(a), 1)) FROM t ORDER BY id;

# Items decide the order, and then the shape.  Containment and ANY ignore the shape.

SELECT a, count(*), a < '{1,2}', a = '{{1,2}}', a @> '{2}', a <@ '{1,2}', 0 = ANY (a), 0 < ALL (a) FROM t GROUP BY a ORDER BY a;

SELECT min(a), max(w), count(DISTINCT a), mode() WITHIN GROUP (ORDER BY a), percentile_disc(0.3) WITHIN GROUP (ORDER BY a) FROM t;

SELECT id, a::text, a::text[]::numeric[], to_json(w), array_to_string(w, '|', '-'), array_replace(a, 2, 9), ROW(id, a) FROM t ORDER BY id;

SELECT id, array_agg(item ORDER BY n), ARRAY(SELECT generate_subscripts(a, 1)) FROM t, unnest(a) WITH ORDINALITY AS u(item, n) GROUP BY id ORDER BY id;

# Arrays of arrays.

SELECT array_agg(ARRAY[id, -id] ORDER BY id), ARRAY(SELECT a FROM t WHERE id IN (2, 8)), array_agg(DISTINCT ARRAY[id / 2]) FROM t WHERE id < 4;

SELECT ARRAY[a, a], a || a, array_fill(id, ARRAY[2, 1], ARRAY[0, 5]) FROM t WHERE id IN (3, 4, 5, 6) ORDER BY id;

SELECT a || ARRAY[5, 6], ARRAY[5, 6] || a FROM t WHERE id = 4;

SELECT a || 3, 0 || a, array_remove(a, 1), array_position(a, 2), array_positions(a, 1) FROM t WHERE id = 3;

SELECT array_agg(a) FROM t WHERE id < 3;

SELECT ARRAY[a, '{1}'] FROM t WHERE id = 1;

SELECT a || 1 FROM t WHERE id = 2;

SELECT a || ARRAY[1] FROM t WHERE id = 2;

SELECT array_position(a, 1) FROM t WHERE id = 2;

# An assignment extends an array of one dimension at either end.

UPDATE t SET a[-1] = 7, w[3:4] = '{c,d}' WHERE id IN (1, 6) RETURNING a, w;

UPDATE t SET a[2][2] = 4, w[:][2:2] = '{p,q}' WHERE id = 4 AND a[2][1] = 3 AND w[1][1] IS NULL RETURNING a, w;

UPDATE t SET a[1][2] = 4, w[:][2:2] = '{p,q}' WHERE id = 2 RETURNING a, w;

UPDATE t SET a[1] = 0 WHERE id = 2;

UPDATE t SET a[:] = '{1}' WHERE id = 5;

UPDATE t SET a[1:2] = 1 WHERE id = 5;

# Text.

SELECT ' [2] = { 1 , 2 } '::int[], '{ {"{"} , {NULL} }'::text[], ARRAY[[1.5], ['NaN']]::real[], concat_ws('-', VARIADIC '[0:0][1:2]={{a,b}}'::text[]);

SELECT '{{1},{2,3}}'::int[];

SELECT '{{1},2}'::int[];

SELECT '[1:2]={{1},{2}}'::int[];

SELECT '{{{{{{{1}}}}}}}'::int[];

SELECT '[2147483647:2147483647]={1}'::int[];

SELECT json_object('{{a,1},{b,2}}'), r.* FROM json_to_record('{"a": [[1, 2], [3, null]]}') AS r(a INT[]);

# PL/pgSQL.

CREATE FUNCTION row_sums(m INT[]) RETURNS INT[] LANGUAGE plpgsql AS $$
DECLARE r INT[]; sums INT[]; n INT := 0;
BEGIN
  m[2][1] := 10;
  FOREACH r SLICE 1 IN ARRAY m LOOP sums[n] := r[1] + r[2]; n := n + 1; END LOOP;
  RETURN sums;
END $$;

SELECT row_sums('{{1,2},{3,4}}');
