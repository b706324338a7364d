# A cursor belongs to a transaction.

CREATE TABLE numbers (n INT PRIMARY KEY, word TEXT); INSERT INTO numbers SELECT g, 'w' || g FROM generate_series(1, 10) AS s(g);
---
CREATE TABLE
INSERT 0 10

DECLARE c CURSOR FOR SELECT n FROM numbers;
---
25P01 DECLARE CURSOR can only be used in transaction blocks
hint: Send BEGIN first, or say WITH HOLD.

BEGIN; DECLARE c SCROLL CURSOR FOR SELECT n, word FROM numbers ORDER BY n;
---
BEGIN
DECLARE CURSOR

DECLARE c CURSOR FOR SELECT 1;
---
42P03 cursor "c" already exists

ROLLBACK; BEGIN; DECLARE c SCROLL CURSOR FOR SELECT n, word FROM numbers ORDER BY n;
---
ROLLBACK
BEGIN
DECLARE CURSOR

FETCH c;
---
n | word
1 | w1
FETCH 1

FETCH 2 FROM c;
---
n | word
2 | w2
3 | w3
FETCH 2

FETCH PRIOR FROM c;
---
n | word
2 | w2
FETCH 1

FETCH RELATIVE 0 IN c;
---
n | word
2 | w2
FETCH 1

FETCH ABSOLUTE -2 c;
---
n | word
9 | w9
FETCH 1

FETCH ALL c;
---
n | word
10 | w10
FETCH 1

FETCH c;
---
n | word
FETCH 0

FETCH BACKWARD 2 FROM c;
---
n | word
10 | w10
9 | w9
FETCH 2

MOVE BACKWARD ALL c;
---
MOVE 8

FETCH PRIOR c; FETCH FIRST c; FETCH LAST c; FETCH RELATIVE -3 c; FETCH ABSOLUTE 20 c; FETCH RELATIVE -1 c;
---
n | word
FETCH 0
n | word
1 | w1
FETCH 1
n | word
10 | w10
FETCH 1
n | word
7 | w7
FETCH 1
n | word
FETCH 0
n | word
10 | w10
FETCH 1

MOVE 3 c; MOVE ABSOLUTE 7 c; MOVE 100 c; MOVE 1 c;
---
MOVE 0
MOVE 1
MOVE 3
MOVE 0

ROLLBACK; BEGIN; DECLARE c CURSOR FOR SELECT n FROM numbers; FETCH 4 c; FETCH PRIOR c; FETCH 0 c; MOVE BACKWARD ALL c; FETCH PRIOR c; FETCH c;
---
ROLLBACK
BEGIN
DECLARE CURSOR
n
1
2
3
4
FETCH 4
n
3
FETCH 1
n
3
FETCH 1
MOVE 2
n
FETCH 0
n
1
FETCH 1

# It has the rows of the moment at which it was declared.

DECLARE d NO SCROLL CURSOR FOR SELECT count(*), min(n) FROM numbers; DECLARE e NO SCROLL CURSOR FOR SELECT n FROM numbers;
---
DECLARE CURSOR
DECLARE CURSOR

FETCH 2 e; DELETE FROM numbers WHERE n < 9; INSERT INTO numbers VALUES (11, 'new'); FETCH d; FETCH 3 e;
---
n
1
2
FETCH 2
DELETE 8
INSERT 0 1
count | min
10 | 1
FETCH 1
n
3
4
5
FETCH 3

FETCH PRIOR e;
---
55000 cursor can only scan forward
hint: Declare it with SCROLL option to enable backward scan.

ROLLBACK;
---
ROLLBACK

# A rollback to a savepoint closes the cursors that were declared after it, and no other.

BEGIN; DECLARE a CURSOR FOR SELECT n FROM numbers; SAVEPOINT s; DECLARE b CURSOR FOR SELECT n FROM numbers; FETCH 2 a; FETCH 1 b;
---
BEGIN
DECLARE CURSOR
SAVEPOINT
DECLARE CURSOR
n
1
2
FETCH 2
n
1
FETCH 1

SELECT 1 / 0;
---
22012 division by zero

ROLLBACK TO s; FETCH 1 a;
---
ROLLBACK
n
3
FETCH 1

FETCH 1 b;
---
34000 cursor "b" does not exist

ROLLBACK;
---
ROLLBACK

# An error of the query appears where FETCH gets to it.

BEGIN; DECLARE c CURSOR FOR SELECT 6 / (3 - n) FROM numbers;
---
BEGIN
DECLARE CURSOR

SAVEPOINT s;
---
SAVEPOINT

FETCH c;
---
22012 division by zero

ROLLBACK TO s;
---
ROLLBACK

FETCH c;
---
55000 the rest of the rows is lost: the query was stopped, or has failed

COMMIT;
---
ROLLBACK

# WITH HOLD keeps the rows after COMMIT, but not after ROLLBACK.

DECLARE h CURSOR WITH HOLD FOR SELECT n FROM numbers ORDER BY n DESC;
---
DECLARE CURSOR

FETCH 2 FROM h; DELETE FROM numbers WHERE n = 8; FETCH FORWARD 1 FROM h;
---
n
10
9
FETCH 2
DELETE 1
n
8
FETCH 1

BEGIN; DECLARE i CURSOR WITH HOLD FOR SELECT n FROM numbers; FETCH i; MOVE h; ROLLBACK;
---
BEGIN
DECLARE CURSOR
n
1
FETCH 1
MOVE 1
ROLLBACK

FETCH h;
---
n
6
FETCH 1

FETCH i;
---
34000 cursor "i" does not exist

BEGIN; DECLARE i CURSOR WITH HOLD FOR VALUES (1), (2), (3); FETCH i; COMMIT; FETCH i;
---
BEGIN
DECLARE CURSOR
column1
1
FETCH 1
COMMIT
column1
2
FETCH 1

BEGIN; DECLARE j CURSOR WITH HOLD FOR SELECT 1 / (n - 9) FROM numbers;
---
BEGIN
DECLARE CURSOR

COMMIT;
---
22012 division by zero

CLOSE h; FETCH h;
---
34000 cursor "h" does not exist

CLOSE ALL; CLOSE i;
---
34000 cursor "i" does not exist

FETCH FORWARD;
---
34000 cursor "forward" does not exist

DECLARE c CURSOR WITH HOLD FOR DELETE FROM numbers;
---
42601 syntax error at or near "DELETE"

# A cursor FOR UPDATE leaves out the rows that its transaction has changed or deleted since DECLARE, however it has found them.
CREATE TABLE seats (id int PRIMARY KEY, price int); INSERT INTO seats VALUES (1, 10), (2, 20), (3, 30);
---
CREATE TABLE
INSERT 0 3

BEGIN;
DECLARE by_key CURSOR FOR SELECT price FROM seats WHERE id IN (1, 2) FOR UPDATE;
DECLARE by_scan CURSOR FOR SELECT price FROM seats ORDER BY id FOR UPDATE;
DECLARE unlocked CURSOR FOR SELECT price FROM seats ORDER BY id;
UPDATE seats SET price = 21 WHERE id = 2;
DELETE FROM seats WHERE id = 3;
---
BEGIN
DECLARE CURSOR
DECLARE CURSOR
DECLARE CURSOR
UPDATE 1
DELETE 1

FETCH ALL by_key; FETCH ALL by_scan; FETCH ALL unlocked; ROLLBACK;
---
price
10
FETCH 1
price
10
FETCH 1
price
10
20
30
FETCH 3
ROLLBACK
