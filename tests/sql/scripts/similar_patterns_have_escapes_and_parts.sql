SELECT p, 'ab%\' SIMILAR TO p ESCAPE '#', 'ab%\' NOT SIMILAR TO p ESCAPE '', 'a' SIMILAR TO p ESCAPE NULL FROM unnest(ARRAY['a_#%\', '%\']) p ORDER BY length(p);
---
p | ?column? | ?column? | ?column?
%\ | t | f | NULL
a_#%\ | t | t | NULL
SELECT 2

SELECT p, substring('aabcc' SIMILAR p ESCAPE '#'), substring('aabcc' FROM p FOR '#')
FROM unnest(ARRAY['a*#"%#"c*', 'x|a+#"b#"%', '%b#"%', 'a%', '#"b#"']) WITH ORDINALITY u(p, n) ORDER BY n;
---
p | substring | substring
a*#"%#"c* | aabcc | aabcc
x|a+#"b#"% | b | b
%b#"% | cc | cc
a% | aabcc | aabcc
#"b#" | NULL | NULL
SELECT 5

SELECT substring('a' SIMILAR '#"#"#"' ESCAPE '#');
---
2200C SQL regular expression may not contain more than two escape-double-quote separators

SELECT 'a' SIMILAR TO 'a' ESCAPE '##';
---
22025 invalid escape string
hint: an escape is empty or one character

SELECT substring('a' SIMILAR '%' ESCAPE NULL), substring('abc' FROM '-1' FOR 4), '\xff00'::bytea LIKE '_\000', 'é'::bytea LIKE '_';
---
substring | substring | ?column? | ?column?
NULL | ab | t | f
SELECT 1
