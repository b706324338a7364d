# An INET keeps its host and its prefix.  A CIDR is a network, whose prefix follows from its class if none is written.
SELECT a::inet, a::inet::text AS as_text, a::inet::cidr AS network, to_json(a::inet), concat(a::inet), ARRAY[a::inet]::text AS listed FROM (VALUES ('10.1.2.3'), ('010.1.2.3/8'), ('10.1/16'), ('2001:DB8:0:0:1::1/64'), ('::FFFF:0102:0304'), ('1:0:2:3:4:5:6:7/128')) AS v (a);
---
a | as_text | network | to_json | concat | listed
10.1.2.3 | 10.1.2.3/32 | 10.1.2.3/32 | "10.1.2.3" | 10.1.2.3 | {10.1.2.3}
10.1.2.3/8 | 10.1.2.3/8 | 10.0.0.0/8 | "10.1.2.3/8" | 10.1.2.3/8 | {10.1.2.3/8}
10.1.0.0/16 | 10.1.0.0/16 | 10.1.0.0/16 | "10.1.0.0/16" | 10.1.0.0/16 | {10.1.0.0/16}
2001:db8::1:0:0:1/64 | 2001:db8::1:0:0:1/64 | 2001:db8::/64 | "2001:db8::1:0:0:1/64" | 2001:db8::1:0:0:1/64 | {2001:db8::1:0:0:1/64}
::ffff:1.2.3.4 | ::ffff:1.2.3.4/128 | ::ffff:1.2.3.4/128 | "::ffff:1.2.3.4" | ::ffff:1.2.3.4 | {::ffff:1.2.3.4}
1:0:2:3:4:5:6:7 | 1:0:2:3:4:5:6:7/128 | 1:0:2:3:4:5:6:7/128 | "1:0:2:3:4:5:6:7" | 1:0:2:3:4:5:6:7 | {1:0:2:3:4:5:6:7}
SELECT 6

SELECT a::cidr, abbrev(a::cidr), a::cidr::inet AS address FROM (VALUES ('10'), ('128.1'), ('192.168.1'), ('224'), ('10.1.2.3'), ('0x0a01'), ('10:23::8000/113'), ('2001:db8::/32'), ('::/0')) AS v (a);
---
a | abbrev | address
10.0.0.0/8 | 10/8 | 10.0.0.0/8
128.1.0.0/16 | 128.1/16 | 128.1.0.0/16
192.168.1.0/24 | 192.168.1/24 | 192.168.1.0/24
224.0.0.0/4 | 224/4 | 224.0.0.0/4
10.1.2.3/32 | 10.1.2.3/32 | 10.1.2.3
10.1.0.0/16 | 10.1/16 | 10.1.0.0/16
10:23::8000/113 | 10:23::8000/113 | 10:23::8000/113
2001:db8::/32 | 2001:db8/32 | 2001:db8::/32
::/0 | ::/0 | ::/0
SELECT 9

SELECT '10.1.2'::inet;
---
22P02 invalid input syntax for type inet: "10.1.2"

SELECT '10.1.2.3/33'::inet;
---
22P02 invalid input syntax for type inet: "10.1.2.3/33"

SELECT 'fe80::1%eth0'::inet;
---
22P02 invalid input syntax for type inet: "fe80::1%eth0"

SELECT '192.168.1.2/30'::cidr;
---
22P02 invalid cidr value: "192.168.1.2/30"
detail: Value has bits set to right of mask.

# The order is by family, network, prefix and host.
CREATE TABLE hosts (ip inet PRIMARY KEY, net cidr, seen inet[]);
---
CREATE TABLE

INSERT INTO hosts VALUES ('10.1.2.3', '10.1/16', '{1.2.3.4,NULL}'), ('10.1.2.3/8', '10', NULL), ('9.1.2.3', '9.1.2.3', '{}'), ('10.0.0.0/16', NULL, NULL), ('::1', '::/0', '{::2/64}'), ('2001:db8::ff/32', '2001:db8::/32', NULL);
---
INSERT 0 6

