"""SCRAM-SHA-256 without a network, and passwords in texts."""

import pytest

from dsdb.sql.passwords.hiding import without_passwords
from dsdb.sql.passwords.scram import (
    BOUND,
    PLAIN,
    ClientExchange,
    ScramError,
    ServerExchange,
    Verifier,
    WrongProofError,
    _bytes,
    read_verifier,
    verifier_of,
)

VERIFIER = verifier_of("pencil", _bytes("W22ZaJ0SNY7soEsUEjb6gQ=="))


def test_the_node_answers_as_in_rfc_7677() -> None:
    node = ServerExchange(VERIFIER, nonce="%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0")
    answer = "r=rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0,s=W22ZaJ0SNY7soEsUEjb6gQ==,i=4096"
    assert node.first("n,,n=user,r=rOprNGfwEbeRWgbNEkqO") == answer
    proof = "dHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ="
    assert node.final(f"c=biws,{answer.partition(',')[0]},p={proof}") == "v=6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4="


def converse(password: str, verifier: Verifier) -> None:
    client, node = ClientExchange(password, nonce="ours"), ServerExchange(verifier, nonce="theirs", binding=b"hash")
    client.check(node.final(client.final(node.first(client.first()))))


def test_only_the_password_opens() -> None:
    converse("pencil", VERIFIER)
    for wrong in ("Pencil", "", "pencil ", "p" * 1000):
        with pytest.raises(WrongProofError):
            converse(wrong, VERIFIER)
    assert read_verifier(str(VERIFIER)) == VERIFIER
    assert "key" not in repr(VERIFIER)
    # SASLprep: a soft hyphen counts for nothing, a Roman numeral as letters; what it prohibits is taken as it is.
    converse("IX\u00e9", verifier_of("\u2168\u00ad\u0065\u0301", b"salt"))
    converse("a b", verifier_of("a\u200bb", b"salt"))
    converse("\u0627a", verifier_of("\u0627a", b"salt"))


def test_nobody_is_trusted_who_does_not_know_the_verifier() -> None:
    client = ClientExchange("pencil", nonce="ours")
    client.final("r=ourstheirs,s=c2FsdA==,i=4096")
    for message in ("", "v=", "v=AAAA", "e=other-error"):
        with pytest.raises(WrongProofError):
            client.check(message)


@pytest.mark.parametrize(
    ("mechanism", "first"),
    [
        (PLAIN, "y,,n=,r=abc"),  # somebody has removed channel binding from the offer
        (PLAIN, "p=tls-server-end-point,,n=,r=abc"),
        (BOUND, "n,,n=,r=abc"),
        (BOUND, "p=tls-unique,,n=,r=abc"),
        ("SCRAM-SHA-1", "n,,n=,r=abc"),
        (PLAIN, "n,a=other,n=,r=abc"),
        (PLAIN, "n,,m=must,n=,r=abc"),
        (PLAIN, ""),
    ],
)
def test_wrong_first_messages_are_refused(mechanism: str, first: str) -> None:
    with pytest.raises(ScramError):
        ServerExchange(VERIFIER, nonce="theirs", binding=b"hash").first(first, mechanism)


@pytest.mark.parametrize(
    "final", ["", "c=biws", "c=biws,r=abc,p=AAAA", "c=AAAA,r=abctheirs,p=AAAA", "c=biws,r=abctheirs,p=AAAA", "c=b,r=abctheirs,p=%"]
)
def test_wrong_final_messages_are_refused(final: str) -> None:
    node = ServerExchange(VERIFIER, nonce="theirs", binding=b"hash")
    node.first("n,,n=,r=abc")
    with pytest.raises(ScramError):
        node.final(final)


@pytest.mark.parametrize(
    ("text", "shown"),
    [
        ("ALTER ROLE a PASSWORD 'it''s x' LOGIN", "ALTER ROLE a PASSWORD '****' LOGIN"),
        ("create user a password/* a ' */E'x\\'y' 'z'; SELECT 'a'", "create user a password '****'; SELECT 'a'"),
        ("ALTER ROLE a PASSWORD -- new\n $x$a'$y$b$x$, 'c'", "ALTER ROLE a PASSWORD '****', 'c'"),
        ("ALTER ROLE a PASSWORD 'cut wi", "ALTER ROLE a PASSWORD '****'"),
        ("SELECT * FROM t WHERE password = 'x'", "SELECT * FROM t WHERE password = 'x'"),
        ("dsdb://ann:p%40:x@h1,h2/db", "dsdb://ann:****@h1,h2/db"),
        ("dsdb://ann@h1:7432,h2:7432/db", "dsdb://ann@h1:7432,h2:7432/db"),
    ],
)
def test_texts_are_shown_without_passwords(text: str, shown: str) -> None:
    assert without_passwords(text) == shown
