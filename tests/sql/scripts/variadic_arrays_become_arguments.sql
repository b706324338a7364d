# The array after VARIADIC stands for the last arguments of a call.

CREATE TABLE words (a text, b text, d jsonb);
---
CREATE TABLE

INSERT INTO words VALUES ('k', NULL, '{"k": {"x": 1}}');
---
INSERT 0 1

SELECT concat_ws('-', VARIADIC ARRAY[a, b, 'z']), concat(VARIADIC ARRAY[1, 2.5]), format('%s+%s', VARIADIC '{1,2}'::int[]) FROM words;
---
concat_ws | concat | format
k-z | 12.5 | 1+2
SELECT 1

SELECT json_build_object(VARIADIC ARRAY[a, b]), jsonb_build_array(VARIADIC '{1,NULL}'::int[]), jsonb_extract_path(d, VARIADIC ARRAY[a, 'x']) FROM words;
---
json_build_object | jsonb_build_array | jsonb_extract_path
{"k" : null} | [1, null] | 1
SELECT 1

CREATE VIEW joined AS SELECT concat_ws('-', VARIADIC ARRAY[a, 'z']) AS w FROM words;
---
CREATE VIEW

ALTER TABLE words RENAME a TO first;
---
ALTER TABLE

SELECT w, pg_get_viewdef('joined') FROM joined;
---
w | pg_get_viewdef
k-z |  SELECT concat_ws('-'::text, VARIADIC ARRAY[words.first, 'z'::text]) AS w
   FROM words;
SELECT 1

SELECT json_build_object(VARIADIC '{a,b,c}'::text[]);
---
22023 argument list must have even number of elements
hint: The arguments of json_build_object() must consist of alternating keys and values.

SELECT json_build_object(VARIADIC ARRAY[NULL, 'a']::text[]);
---
22023 argument 1 cannot be null

SELECT concat(VARIADIC 1);
---
42804 VARIADIC argument must be an array

SELECT length(VARIADIC ARRAY['a']);
---
42883 function length does not exist with VARIADIC in this place

# An array of any length.
SELECT concat(VARIADIC p), concat_ws('-', VARIADIC p), format('%s.%I', VARIADIC p), jsonb_extract_path_text(d, VARIADIC p)
FROM (SELECT d, string_to_array(first || ',x', ',') AS p FROM words) w;
---
concat | concat_ws | format | jsonb_extract_path_text
kx | k-x | k.x | 1
SELECT 1

SELECT concat(VARIADIC NULL::int[]), concat_ws(',', VARIADIC '{}'::int[]), format('none', VARIADIC NULL::text[]);
---
concat | concat_ws | format
NULL |  | none
SELECT 1

SELECT json_build_array(VARIADIC string_to_array(first, ',')) FROM words;
---
0A000 VARIADIC in json_build_array is only supported for ARRAY[...] and constant arrays, of 1 to 100 items
hint: List the arguments.
