# quote_literal() and quote_nullable() take a value of any type.

CREATE TABLE mixed (id int, day date, items text[], flag bool, raw bytea);
---
CREATE TABLE

INSERT INTO mixed VALUES (1, '2020-01-02', '{it''s,b}', true, '\x01'), (2, NULL, NULL, NULL, NULL);
---
INSERT 0 2

SELECT quote_literal(id) AS id, quote_literal(day) AS day, quote_nullable(items) AS items, quote_nullable(flag) AS flag, quote_literal(raw) AS raw FROM mixed ORDER BY 1;
---
id | day | items | flag | raw
'1' | '2020-01-02' | '{it''s,b}' | 'true' | E'\\x01'
'2' | NULL | NULL | NULL | NULL
SELECT 2

SELECT quote_literal(mixed), quote_nullable(NULL), quote_literal('mixed'::regclass) AS name FROM mixed WHERE id = 2;
---
quote_literal | quote_nullable | name
'(2,,,,)' | NULL | 'mixed'
SELECT 1
