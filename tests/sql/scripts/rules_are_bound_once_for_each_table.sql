# A million paths lead from the last table to the first.
CREATE TABLE r0 (a int); DO $$BEGIN FOR i IN 1..10 LOOP EXECUTE format('CREATE TABLE r%s (a int)', i); FOR a IN 1..4 LOOP EXECUTE format('CREATE RULE of_%s AS ON INSERT TO r%s WHERE new.a = %1$s DO INSTEAD INSERT INTO r%3$s VALUES (new.a)', a, i, i - 1); END LOOP; END LOOP; END$$;
---
CREATE TABLE
DO

INSERT INTO r10 VALUES (1), (4); SELECT sum(a) FROM r0;
---
INSERT 0 0
sum
5
SELECT 1
