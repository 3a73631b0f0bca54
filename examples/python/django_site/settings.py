"""The settings of the example."""

import os
import secrets

CACHE_ADDRESS = os.environ.get("GROUPCACHE_ADDRESS", "127.0.0.1:8080")

ALLOWED_HOSTS = ["127.0.0.1", "localhost"]
DATABASES = {"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": "django.sqlite3"}}
DEFAULT_AUTO_FIELD = "django.db.models.BigAutoField"
INSTALLED_APPS = ["django_site"]
ROOT_URLCONF = "django_site.urls"
SECRET_KEY = secrets.token_hex()