INSERT INTO hosts (ip) VALUES ('10.1.2.3/32');
---
23505 duplicate key value violates unique constraint "hosts_pkey"
detail: Key (ip)=(10.1.2.3) already exists.

CREATE INDEX ON hosts USING gist (net inet_ops);
---
CREATE INDEX

CREATE INDEX ON hosts USING gist (net);
---
CREATE INDEX

SELECT ip, host(ip), family(ip), masklen(ip), network(ip), netmask(ip), hostmask(ip), broadcast(ip), set_masklen(ip, 24), set_masklen(net, 4) AS wider FROM hosts ORDER BY ip;
---
ip | host | family | masklen | network | netmask | hostmask | broadcast | set_masklen | wider
9.1.2.3 | 9.1.2.3 | 4 | 32 | 9.1.2.3/32 | 255.255.255.255 | 0.0.0.0 | 9.1.2.3 | 9.1.2.3/24 | 0.0.0.0/4
10.1.2.3/8 | 10.1.2.3 | 4 | 8 | 10.0.0.0/8 | 255.0.0.0 | 0.255.255.255 | 10.255.255.255/8 | 10.1.2.3/24 | 0.0.0.0/4
10.0.0.0/16 | 10.0.0.0 | 4 | 16 | 10.0.0.0/16 | 255.255.0.0 | 0.0.255.255 | 10.0.255.255/16 | 10.0.0.0/24 | NULL
10.1.2.3 | 10.1.2.3 | 4 | 32 | 10.1.2.3/32 | 255.255.255.255 | 0.0.0.0 | 10.1.2.3 | 10.1.2.3/24 | 0.0.0.0/4
::1 | ::1 | 6 | 128 | ::1/128 | ffff:ffff:ffff:ffff:ffff:ffff:ffff:ffff | :: | ::1 | ::1/24 | ::/4
2001:db8::ff/32 | 2001:db8::ff | 6 | 32 | 2001:db8::/32 | ffff:ffff:: | ::ffff:ffff:ffff:ffff:ffff:ffff | 2001:db8:ffff:ffff:ffff:ffff:ffff:ffff/32 | 2001:db8::ff/24 | 2000::/4
SELECT 6

SELECT ip, ip << net AS below, ip <<= net AS within, net >> ip AS above, net >>= ip AS around, ip && '10.1/16' AS meets, ip = net AS same, ip < net AS less FROM hosts ORDER BY ip DESC;
---
ip | below | within | above | around | meets | same | less
2001:db8::ff/32 | f | t | f | t | f | f | f
::1 | t | t | t | t | f | f | f
10.1.2.3 | t | t | t | t | t | f | f
10.0.0.0/16 | NULL | NULL | NULL | NULL | f | NULL | NULL
10.1.2.3/8 | f | t | f | t | t | f | f
9.1.2.3 | f | t | f | t | f | t | f
SELECT 6

SELECT ip, ~ip AS inverted, ip & net AS masked, ip | net AS joined, ip + 256 AS later, ip - 1 AS earlier, ip - net::inet AS distance, inet_merge(ip, '10.2.0.0') FROM hosts WHERE inet_same_family(ip, '1.1.1.1') ORDER BY 1;
---
ip | inverted | masked | joined | later | earlier | distance | inet_merge
9.1.2.3 | 246.254.253.252 | 9.1.2.3 | 9.1.2.3 | 9.1.3.3 | 9.1.2.2 | 0 | 8.0.0.0/6
10.1.2.3/8 | 245.254.253.252/8 | 10.0.0.0/8 | 10.1.2.3/8 | 10.1.3.3/8 | 10.1.2.2/8 | 66051 | 10.0.0.0/8
10.0.0.0/16 | 245.255.255.255/16 | NULL | NULL | 10.0.1.0/16 | 9.255.255.255/16 | NULL | 10.0.0.0/14
10.1.2.3 | 245.254.253.252 | 10.1.0.0 | 10.1.2.3 | 10.1.3.3 | 10.1.2.2 | 515 | 10.0.0.0/14
SELECT 4

