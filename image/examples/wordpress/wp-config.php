<?php
define('DB_HOST', '127.0.0.1');
define('DB_NAME', 'wordpress');
define('DB_USER', 'wordpress');
define('DB_PASSWORD', getenv('DB_PASSWORD'));
define('DB_CHARSET', 'utf8mb4');
// Uploads, plugins and themes are on the volume.
define('WP_CONTENT_DIR', '/data/wp-content');
define('FS_METHOD', 'direct');
