# The action of a rule finds a column only through OLD or NEW.
CREATE TABLE p (id int); CREATE TABLE log (id int);
---
CREATE TABLE
CREATE TABLE

CREATE RULE r AS ON INSERT TO p DO INSERT INTO log VALUES (id);
---
42703 column "id" does not exist
hint: Name its row, as in NEW.id.

CREATE RULE r AS ON DELETE TO p DO INSERT INTO log VALUES (id);
---
42703 column "id" does not exist
hint: Name its row, as in OLD.id.