SELECT min(ip), max(ip), count(DISTINCT network(ip)), jsonb_agg(seen ORDER BY ip) FROM hosts;
---
min | max | count | jsonb_agg
9.1.2.3 | 2001:db8::ff/32 | 6 | [[], null, null, ["1.2.3.4", null], ["::2/64"], null]
SELECT 1

SELECT ip FROM hosts WHERE net >>= '10.1.200.1' ORDER BY 1;
---
ip
10.1.2.3/8
10.1.2.3
SELECT 2

SELECT ip FROM hosts WHERE ip > '10.0.0.0/8' AND ip <= '10.1.2.3'::cidr ORDER BY 1;
---
ip
10.1.2.3/8
10.0.0.0/16
10.1.2.3
SELECT 3

SELECT '255.255.255.255'::inet + 1;
---
22003 result is out of range

SELECT '::1'::inet - '1.2.3.4'::inet;
---
22023 cannot subtract inet values of different sizes

SELECT set_masklen('1.2.3.4'::inet, 33);
---
22023 invalid mask length: 33

UPDATE hosts SET net = ip WHERE net IS NULL OR masklen(ip) = 8 RETURNING net;
---
net
10.0.0.0/8
10.0.0.0/16
UPDATE 2

# Operators take ANY and ALL of an array.
SELECT ip, ip << ANY (ARRAY[net, '9/8']) AS below, ip <<= ALL ('{10/8,10.1/16}') AS within, ip && ANY (seen) AS meets, NOT ip >> ALL ('{}'::cidr[]) AS never FROM hosts ORDER BY ip;
---
ip | below | within | meets | never
9.1.2.3 | t | f | f | f
10.1.2.3/8 | f | f | NULL | f
10.0.0.0/16 | f | f | NULL | f
10.1.2.3 | t | t | NULL | f
::1 | t | f | t | f
2001:db8::ff/32 | f | f | NULL | f
SELECT 6

SELECT 1 << ANY (ARRAY[1]);
---
42809 op ANY/ALL (array) requires operator to yield boolean

DO $$ DECLARE address inet := '1.2.3.4'; written text := address; BEGIN ASSERT written = '1.2.3.4/32'; END $$;
---
DO

# A MACADDR8 that is made of six bytes has FF:FE in its middle.
SELECT a::macaddr8, trunc(a::macaddr8), macaddr8_set7bit(a::macaddr8), ~a::macaddr8 AS inverted FROM (VALUES ('08:00:2B:01:02:03'), ('0800.2b01.0203.0405'), (' 08002b01:02030405 ')) AS v (a);
---
a | trunc | macaddr8_set7bit | inverted
08:00:2b:ff:fe:01:02:03 | 08:00:2b:00:00:00:00:00 | 0a:00:2b:ff:fe:01:02:03 | f7:ff:d4:00:01:fe:fd:fc
08:00:2b:01:02:03:04:05 | 08:00:2b:00:00:00:00:00 | 0a:00:2b:01:02:03:04:05 | f7:ff:d4:fe:fd:fc:fb:fa
08:00:2b:01:02:03:04:05 | 08:00:2b:00:00:00:00:00 | 0a:00:2b:01:02:03:04:05 | f7:ff:d4:fe:fd:fc:fb:fa
SELECT 3

SELECT '08:00:2b:ff:fe:01:02:03'::macaddr8::macaddr;
---
macaddr
08:00:2b:01:02:03
SELECT 1

SELECT '08:00:2b:01:02:03:04:05'::macaddr8::macaddr;
---
22003 macaddr8 data out of range to convert to macaddr
hint: Only addresses that have FF and FE as their 4th and 5th bytes can be converted.

SELECT '08:00-2b:01:02:03'::macaddr8;
---
22P02 invalid input syntax for type macaddr8: "08:00-2b:01:02:03"
