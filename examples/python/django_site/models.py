"""A model, and a cached function that reads it."""

from dataclasses import dataclass

from django.conf import settings
from django.db import models
from django.db.models.signals import post_delete, post_save
from django.dispatch import receiver

import groupcache

cache = groupcache.Client(settings.CACHE_ADDRESS)


class User(models.Model):
    name: "models.TextField[str, str]" = models.TextField()


@dataclass
class Profile:
    name: str


@cache.cached("users", ttl=600)
def find_profile(user_id: int) -> Profile | None:
    user = User.objects.filter(pk=user_id).first()
    return None if user is None else Profile(user.name)


@receiver([post_save, post_delete])
def remove_profile(instance: models.Model, **_: object) -> None:
    # `sender=User` would miss proxy models and subclasses.
    if isinstance(instance, User):
        # In a transaction, this is repeated after the commit.
        find_profile.remove(instance.pk)
