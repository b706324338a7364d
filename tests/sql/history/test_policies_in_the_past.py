"""In a read of the past, the sub-queries and functions of policies read the present."""

from tests.sql.statements.two_sessions import Client, scenario

SETUP = """
CREATE ROLE ann; CREATE TABLE members (name text, id int PRIMARY KEY); INSERT INTO members VALUES ('ann', 1);
GRANT SELECT ON t, members TO ann; ALTER TABLE t ENABLE ROW LEVEL SECURITY;
CREATE POLICY listed ON t USING (id IN (SELECT id FROM members WHERE name = current_user));
CREATE POLICY any_member ON t AS RESTRICTIVE USING (EXISTS (SELECT FROM members))
"""


async def _membership_ends(root: Client, ann: Client) -> None:
    await root.run(SETUP)
    await ann.run("SET ROLE ann")
    then = root.database.store.clock
    queries = [f"SELECT n FROM t AS OF SYSTEM TIME {then}{ending}" for ending in ("", " WHERE id = 1")]
    await root.run("UPDATE t SET n = n + 1")
    assert [await ann.run(query) for query in queries] == [[(10,)], [(10,)]]
    await root.run("UPDATE members SET id = 2")
    assert [await ann.run(query) for query in queries] == [[(20,)], []]
    await ann.run(f"BEGIN AS OF SYSTEM TIME {then}")
    assert await ann.run("SELECT n FROM t") == [(20,)]
    await root.run("DELETE FROM members")
    assert await ann.run("SELECT n FROM t") == []
    assert await ann.run("DECLARE c CURSOR FOR SELECT n FROM t; FETCH ALL FROM c") == []
    await ann.run("ROLLBACK")
    for function in ("diff", "changes"):
        assert (await ann.fail(f"SELECT * FROM {function}(t, {then})")).sqlstate == "42501"


test_access_ends_with_the_membership = scenario(_membership_ends)


async def _function_reads_the_present(root: Client, ann: Client) -> None:
    await root.run(SETUP)
    await root.run("""
        CREATE FUNCTION is_listed(wanted int) RETURNS bool LANGUAGE sql AS 'SELECT EXISTS (SELECT FROM members WHERE id = wanted)';
        CREATE FUNCTION listed_id() RETURNS int LANGUAGE plpgsql STABLE AS 'BEGIN RETURN (SELECT id FROM members); END'
    """)
    await ann.run("SET ROLE ann")
    query = f"SELECT n FROM t AS OF SYSTEM TIME {root.database.store.clock}"
    await root.run("UPDATE members SET id = 2")
    for condition in ("is_listed(id)", "id = listed_id()"):
        await root.run(f"ALTER POLICY listed ON t USING ({condition})")
        assert await ann.run(query) == [(20,)], condition


test_functions_of_policies_read_the_present = scenario(_function_reads_the_present)
