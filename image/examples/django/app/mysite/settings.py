"""Django's admin site. Secrets come from django.env."""

from os import environ

SECRET_KEY: str = environ["SECRET_KEY"]
ALLOWED_HOSTS: list[str] = environ["ALLOWED_HOSTS"].split(",")
DATABASES: dict[str, dict[str, object]] = {
    "default": {
        "ENGINE": "django.db.backends.postgresql",
        "HOST": "127.0.0.1",
        "NAME": "django",
        "USER": "django",
        "PASSWORD": environ["DB_PASSWORD"],
        # A new connection costs more than most pages.
        "CONN_MAX_AGE": 600,
        "CONN_HEALTH_CHECKS": True,
    }
}
MEDIA_ROOT: str = "/data/media"
MEDIA_URL: str = "/media/"
CSRF_COOKIE_SECURE: bool = True
SESSION_COOKIE_SECURE: bool = True

# WhiteNoise serves static files from where they are, without `collectstatic`.
STATIC_URL: str = "/static/"
WHITENOISE_USE_FINDERS: bool = True

# Without DEBUG, Django would log no errors to `kodo log --service django`.
LOGGING: dict[str, object] = {
    "version": 1,
    "disable_existing_loggers": False,
    "handlers": {"output": {"class": "logging.StreamHandler"}},
    "root": {"handlers": ["output"], "level": "WARNING"},
}

ROOT_URLCONF: str = "mysite.urls"
TIME_ZONE: str = "UTC"
USE_TZ: bool = True
INSTALLED_APPS: list[str] = ["mysite"] + [
    f"django.contrib.{name}" for name in ("admin", "auth", "contenttypes", "messages", "sessions", "staticfiles")
]
MIDDLEWARE: list[str] = [
    "django.middleware.security.SecurityMiddleware",
    "whitenoise.middleware.WhiteNoiseMiddleware",
    "django.contrib.sessions.middleware.SessionMiddleware",
    "django.middleware.common.CommonMiddleware",
    "django.middleware.csrf.CsrfViewMiddleware",
    "django.contrib.auth.middleware.AuthenticationMiddleware",
    "django.contrib.messages.middleware.MessageMiddleware",
    "django.middleware.clickjacking.XFrameOptionsMiddleware",
]
TEMPLATES: list[dict[str, object]] = [
    {
        "BACKEND": "django.template.backends.django.DjangoTemplates",
        "APP_DIRS": True,
        "OPTIONS": {
            "context_processors": [
                "django.template.context_processors.request",
                "django.contrib.auth.context_processors.auth",
                "django.contrib.messages.context_processors.messages",
            ]
        },
    }
]
