<?php
// Installs WordPress if its database has no administrator. The web installer stays closed.
const INSTALLED = '/data/wordpress.installed';  // for start.sh
const REFUSED = 2002;
require_once '/etc/wordpress/config-default.php';
while (!isset($database)) {
    try {
        $database = new mysqli(DB_HOST, DB_USER, DB_PASSWORD, DB_NAME);
    } catch (mysqli_sql_exception $error) {
        $error->getCode() == REFUSED or throw $error;
        sleep(1);
    }
}
if ($database->query("show tables like '{$table_prefix}usermeta'")->num_rows
    && $database->query("select 1 from {$table_prefix}usermeta where meta_key = '{$table_prefix}capabilities' limit 1")->num_rows) {
    touch(INSTALLED);
    exit;
}

/** Replaces the function of WordPress that mails the password. */
function wp_new_blog_notification(): void
{
}

$_SERVER['HTTP_HOST'] = 'localhost';
define('WP_INSTALLING', true);
require '/usr/share/wordpress/wp-load.php';
require ABSPATH . 'wp-admin/includes/upgrade.php';
wp_install('Blog', getenv('ADMIN_USER'), getenv('ADMIN_EMAIL'), true, '', wp_slash(getenv('ADMIN_PASSWORD')));
touch(INSTALLED);
echo "installed WordPress: log in as ADMIN_USER of the environment\n";
