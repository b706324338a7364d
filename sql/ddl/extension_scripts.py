"""CREATE EXTENSION for an extension with stored objects, which the script NAME.sql in this folder creates in the extension's schema.

Invariants:
- The extension and its members are created in one transaction.  The members belong to root, because other superusers may be demoted.
- While nodes of release 0.6 may join the cluster, the members are stored with the privileges that those need (`cron_privileges`).
"""

from importlib.resources import files

import msgspec

from dsdb.sql.catalog.catalog import key_of
from dsdb.sql.catalog.catalog_editor import CatalogEditor
from dsdb.sql.catalog.code.extensions import EXTENSIONS, Extension, fixed_extension
from dsdb.sql.catalog.released.cron_privileges import FORMER_RIGHTS, REVISION, REVISION_SINCE
from dsdb.sql.catalog.roles import ROOT_ID, Right
from dsdb.sql.ddl.core.objects import place_of
from dsdb.sql.ddl.core.plan import DdlPlan, edit_draft
from dsdb.sql.ddl.schema_elements import run_elements
from dsdb.sql.parse.parser import parse_statements
from dsdb.sql.resources.worker_thread import run_in_thread
from dsdb.sql.session.context.execution import Execution
from dsdb.sql.session.state.result import Result

_SCRIPTS = {name: (files("dsdb.sql.ddl") / f"{name}.sql").read_text("utf-8") for name, each in EXTENSIONS.items() if each.schema}


class ExtensionScriptPlan:
    """A planned CREATE EXTENSION.  creation: checks the statement, and stores the descriptor."""

    is_writing = is_reading = False

    def __init__(self, extension: Extension, creation: DdlPlan) -> None:
        self._extension, self._creation = extension, creation

    async def run(self, execution: Execution) -> Result:
        """Store the descriptor, run the script, and record its objects as members."""
        extension, database_id = self._extension, place_of(execution.catalog, execution.session).database.database_id
        revision = REVISION if execution.catalog.format >= REVISION_SINCE else 0

        def record_members(editor: CatalogEditor) -> None:
            catalog = editor.catalog
            desc, schema = fixed_extension(catalog, database_id, extension), catalog.schema(database_id, extension.schema)
            assert desc is not None, "it was just stored"
            assert schema is not None, "the script has created it"
            ids = [key_of(each)[1] for each in catalog.relations(database_id) if each.schema_id == schema.schema_id]
            ids += [each.object_id for each in catalog.members(database_id) if each.schema_id == schema.schema_id]
            editor.put(msgspec.structs.replace(desc, member_ids=(schema.schema_id, *sorted(ids)), revision=revision))

        is_new = fixed_extension(execution.catalog, database_id, extension) is None
        result = await self._creation.run(execution)
        if is_new:
            statements = await run_in_thread(parse_statements, _script(extension, revision))
            await run_elements(statements, execution, owner_id=ROOT_ID, search_path="pg_catalog, pg_temp")
            await edit_draft(record_members, execution)
        return result


def _script(extension: Extension, revision: int) -> str:
    grants = [
        f"GRANT {right.name} ON {extension.schema}.{name} TO PUBLIC;"
        for name, rights in extension.public_rights + (() if revision else FORMER_RIGHTS)
        for right in Right
        if right & rights
    ]
    revocations = [f"REVOKE ALL ON FUNCTION {extension.schema}.{name} FROM PUBLIC;" for name in extension.private_routines if revision]
    return _SCRIPTS[extension.name] + "".join(grants + revocations)
