"""A Django application that caches a model, and removes its entries after each commit.

python -m django migrate --run-syncdb --settings django_site.settings
gunicorn django_site.wsgi --preload --workers 3 --max-requests 1000
"""
