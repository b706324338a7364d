CREATE TABLE prices (amount money PRIMARY KEY);
---
CREATE TABLE

INSERT INTO prices VALUES ('$1,234.505'), ('(3)'), ('9'), ('-10');
---
INSERT 0 4

INSERT INTO prices VALUES (9.004);
---
23505 duplicate key value violates unique constraint "prices_pkey"
detail: Key (amount)=($9.00) already exists.

SELECT amount, amount::numeric AS number, amount * 1.5 AS more, amount / 7 AS part, amount / '2'::money AS ratio FROM prices WHERE amount > '-4' ORDER BY amount;
---
amount | number | more | part | ratio
-$3.00 | -3.00 | -$4.50 | -$0.42 | -1.5
$9.00 | 9.00 | $13.50 | $1.28 | 4.5
$1,234.51 | 1234.51 | $1,851.76 | $176.35 | 617.255
SELECT 3

SELECT sum(amount), min(amount), max(amount), cash_words(sum(amount)) FROM prices;
---
sum | min | max | cash_words
$1,230.51 | -$10.00 | $1,234.51 | One thousand two hundred thirty dollars and fifty one cents
SELECT 1

SELECT amount + '92233720368547758.07' FROM prices;
---
22003 money out of range

SELECT '1 euro'::money;
---
22P02 invalid input syntax for type money: "1 euro"

SELECT amount + 1 FROM prices;
---
42883 operator does not exist: money + integer
hint: cast the operands to types that the operator takes
