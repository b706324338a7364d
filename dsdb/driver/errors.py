"""The exceptions under the module name that released versions gave them.  Programs import it, and their pickled errors name it."""

from dsdb.errors import *  # noqa: F403
