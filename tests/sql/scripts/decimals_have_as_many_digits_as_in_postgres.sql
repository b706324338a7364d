# A DECIMAL has as many digits as in PostgreSQL, also in queries over rows.

create table d (id int primary key, v decimal, c decimal(10,2), i int, f float8);
---
CREATE TABLE

insert into d values (1, 0.1234567890123456, 1.50, 3, 1.5), (2, 1.50, 2.25, 7, 2.5), (3, 4.60, -3.10, 2, -1), (4, 12345678901234567890.5, 100, 1, 1e10), (5, null, null, null, null), (6, 1.5, 0, 9, 0.1);
---
INSERT 0 6

select id, v, v+1, v*2, v-c, v/3, -v, v*c from d order by 1, id;
---
id | v | ?column? | ?column? | ?column? | ?column? | ?column? | ?column?
1 | 0.1234567890123456 | 1.1234567890123456 | 0.2469135780246912 | -1.3765432109876544 | 0.04115226300411520000 | -0.1234567890123456 | 0.185185183518518400
2 | 1.50 | 2.50 | 3.00 | -0.75 | 0.50000000000000000000 | -1.50 | 3.3750
3 | 4.60 | 5.60 | 9.20 | 7.70 | 1.5333333333333333 | -4.60 | -14.2600
4 | 12345678901234567890.5 | 12345678901234567891.5 | 24691357802469135781.0 | 12345678901234567790.50 | 4115226300411522630.2 | -12345678901234567890.5 | 1234567890123456789050.000
5 | NULL | NULL | NULL | NULL | NULL | NULL | NULL
6 | 1.5 | 2.5 | 3.0 | 1.50 | 0.50000000000000000000 | -1.5 | 0.000
SELECT 6

select v+1 from d where id = 1;
---
?column?
1.1234567890123456
SELECT 1

update d set v = v + 1 where i = 3;
---
UPDATE 1

select * from d where i = 3 order by 1, id;
---
id | v | c | i | f
1 | 1.1234567890123456 | 1.50 | 3 | 1.5
SELECT 1

select sum(v), avg(v), min(v), max(v), count(v), count(distinct v) from d;
---
sum | avg | min | max | count | count
12345678901234567899.2234567890123456 | 2469135780246913579.8446913578024691 | 1.1234567890123456 | 12345678901234567890.5 | 5 | 4
SELECT 1

select sum(v), avg(v) from d where id in (2,3);
---
sum | avg
6.10 | 3.0500000000000000
SELECT 1

select sum(c), avg(c), min(c), avg(i), sum(i), avg(f) from d;
---
sum | avg | min | avg | sum | avg
100.65 | 20.1300000000000000 | -3.10 | 4.4000000000000000 | 22 | 2000000000.6200001
SELECT 1

select sum(distinct v), avg(distinct v) from d where id in (2,3,6);
---
sum | avg
6.10 | 3.0500000000000000
SELECT 1

select c/i, c/3, i/c from d where c <> 0 order by 1, id;
---
?column? | ?column? | ?column?
-1.5500000000000000 | -1.03333333333333333333 | -0.64516129032258064516
0.32142857142857142857 | 0.75000000000000000000 | 3.1111111111111111
0.50000000000000000000 | 0.50000000000000000000 | 2.0000000000000000
100.0000000000000000 | 33.3333333333333333 | 0.01000000000000000000
SELECT 4

select v from d order by v;
---
v
1.1234567890123456
1.50
1.5
4.60
12345678901234567890.5
NULL
SELECT 6

select v from d order by v desc;
---
v
NULL
12345678901234567890.5
4.60
1.50
1.5
1.1234567890123456
SELECT 6

select v from d where v > 1.5 order by 1, id;
---
v
4.60
12345678901234567890.5
SELECT 2

select v from d where v = 1.5 order by 1, id;
---
v
1.50
1.5
SELECT 2

select v from d where v in (1.5, 4.6) order by 1, id;
---
v
1.50
1.5
4.60
SELECT 3

select v from d where v = 1.5000 order by 1, id;
---
v
1.50
1.5
SELECT 2

select v from d where v < 2 and v >= 1 order by 1, id;
---
v
1.1234567890123456
1.50
1.5
SELECT 3

select id from d where v between 1 and 5 order by 1, id;
---
id
1
2
3
6
SELECT 4

select id from d where v > c order by 1, id;
---
id
3
4
6
SELECT 3

