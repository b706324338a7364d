CREATE TABLE notes (id int PRIMARY KEY, body xml);
---
CREATE TABLE

INSERT INTO notes VALUES (1, '<?xml version="1.0" encoding="UTF-8"?><n:a xmlns:n="u"><n:b k="1">é&amp;</n:b><n:b k="2"/></n:a>'), (2, 'a<b/>'), (3, NULL);
---
INSERT 0 3

# Clients get no declaration that says only the defaults, but the cast to text keeps it.
SELECT body, left(body::text, 5) AS cast, left(concat(body), 5) AS shown, body IS DOCUMENT AS is_document FROM notes ORDER BY id;
---
body | cast | shown | is_document
<n:a xmlns:n="u"><n:b k="1">é&amp;</n:b><n:b k="2"/></n:a> | <?xml | <n:a  | t
a<b/> | a<b/> | a<b/> | f
NULL | NULL |  | NULL
SELECT 3

SELECT t, xml_is_well_formed(t) AS content, xml_is_well_formed_document(t) AS document FROM unnest(ARRAY['', '<a>', '<p:a/>', '&e;', '</content><content>', '<!DOCTYPE a><a/>']) t;
---
t | content | document
 | t | f
<a> | f | f
<p:a/> | t | t
&e; | f | f
</content><content> | f | f
<!DOCTYPE a><a/> | t | t
SELECT 6

SELECT xml_is_well_formed('<!DOCTYPE a [<!ENTITY e0 "laugh">' || string_agg(format('<!ENTITY e%s "%s">', n, repeat(format('&e%s;', n - 1), 10)), '' ORDER BY n) || ']><a>&e7;</a>') AS expands FROM generate_series(1, 7) n;
---
expands
f
SELECT 1

SET xmloption = document; SELECT pg_input_is_valid('a', 'xml'), xml_is_well_formed('a'), xmlparse(CONTENT 'a'); RESET xmloption;
---
SET
pg_input_is_valid | xml_is_well_formed | xmlparse
f | f | a
SELECT 1
RESET

SELECT DISTINCT body FROM notes;
---
42883 could not identify an equality operator for type xml
hint: Cast it to text.

SELECT xmlelement(NAME "a b", xmlattributes(id, '<"' AS q, NULL AS n), '<', ARRAY[true], timestamptz '2020-01-01 10:00', bytea 'abc', xmlforest(id AS i, NULL AS n)) FROM notes WHERE id = 1;
---
xmlelement
<a_x0020_b id="1" q="&lt;&quot;">&lt;<element>true</element>2020-01-01T10:00:00+00:00YWJj<i>1</i></a_x0020_b>
SELECT 1

SELECT xmlroot(xmlconcat(xmlpi(NAME p, 'x'), xmlcomment('c'), xmlagg(body ORDER BY id DESC)), VERSION '1.1', STANDALONE YES) FROM notes;
---
xmlroot
<?xml version="1.1" standalone="yes"?><?p x?><!--c-->a<b/><n:a xmlns:n="u"><n:b k="1">é&amp;</n:b><n:b k="2"/></n:a>
SELECT 1

SELECT xmlserialize(DOCUMENT body AS text) FROM notes;
---
2200L not an XML document

# Paths start at the document.
SELECT p, xpath(p, '<a><b>3</b><div>2</div></a>') FROM unnest(ARRAY['b', 'a/b', 'name()', 'a/b * a/div div 2', '(a/*)[last()]/text()', 'count(.) = 1']) p;
---
p | xpath
b | {}
a/b | {<b>3</b>}
name() | {""}
a/b * a/div div 2 | {3}
(a/*)[last()]/text() | {2}
count(.) = 1 | {true}
SELECT 6

CREATE VIEW items AS SELECT i.*, xmlexists('//@k' PASSING body) AS has_key, xmlelement(NAME e, xmlattributes(id), 'x') AS e FROM notes, XMLTABLE(XMLNAMESPACES('u' AS n), '//n:b' PASSING body COLUMNS at FOR ORDINALITY, k int PATH '@k' NOT NULL, t text PATH 'text()' DEFAULT 'none') i WHERE body IS DOCUMENT;
---
CREATE VIEW

SELECT * FROM items ORDER BY at;
---
at | k | t | has_key | e
1 | 1 | é& | t | <e id="1">x</e>
2 | 2 | none | t | <e id="1">x</e>
SELECT 2

SELECT pg_get_viewdef('items');
---
pg_get_viewdef
 SELECT i.at,
    i.k,
    i.t,
    XMLEXISTS(('//@k'::text) PASSING (notes.body)) AS has_key,
    XMLELEMENT(NAME e, XMLATTRIBUTES(notes.id AS id), 'x') AS e
   FROM notes,
    LATERAL XMLTABLE(XMLNAMESPACES ('u'::text AS n), ('//n:b'::text) PASSING (notes.body) COLUMNS at FOR ORDINALITY, k integer PATH ('@k'::text) NOT NULL, t text DEFAULT ('none'::text) PATH ('text()'::text)) i
  WHERE notes.body IS DOCUMENT;
SELECT 1

SELECT * FROM XMLTABLE('//@k' PASSING '<a k="1"><b k="2"/></a>' COLUMNS k int PATH '.', owner text PATH 'name(..)');
---
k | owner
1 | a
2 | b
SELECT 2

SELECT * FROM XMLTABLE('a' PASSING '<a/>' COLUMNS b int NOT NULL);
---
22004 null is not allowed in column "b"
