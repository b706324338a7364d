CREATE TABLE coins (amount numeric(78, 0) PRIMARY KEY, rate numeric(65, 40) DEFAULT 0.5, round numeric(3, -2), tiny numeric(2, 4), many numeric(50, 1)[]);
---
CREATE TABLE

INSERT INTO coins VALUES (115792089237316195423570985008687907853269984665640564039457584007913129639935, 1e-41, 12350, 0.00994, '{1.25,NULL}'), (9.5, DEFAULT, -49, 0, ARRAY[1e48]), ('-7', 2.0::float8, NULL, NULL, NULL);
---
INSERT 0 3

INSERT INTO coins VALUES (10.4);
---
23505 duplicate key value violates unique constraint "coins_pkey"
detail: Key (amount)=(10) already exists.

INSERT INTO coins VALUES (1e78);
---
22003 numeric field overflow
detail: A field with precision 78, scale 0 must round to an absolute value less than 10^78.

INSERT INTO coins (amount, round) VALUES (1, 99950);
---
22003 numeric field overflow
detail: A field with precision 3, scale -2 must round to an absolute value less than 10^5.

INSERT INTO coins (amount, tiny) VALUES (1, 0.00995);
---
22003 numeric field overflow
detail: A field with precision 2, scale 4 must round to an absolute value less than 10^-2.

INSERT INTO coins (amount, rate) SELECT amount / 3, amount FROM coins WHERE amount = 10;
---
INSERT 0 1

UPDATE coins SET rate = rate / 3, many = many || 0.05 WHERE amount < 100;
---
UPDATE 3

UPDATE coins SET amount = amount * 10 WHERE amount > 100;
---
22003 numeric field overflow
detail: A field with precision 78, scale 0 must round to an absolute value less than 10^78.

SELECT * FROM coins ORDER BY amount;
---
amount | rate | round | tiny | many
-7 | 0.6666666666666666666666666666666666666667 | NULL | NULL | {0.1}
3 | 3.3333333333333333333333333333333333333333 | NULL | NULL | {0.1}
10 | 0.1666666666666666666666666666666666666667 | 0 | 0.0000 | {1000000000000000000000000000000000000000000000000.0,0.1}
115792089237316195423570985008687907853269984665640564039457584007913129639935 | 0.0000000000000000000000000000000000000000 | 12400 | 0.0099 | {1.3,NULL}
SELECT 4

SELECT amount FROM coins WHERE amount > 2.5 AND amount <= 10 ORDER BY amount DESC;
---
amount
10
3
SELECT 2

SELECT sum(amount), avg(amount), sum(rate), max(amount), min(rate), sum(DISTINCT amount), stddev(round) > 0 AS spread FROM coins;
---
sum | avg | sum | max | min | sum | spread
115792089237316195423570985008687907853269984665640564039457584007913129639941 | 28948022309329048855892746252171976963317496166410141009864396001978282409985 | 4.1666666666666666666666666666666666666667 | 115792089237316195423570985008687907853269984665640564039457584007913129639935 | 0.0000000000000000000000000000000000000000 | 115792089237316195423570985008687907853269984665640564039457584007913129639941 | t
SELECT 1

SELECT amount * amount, amount % 7, -rate, round(rate, 2), sum(amount) OVER (ORDER BY amount), rate::numeric(40, 3), (amount % 1000)::numeric(5, -1), rate::numeric(5, 2), rate::float8, coalesce(round, 0.5), pg_typeof(rate) FROM coins ORDER BY amount;
---
?column? | ?column? | ?column? | round | sum | rate | numeric | rate | rate | coalesce | pg_typeof
49 | 0 | -0.6666666666666666666666666666666666666667 | 0.67 | -7 | 0.667 | -10 | 0.67 | 0.6666666666666666 | 0.5 | numeric
9 | 3 | -3.3333333333333333333333333333333333333333 | 3.33 | -4 | 3.333 | 0 | 3.33 | 3.3333333333333335 | 0.5 | numeric
100 | 3 | -0.1666666666666666666666666666666666666667 | 0.17 | 6 | 0.167 | 10 | 0.17 | 0.16666666666666666 | 0 | numeric
13407807929942597099574024998205846127479365820592393377723561443721764030073315392623399665776056285720014482370779510884422601683867654778417822746804225 | 1 | 0.0000000000000000000000000000000000000000 | 0.00 | 115792089237316195423570985008687907853269984665640564039457584007913129639941 | 0.000 | 940 | 0.00 | 0 | 12400 | numeric
SELECT 4