select id from d where v > i order by 1, id;
---
id
3
4
SELECT 2

select count(*) from (select v from d group by v) s;
---
count
5
SELECT 1

select count(*) from (select distinct v from d) s;
---
count
5
SELECT 1

select distinct c+0.5 from d order by 1;
---
?column?
-2.60
0.50
2.00
2.75
100.50
NULL
SELECT 6

select round(v, 2), round(c, 1), round(v), trunc(v, 1), ceil(v), floor(v), abs(v), sign(v) from d order by 1, id;
---
round | round | round | trunc | ceil | floor | abs | sign
1.12 | 1.5 | 1 | 1.1 | 2 | 1 | 1.1234567890123456 | 1
1.50 | 2.3 | 2 | 1.5 | 2 | 1 | 1.50 | 1
1.50 | 0.0 | 2 | 1.5 | 2 | 1 | 1.5 | 1
4.60 | -3.1 | 5 | 4.6 | 5 | 4 | 4.60 | 1
12345678901234567890.50 | 100.0 | 12345678901234567891 | 12345678901234567890.5 | 12345678901234567891 | 12345678901234567890 | 12345678901234567890.5 | 1
NULL | NULL | NULL | NULL | NULL | NULL | NULL | NULL
SELECT 6

select mod(v, 1), v % 0.7, div(v, 2), sqrt(v), ln(v), exp(c/10), power(c, 2), c ^ 2, log(v) from d where v > 0 and c > 0 order by 1, id;
---
mod | ?column? | div | sqrt | ln | exp | power | ?column? | log
0.1234567890123456 | 0.4234567890123456 | 0 | 1.0599324454946860 | 0.1164103508554002 | 1.16183424272828312262 | 2.2500000000000000 | 2.2500000000000000 | 0.0505563730129218
0.50 | 0.10 | 0 | 1.224744871391589 | 0.4054651081081644 | 1.25232271619186434495 | 5.0625000000000000 | 5.0625000000000000 | 0.1760912590556812
0.5 | 0.1 | 6172839450617283945 | 3513641828.8201443 | 43.959837789202521 | 22026.4657948067165170 | 10000.0000000000000000 | 10000.0000000000000000 | 19.091514977212700
SELECT 3

select greatest(v, c, i), least(v, c, i), nullif(v, 1.5), coalesce(v, 0), coalesce(c, 0) from d order by 1, id;
---
greatest | least | nullif | coalesce | coalesce
3 | 1.1234567890123456 | 1.1234567890123456 | 1.1234567890123456 | 1.50
4.60 | -3.10 | 4.60 | 4.60 | -3.10
7 | 1.50 | NULL | 1.50 | 2.25
9 | 0.00 | NULL | 1.5 | 0.00
12345678901234567890.5 | 1 | 12345678901234567890.5 | 12345678901234567890.5 | 100.00
NULL | NULL | NULL | 0 | 0
SELECT 6

select case when i > 2 then c else 0 end from d order by 1, id;
---
case
0
0
0
0.00
1.50
2.25
SELECT 6

select sum(case when i > 2 then c else 0 end) from d;
---
sum
3.75
SELECT 1

select v::int, v::text, v::float8, v::numeric(10,1), v::bigint from d where id <> 4 order by 1, id;
---
v | v | v | v | v
1 | 1.1234567890123456 | 1.1234567890123457 | 1.1 | 1
2 | 1.50 | 1.5 | 1.5 | 2
2 | 1.5 | 1.5 | 1.5 | 2
5 | 4.60 | 4.6 | 4.6 | 5
NULL | NULL | NULL | NULL | NULL
SELECT 5

select c::numeric, i::numeric, f::numeric, '1.50'::text::numeric from d order by 1, id;
---
c | i | f | numeric
-3.10 | 2 | -1 | 1.50
0.00 | 9 | 0.1 | 1.50
1.50 | 3 | 1.5 | 1.50
2.25 | 7 | 2.5 | 1.50
100.00 | 1 | 10000000000 | 1.50
NULL | NULL | NULL | 1.50
SELECT 6

select v || '!' from d order by 1, id;
---
?column?
1.1234567890123456!
1.5!
1.50!
12345678901234567890.5!
4.60!
NULL
SELECT 6

select a.v from d a join d b on a.v = b.v where a.id < b.id order by 1;
---
v
1.50
SELECT 1

