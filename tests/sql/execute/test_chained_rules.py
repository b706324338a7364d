"""Chains of rules.  This is no golden script, because those also run on PostgreSQL, which expands each path until its memory ends."""

import dsdb


def test_the_rules_of_a_table_are_bound_once_although_a_million_paths_lead_to_it():
    with dsdb.connect(autocommit=True) as connection:
        connection.execute("CREATE TABLE r0 (a int)")
        for level in range(1, 11):
            connection.execute(f"CREATE TABLE r{level} (a int)")
            for a in range(1, 5):
                action = f"INSERT INTO r{level - 1} VALUES (new.a)"
                connection.execute(f"CREATE RULE of_{a} AS ON INSERT TO r{level} WHERE new.a = {a} DO INSTEAD {action}")
        connection.execute("INSERT INTO r10 VALUES (1), (4)")
        assert connection.execute("SELECT sum(a) FROM r0").fetchall() == [(5,)]
