"""The rules for passwords, and their form in the catalogue: SCRAM-SHA-256 verifiers."""

import re
import secrets

from dsdb.sql.catalog.cluster_settings import CLUSTER_SETTINGS
from dsdb.sql.errors import FeatureNotSupportedError, InvalidParameterError
from dsdb.sql.passwords.scram import SALT_BYTES, read_verifier, verifier_of

PASSWORD_CHARS_MIN = int(CLUSTER_SETTINGS["password_chars_min"].default)
PASSWORD_CHARS_MAX = 1_024


def make_verifier(user: str, password: str, chars_min: int = PASSWORD_CHARS_MIN) -> str:
    """Return the verifier of a password, or the text itself if it is one.

    chars_min: the cluster setting `password_chars_min`.  Raises InvalidParameterError, FeatureNotSupportedError.
    """
    if read_verifier(password) is not None:
        return password
    if re.fullmatch(r"md5[0-9a-f]{32}", password):
        raise FeatureNotSupportedError("passwords with MD5 are not supported", hint="Give the password, or a SCRAM-SHA-256 verifier.")
    if not chars_min <= len(password) <= PASSWORD_CHARS_MAX:
        raise InvalidParameterError(f"a password has {chars_min} to {PASSWORD_CHARS_MAX} characters")
    if password.lower() == user.lower():
        raise InvalidParameterError("the password must not be the name of the role")
    return str(verifier_of(password, secrets.token_bytes(SALT_BYTES)))