select v from d union select 1.50 order by 1;
---
v
1.1234567890123456
1.50
4.60
12345678901234567890.5
NULL
SELECT 5

select v from d where id=2 union all select 1.500;
---
v
1.50
1.500
SELECT 2

select sum(v) over (order by id) from d order by 1, id;
---
sum
1.1234567890123456
2.6234567890123456
7.2234567890123456
12345678901234567897.7234567890123456
12345678901234567897.7234567890123456
12345678901234567899.2234567890123456
SELECT 6

select rank() over (order by v), v from d order by id;
---
rank | v
1 | 1.1234567890123456
2 | 1.50
4 | 4.60
5 | 12345678901234567890.5
6 | NULL
2 | 1.5
SELECT 6

select i from d where v = (select max(v) from d) order by 1, id;
---
i
1
SELECT 1

select i from d where v in (select v from d where id = 6) order by 1, id;
---
i
7
9
SELECT 2

select i from d where c > (select avg(c) from d) order by 1, id;
---
i
1
SELECT 1

select i, sum(c) from d group by i having sum(c) > 1 order by i;
---
i | sum
1 | 100.00
3 | 1.50
7 | 2.25
SELECT 3

select avg(i) from d where id < 0;
---
avg
NULL
SELECT 1

select sum(v) from d where id < 0;
---
sum
NULL
SELECT 1

select i/3.0, i*1.10 from d order by 1, id;
---
?column? | ?column?
0.33333333333333333333 | 1.10
0.66666666666666666667 | 2.20
1.00000000000000000000 | 3.30
2.3333333333333333 | 7.70
3.0000000000000000 | 9.90
NULL | NULL
SELECT 6

select 10/4.0, 1/3.0, 2.0/3, 1e10/3, 5.0/5;
---
?column? | ?column? | ?column? | ?column? | ?column?
2.5000000000000000 | 0.33333333333333333333 | 0.66666666666666666667 | 3333333333.33333333 | 1.00000000000000000000
SELECT 1

select v, count(*) from d where id in (1,3) group by v order by v;
---
v | count
1.1234567890123456 | 1
4.60 | 1
SELECT 2

select v from d order by v limit 2;
---
v
1.1234567890123456
1.50
SELECT 2

select width_bucket(5.35, 0.024, 10.06, 5);
---
width_bucket
3
SELECT 1

select sum(v*2), sum(v/3), avg(v*c) from d where id in (1,2,3);
---
sum | sum | avg
14.4469135780246912 | 2.40781892967078183333 | -3.066604938827160533
SELECT 1

with recursive t(n) as (select 1.0 union all select n*1.1 from t where n < 1.4) select n from t;
---
n
1.0
1.10
1.210
1.3310
1.46410
SELECT 5

select v, count(*) from d group by v order by v;
---
v | count
1.1234567890123456 | 1
1.50 | 2
4.60 | 1
12345678901234567890.5 | 1
NULL | 1
SELECT 5

select distinct v from d order by v;
---
v
1.1234567890123456
1.50
4.60
12345678901234567890.5
NULL
SELECT 5

select v from d union select 7.5 order by 1;
---
v
1.1234567890123456
1.50
4.60
7.5
12345678901234567890.5
NULL
SELECT 6

select sum(v) over (order by v range between 1 preceding and 1 following) from d where id <> 4 order by 1, id;
---
sum
4.1234567890123456
4.1234567890123456
4.1234567890123456
4.60
NULL
SELECT 5

create table p (k numeric primary key, s text);
---
CREATE TABLE

insert into p values (1.50, 'a'), (2, 'b'), (10.1, 'c');
---
INSERT 0 3

select k, s from p where k = 1.5 order by 1;
---
k | s
1.50 | a
SELECT 1

select k from p where k > 1.5 order by k;
---
k
2
10.1
SELECT 2

select p.k, d.id from p join d on p.k = d.v order by 1;
---
k | id
1.50 | 2
1.50 | 6
SELECT 2

create table q as select avg(i) as a, c / 3 as b from d where id = 2 group by c;
---
SELECT 1

select * from q order by 1;
---
a | b
7.0000000000000000 | 0.75000000000000000000
SELECT 1

-- Aggregates of numbers in text.
SELECT avg(x::int), sum(x::numeric), max(x::numeric) FROM (VALUES ('1'), ('2')) AS v(x);
---
avg | sum | max
1.5000000000000000 | 3 | 2
SELECT 1
