#!/bin/sh
# Runs before each start. Once WordPress is installed in this database, it does not wait for the database.
mkdir -p /data/php-cache
[ -n "$(find /data/wordpress.installed -newer /data/mariadb.created 2> /dev/null)" ] || php /etc/wordpress/install.php
