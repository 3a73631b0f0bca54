"""Runs the manual's recipes for removing rows, which change through other classes."""

import re
from typing import Any
from uuid import UUID

import pytest
from django.apps.registry import Apps
from django.db import connection, models
from django.db.models.signals import post_delete, post_save
from django.dispatch import receiver
from sqlalchemy import create_engine, event
from sqlalchemy.orm import DeclarativeBase, Mapped, Session, mapped_column

from conftest import TESTS
from groupcache import Client


def run_recipe(marker: str, **names: object) -> dict[str, Any]:
    page = (TESTS.parents[2] / "docs/python-values.md").read_text()
    (recipe,) = [block for block in re.findall(r"```python\n(.*?)```", page, re.DOTALL) if marker in block]
    names["__name__"] = __name__
    exec(recipe, names)
    return names


@pytest.mark.usefixtures("database")
def test_django_with_a_proxy_model_and_a_subclass(faked: Client) -> None:
    def model(name: str, base: type, /, is_proxy: bool = False, **fields: object) -> Any:
        meta = type("Meta", (), {"app_label": __name__, "apps": registry, "proxy": is_proxy})
        return type(name, (base,), {"__module__": __name__, "Meta": meta, **fields})

    registry = Apps([__name__])
    user = model("User", models.Model, name=models.TextField())
    admin = model("Admin", user)
    with connection.schema_editor() as editor:
        editor.create_model(user)
        editor.create_model(admin)
    admin.objects.create(pk=1)
    recipe = run_recipe(
        "post_save", cache=faked, User=user, receiver=receiver, post_save=post_save, post_delete=post_delete
    )
    try:
        for cls in user, model("Proxy", user, is_proxy=True), admin:
            row = cls.objects.get()
            row.name = cls.__name__
            row.save()
            assert recipe["find_user"](1).name == cls.__name__
        row.delete()
        assert recipe["find_user"](1) is None
    finally:
        for signal in post_save, post_delete:
            signal.disconnect(recipe["remove_user"])


def test_sqlalchemy_with_a_subclass(faked: Client) -> None:
    class Base(DeclarativeBase):
        pass

    class User(Base):
        __tablename__ = "users"
        __mapper_args__: Any = {"polymorphic_on": "kind", "polymorphic_identity": "user"}  # noqa: RUF012
        id: Mapped[UUID] = mapped_column(primary_key=True)
        kind: Mapped[str]

    class Admin(User):
        __mapper_args__: Any = {"polymorphic_identity": "admin"}  # noqa: RUF012

    engine = create_engine("sqlite://")
    Base.metadata.create_all(engine)
    find_user = run_recipe("listens_for", cache=faked, User=User, event=event, Session=Session, UUID=UUID)["find_user"]
    with Session(engine) as session:
        assert find_user(session, UUID(int=10)) is None
        admin = Admin(id=UUID(int=10))
        session.add(admin)
        session.commit()
        assert find_user(session, UUID(int=10)) is admin
