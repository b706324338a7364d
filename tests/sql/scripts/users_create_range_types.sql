# A range type comes with its multirange.
CREATE SCHEMA app;
---

CREATE TYPE timerange AS RANGE (subtype = time);
---

CREATE TYPE app.words AS RANGE (subtype = text, collation = "C", multirange_type_name = lists);
---

CREATE TYPE floatrange AS RANGE (subtype = float8, subtype_diff = float8mi);
---

CREATE TYPE timemultirange AS RANGE (subtype = int);
---

CREATE TYPE nothing AS RANGE (collation = "C");
---

CREATE TYPE documents AS RANGE (subtype = json);
---

CREATE TABLE shifts (hours timerange PRIMARY KEY, names app.words, breaks timemultirange, sizes floatrange[]);
---

INSERT INTO shifts VALUES ('[9:00,17:00)', '(" a ""b","z,\\"]', '{[12:00,12:30),[12:30,13:00]}', ARRAY[floatrange(0.5, 'NaN')]), (timerange('6:00', NULL), app.words('', 'b'), timemultirange(), '{empty}');
---

CREATE INDEX ON shifts USING gist (hours);
---

SELECT *, lower(names), hours @> '8:00'::time AS early, hours::timemultirange - breaks AS working, names::text::app.words AS again, array_to_string(sizes, ' '), sizes::text AS as_text FROM shifts ORDER BY hours;
---

SELECT range_agg(names), pg_typeof(range_agg(names))::text, count(DISTINCT hours), jsonb_agg(sizes ORDER BY hours) FROM shifts WHERE hours && '[10:00,11:00)';
---

SELECT hours && floatrange(1, 2) FROM shifts;
---

SELECT hours::lists FROM shifts;
---

CREATE VIEW mornings AS SELECT hours * '(,12:00)' AS hours FROM shifts;
---

CREATE FUNCTION width(r anyrange) RETURNS anyelement LANGUAGE sql AS 'SELECT upper(r) - lower(r)';
---

SELECT width(floatrange(1, 2.5));
---

# Columns and views follow a new name, and keep the type from being dropped.
ALTER TYPE timerange RENAME TO hours;
---

ALTER TYPE timemultirange SET SCHEMA app;
---

SELECT hours, pg_typeof(hours)::text AS one, multirange(hours) FROM mornings ORDER BY 1;
---

SELECT attname, format_type(atttypid, atttypmod) FROM pg_attribute WHERE attrelid = 'shifts'::regclass AND attnum > 0 ORDER BY attnum;
---

SELECT typname, typtype, typcategory, rngsubtype::regtype::text AS sub, rngmultitypid::regtype::text AS multi, rngcanonical::text FROM pg_type JOIN pg_range ON rngtypid = oid WHERE oid > 16000 ORDER BY 1;
---

DROP TYPE lists;
---

DROP TYPE floatrange;
---

DROP TYPE app.words CASCADE;
---

SELECT '{}'::lists;
---

SELECT * FROM shifts ORDER BY 1;
---

# A stored text would not follow a new name of the constructor.
CREATE VIEW made AS SELECT floatrange(1, 2);
---

CREATE TYPE nested AS RANGE (subtype = int[]);
---