SELECT c.amount, g FROM coins c JOIN generate_series(1, 20) AS s (g) ON c.amount = g ORDER BY g;
---
amount | g
3 | 3
10 | 10
SELECT 2

SELECT x, gcd(x, 4.20), lcm(x, 6), gcd(6, 4::int8) AS g FROM coins, generate_series(amount, 12, 0.7) AS s (x) WHERE amount = 10 ORDER BY x;
---
x | gcd | lcm | g
10 | 0.20 | 30 | 2
10.7 | 0.10 | 642.0 | 2
11.4 | 0.60 | 114.0 | 2
SELECT 3

SELECT generate_series(1.0, 'NaN');
---
22023 stop value cannot be NaN

# A union with other numbers has no precision.
CREATE TABLE kept AS SELECT amount AS a, amount AS b FROM coins UNION ALL SELECT 0.5, amount FROM coins WHERE amount = 10; SELECT * FROM kept WHERE a < 1 ORDER BY a;
---
SELECT 5
a | b
-7 | -7
0.5 | 10
SELECT 2

INSERT INTO coins (amount) SELECT amount FROM coins WHERE amount > 1e77 AND false UNION ALL SELECT 20.5 RETURNING amount;
---
amount
21
INSERT 0 1

SELECT attname, atttypmod, format_type(atttypid, atttypmod) FROM pg_attribute WHERE attrelid IN ('coins'::regclass, 'kept'::regclass) AND attnum > 0 ORDER BY attrelid, attnum;
---
attname | atttypmod | format_type
amount | 5111812 | numeric(78,0)
rate | 4259884 | numeric(65,40)
round | 198658 | numeric(3,-2)
tiny | 131080 | numeric(2,4)
many | 3276805 | numeric(50,1)[]
a | -1 | numeric
b | 5111812 | numeric(78,0)
SELECT 7

SELECT column_name, numeric_precision, numeric_scale FROM information_schema.columns WHERE table_name = 'coins' AND column_name IN ('amount', 'rate', 'tiny') ORDER BY ordinal_position;
---
column_name | numeric_precision | numeric_scale
amount | 78 | 0
rate | 65 | 40
tiny | 2 | 4
SELECT 3

ALTER TABLE coins ALTER rate TYPE numeric(40, 1), ALTER tiny TYPE numeric(6, 4), ADD twice numeric(80, 2) GENERATED ALWAYS AS (amount * 2) STORED, ADD CHECK (round::numeric(2, -3) < 1e5); CREATE INDEX ON coins (rate);
---
ALTER TABLE
CREATE INDEX

SELECT rate, tiny, twice FROM coins WHERE rate < 1 ORDER BY rate, amount;
---
rate | tiny | twice
0.0 | 0.0099 | 231584178474632390847141970017375815706539969331281128078915168015826259279870.00
0.2 | 0.0000 | 20.00
0.5 | NULL | 42.00
0.7 | NULL | -14.00
SELECT 4

CREATE TABLE payments (id int PRIMARY KEY, amount numeric(20, 2) REFERENCES coins); INSERT INTO payments VALUES (1, 10);
---
CREATE TABLE
INSERT 0 1

INSERT INTO payments VALUES (2, 10.01);
---
23503 insert or update on table "payments" violates foreign key constraint "payments_amount_fkey"
detail: Key (amount)=(10.01) is not present in table "coins".

CREATE DOMAIN uint256 AS numeric(78, 0) CHECK (VALUE >= 0); CREATE TYPE purse AS (coins numeric(50, 1)); SELECT rate::uint256, ROW(amount)::purse, (ROW(amount)::purse).coins / 2 AS half FROM coins WHERE amount = 10;
---
CREATE DOMAIN
CREATE TYPE
rate | row | half
0 | (10.0) | 5.0000000000000000
SELECT 1

SELECT 1::numeric(1001);
---
22023 NUMERIC precision 1001 must be between 1 and 1000

SELECT 1::numeric(5, -1001);
---
22023 NUMERIC scale -1001 must be between -1000 and 1000
