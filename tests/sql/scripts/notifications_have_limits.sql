# The forms and limits of NOTIFY.  This session has no connection, so it cannot listen.

NOTIFY news;
---
NOTIFY

NOTIFY "News", E'a\nb';
---
NOTIFY

NOTIFY news, $$it's$$;
---
NOTIFY

NOTIFY news, 1;
---
42601 syntax error at or near "1"

NOTIFY news, 'a' || 'b';
---
42601 syntax error at or near "||"

NOTIFY public.news;
---
42601 syntax error at or near "."

NOTIFY 'news';
---
42601 syntax error at or near "'news'"

NOTIFY;
---
42601 syntax error at end of input

LISTEN *;
---
42601 syntax error at or near "*"

UNLISTEN news;
---
UNLISTEN

NOTIFY a123456789b123456789c123456789d123456789e123456789f123456789g123456789;
---
notice: 42622 identifier "a123456789b123456789c123456789d123456789e123456789f123456789g123456789" will be truncated to "a123456789b123456789c123456789d123456789e123456789f123456789g12"
NOTIFY

SELECT pg_notify('news', NULL), pg_notify('news', repeat('x', 7999));
---
pg_notify | pg_notify
 | 
SELECT 1

SELECT pg_notify('news', repeat('é', 4000));
---
22023 payload string too long
detail: A payload has at most 7999 bytes.
hint: Put the data into a table, and send the key of its row.

SELECT pg_notify('', 'a');
---
22023 channel name cannot be empty

SELECT pg_notify(NULL, 'a');
---
22023 channel name cannot be empty

SELECT pg_notify(repeat('x', 64), 'a');
---
22023 channel name too long
detail: A name has at most 63 bytes.

SELECT count(pg_notify('news', repeat('x', 7000))) FROM generate_series(1, 2000);
---
count
2000
SELECT 1

SELECT count(pg_notify('news', i || repeat('x', 7000))) FROM generate_series(1, 2000) AS g(i);
---
54000 the notifications of a transaction must not exceed 8 MiB
hint: Commit in between, or put the data into a table and send one notification.

SELECT pg_notification_queue_usage(), (SELECT count(*) FROM pg_listening_channels());
---
pg_notification_queue_usage | count
0 | 0
SELECT 1

LISTEN news;
---
0A000 LISTEN is not supported for this client, which cannot receive notifications
hint: Use the newest version of dsdb's driver, or a client for PostgreSQL.
