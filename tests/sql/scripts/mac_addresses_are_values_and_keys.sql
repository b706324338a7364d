# All spellings of PostgreSQL give one value.
SELECT a::macaddr FROM (VALUES ('08:00:2B:01:02:03'), ('08-00-2b-01-02-03'), ('08002b:010203'), ('08002b-010203'), ('0800.2b01.0203'), ('0800-2b01-0203'), ('08002b010203'), (' 8:0:2b:1:2:3 ')) AS v (a);
---
a
08:00:2b:01:02:03
08:00:2b:01:02:03
08:00:2b:01:02:03
08:00:2b:01:02:03
08:00:2b:01:02:03
08:00:2b:01:02:03
08:00:2b:01:02:03
08:00:2b:01:02:03
SELECT 8

SELECT '0800:2b01:0203'::macaddr;
---
22P02 invalid input syntax for type macaddr: "0800:2b01:0203"

SELECT macaddr '08:00:2b:01:02:100';
---
22003 invalid octet value in "macaddr" value: "08:00:2b:01:02:100"

SELECT 1::macaddr;
---
42846 cannot cast type integer to macaddr

CREATE TABLE hosts (mac macaddr PRIMARY KEY, peer macaddr DEFAULT 'FF-FF-FF-FF-FF-FF', seen macaddr[], note text);
---
CREATE TABLE

CREATE INDEX ON hosts (peer macaddr_ops DESC);
---
CREATE INDEX

INSERT INTO hosts VALUES ('0A002B010203', '0800.2b01.0203', '{8:0:2b:1:2:3,NULL}', '0:0:0:0:0:1'), ('8:0:2b:1:2:3', DEFAULT, '{}', NULL), ('10:00:00:00:00:00', NULL, NULL, 'A0-00-00-00-00-01');
---
INSERT 0 3

INSERT INTO hosts (mac) VALUES ('08-00-2B-01-02-03');
---
23505 duplicate key value violates unique constraint "hosts_pkey"
detail: Key (mac)=(08:00:2b:01:02:03) already exists.

INSERT INTO hosts (mac) VALUES ('08-00-2B-01-02-04'::text);
---
42804 column "mac" is of type macaddr but expression is of type text
hint: You will need to rewrite or cast the expression.

SELECT * FROM hosts ORDER BY mac;
---
mac | peer | seen | note
08:00:2b:01:02:03 | ff:ff:ff:ff:ff:ff | {} | NULL
0a:00:2b:01:02:03 | 08:00:2b:01:02:03 | {08:00:2b:01:02:03,NULL} | 0:0:0:0:0:1
10:00:00:00:00:00 | NULL | NULL | A0-00-00-00-00-01
SELECT 3

SELECT mac FROM hosts WHERE mac > '9:0:0:0:0:0' AND mac IN ('0a002b010203', '8:0:2b:1:2:3');
---
mac
0a:00:2b:01:02:03
SELECT 1

SELECT h.mac, p.mac FROM hosts h JOIN hosts p ON p.mac = h.peer AND p.mac = ANY (h.seen) WHERE h.peer = '08002B010203';
---
mac | mac
0a:00:2b:01:02:03 | 08:00:2b:01:02:03
SELECT 1

SELECT trunc(mac), ~mac AS inverted, mac & '00:00:00:ff:ff:ff' AS low, mac | peer AS both, mac::text || '!' AS shown, note::macaddr, seen::text FROM hosts ORDER BY 1;
---
trunc | inverted | low | both | shown | note | seen
08:00:2b:00:00:00 | f7:ff:d4:fe:fd:fc | 00:00:00:01:02:03 | ff:ff:ff:ff:ff:ff | 08:00:2b:01:02:03! | NULL | {}
0a:00:2b:00:00:00 | f5:ff:d4:fe:fd:fc | 00:00:00:01:02:03 | 0a:00:2b:01:02:03 | 0a:00:2b:01:02:03! | 00:00:00:00:00:01 | {08:00:2b:01:02:03,NULL}
10:00:00:00:00:00 | ef:ff:ff:ff:ff:ff | 00:00:00:00:00:00 | NULL | 10:00:00:00:00:00! | a0:00:00:00:00:01 | NULL
SELECT 3

SELECT array_agg(mac ORDER BY mac DESC), count(DISTINCT peer), to_json(array_agg(peer ORDER BY mac)), pg_typeof((array_agg(mac))[1]) FROM hosts;
---
array_agg | count | to_json | pg_typeof
{10:00:00:00:00:00,0a:00:2b:01:02:03,08:00:2b:01:02:03} | 2 | ["ff:ff:ff:ff:ff:ff","08:00:2b:01:02:03",null] | macaddr
SELECT 1

SELECT mac = note FROM hosts;
---
42883 operator does not exist: macaddr = text
hint: cast one of the operands

ALTER TABLE hosts ALTER note TYPE macaddr USING note::macaddr;
---
ALTER TABLE

SELECT column_name, data_type, udt_name FROM information_schema.columns WHERE table_name = 'hosts' ORDER BY 1;
---
column_name | data_type | udt_name
mac | macaddr | macaddr
note | macaddr | macaddr
peer | macaddr | macaddr
seen | ARRAY | _macaddr
SELECT 4

SELECT oid, typname, typlen, typcategory FROM pg_type WHERE typname IN ('macaddr', '_macaddr') ORDER BY 1;
---
oid | typname | typlen | typcategory
829 | macaddr | 6 | U
1040 | _macaddr | -1 | A
SELECT 2
