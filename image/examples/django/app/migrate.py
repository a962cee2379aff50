"""Runs before each start: loads Django while the database starts, and then applies new migrations."""

from time import sleep

import django
from django.core.management import call_command
from django.db import OperationalError, connection
from django.db.migrations.executor import MigrationExecutor

NOT_READY: tuple[str, ...] = ("Connection refused", "the database system is")

django.setup()
while connection.connection is None:
    try:
        connection.ensure_connection()
    except OperationalError as error:
        if not any(text in str(error) for text in NOT_READY):
            raise
        sleep(0.2)
# The command takes its time even if it has nothing to do.
executor: MigrationExecutor = MigrationExecutor(connection)
if executor.migration_plan(executor.loader.graph.leaf_nodes()):
    call_command("migrate", interactive=False, verbosity=0)
